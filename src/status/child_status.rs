//! What whoever watches a child is told.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Location, NotRunning, Outcome};
use crate::proto::Epoch;

/// How a child stands, as the node knows it through which it is watched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChildStatus {
    /// It runs there. After a restart on the same node only the epoch is another one.
    Running(Location),
    /// It is wanted and does not run at the moment.
    NotRunning(NotRunning),
    /// It is done: a Transient child after success, a Temporary one after any exit.
    Completed {
        /// Its last run.
        epoch: Epoch,
        /// How that has ended.
        outcome: Outcome,
    },
    /// There is no such child: it was never started or was terminated, or no member that answers knows how it has ended.
    Gone,
}

impl ChildStatus {
    /// Whether somebody is told of it who knows that. Neither time that passes is news, nor that an outcome was forgotten.
    pub(crate) fn is_news_after(&self, known: Option<&ChildStatus>) -> bool {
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
            ChildStatus::Running(location) => write!(f, "it runs on {} in epoch {}", location.node, location.epoch),
            ChildStatus::NotRunning(why) => why.fmt(f),
            ChildStatus::Completed { outcome, .. } => match outcome.error() {
                Some(error) => write!(f, "it has failed: {error}"),
                None => f.write_str("it is done"),
            },
            ChildStatus::Gone => f.write_str("there is no such child"),
        }
    }
}
