//! The child that hands out the times of a rate's permits, and the requests that it answers.
//!
//! Each node has one request at the keeper at a time. The keeper answers it shortly before the next permit is due, with the delays of
//! those that are due within [`AHEAD_MAX`]. So a node can use the whole rate without a round trip for each permit, and a keeper that
//! follows a crash knows how long the grants of its predecessor can last.
//!
//! The requests and the handed-over state go between versions of haulout, so their forms must stay readable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::limit::{RateLimit, TIME_MAX};
use super::pool::Pool;
use crate::error::BoxError;
use crate::proto::Time;
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::inbox::Received;
use crate::runtime::child::reply_to::ReplyTo;
use crate::runtime::rpc::Request;
use crate::runtime::system::random::random;
use crate::spec::ChildSpec;

/// The kind and the id of the keeper.
pub(crate) const KIND: &str = "rate-keeper";
/// How long before its time a permit is granted, at most. It has to cover a round trip, or a single node could not use the whole rate.
const AHEAD_MAX: Duration = Duration::from_millis(100);
/// A request is answered when the next permit is this near, so that one answer covers several.
const AHEAD_MIN: Duration = Duration::from_millis(50);
/// A request that has waited this long is answered without permits, so that its call needs no longer timeout.
pub(super) const KEPT_MAX: Duration = Duration::from_secs(5);
/// The most permits in one answer.
pub(super) const PERMITS_MAX: usize = 1_024;

/// Asks for up to `count` permits. With 0, it only starts the keeper and passes the hold on.
#[derive(Serialize, Deserialize)]
pub(super) struct Ask {
    pub(super) count: u32,
    /// For how long the node has been without a permit that it wants. The longest wait goes first, also at a new keeper.
    pub(super) waited: Duration,
    /// For how much longer the rate is held, as far as the node knows.
    pub(super) hold: Duration,
    /// The run of the keeper that has last answered the node.
    pub(super) keeper: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Grant {
    /// When the permits are due, in microseconds from this answer.
    pub(super) delays: Vec<u32>,
    /// For how long the keeper has had the request. The rest of the call was the round trip.
    pub(super) kept: Duration,
    /// Tells the runs of the keeper apart.
    pub(super) keeper: u64,
}

impl Request for Ask {
    const NAME: &'static str = "ask";
    type Reply = Grant;
}

pub(super) fn spec() -> ChildSpec {
    ChildSpec::raw(KIND, KIND, Vec::new()).expect("the name is valid as an id and as a kind")
}

/// When permits are due.
struct Schedule {
    limit: RateLimit,
    /// When the last permit was due. Within a burst, that is before it was granted.
    last: Option<Time>,
    /// No permit is due before this time, and so none collects for a burst.
    not_before: Time,
}

impl Schedule {
    /// Returns the schedule of a keeper whose predecessor has left this wait for the next permit, or nothing.
    fn new(limit: RateLimit, now: Time, wait: Option<Duration>) -> Self {
        match wait {
            Some(wait) => Schedule { limit, last: None, not_before: now + wait.min(TIME_MAX) },
            // A predecessor may have granted permits just before it crashed.
            None => Schedule { limit, last: Some(now + AHEAD_MAX), not_before: now },
        }
    }

    /// Returns when the next permit is due. It is in the past if permits have collected.
    fn next(&self, now: Time) -> Time {
        let RateLimit { interval, burst } = self.limit;
        let collected_for = interval.saturating_mul(burst - 1);
        let oldest = Time::ZERO + now.since(Time::ZERO).saturating_sub(collected_for);
        let after_last = self.last.map_or(Time::ZERO, |last| last + interval);
        after_last.max(oldest).max(self.not_before)
    }

    /// Takes up to `count` permits that are due within `ahead`, and returns their delays.
    fn take(&mut self, now: Time, ahead: Duration, count: usize) -> Vec<u32> {
        let mut delays = Vec::new();
        while delays.len() < count && self.next(now) <= now + ahead {
            let due = self.next(now);
            self.last = Some(due);
            delays.push(due.since(now).as_micros() as u32);
        }
        delays
    }

