//! Decides which requests an overloaded queue refuses.
//!
//! A queue that serves its oldest request collapses under overload: each request gets its turn just before its caller gives up. So once
//! requests keep expiring although others are being served, the queue refuses those that it could not answer by their own deadlines.
//!
//! That alone would leave the queue as long as the timeouts, also for seconds after the overload. So while requests arrive much faster than
//! they are served, the queue is *limited* to a short wait. But a fixed pool of callers replaces each refused request at once, and would look
//! overloaded for ever. So the limit is lifted regularly for a *probe*: the queue of a pool then stops growing, and any other does not.

use std::time::Duration;

use super::time::Time;

/// How often a request must have expired after another was served. A stall, a slow request or a burst makes that happen once.
const EXPIRIES_MIN: u32 = 3;
/// The overload is over when no request has been missed for this long, plus the time that three requests take.
const OVER_AFTER: Duration = Duration::from_secs(5);
/// If the queue is empty, the overload is over when no request has been missed for this long.
const OVER_IF_EMPTY_AFTER: Duration = Duration::from_secs(1);
/// A request that has waited longer has been admitted. It is refused only if it can't be answered in time after all.
const ADMITTED_AFTER: Duration = Duration::from_millis(800);
/// The wait to which a queue is limited.
const SHORT_WAIT: Duration = Duration::from_millis(300);
/// The time from one probe to the next. A limit also needs a missed request within this time.
const LIMIT_FOR: Duration = Duration::from_millis(1_500);
/// How long a probe lets the callers of a pool come back, before it counts what arrives. Callers that pause after an error need longer. That
/// lets the queue grow, so the longer times are only for every 4th, 16th and 64th probe.
const RETURN_WITHIN: [Duration; 4] =
    [Duration::from_millis(50), Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(4)];
/// The surplus that ends a probe: the work of this time, and at least this many requests.
const SURPLUS_MIN: Duration = Duration::from_millis(100);
const SURPLUS_REQUESTS_MIN: u32 = 4;
/// What an arrival adds to the surplus, and what a served request takes from it. So it grows only above 1.5 times the capacity.
const ARRIVAL_WEIGHT: u32 = 2;
const SERVED_WEIGHT: u32 = 3;
/// The pace is the mean over about this time, and over at least this many requests.
const PACE_WINDOW: Duration = Duration::from_secs(1);
const PACE_REQUESTS_MIN: u32 = 8;
/// Callers withdraw a request this long before its timeout, or a tenth of the timeout if that is less.
const WITHDRAWN_BEFORE: Duration = Duration::from_millis(100);
/// A caller that cancels the oldest request of a queue after this long has given up waiting, although it has not declared so short a timeout.
const GIVEN_UP_AFTER: Duration = Duration::from_millis(400);

/// From when until when a request may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stay {
    pub(crate) since: Time,
    pub(crate) until: Time,
}

impl Stay {
    fn timeout(self) -> Duration {
        self.until.since(self.since)
    }

    /// Returns when its caller withdraws it.
    pub(crate) fn withdrawn_at(self) -> Time {
        self.until - WITHDRAWN_BEFORE.min(self.timeout() / 10)
    }

    /// Whether a request that is withdrawn now has run out of time. Otherwise its caller has cancelled it.
    pub(crate) fn has_expired(self, now: Time) -> bool {
        self.until.since(now) <= (self.timeout() / 4).max(WITHDRAWN_BEFORE)
    }

