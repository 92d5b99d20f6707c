//! When a silent member is given up: first asked by whoever misses a heartbeat, then suspected and asked by a few at
//! the same time, and down the sooner the more of them hear nothing (Lifeguard's suspicion, Dadgar et al. 2018).
//!
//! What counts is not how much time goes by but how many questions stay unanswered that were asked in time: a process that
//! was held up itself has not listened.
//!
//! May not: send anything, choose whom to ask, or say what a death means.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::config::Profile;
use crate::proto::{Identity, InstanceId, Time};

/// Members that ask a suspect, each for itself: those whose word is needed, and two more that may be dead, cut off or
/// standing still in the same moment.
pub(crate) const JURORS: usize = CONFIRMATIONS_MAX + 3;
/// So many others that hear nothing shorten a suspicion as far as it goes. With one the accuser's own network may be broken,
/// with two also that of its neighbour; the fourth witness in all makes it the suspect's.
const CONFIRMATIONS_MAX: usize = 3;
/// How far a suspicion is shortened by none, one, two and three others, in thousandths of the way from the longest to the
/// shortest, where so many may confirm it: Lifeguard's log(C + 1) / log(K + 1), so that the first counts most.
const SHARES: [[u32; CONFIRMATIONS_MAX + 1]; CONFIRMATIONS_MAX + 1] =
    [[0; 4], [0, 1_000, 1_000, 1_000], [0, 631, 1_000, 1_000], [0, 500, 792, 1_000]];
/// Unanswered questions after which a member that was missed is suspected, and after which a juror says that it hears nothing
/// either: at a loss of 10 % both ways, seven of a thousand healthy ones.
const QUESTIONS: u32 = 3;
/// A turn that is later than so many is late: less happens to every process now and then, and a slow one is late by as much
/// each time and still hears what is said.
pub(crate) const LATE_AFTER: u32 = 3;
/// How many questions a late turn takes back: what waits to be read must have been read before anything is decided.
const LATE_COSTS: u32 = 3;

/// How long a suspicion lasts of which so many others know, of those `others` that could.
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
    /// The number of the probes that it is sent before it is suspected.
    pub(crate) number: u64,
    /// At which incarnation it is suspected; `None` while only this node misses it.
    pub(crate) suspected_at: Option<u16>,
    /// Whether this node was the one that missed it.
    pub(crate) is_mine: bool,
    /// When it is asked again.
    pub(crate) next: Time,
    /// How long it has for each answer.
    period: Duration,
    /// How many questions it left unanswered.
    unanswered: u32,
    confirmed_by: BTreeSet<InstanceId>,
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
            confirmed_by: BTreeSet::new(),
        }
    }

    /// From now on it is suspected: it is asked anew, and so are the others.
    pub(crate) fn suspect(&mut self, now: Time, incarnation: u16) {
        self.suspected_at = Some(incarnation);
        self.next = now + self.period;
        self.unanswered = 0;
        self.confirmed_by.clear();
    }

    /// The time for an answer is over. Says whether this node comes too late to tell: it was held up itself.
    pub(crate) fn tick(&mut self, now: Time, next: Duration) -> bool {
        let is_late = now.since(self.next) > self.period * LATE_AFTER;
        self.unanswered = if is_late { self.unanswered.saturating_sub(LATE_COSTS) } else { self.unanswered + 1 };
        self.next = now + next;
        is_late
    }

    /// This node has not listened: nothing counts that went before.
    pub(crate) fn restart(&mut self) {
        self.unanswered = 0;
        self.confirmed_by.clear();
    }

    /// Another member hears nothing of it either.
    pub(crate) fn confirm(&mut self, by: InstanceId) {
        self.confirmed_by.insert(by);
    }

    /// Whether it was silent for long enough to be suspected by a node that is so well.
    pub(crate) fn is_suspicious(&self, health_factor: u32) -> bool {
        self.unanswered >= QUESTIONS * health_factor
    }

    /// Whether it has been suspected and silent for so long that a death of which others tell is believed: half of what it
    /// takes to give it up at the earliest.
    pub(crate) fn confirms_death(&self, profile: Profile) -> bool {
        self.suspected_at.is_some() && self.period * self.unanswered >= profile.suspicion_min() / 2
    }

    /// Whether now is a time to tell the other jurors: again and again, because what is told may be lost.
    pub(crate) fn is_report_due(&self) -> bool {
        self.unanswered > 0 && self.unanswered.is_multiple_of(QUESTIONS)
    }

    /// Whether it is given up, where a suspicion lasts so long at most and so many others could confirm it.
    pub(crate) fn is_over(&self, profile: Profile, max: Duration, others: usize) -> bool {
        self.period * self.unanswered >= duration(profile, max, self.confirmed_by.len(), others)
    }
}

/// A heartbeat that a member has promised.
#[derive(Clone, Copy, Debug)]
struct Expected {
    /// By when; `None` while the member is asked, because it has not come.
    by: Option<Time>,
    /// How long after the last one.
    within: Duration,
    /// When the member has promised it. Until then it is not missed, even if the member is probed sooner.
    promised: Time,
    /// How many have not come since the last one that did, although the member lives.
    missed: u32,
}

/// After so many in a row that did not come from a member that lives, it gives them to somebody else.
const MISSED_MAX: u32 = 6;

