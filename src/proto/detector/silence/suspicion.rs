//! The timing of suspicions, without I/O. A silent member is first probed by the watcher that misses its heartbeat, then suspected and
//! asked by its jurors. The more of them confirm the silence, the sooner it is declared down (Lifeguard, Dadgar et al. 2018).
//!
//! What counts is not elapsed time but unanswered questions that were asked on time, because a process that was delayed itself has not been
//! listening.

use std::time::Duration;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::config::Profile;
use crate::proto::{Identity, InstanceId, Time};

/// Members that ask a suspect independently: those that are needed to confirm, and two more in case some are dead, cut off or paused.
pub(crate) const JURORS: usize = CONFIRMATIONS_MAX + 3;
/// The confirmations that shorten a suspicion to its minimum. With one, the accuser's own network may be broken, and with two also its
/// neighbour's. Four observers in all point to the suspect.
const CONFIRMATIONS_MAX: usize = 3;
/// How far a suspicion is shortened, in thousandths of the way from the longest to the shortest, by possible and actual confirmations. This
/// is Lifeguard's log(C + 1) / log(K + 1), so the first counts most.
const SHARES: [[u32; CONFIRMATIONS_MAX + 1]; CONFIRMATIONS_MAX + 1] =
    [[0; 4], [0, 1_000, 1_000, 1_000], [0, 631, 1_000, 1_000], [0, 500, 792, 1_000]];
/// Unanswered questions after which a member is suspected, and after which a juror confirms the silence. At 10 % packet loss each way, that
/// happens to seven in a thousand healthy members.
const QUESTIONS: u32 = 3;
/// The periods by which a timer must be overdue to count as late. Every process has shorter delays, and one that is steadily slow still
/// receives its answers.
pub(crate) const LATE_AFTER: u32 = 3;
/// The questions that a late timer takes back: waiting packets must be read before anything is decided.
const LATE_COSTS: u32 = 3;

/// Returns the duration of a suspicion that has this many confirmations, out of `others` members that could confirm it.
pub(crate) fn duration(profile: Profile, max: Duration, confirmations: usize, others: usize) -> Duration {
    let expected = others.min(CONFIRMATIONS_MAX);
    let share = SHARES[expected][confirmations.min(CONFIRMATIONS_MAX)];
    let min = profile.suspicion_min().min(max);
    max - (max - min) * share / 1_000
}

/// A member that does not answer.
#[derive(Debug)]
pub(crate) struct Suspicion {
    pub(crate) member: Identity,
    /// The number that identifies the probes which the member gets before it is suspected.
    pub(crate) number: u64,
    /// The incarnation at which it is suspected, or `None` while only this node misses it.
    pub(crate) suspected_at: Option<u16>,
    /// Whether this node raised the suspicion.
    pub(crate) is_mine: bool,
    /// When the next question is due.
    pub(crate) next: Time,
    /// The usual time between questions.
    period: Duration,
    unanswered: u32,
    confirmed_by: OrdSet<InstanceId>,
}

impl Suspicion {
    pub(crate) fn new(member: Identity, number: u64, now: Time, period: Duration) -> Self {
        Suspicion {
            member,
            number,
            suspected_at: None,
            is_mine: false,
            next: now + period,
            period,
            unanswered: 0,
            confirmed_by: OrdSet::new(),
        }
    }

    /// Marks the member as suspected, and restarts the counts.
    pub(crate) fn suspect(&mut self, now: Time, incarnation: u16) {
        self.suspected_at = Some(incarnation);
        self.next = now + self.period;
        self.restart();
    }

    /// Counts an unanswered question. Returns whether the timer was late instead, because this node was delayed itself.
    pub(crate) fn tick(&mut self, now: Time, next: Duration) -> bool {
        let is_late = now.since(self.next) > self.period * LATE_AFTER;
        self.unanswered = if is_late { self.unanswered.saturating_sub(LATE_COSTS) } else { self.unanswered + 1 };
        self.next = now + next;
        is_late
    }

    /// Restarts the counts, because this node has not been listening.
    pub(crate) fn restart(&mut self) {
        self.unanswered = 0;
        self.confirmed_by.clear();
    }

    /// Notes that another member confirms the silence.
    pub(crate) fn confirm(&mut self, by: InstanceId) {
        self.confirmed_by.insert(by);
    }

    /// Whether the member has been silent for long enough to be suspected by a node with this health.
    pub(crate) fn is_suspicious(&self, health_factor: u32) -> bool {
        self.unanswered >= QUESTIONS * health_factor
    }

    /// Whether the suspect has been silent for long enough to confirm a death report: half the shortest suspicion.
    pub(crate) fn confirms_death(&self, profile: Profile) -> bool {
        self.suspected_at.is_some() && self.period * self.unanswered >= profile.suspicion_min() / 2
    }

