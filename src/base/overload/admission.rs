//! Decides whether one request may stay in a queue, as a pure function of what is known about both.

use std::time::Duration;

use super::limit::SHORT_WAIT;
use super::misses::Missed;

/// A request that has waited longer has been admitted. It is refused only if it can't be answered in time after all.
const ADMITTED_AFTER: Duration = Duration::from_millis(800);

#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    /// Requests have kept expiring although others were served.
    pub(super) is_on: bool,
    /// The queue has served no request lately, nor within this one's timeout.
    pub(super) is_stalled: bool,
    pub(super) timeout: Duration,
    pub(super) waited: Duration,
    /// How many requests are before it.
    pub(super) ahead: u32,
    pub(super) missed: Missed,
    /// The time from one request's turn to the next.
    pub(super) pace: Duration,
    /// The time that it must have left at its turn.
    pub(super) reply_time: Duration,
    /// The longest wait for a new request, whatever its timeout is, while the queue is kept short.
    pub(super) wait_max: Option<Duration>,
    /// The timeout of the last send that has expired.
    pub(super) send_timeout: Option<Duration>,
}

pub(super) fn admits(facts: Facts) -> bool {
    let Facts { is_on, is_stalled, timeout, waited, ahead, missed, pace, reply_time, wait_max, send_timeout } = facts;
    // The pace of a queue that has stalled says nothing about when it continues.
    if !is_on || is_stalled {
        return true;
    }

    // However slow the replies are, a request that hardly waits gets its turn. Otherwise nothing would be served.
    let latest_turn = timeout.saturating_sub(reply_time).max(timeout / 10);
    let wait = pace.saturating_mul(ahead);
    match missed {
        Missed::Never => true,
        Missed::Briefly | Missed::Persistently if ahead == 0 => waited <= latest_turn,
        // The pace may be that of a costly batch, with only cheap requests behind it.
        Missed::Briefly => true,
        Missed::Persistently if waited >= ADMITTED_AFTER => waited + wait <= latest_turn,
        Missed::Persistently => {
            // A new request needs a margin, so that it is not refused seconds later because the estimate was a little too low.
            let margin = pace + wait / 8;
            let is_in_time = waited + wait + margin <= latest_turn;
            let is_within_limit = wait_max.is_none_or(|wait_max| wait <= wait_max);
            // Sends are never refused, so calls have to leave the queue short enough for them.
            let leaves_room_for_sends = send_timeout.is_none_or(|timeout| wait <= SHORT_WAIT.max(timeout / 2));
            is_in_time && is_within_limit && leaves_room_for_sends
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the facts of a new request behind so many others, in a queue whose misses persist.
    fn behind(ahead: u32) -> Facts {
        Facts {
            is_on: true,
            is_stalled: false,
            timeout: Duration::from_secs(5),
            waited: Duration::ZERO,
            ahead,
            missed: Missed::Persistently,
            pace: Duration::from_millis(100),
            reply_time: Duration::from_millis(200),
            wait_max: None,
            send_timeout: None,
        }
    }

    /// Goal: each condition decides at its edge. Method: the timeout is 5 s, a request takes 100 ms, and its reply needs 200 ms.
    #[test]
    fn a_request_is_refused_only_on_enough_evidence() {
        use Missed::{Briefly, Never, Persistently};

        // What was missed, the wait so far, the requests ahead, the limit, and whether it may stay.
        let rows = [
            (Never, 4_900, 0, 300, true),
            (Never, 0, 1_000, 300, true),
            (Briefly, 4_800, 0, 300, true),
            (Briefly, 4_801, 0, 300, false),
            (Briefly, 0, 1_000, 300, true),
            (Persistently, 4_801, 0, 9_000, false),
            (Persistently, 800, 40, 300, true),
            (Persistently, 800, 41, 9_000, false),
            (Persistently, 0, 41, 9_000, true),
            (Persistently, 0, 42, 9_000, false),
            (Persistently, 0, 3, 300, true),
            (Persistently, 0, 4, 300, false),
        ];
        let millis = Duration::from_millis;
        for (missed, waited, ahead, wait_max, expected) in rows {
            let facts = Facts { waited: millis(waited), missed, wait_max: Some(millis(wait_max)), ..behind(ahead) };
            assert_eq!(admits(facts), expected, "{facts:?}");
        }
    }

    /// Goal: only a queue that is overloaded and serving refuses, and it keeps room for sends. Method: the same queue, without a limit.
    #[test]
    fn the_state_of_the_queue_decides_how_long_it_may_grow() {
        let after_send = |millis, ahead| Facts { send_timeout: Some(Duration::from_millis(millis)), ..behind(ahead) };
        let cases = [
            ("in time", behind(41), true),
            ("too late", behind(42), false),
            ("not overloaded", Facts { is_on: false, ..behind(1_000) }, true),
            ("stalled", Facts { is_stalled: true, ..behind(1_000) }, true),
            ("half of a send's timeout", after_send(2_000, 10), true),
            ("more than that", after_send(2_000, 11), false),
            ("a short wait, although sends are impatient", after_send(100, 3), true),
            ("more than a short wait", after_send(100, 4), false),
            ("admitted before a send expired", Facts { waited: ADMITTED_AFTER, ..after_send(2_000, 11) }, true),
        ];
        for (case, facts, expected) in cases {
            assert_eq!(admits(facts), expected, "{case}");
        }
    }
}