    /// Whether a request that is cancelled now was probably ended by a timeout of the caller's own. `next` is the oldest that is left.
    pub(crate) fn is_given_up(self, now: Time, next: Option<Stay>) -> bool {
        now.since(self.since) >= GIVEN_UP_AFTER && next.is_some_and(|next| next.since >= self.since)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Only deadlines refuse requests. Arrivals count as surplus from this time on.
    Probing { counts_from: Time },
    /// The queue is kept short.
    Limited { until: Time },
}

/// What is known about one queue in which requests expire. Its owner creates it at the first expiry and drops it when it
/// [is over](Self::is_over), so other queues pay nothing for it.
#[derive(Debug)]
pub(crate) struct Overload {
    /// How often a request has expired after another was served.
    expiries: u32,
    /// Whether a request was served since the last expiry.
    has_served: bool,
    /// When a request last expired or was refused.
    missed: Time,
    /// The longest timeout of the requests that have expired, and when one with at least half of it was last missed.
    expired_timeout: Duration,
    longest_missed: Time,
    /// The timeout of the last send that has expired.
    send_timeout: Option<Duration>,
    served: Option<Time>,
    /// The time that the latest requests have taken together, and their number.
    busy: Duration,
    busy_with: u32,
    /// The mean time from a request's turn to its reply.
    latency: Duration,
    /// The mean difference between that and a single request's time.
    deviation: Duration,
    /// When the latest request that has a reply had its turn.
    answered: Time,
    arrived: Option<Time>,
    /// The longest recent time between two arrivals.
    gap: Duration,
    /// How far the arrivals are ahead of the served requests, each with its weight.
    surplus: u32,
    phase: Phase,
    probes: u32,
}

impl Overload {
    /// Begins to watch a queue in which a request has just expired.
    pub(crate) fn new(now: Time) -> Self {
        Overload {
            expiries: 0,
            has_served: false,
            missed: now,
            expired_timeout: Duration::ZERO,
            longest_missed: now,
            send_timeout: None,
            served: None,
            busy: Duration::ZERO,
            busy_with: 0,
            latency: Duration::ZERO,
            deviation: Duration::ZERO,
            answered: Time::ZERO,
            arrived: None,
            gap: Duration::ZERO,
            surplus: 0,
            phase: Phase::Probing { counts_from: now },
            probes: 0,
        }
    }

    /// Whether the queue refuses requests.
    pub(crate) fn is_on(&self) -> bool {
        self.expiries >= EXPIRIES_MIN
    }

    /// Whether the queue is overloaded and has served a request lately, so that the overload is why one expires.
    pub(crate) fn is_serving(&self, now: Time) -> bool {
        self.is_on() && self.served.is_some_and(|served| now.since(served) < LIMIT_FOR.max(self.pace() * 2))
    }

    /// Whether the queue has recovered, or was never overloaded.
    pub(crate) fn is_over(&self, now: Time, is_empty: bool) -> bool {
        let calm = now.since(self.missed);
        let has_caught_up = is_empty && (!self.is_on() || calm >= OVER_IF_EMPTY_AFTER);
        has_caught_up || calm >= self.calm_min()
    }

    fn calm_min(&self) -> Duration {
        OVER_AFTER + self.pace() * 3
    }

    /// Returns the time from one request's turn to the next.
    fn pace(&self) -> Duration {
        self.busy / self.busy_with.max(1)
    }

    /// Records a request that has expired in the queue. Returns whether the overload begins with it.
    pub(crate) fn note_expired(&mut self, now: Time, stay: Stay) -> bool {
        let was_on = self.is_on();
        if now.since(self.longest_missed) >= self.calm_min() {
            self.expired_timeout = Duration::ZERO;
        }
        self.expired_timeout = self.expired_timeout.max(stay.timeout());
        self.note_refused(now, stay);
        if self.has_served {
            self.has_served = false;
            self.expiries = self.expiries.saturating_add(1);
        }
        self.is_on() && !was_on
    }

    pub(crate) fn note_refused(&mut self, now: Time, stay: Stay) {
        self.missed = now;
        if stay.timeout() >= self.expired_timeout / 2 {
            self.longest_missed = now;
        }
    }

    /// Records that an expired request was a send. Sends are never refused, so calls have to leave the queue short enough for them.
    pub(crate) fn note_expired_send(&mut self, stay: Stay) {
        self.send_timeout = Some(stay.timeout());
    }

    /// Records the turn of a request. If it has waited for that, the time since the previous turn is what a request takes.
    pub(crate) fn note_served(&mut self, now: Time, has_waited: bool) {
        if let Some(previous) = self.served
            && has_waited
        {
            if self.busy >= PACE_WINDOW && self.busy_with >= PACE_REQUESTS_MIN {
                self.busy /= 2;
                self.busy_with /= 2;
            }
            self.busy += now.since(previous);
            self.busy_with = self.busy_with.saturating_add(1);
        }
        self.served = Some(now);
        self.has_served = true;

        self.surplus = self.surplus.saturating_sub(SERVED_WEIGHT);
        if self.surplus == 0 && matches!(self.phase, Phase::Limited { .. }) {
            self.begin_probe(now);
        }
    }

    /// Whether a request that came at this time was already waiting when the previous one had its turn.
    pub(crate) fn was_queued(&self, since: Time) -> bool {
        self.served.is_some_and(|served| since <= served)
    }

