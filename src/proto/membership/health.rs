//! The local health of this node (Lifeguard, Dadgar et al. 2018). A node that reads its packets late finds healthy members silent, so it
//! stretches its timeouts.

use std::time::Duration;

use crate::config::Profile;
use crate::proto::{InstanceId, Time};

/// The worst health score. Timeouts are then four times as long, and the node recovers about ten seconds after its last mistake. With a
/// higher limit it would hardly probe for a minute.
const WORST: u32 = 3;

/// The limit on the stretch factor. A node then still learns of a death within a minute.
const STRAIN_MAX: u32 = 31;

/// Each lag of `probe_rtt` divided by this adds one to the stretch factor. With a step that small, nodes that share a processor slow down
/// long before their answers time out.
const STRAIN_PART: u32 = 8;

/// The half-life of the measured lag. With a shorter one, nodes return to their usual pace before they have worked off their backlog.
const HALF_LIFE: Duration = Duration::from_secs(3);

/// Pauses that are closer together indicate an overloaded host.
const PAUSES_APART: Duration = Duration::from_secs(10);

/// The health score and the lag of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Health {
    /// Saturates on both sides; 0 is healthy.
    mistakes: u32,
    /// The member that this node last accused falsely, until the node is healthy again.
    falsely_accused: Option<InstanceId>,
    /// The smoothed lag.
    late: Duration,
    /// The time and the lag of the last sample.
    noted: (Time, Duration),
    /// When this process was last paused, and until when lag is put down to a pause alone.
    paused: Option<Time>,
    excused_until: Time,
}

impl Health {
    /// Notes a sign of bad health: this node woke late, accused a live member, or was accused itself.
    pub(crate) fn worsen(&mut self) {
        self.mistakes = (self.mistakes + 1).min(WORST);
    }

    /// Notes that this node has accused a live member. If it is the same one again, that member is the likelier cause.
    pub(crate) fn note_wrong_accusation(&mut self, of: InstanceId) {
        if self.falsely_accused != Some(of) {
            self.falsely_accused = Some(of);
            self.worsen();
        }
    }

    /// Notes a sign of good health: a probe was answered in time.
    pub(crate) fn improve(&mut self) {
        self.mistakes = self.mistakes.saturating_sub(1);
        if self.mistakes == 0 {
            self.falsely_accused = None;
        }
    }

    /// Returns the factor by which this node waits longer before it accuses a member.
    pub(crate) fn factor(self) -> u32 {
        1 + self.mistakes
    }

    /// Records a lag: of a timer that was due at `due`, or half the round trip of a probe. A single delay counts half, two in a row count
    /// fully.
    pub(crate) fn note_lateness(&mut self, now: Time, due: Time) {
        let late = now.since(due.max(self.excused_until));
        let (noted, before) = std::mem::replace(&mut self.noted, (now, late));
        self.late = halved(self.late, now.since(noted)).max(late.min(before)).max(late / 2);
    }

    /// Notes a pause of this process. One pause does not indicate overload, but a second one soon after does.
    pub(crate) fn note_pause(&mut self, now: Time) {
        let last = self.paused.replace(now);
        if last.is_none_or(|last| now.since(last) >= PAUSES_APART) {
            self.excused_until = now;
        }
    }

    /// Returns the stretch factor minus one.
    pub(crate) fn strain(self, profile: Profile) -> u32 {
        let part = profile.probe_rtt() / STRAIN_PART;
        (self.late.as_nanos() / part.as_nanos()).min(STRAIN_MAX.into()) as u32
    }
}

/// Returns what is left of a lag after some time. It halves every [`HALF_LIFE`], and falls linearly in between.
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
    use crate::proto::testing::at;

    #[test]
    fn health_saturates_on_both_sides() {
        let mut health = Health::default();
        health.improve();
        assert_eq!(health.factor(), 1);
        for _ in 0..100 {
            health.worsen();
        }
        assert_eq!(health.factor(), 4);
        for _ in 0..3 {
            health.improve();
        }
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

    /// Goal: repeated lag stretches the timeouts, and they recover some seconds later. Method: one pause, two late timers, punctual timers,
    /// and two pauses.
    #[test]
    fn only_repeated_lag_stretches_timeouts() {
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
