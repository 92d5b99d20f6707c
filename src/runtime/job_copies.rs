//! The copies of a periodic job's progress that a node holds for other nodes. Without a store, they are all that survives a crash.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Epoch;
use crate::spec::ChildId;

/// The largest copy. The progress of a job has about 50 kB when all of its lists are full.
pub(crate) const COPY_BYTES_MAX: usize = 128 << 10;
/// Of how many runs of one job a node holds a copy.
const RUNS_MAX: usize = 4;

/// The encoded progress of one run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobCopy {
    pub(crate) id: ChildId,
    pub(crate) epoch: Epoch,
    /// It rises with each change of the progress.
    pub(crate) revision: u64,
    pub(crate) progress: Bytes,
}

struct Held {
    copy: JobCopy,
    /// Whether the last review has seen a later run.
    is_outdated: bool,
}

/// The latest copy from each recent run of one job. A late copy from one run must not replace the copy from the next run.
#[derive(Default)]
pub(crate) struct HeldCopies(Vec<Held>);

impl HeldCopies {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn all(&self) -> Vec<JobCopy> {
        self.0.iter().map(|held| held.copy.clone()).collect()
    }

    pub(crate) fn latest(&self) -> Option<&JobCopy> {
        self.0.iter().map(|held| &held.copy).max_by_key(|copy| (copy.epoch, copy.revision))
    }

    pub(crate) fn hold(&mut self, copy: JobCopy) {
        if self.0.iter().any(|held| held.copy.epoch == copy.epoch && held.copy.revision > copy.revision) {
            return;
        }
        self.0.retain(|held| held.copy.epoch != copy.epoch);
        if self.0.len() == RUNS_MAX {
            self.0.remove(0);
        }
        self.0.push(Held { copy, is_outdated: false });
    }

    /// Drops the copies from before the run that is up, because a job that went on from one of them would repeat ticks. That run may
    /// still be collecting them, so a copy goes only at the second review.
    pub(crate) fn review(&mut self, running: Epoch) {
        self.0.retain(|held| !held.is_outdated);
        for held in &mut self.0 {
            held.is_outdated = held.copy.epoch < running;
        }
    }
}
