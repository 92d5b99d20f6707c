//! Decides which requests an overloaded queue refuses.
//!
//! A queue that serves its oldest request collapses under overload: each request gets its turn just before its caller gives up. A wrong
//! refusal does harm too, so the queue guesses only as much as its evidence allows:
//!
//! 1. Once requests keep expiring although others are served, it refuses a request at its turn, if that is too late for a reply.
//! 2. Once such `misses` persist, it predicts the wait of each request from its `speed`, and refuses the excess on arrival.
//! 3. While requests also arrive much faster than they are served, a `limit` keeps it short.
//!
//! `admission` has the decision about one request. An inbox also spares the types of request whose `costs` are low.
//!
//! Three queues have an `Overload`, from the time that an entry expires until the queue has recovered:
//!
//! - An inbox. Each request carries its remaining time.
//! - A lane in front of a full inbox. A refused call ends before it is sent, unless the child's node has answered
//!   `Returned::FullWithoutShedding`.
//! - The on-demand children of a kind that wait on a node for room or for a start slot. If only calls of users wait for a child, the
//!   caller's node sends `ScopeMessage::WantedWithin` in place of `Wanted`. A refusal is `ScopeMessage::Overloaded`, and the child is then
//!   removed as idle. A child is not refused if it is moving, or if a send, a wake call or another child waits for it too.
//!
//! Other queues need none of this. Loads and saves have no caller's deadline and are batched, and commands are carried out even if their
//! caller gives up.

mod admission;
mod costs;
mod limit;
mod misses;
mod speed;
mod stay;

use std::time::Duration;

use super::time::Time;
use admission::Facts;
use costs::Costs;
use limit::Limit;
use misses::Misses;
use speed::Speed;
pub(crate) use stay::Stay;

/// How often a request must have expired after another was served. A stall, a slow request or a burst makes that happen once.
const EXPIRIES_MIN: u32 = 3;
/// The overload is over when no request has been missed for this long, plus the time that three requests take.
const OVER_AFTER: Duration = Duration::from_secs(5);
/// If the queue is empty, the overload is over when no request has been missed for this long.
const OVER_IF_EMPTY_AFTER: Duration = Duration::from_secs(1);
/// For how long a served or missed request shows what the queue is doing now.
const RECENT: Duration = Duration::from_millis(1_500);

/// What is known about one queue in which requests expire. Its owner creates it at the first expiry and drops it when it
/// [is over](Self::is_over), so other queues pay nothing for it.
#[derive(Debug)]
pub(crate) struct Overload {
    /// How often a request has expired after another was served.
    expiries: u32,
    /// Whether a request was served since the last expiry.
    has_served: bool,
    /// When any request last expired or was refused.
    missed: Time,
    /// Whether waits were predicted when the previous request arrived.
    was_predicting: bool,
    /// The timeout of the last send that has expired.
    send_timeout: Option<Duration>,
    misses: Misses,
    speed: Speed,
    costs: Costs,
    limit: Limit,
}

impl Overload {
    /// Begins to watch a queue in which a request has just expired.
    pub(crate) fn new(now: Time) -> Self {
        Overload {
            expiries: 0,
            has_served: false,
            missed: now,
            was_predicting: false,
            send_timeout: None,
            misses: Misses::default(),
            speed: Speed::default(),
            costs: Costs::default(),
            limit: Limit::new(now),
        }
    }

    /// Whether the queue refuses requests.
    pub(crate) fn is_on(&self) -> bool {
        self.expiries >= EXPIRIES_MIN
    }

    /// Whether the queue is overloaded and has served a request lately, so that the overload is why one expires.
    pub(crate) fn is_serving(&self, now: Time) -> bool {
        self.is_on() && self.has_served_within(now, self.speed.pace() * 2)
    }

    fn has_served_within(&self, now: Time, time: Duration) -> bool {
        self.speed.last_served().is_some_and(|served| now.since(served) <= time.max(RECENT))
    }