    /// Records the reply to a request that had its turn at `served`.
    pub(crate) fn note_reply(&mut self, now: Time, served: Time, is_awaited: bool) {
        // Just above the capacity, few requests expire in the queue, and all other missed requests end with a reply that no caller awaits
        // any more.
        if !is_awaited && !self.is_on() {
            self.missed = now;
        }
        // A reply that later ones have overtaken, such as that to a long poll, says nothing about the next request.
        if served < self.answered {
            return;
        }
        self.answered = served;
        let latency = now.since(served);
        if self.latency.is_zero() {
            self.latency = latency;
        }
        self.deviation = (self.deviation * 7 + self.latency.abs_diff(latency)) / 8;
        self.latency = (self.latency * 3 + latency) / 4;
    }

    /// Records a new request, whether or not it is admitted. Returns whether the queue has to be cut to a short wait now.
    pub(crate) fn note_arrival(&mut self, now: Time) -> bool {
        if let Some(previous) = self.arrived {
            self.gap = self.gap.max(now.since(previous));
        }
        self.arrived = Some(now);

        if matches!(self.phase, Phase::Limited { until } if until <= now) {
            self.begin_probe(now);
        }
        if matches!(self.phase, Phase::Probing { counts_from } if now < counts_from) {
            return false;
        }
        let needed = self.surplus_needed();
        self.surplus = self.surplus.saturating_add(ARRIVAL_WEIGHT).min(needed.saturating_mul(2));

        let is_probing = matches!(self.phase, Phase::Probing { .. });
        let is_growing = self.surplus >= needed && now.since(self.missed) <= LIMIT_FOR;
        let is_limited = is_probing && is_growing && self.is_on();
        if is_limited {
            self.phase = Phase::Limited { until: now + LIMIT_FOR };
        }
        is_limited
    }

    fn surplus_needed(&self) -> u32 {
        let requests = SURPLUS_MIN.as_nanos() / self.pace().as_nanos().max(1);
        let requests = u32::try_from(requests).unwrap_or(u32::MAX);
        requests.max(SURPLUS_REQUESTS_MIN).saturating_mul(ARRIVAL_WEIGHT)
    }

    fn begin_probe(&mut self, now: Time) {
        self.probes = self.probes.wrapping_add(1);
        let rarity = (self.probes.trailing_zeros() / 2) as usize;
        self.phase = Phase::Probing { counts_from: now + RETURN_WITHIN[rarity.min(RETURN_WITHIN.len() - 1)] };
        self.surplus = 0;
        self.gap -= self.gap / 8;
    }

    /// Whether a request may stay in the queue, behind so many others.
    pub(crate) fn admits(&self, now: Time, stay: Stay, ahead: usize) -> bool {
        let timeout = stay.timeout();
        // The pace of a queue that has stalled says nothing about when it continues.
        let is_stalled = self.served.is_none_or(|served| now.since(served) > timeout.max(LIMIT_FOR));
        // That impatient callers give up says nothing about patient ones, and the estimate is too rough to refuse a patient request before
        // one has expired.
        let is_patient = timeout / 2 > self.expired_timeout;
        if !self.is_on() || is_stalled || is_patient {
            return true;
        }

        let waited = now.since(stay.since);
        let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
        let wait = self.pace().saturating_mul(ahead);
        let is_new = waited < ADMITTED_AFTER && ahead > 0;
        if is_new && matches!(self.phase, Phase::Limited { .. }) && wait > self.short_wait(timeout) {
            return false;
        }

        // A new request needs a margin, so that it is not refused seconds later because the estimate was a little too low.
        let margin = if is_new { self.pace() + wait / 8 } else { Duration::ZERO };
        let reserve = (self.latency + self.latency / 8 + self.deviation * 2).max(stay.until.since(stay.withdrawn_at()));
        // However slow the replies are, a request that hardly waits gets its turn. Otherwise nothing would be served.
        let wait_max = timeout.saturating_sub(reserve).max(timeout / 10);
        let starves_sends = is_new && self.send_timeout.is_some_and(|timeout| wait > SHORT_WAIT.max(timeout / 2));
        waited + wait + margin <= wait_max && !starves_sends
    }

    fn short_wait(&self, timeout: Duration) -> Duration {
        // Requests that come in bursts must last until the next burst.
        let between_bursts = self.gap + self.gap / 4;
        // A request that has more time than those which overload the queue may use the difference.
        SHORT_WAIT.max(between_bursts) + timeout.saturating_sub(self.expired_timeout)
    }
}

#[cfg(test)]
mod tests;
