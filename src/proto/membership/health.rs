//! How well this node is itself, as far as it can tell: whoever hears late finds others silent that are not (Lifeguard's
//! local health, Dadgar et al. 2018).
//!
//! May not: know how the others are.

use std::time::Duration;

use crate::config::Profile;
use crate::proto::{InstanceId, Time};

/// The worst that a node thinks of itself. What it waits for takes four times as long then, and it is well again some ten
/// seconds after its last mistake; more would leave its probes to others for a minute.
const WORST: u32 = 3;

/// Everything is stretched at most so many times. A node still hears of a death within a minute then.
const STRAIN_MAX: u32 = 31;

/// A node that is so many times later than this part of the time for an answer takes so many times longer for everything: with a
/// part as small as that, nodes that share a processor ask each other less long before answers miss their time.
const STRAIN_PART: u32 = 8;

/// After so long without a late turn a node counts as about half as late. Shorter, and nodes fall back into their usual pace before what
/// waits has been worked off.
const HALF_LIFE: Duration = Duration::from_secs(3);

/// Pauses of a process that are closer to each other come from an overloaded host.
const PAUSES_APART: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Health {
    /// Saturates on both sides; 0 is well.
    mistakes: u32,
    /// The member that this node has wrongly accused last, until it is well again.
    falsely_accused: Option<InstanceId>,
    /// How late things happen here.
    late: Duration,
    /// When that was noted, and how late the last turn was.
    noted: (Time, Duration),
    /// When this process stood still last, and until when that made it late and nothing else.
    paused: Option<Time>,
    excused_until: Time,
}

impl Health {
    /// A sign that this node is unwell: it was woken late, accused somebody who lives, or was accused itself.
    pub(crate) fn worsen(&mut self) {
        self.mistakes = (self.mistakes + 1).min(WORST);
    }

    /// This node has accused a member that lives. If that is the same one again, the member is the likelier cause.
    pub(crate) fn note_wrong_accusation(&mut self, of: InstanceId) {
        if self.falsely_accused.replace(of) != Some(of) {
            self.worsen();
        }
    }

    /// A sign that it is not: a probe was answered in time.
    pub(crate) fn improve(&mut self) {
        self.mistakes = self.mistakes.saturating_sub(1);
        self.falsely_accused = self.falsely_accused.filter(|_| self.mistakes > 0);
    }

    /// How many times as long as usual it waits before it accuses somebody.
    pub(crate) fn factor(self) -> u32 {
        1 + self.mistakes
    }

    /// A turn of this node should have come then, or half of an answer's way began then. What is late once counts half, what is late
    /// twice in a row counts whole.
    pub(crate) fn note_lateness(&mut self, now: Time, due: Time) {
        let late = now.since(due.max(self.excused_until));
        let (noted, before) = std::mem::replace(&mut self.noted, (now, late));
        self.late = halved(self.late, now.since(noted)).max(late.min(before)).max(late / 2);
    }

    /// This process stood still. Once is no sign of scarce time; again within a while it is.
    pub(crate) fn note_pause(&mut self, now: Time) {
        let last = self.paused.replace(now);
        if last.is_none_or(|last| now.since(last) >= PAUSES_APART) {
            self.excused_until = now;
        }
    }

    /// How many times as long as usual everything takes at present, beyond the first.
    pub(crate) fn strain(self, profile: Profile) -> u32 {
        let part = profile.probe_rtt() / STRAIN_PART;
        (self.late.as_nanos() / part.as_nanos()).min(STRAIN_MAX.into()) as u32
    }
}

/// What is left of a time after another one, in which it halves again and again; straight lines between these points.
fn halved(left: Duration, after: Duration) -> Duration {
    let halvings = after.as_nanos() / HALF_LIFE.as_nanos();
    if halvings >= 32 {
        return Duration::ZERO;
    }
    let left = left / (1 << halvings);
    let rest = (after.as_millis() % HALF_LIFE.as_millis()) as u32;
    left - left * rest / (2 * HALF_LIFE.as_millis() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_saturates_on_both_sides() {
        let mut health = Health::default();
        health.improve();
        assert_eq!(health.factor(), 1);
        (0..100).for_each(|_| health.worsen());
        assert_eq!(health.factor(), 4);
        (0..3).for_each(|_| health.improve());
        assert_eq!(health, Health::default());
    }

    #[test]
    fn accusations_of_one_member_count_once() {
        let mut health = Health::default();
        let factors = [1, 1, 1, 2].map(|member| {
            health.note_wrong_accusation(InstanceId::new(member));
            health.factor()
        });
        assert_eq!(factors, [2, 2, 2, 3]);
    }

    /// Goal: a node that is late again and again takes longer for everything, and is as fast as before some seconds after it. Method:
    /// one pause, two late turns, turns in time, and two pauses.
    #[test]
    fn only_what_goes_on_stretches_time() {
        let at = |millis: u64| Time::ZERO + Duration::from_millis(millis);
        let mut health = Health::default();
        let strain = |health: &mut Health, now, late| {
            health.note_lateness(at(now), at(now - late));
            health.strain(Profile::Lan)
        };
        health.note_pause(at(20_000));
        assert_eq!(strain(&mut health, 20_000, 7_000), 0);
        assert_eq!([strain(&mut health, 21_000, 600), strain(&mut health, 21_001, 560)], [4, 8]);
        let later = [1_501, 3_001, 9_001, 12_001].map(|later| strain(&mut health, 21_000 + later, 0));
        assert_eq!(later, [6, 5, 1, 0]);
        health.note_pause(at(40_000));
        health.note_pause(at(45_000));
        assert_eq!(strain(&mut health, 45_000, 4_000), STRAIN_MAX);
        assert_eq!(strain(&mut health, 3_600_000, 0), 0);
    }
}