    /// Whether to notify the other jurors now. That is repeated, because datagrams get lost.
    pub(crate) fn is_report_due(&self) -> bool {
        self.unanswered > 0 && self.unanswered.is_multiple_of(QUESTIONS)
    }

    /// Whether the suspicion has expired. It lasts `max` at most, and `others` members could confirm it.
    pub(crate) fn is_over(&self, profile: Profile, max: Duration, others: usize) -> bool {
        self.period * self.unanswered >= duration(profile, max, self.confirmed_by.len(), others)
    }
}

/// A heartbeat that a member has promised.
#[derive(Clone, Copy, Debug)]
struct Expected {
    /// The deadline, or `None` while the member is being probed because the heartbeat is overdue.
    by: Option<Time>,
    /// The time allowed between heartbeats.
    within: Duration,
    /// The time for which the member has promised its next heartbeat. Until then the heartbeat is not missed, even if the member is probed
    /// sooner.
    promised: Time,
    /// Consecutive heartbeats that did not come although the member is alive.
    missed: u32,
}

/// After this many, a live member is assumed to have chosen other watchers.
const MISSED_MAX: u32 = 6;

/// The members that do not answer this node, and those from which it expects a heartbeat.
#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    suspicions: OrdMap<InstanceId, Suspicion>,
    expected: OrdMap<InstanceId, Expected>,
    /// No heartbeat counts as overdue before this time.
    pub(crate) not_before: Time,
}

impl Suspicions {
    pub(crate) fn get(&mut self, instance: InstanceId) -> Option<&mut Suspicion> {
        self.suspicions.get_mut(&instance)
    }

    pub(crate) fn insert(&mut self, suspicion: Suspicion) {
        self.suspicions.insert(suspicion.member.instance, suspicion);
    }

    pub(crate) fn remove(&mut self, instance: InstanceId) -> Option<Suspicion> {
        self.suspicions.remove(&instance)
    }

    /// Records a heartbeat and when the next is due. It ends the probing of a member that is not suspected yet.
    pub(crate) fn expect(&mut self, instance: InstanceId, now: Time, within: Duration, promised: Duration) {
        if self.suspicions.get(&instance).is_some_and(|suspicion| suspicion.suspected_at.is_none()) {
            self.suspicions.remove(&instance);
        }
        let expected = Expected { by: Some(now + within), within, promised: now + promised, missed: 0 };
        self.expected.insert(instance, expected);
    }

    /// Expects the next heartbeat of a member that has proved to be alive, since the last may have been lost.
    pub(crate) fn expect_again(&mut self, instance: InstanceId, now: Time) {
        if let Some(expected) = self.expected.get_mut(&instance).filter(|expected| expected.by.is_none()) {
            expected.by = Some(now + expected.within);
            if now >= expected.promised {
                expected.missed += 1;
            }
            if expected.missed >= MISSED_MAX {
                self.expected.remove(&instance);
            }
        }
    }