    fn hold(&mut self, now: Time, time: Duration) {
        if !time.is_zero() {
            self.not_before = self.not_before.max(now + time.min(TIME_MAX));
        }
    }
}

/// A request that waits for its turn.
struct Waiting {
    count: usize,
    received: Time,
    waited: Duration,
    reply: ReplyTo<Ask>,
}

impl Waiting {
    fn total_wait(&self, now: Time) -> Duration {
        self.waited.saturating_add(now.since(self.received))
    }

    fn answer(self, keeper: u64, now: Time, delays: Vec<u32>) {
        self.reply.send(Grant { delays, kept: now.since(self.received), keeper });
    }
}

struct Keeper {
    id: u64,
    schedule: Schedule,
    /// The longest wait first.
    queue: VecDeque<Waiting>,
}

impl Keeper {
    fn receive(&mut self, now: Time, mut received: Received) {
        let Some((Ask { count, waited, hold, keeper }, reply)) = received.read() else { return };
        self.schedule.hold(now, hold);
        let new = Waiting { count: (count as usize).min(PERMITS_MAX), received: now, waited, reply };
        // A request for another run has waited for this one to start. Its node would take that for a late grant, and drop the permits.
        if count == 0 || keeper != self.id {
            return new.answer(self.id, now, Vec::new());
        }
        let position = self.queue.partition_point(|other| other.total_wait(now) >= waited);
        self.queue.insert(position, new);
    }

    /// Answers the requests whose turn has come, and those that the keeper has kept for too long.
    fn answer(&mut self, now: Time) {
        // Each node gets its share of the permits that are in reach, so that many nodes all get some often.
        let in_reach = (AHEAD_MAX.as_nanos() / self.schedule.limit.interval.as_nanos()) as usize;
        let share = ((in_reach + self.schedule.limit.burst as usize) / self.queue.len().max(1)).max(1);
        while self.schedule.next(now) <= now + AHEAD_MIN
            && let Some(first) = self.queue.pop_front()
        {
            if !first.reply.is_closed() {
                let delays = self.schedule.take(now, AHEAD_MAX, first.count.min(share));
                first.answer(self.id, now, delays);
            }
        }
        while let Some(position) = self.queue.iter().position(|waiting| now.since(waiting.received) >= KEPT_MAX) {
            if let Some(overdue) = self.queue.remove(position) {
                overdue.answer(self.id, now, Vec::new());
            }
        }
    }

    /// Returns the time until a request has to be answered, if there is one.
    fn time_to_answer(&self, now: Time) -> Option<Duration> {
        let oldest = self.queue.iter().map(|waiting| waiting.received).min()?;
        let until_permit = self.schedule.next(now).since(now + AHEAD_MIN);
        Some(until_permit.min((oldest + KEPT_MAX).since(now)))
    }
}

/// One run of the keeper.
pub(crate) async fn run(ctx: ChildContext, pool: Arc<Pool>) -> Result<(), BoxError> {
    let dispatcher = ctx.dispatcher();
    let wait = ctx.inherited().unwrap_or(None);
    let schedule = Schedule::new(pool.lowest_limit(), dispatcher.clock.now(), wait);
    let mut keeper = Keeper { id: u64::from_be_bytes(random()?), schedule, queue: VecDeque::new() };
    let mut inbox = ctx.inbox();
    loop {
        let pause = keeper.time_to_answer(dispatcher.clock.now());
        tokio::select! {
            biased;
            received = inbox.next() => match received {
                Some(received) => keeper.receive(dispatcher.clock.now(), received),
                None => break,
            },
            () = dispatcher.timers.sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
        keeper.schedule.limit = pool.lowest_limit();
        keeper.answer(dispatcher.clock.now());
    }

    let now = dispatcher.clock.now();
    for waiting in keeper.queue {
        waiting.answer(keeper.id, now, Vec::new());
    }
    Ok(ctx.hand_over(&keeper.schedule.next(now).since(now))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn a_burst_starts_empty_fills_at_the_rate_and_is_emptied_by_a_hold() {
        let limit = RateLimit::new(10, Duration::from_secs(1)).burst(3);
        let mut schedule = Schedule::new(limit, at(5_000), None);
        assert_eq!(schedule.next(at(5_000)), at(5_200));
        assert_eq!(schedule.take(at(9_000), AHEAD_MAX, 10), [0, 0, 0, 100_000]);
        schedule.hold(at(9_000), Duration::from_secs(2));
        assert_eq!(schedule.take(at(10_950), AHEAD_MAX, 10), [50_000]);
    }
}