    /// Whether the queue has recovered, or was never overloaded.
    pub(crate) fn is_over(&self, now: Time, is_empty: bool) -> bool {
        let calm = now.since(self.missed);
        let has_caught_up = is_empty && (!self.is_on() || calm >= OVER_IF_EMPTY_AFTER);
        has_caught_up || calm >= self.calm_min()
    }

    fn calm_min(&self) -> Duration {
        OVER_AFTER + self.speed.pace() * 3
    }

    /// Records a request that has expired in the queue.
    pub(crate) fn note_expired(&mut self, now: Time, stay: Stay) {
        self.note_refused(now, stay);
        if self.has_served {
            self.has_served = false;
            self.expiries = self.expiries.saturating_add(1);
        }
    }

    pub(crate) fn note_refused(&mut self, now: Time, stay: Stay) {
        self.missed = now;
        self.misses.note(now, stay.timeout(), self.calm_min());
    }

    /// Records that an expired request was a send. Sends are never refused, so calls have to leave the queue short enough for them.
    pub(crate) fn note_expired_send(&mut self, stay: Stay) {
        self.send_timeout = Some(stay.timeout());
    }

    /// Records the turn of a request, and whether it has waited for that.
    pub(crate) fn note_served(&mut self, now: Time, has_waited: bool) {
        self.has_served = true;
        self.speed.note_served(now, has_waited);
        self.limit.note_served(now);
    }

    /// Records the name of a request that has its turn, and when it came.
    pub(crate) fn note_name(&mut self, now: Time, name: &[u8], since: Time) {
        self.costs.note_turn(now, name, since);
    }

    /// Whether refusing requests with this name would free time for others.
    pub(crate) fn is_costly(&self, name: &[u8]) -> bool {
        self.costs.is_costly(name, self.speed.pace())
    }

    /// Whether a request that came at this time was already waiting when the previous one had its turn.
    pub(crate) fn was_queued(&self, since: Time) -> bool {
        self.speed.last_served().is_some_and(|served| since <= served)
    }

    /// Records the reply to a request that had its turn at `served`.
    pub(crate) fn note_reply(&mut self, now: Time, served: Time, is_awaited: bool) {
        // Just above the capacity, few requests expire in the queue, and all other missed requests end with a reply that no caller awaits
        // any more.
        if !is_awaited && !self.is_on() {
            self.missed = now;
        }
        self.speed.note_reply(now, served);
    }

    /// Records a new request, whether or not it is admitted, and whether it has found the queue empty. Returns whether the queue has become
    /// stricter, so that all waiting requests have to be judged again.
    pub(crate) fn note_arrival(&mut self, now: Time, is_empty: bool) -> bool {
        self.limit.note_work(now);
        self.note_cheap_arrival(now, is_empty)
    }

    /// Like [`note_arrival`](Self::note_arrival), for a request that is not [costly](Self::is_costly).
    pub(crate) fn note_cheap_arrival(&mut self, now: Time, is_empty: bool) -> bool {
        if is_empty {
            self.misses.note_empty();
        }
        let is_predicting = self.is_on() && self.misses.are_persistent();
        let begins_predicting = is_predicting && !self.was_predicting;
        self.was_predicting = is_predicting;

        let may_limit = is_predicting && now.since(self.missed) <= RECENT;
        let begins_limit = self.limit.note_arrival(now, self.speed.pace(), may_limit);
        begins_predicting || begins_limit
    }

    /// Whether a request may stay in the queue, behind so many others.
    pub(crate) fn admits(&self, now: Time, stay: Stay, ahead: usize) -> bool {
        let timeout = stay.timeout();
        admission::admits(Facts {
            is_on: self.is_on(),
            is_stalled: !self.has_served_within(now, timeout),
            timeout,
            waited: now.since(stay.since),
            ahead: u32::try_from(ahead).unwrap_or(u32::MAX),
            missed: self.misses.of(timeout),
            pace: self.speed.pace(),
            reply_time: self.speed.reply_time().max(stay.until.since(stay.withdrawn_at())),
            wait_max: self.limit.wait_max(),
            send_timeout: self.send_timeout,
        })
    }
}

#[cfg(test)]
mod tests;