    /// Returns when the next heartbeat becomes overdue. Each heartbeat postpones that, so the node does not wake while they arrive.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let next = self.expected.values().filter_map(|expected| expected.by).min();
        next.map(|next| next.max(self.not_before))
    }

    /// Takes the members whose heartbeat is overdue.
    pub(crate) fn take_overdue(&mut self, now: Time) -> Vec<InstanceId> {
        let mut overdue = Vec::new();
        for (&instance, expected) in self.expected.iter_mut() {
            if expected.by.is_some_and(|by| by <= now) {
                expected.by = None;
                overdue.push(instance);
            }
        }
        overdue
    }

    /// Restarts all suspicions after a pause. Heartbeats are still expected: an overdue one only causes a probe, and otherwise no node
    /// would notice a member that fell silent meanwhile.
    pub(crate) fn restart(&mut self) {
        for suspicion in self.suspicions.values_mut() {
            suspicion.restart();
        }
    }

    /// Forgets the members that are not active, and the suspicions of earlier identities.
    pub(crate) fn retain(&mut self, active: &OrdMap<InstanceId, Identity>) {
        self.suspicions.retain(|instance, suspicion| active.get(instance) == Some(&suspicion.member));
        self.expected.retain(|instance, _| active.contains_key(instance));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member;

    const PERIOD: Duration = Duration::from_millis(100);
    const MAX: Duration = Duration::from_secs(4);

    fn suspected() -> Suspicion {
        let mut suspicion = Suspicion::new(member(1), 7, Time::ZERO, PERIOD);
        suspicion.suspect(Time::ZERO, 0);
        suspicion
    }

    fn ticks_until_over(suspicion: &mut Suspicion, others: usize) -> u32 {
        let mut unanswered = 0;
        while !suspicion.is_over(Profile::Lan, MAX, others) {
            suspicion.tick(suspicion.next, PERIOD);
            unanswered += 1;
        }
        unanswered
    }

    /// Goal: the suspicion lasts as Lifeguard says. Method: its formula beside the table, for every row.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "compared with a tolerance, and on no node")]
    fn confirmations_shorten_a_suspicion_as_in_lifeguard() {
        let min = Profile::Lan.suspicion_min();
        for others in 1..=5_usize {
            let mut before = Duration::MAX;
            for confirmations in 0..=others.min(3) {
                let share = ((confirmations + 1) as f64).ln() / ((others.min(3) + 1) as f64).ln();
                let expected = MAX.as_secs_f64() - (MAX - min).as_secs_f64() * share;
                let duration = duration(Profile::Lan, MAX, confirmations, others);
                assert!((duration.as_secs_f64() - expected).abs() < 0.01, "{confirmations} of {others}: {duration:?}");
                assert!(duration < before);
                before = duration;
            }
        }
        assert_eq!(duration(Profile::Lan, MAX, 0, 0), MAX, "if no member can confirm it");
        assert_eq!(duration(Profile::Lan, MAX, 9, 9), min);
    }

    #[test]
    fn unanswered_questions_end_a_suspicion_and_confirmations_end_it_sooner() {
        assert_eq!(ticks_until_over(&mut suspected(), 8), 40);
        let mut suspicion = suspected();
        // A repeated confirmation counts once.
        for by in [2, 3, 4, 4] {
            suspicion.confirm(member(by).instance);
        }
        assert_eq!(ticks_until_over(&mut suspicion, 8), 13);
    }

    #[test]
    fn half_a_suspicion_confirms_a_death_report() {
        let mut suspicion = suspected();
        for _ in 0..6 {
            assert!(!suspicion.tick(suspicion.next, PERIOD));
        }
        assert!(!suspicion.confirms_death(Profile::Lan));
        suspicion.tick(suspicion.next, PERIOD);
        assert!(suspicion.confirms_death(Profile::Lan));
    }

    #[test]
    fn a_delayed_node_asks_again() {
        let mut suspicion = suspected();
        for by in 2..=4 {
            suspicion.confirm(member(by).instance);
        }
        for _ in 0..12 {
            assert!(!suspicion.tick(suspicion.next, PERIOD));
        }
        assert!(suspicion.tick(suspicion.next + Duration::from_secs(1), PERIOD), "late");
        assert!(!suspicion.is_over(Profile::Lan, MAX, 8));
        assert_eq!(ticks_until_over(&mut suspicion, 8), 4);
        suspicion.restart();
        assert_eq!(ticks_until_over(&mut suspicion, 8), 40, "a pause resets the confirmations too");
    }

    #[test]
    fn an_unhealthy_node_waits_longer_before_it_accuses() {
        let mut suspicion = Suspicion::new(member(1), 7, Time::ZERO, PERIOD);
        for _ in 0..3 {
            assert!(!suspicion.tick(suspicion.next, PERIOD));
        }
        assert!(suspicion.is_suspicious(1) && !suspicion.is_suspicious(2));
    }

    #[test]
    fn a_heartbeat_ends_probing_but_not_a_suspicion() {
        let mut suspicions = Suspicions::default();
        let soon = Time::ZERO + PERIOD;
        suspicions.insert(Suspicion::new(member(1), 7, Time::ZERO, PERIOD));
        suspicions.expect(member(1).instance, Time::ZERO, PERIOD, PERIOD);
        assert!(suspicions.get(member(1).instance).is_none());
        suspicions.insert(suspected());
        suspicions.expect(member(1).instance, Time::ZERO, PERIOD, PERIOD);
        assert!(suspicions.get(member(1).instance).is_some());
        assert_eq!(suspicions.next_deadline(), Some(soon));
        assert_eq!(suspicions.take_overdue(Time::ZERO), []);
        assert_eq!(suspicions.take_overdue(soon), [member(1).instance]);
        assert_eq!(suspicions.next_deadline(), None);
    }

    #[test]
    fn heartbeats_are_expected_until_too_many_are_lost() {
        let mut suspicions = Suspicions::default();
        suspicions.expect(member(1).instance, Time::ZERO, PERIOD, PERIOD);
        let mut missed = 0;
        while let Some(next) = suspicions.next_deadline() {
            assert_eq!(suspicions.take_overdue(next), [member(1).instance]);
            suspicions.expect_again(member(1).instance, next);
            missed += 1;
        }
        assert_eq!(missed, MISSED_MAX);
    }
}
