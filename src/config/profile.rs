//! The timings of failure detection.

use std::time::Duration;

use serde::Serialize;

/// The timings of failure detection. Choose a profile by the network distance between the nodes.
///
/// | | `local` | `lan` | `wan` |
/// |---|---:|---:|---:|
/// | interval between probes of a random member | 300 ms | 1 s | 5 s |
/// | delay before indirect probes | 150 ms | 500 ms | 3 s |
/// | heartbeat interval, to one of three watchers in turn | 150 ms | 500 ms | 2.5 s |
/// | probe interval after a missed heartbeat | 30 ms | 100 ms | 600 ms |
/// | minimum suspicion time, with three confirmations | 1.25 s | 1.3 s | 8 s |
/// | maximum suspicion time, up to 10 members | 1.5 s | 4 s | 25 s |
/// | lifetime of a start permission | 1.2 s | 1.25 s | 7 s |
/// | gossip interval | 100 ms | 200 ms | 500 ms |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Profile {
    /// For loopback, tests or a single rack. An unresponsive node is declared down after about 1.5 s.
    Local,
    /// For one data centre. An unresponsive node is declared down after about 2 s. This is the default.
    #[default]
    Lan,
    /// For several regions. An unresponsive node is declared down after about 14 s.
    Wan,
}

impl Profile {
    /// Returns how long a start permission is valid, measured from when it was requested.
    ///
    /// It is shorter than [`suspicion_min`](Self::suspicion_min), so that the permissions of an unresponsive node expire before other nodes
    /// take over, and longer than the default `confirm_timeout`.
    pub const fn ask_ttl(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(1_200),
            Profile::Lan => Duration::from_millis(1_250),
            Profile::Wan => Duration::from_secs(7),
        }
    }

    /// Returns the interval at which a node probes a member.
    pub const fn probe_period(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(300),
            Profile::Lan => Duration::from_secs(1),
            Profile::Wan => Duration::from_secs(5),
        }
    }

    /// Returns how long a direct probe may take before other members are asked to probe indirectly.
    #[doc(alias = "probe_timeout")]
    pub const fn probe_rtt(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(150),
            Profile::Lan => Duration::from_millis(500),
            Profile::Wan => Duration::from_secs(3),
        }
    }

    /// Returns the interval at which a node sends a heartbeat to one of the three members that monitor it.
    ///
    /// Heartbeats are twice as frequent as probes and cost half as much, because they are not answered. Random probing can skip a member
    /// for one or two seconds, occasionally four, whereas a missing heartbeat is noticed on time.
    #[doc(alias = "heartbeat_interval")]
    pub const fn pulse_period(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(150),
            Profile::Lan => Duration::from_millis(500),
            Profile::Wan => Duration::from_millis(2_500),
        }
    }

    /// Returns how long a member has to answer a liveness check before it is repeated. This is a fifth of [`probe_rtt`](Self::probe_rtt),
    /// which also has to allow for indirect routes.
    pub const fn question_period(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(30),
            Profile::Lan => Duration::from_millis(100),
            Profile::Wan => Duration::from_millis(600),
        }
    }

    /// Returns the minimum time that a suspect has to refute the suspicion, however many members confirm it. In `lan`, a process that
    /// pauses for a second still has most of a second left, because it is not suspected immediately.
    pub const fn suspicion_min(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(1_250),
            Profile::Lan => Duration::from_millis(1_300),
            Profile::Wan => Duration::from_secs(8),
        }
    }

    /// Returns the time that a suspect has to refute a suspicion that no other member confirms, in a cluster of up to 10 nodes. In larger
    /// clusters, the time grows with the logarithm of the size.
    #[doc(alias = "suspicion_timeout")]
    pub const fn suspect_to_down_after(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(1_500),
            Profile::Lan => Duration::from_secs(4),
            Profile::Wan => Duration::from_secs(25),
        }
    }

    /// Returns the interval at which new membership updates and records are gossiped to a few random members.
    pub const fn gossip_interval(self) -> Duration {
        match self {
            Profile::Local => Duration::from_millis(100),
            Profile::Lan => Duration::from_millis(200),
            Profile::Wan => Duration::from_millis(500),
        }
    }
}