/// The members that do not answer this node, and those of which it expects a heartbeat.
#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    suspicions: BTreeMap<InstanceId, Suspicion>,
    expected: BTreeMap<InstanceId, Expected>,
    /// It is not looked before who is overdue.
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

    /// A heartbeat came, and says within which time the next one will. It ends a suspicion that is this node's alone.
    pub(crate) fn expect(&mut self, instance: InstanceId, now: Time, within: Duration, promised: Duration) {
        if self.suspicions.get(&instance).is_some_and(|suspicion| suspicion.suspected_at.is_none()) {
            self.suspicions.remove(&instance);
        }
        self.expected
            .insert(instance, Expected { by: Some(now + within), within, promised: now + promised, missed: 0 });
    }

    /// A member lives whose heartbeat did not come: it may have been lost, and the next one is expected.
    pub(crate) fn expect_again(&mut self, instance: InstanceId, now: Time) {
        if let Some(expected) = self.expected.get_mut(&instance).filter(|expected| expected.by.is_none()) {
            expected.by = Some(now + expected.within);
            expected.missed += u32::from(now >= expected.promised);
            if expected.missed >= MISSED_MAX {
                self.expected.remove(&instance);
            }
        }
    }

    /// When the next heartbeat is overdue, and that is looked at. Each that comes puts it off, so that nobody wakes for
    /// what has come.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let next = self.expected.values().filter_map(|expected| expected.by).min();
        next.map(|next| next.max(self.not_before))
    }

    /// Those whose heartbeat has not come.
    pub(crate) fn take_overdue(&mut self, now: Time) -> Vec<InstanceId> {
        let mut overdue = Vec::new();
        for (&instance, expected) in self.expected.iter_mut().filter(|(_, it)| it.by.is_some_and(|by| by <= now)) {
            expected.by = None;
            overdue.push(instance);
        }
        overdue
    }

    /// This node has not listened for a while. What it expected it goes on to expect: a heartbeat that is overdue then
    /// raises a question and no more, and whoever fell silent meanwhile would be missed by nobody.
    pub(crate) fn restart(&mut self) {
        self.suspicions.values_mut().for_each(Suspicion::restart);
    }

    /// Forgets whoever this does not hold for.
    pub(crate) fn retain(&mut self, keep: impl Fn(InstanceId, Option<Identity>) -> bool) {
        self.suspicions.retain(|instance, suspicion| keep(*instance, Some(suspicion.member)));
        self.expected.retain(|instance, _| keep(*instance, None));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(100);
    const MAX: Duration = Duration::from_secs(4);

    fn member(number: u16) -> Identity {
        let addr = std::net::SocketAddr::from(([127, 0, 0, 1], number));
        Identity { addr, bump: 0, instance: InstanceId::new(number.into()) }
    }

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
    fn a_suspicion_is_the_shorter_the_more_confirm_it() {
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
        assert_eq!(duration(Profile::Lan, MAX, 0, 0), MAX, "where nobody can confirm it");
        assert_eq!(duration(Profile::Lan, MAX, 9, 9), min);
    }

    #[test]
    fn questions_that_stay_unanswered_end_it_and_others_that_hear_nothing_end_it_sooner() {
        assert_eq!(ticks_until_over(&mut suspected(), 8), 40);
        let mut suspicion = suspected();
        // The same one twice is one.
        [2, 3, 4, 4].into_iter().for_each(|by| suspicion.confirm(member(by).instance));
        assert_eq!(ticks_until_over(&mut suspicion, 8), 13);
    }

    #[test]
    fn a_death_that_others_tell_of_is_confirmed_by_half_a_suspicion() {
        let mut suspicion = suspected();
        (0..6).for_each(|_| assert!(!suspicion.tick(suspicion.next, PERIOD)));
        assert!(!suspicion.confirms_death(Profile::Lan));
        suspicion.tick(suspicion.next, PERIOD);
        assert!(suspicion.confirms_death(Profile::Lan));
    }

    #[test]
    fn whoever_was_held_up_itself_asks_again() {
        let mut suspicion = suspected();
        (2..=4).for_each(|by| suspicion.confirm(member(by).instance));
        (0..12).for_each(|_| assert!(!suspicion.tick(suspicion.next, PERIOD)));
        assert!(suspicion.tick(suspicion.next + Duration::from_secs(1), PERIOD), "late");
        assert!(!suspicion.is_over(Profile::Lan, MAX, 8));
        assert_eq!(ticks_until_over(&mut suspicion, 8), 4);
        suspicion.restart();
        assert_eq!(ticks_until_over(&mut suspicion, 8), 40, "after a pause nothing counts, not even what others heard");
    }

    #[test]
    fn an_unwell_node_waits_longer_before_it_accuses() {
        let mut suspicion = Suspicion::new(member(1), 7, Time::ZERO, PERIOD);
        (0..3).for_each(|_| assert!(!suspicion.tick(suspicion.next, PERIOD)));
        assert!(suspicion.is_suspicious(1) && !suspicion.is_suspicious(2));
    }

    #[test]
    fn a_sign_of_life_ends_what_one_node_doubts_and_not_what_all_suspect() {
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
    fn a_lost_sign_of_life_is_followed_by_the_next_until_too_many_are_lost() {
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
