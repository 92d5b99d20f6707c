//! Decides when a queue is limited to a short wait.
//!
//! Refusing only what would miss its deadline leaves the queue as long as the timeouts, also for seconds after the overload. So while
//! requests arrive much faster than they are served, the queue is *limited*. But a fixed pool of callers replaces each refused request at
//! once, and would look overloaded for ever. So the limit is lifted regularly for a *probe*: the queue of a pool then stops growing, and any
//! other does not.

use std::time::Duration;

use crate::base::time::Time;

/// The wait to which a queue is limited.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(300);
/// The time from one probe to the next.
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Only deadlines refuse requests. Arrivals count as surplus from this time on.
    Probing { counts_from: Time },
    /// The queue is kept short.
    Limited { until: Time },
}

#[derive(Debug)]
pub(super) struct Limit {
    phase: Phase,
    probes: u32,
    /// How far the arrivals are ahead of the served requests, each with its weight.
    surplus: u32,
    arrived: Option<Time>,
    /// The longest recent time between two arrivals of work.
    gap: Duration,
}

impl Limit {
    pub(super) fn new(now: Time) -> Self {
        Limit { phase: Phase::Probing { counts_from: now }, probes: 0, surplus: 0, arrived: None, gap: Duration::ZERO }
    }

    fn is_on(&self) -> bool {
        matches!(self.phase, Phase::Limited { .. })
    }

    /// Returns the longest wait for a new request, while the queue is limited.
    pub(super) fn wait_max(&self) -> Option<Duration> {
        // Requests that come in bursts must last until the next burst, also if cheap ones among them make the queue look longer.
        let between_bursts = (self.gap + self.gap / 4).max((self.gap * 2).saturating_sub(SHORT_WAIT));
        self.is_on().then_some(SHORT_WAIT.max(between_bursts))
    }

    pub(super) fn note_served(&mut self, now: Time) {
        self.surplus = self.surplus.saturating_sub(SERVED_WEIGHT);
        if self.surplus == 0 && self.is_on() {
            self.begin_probe(now);
        }
    }

    /// Records that a new request brings work. Cheap requests between two bursts would hide that the server has none.
    pub(super) fn note_work(&mut self, now: Time) {
        if let Some(previous) = self.arrived {
            self.gap = self.gap.max(now.since(previous));
        }
        self.arrived = Some(now);
    }

    /// Records a new request. Returns whether the limit begins with it.
    pub(super) fn note_arrival(&mut self, now: Time, pace: Duration, may_begin: bool) -> bool {
        if matches!(self.phase, Phase::Limited { until } if until <= now) {
            self.begin_probe(now);
        }
        if matches!(self.phase, Phase::Probing { counts_from } if now < counts_from) {
            return false;
        }
        let needed = surplus_needed(pace);
        self.surplus = self.surplus.saturating_add(ARRIVAL_WEIGHT).min(needed.saturating_mul(2));

        let begins = may_begin && !self.is_on() && self.surplus >= needed;
        if begins {
            self.phase = Phase::Limited { until: now + LIMIT_FOR };
        }
        begins
    }

    fn begin_probe(&mut self, now: Time) {
        self.probes = self.probes.wrapping_add(1);
        let rarity = (self.probes.trailing_zeros() / 2) as usize;
        self.phase = Phase::Probing { counts_from: now + RETURN_WITHIN[rarity.min(RETURN_WITHIN.len() - 1)] };
        self.surplus = 0;
        self.gap -= self.gap / 8;
    }
}

fn surplus_needed(pace: Duration) -> u32 {
    let requests = SURPLUS_MIN.as_nanos() / pace.as_nanos().max(1);
    let requests = u32::try_from(requests).unwrap_or(u32::MAX);
    requests.max(SURPLUS_REQUESTS_MIN).saturating_mul(ARRIVAL_WEIGHT)
}
