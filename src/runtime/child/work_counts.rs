//! How much work a run has beside its requests, and whether more may begin. `work.rs` changes these counts.

use crate::proto::Workload;
use crate::runtime::sync::Watched;

/// What a run with a grace period shares with the protocol loop.
#[derive(Default)]
pub(crate) struct Work(pub(super) Watched<Counts>);

#[derive(Default)]
pub(super) struct Counts {
    pub(super) awake: usize,
    /// The work that has begun, and the part of it for which a stop waits.
    pub(super) begun: usize,
    pub(super) working: usize,
    /// Whether the run is about to be stopped. Only the protocol loop changes it.
    pub(super) is_in_grace: bool,
    /// Whether the run's node is leaving.
    pub(super) is_held: bool,
}

impl Work {
    pub(super) fn keeps_awake(&self) -> bool {
        self.0.read(|counts| counts.awake > 0)
    }
}

/// Decides whether work may begin in a grace period, or on a node that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The work can wait for the next run.
    Ordinary,
    /// Work that is running, here or on another node, has asked for it and may be waiting for it.
    Awaited,
}

impl Counts {
    pub(super) fn admits(&self, urgency: Urgency) -> bool {
        match urgency {
            Urgency::Ordinary => !self.is_winding_down(),
            // A run whose work has ended has reported that, and may be stopped at any moment.
            Urgency::Awaited => !self.is_in_grace || self.working > 0,
        }
    }

    pub(super) fn is_winding_down(&self) -> bool {
        self.is_in_grace || self.is_held
    }

    pub(super) fn workload(&self) -> Workload {
        if self.awake == 0 && self.begun == 0 {
            Workload::None
        } else if self.is_held && self.working == 0 {
            Workload::Held
        } else {
            Workload::Active
        }
    }
}
