//! Decides whether one request may stay in a queue, as a pure function of what is known about both.

use std::time::Duration;

use super::misses::Missed;

/// A request that has waited longer has been admitted. It is refused only if it can't be answered in time after all.
const ADMITTED_AFTER: Duration = Duration::from_millis(800);

#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) timeout: Duration,
    pub(super) waited: Duration,
    /// How many requests are before it.
    pub(super) ahead: u32,
    pub(super) missed: Missed,
    /// The time from one request's turn to the next.
    pub(super) pace: Duration,
    /// The time that it must have left at its turn.
    pub(super) reply_time: Duration,
    /// The longest wait for a new request, whatever its timeout is.
    pub(super) wait_max: Duration,
}

pub(super) fn admits(facts: Facts) -> bool {
    let Facts { timeout, waited, ahead, missed, pace, reply_time, wait_max } = facts;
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
            wait <= wait_max && waited + wait + margin <= latest_turn
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let facts = Facts {
                timeout: millis(5_000),
                waited: millis(waited),
                ahead,
                missed,
                pace: millis(100),
                reply_time: millis(200),
                wait_max: millis(wait_max),
            };
            assert_eq!(admits(facts), expected, "{facts:?}");
        }
    }
}
