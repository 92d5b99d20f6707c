//! Whether this node receives anything at all. If not, it can't tell whether all others are silent or it is cut off itself, by a firewall,
//! a cable or a pause. The others may still receive from it, and would have to refute its accusations.

use std::time::Duration;

use crate::config::Profile;
use crate::proto::Time;

/// Heartbeat periods without any datagram after which a node counts as isolated. With two or more live members, each sends something within
/// that time, even if a tenth is lost.
const SILENT_HEARTBEATS: u32 = 3;

/// For how many suspicion timeouts an isolated node accuses no member. That outlasts most one-way faults, and gives the others time to
/// declare it down. If they are all gone, it must take over in the end.
const SUSPICIONS: u32 = 3;

/// Tracks since when this node has received nothing.
#[derive(Debug)]
pub(crate) struct Isolation {
    /// From when this node counts as isolated, unless a datagram arrives first.
    isolated_from: Time,
    silence_max: Duration,
}

impl Isolation {
    pub(crate) fn new(now: Time, profile: Profile) -> Self {
        let silence_max = profile.pulse_period() * SILENT_HEARTBEATS;
        Isolation { isolated_from: now + silence_max, silence_max }
    }

    /// Notes an authentic datagram.
    pub(crate) fn note_datagram(&mut self, now: Time) {
        self.isolated_from = now + self.silence_max;
    }

    /// Discards what was received before a pause of this process.
    pub(crate) fn restart(&mut self, now: Time) {
        self.isolated_from = now;
    }

    /// Whether nothing has arrived for longer than live members would be silent.
    pub(crate) fn is_isolated(&self, now: Time) -> bool {
        now >= self.isolated_from
    }

    /// Whether nothing has arrived for longer than live members would be silent, but not for so long that they are probably gone.
    pub(crate) fn withholds_judgement(&self, now: Time, suspicion_max: Duration) -> bool {
        self.is_isolated(now) && now.since(self.isolated_from) < suspicion_max * SUSPICIONS
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::at;

    /// Goal: accusations are withheld after three silent heartbeat periods, or at once after a pause, for three suspicion timeouts. Any
    /// datagram ends that.
    #[test]
    fn an_isolated_node_withholds_accusations_for_three_suspicions() {
        let mut isolation = Isolation::new(at(0), Profile::Lan);
        let withholds =
            |isolation: &Isolation, millis| isolation.withholds_judgement(at(millis), Duration::from_secs(4));
        assert!(!withholds(&isolation, 1_499) && withholds(&isolation, 1_500));
        assert!(withholds(&isolation, 13_499) && !withholds(&isolation, 13_500));
        isolation.note_datagram(at(26_000));
        assert!(!withholds(&isolation, 27_499) && withholds(&isolation, 27_500));
        isolation.restart(at(60_000));
        assert!(withholds(&isolation, 60_000));
        isolation.note_datagram(at(60_001));
        assert!(!withholds(&isolation, 60_001));
    }
}
