//! The status that is reported to the watchers of a child.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Location, NotRunning, Outcome};
use crate::base::ids::Epoch;

/// The status of a watched child, as known to the node that serves the watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChildStatus {
    /// The child is running at this location. After a restart on the same node, only the epoch differs.
    Running(Location),
    /// The child exists but is not running at the moment.
    NotRunning(NotRunning),
    /// The child has completed: a Transient child after success, or a Temporary child after any exit.
    Completed {
        /// The epoch of the last run.
        epoch: Epoch,
        /// How the last run ended.
        outcome: Outcome,
    },
    /// There is no such child: it was never started, it was terminated, or no responding member knows how it ended. The last run of a
    /// terminated child may still be stopping.
    Gone,
}

impl ChildStatus {
    /// Whether a watcher that last saw `known` must be notified. A shrinking wait time or a forgotten outcome does not count as a change.
    pub(crate) fn is_change_from(&self, known: Option<&ChildStatus>) -> bool {
        match (known, self) {
            (Some(ChildStatus::Completed { .. }), ChildStatus::Gone) => false,
            (
                Some(ChildStatus::NotRunning(NotRunning::WaitingForNode { node: before, .. })),
                ChildStatus::NotRunning(NotRunning::WaitingForNode { node, .. }),
            ) => before != node,
            _ => known != Some(self),
        }
    }
}

impl fmt::Display for ChildStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChildStatus::Running(location) => {
                write!(f, "it is running on {} in epoch {}", location.node, location.epoch)
            }
            ChildStatus::NotRunning(why) => why.fmt(f),
            ChildStatus::Completed { outcome, .. } => match outcome.error() {
                Some(error) => write!(f, "it failed: {error}"),
                None => f.write_str("it has completed"),
            },
            ChildStatus::Gone => f.write_str("there is no such child"),
        }
    }
}
