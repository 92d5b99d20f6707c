//! The requests that the run of a periodic job gets from operators and from other runs of that job.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

/// What a job is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JobChange {
    /// Make a manual run.
    Run,
    /// Make a manual run for this tick, which has failed.
    Repeat(SystemTime),
    /// Abort the attempt that is running.
    Abort,
    /// Run this tick, unless it is in the job's own progress. A duplicate of the job has had to leave it unfinished.
    Adopt(SystemTime),
}

/// What has become of a [`JobChange`] on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ordered {
    Done,
    /// Nothing was changed, because the job has no run there that takes requests, or no attempt to abort.
    NotHere,
    /// The node does not declare such a job.
    Undeclared,
    /// The run has taken the request, and the store has not confirmed that.
    Unconfirmed,
}

/// Takes the result of a request. An error is the reason of a refusal.
pub(crate) type Receipt = oneshot::Sender<Result<Ordered, String>>;

/// A request on its way to the run on this node.
pub(crate) struct Order {
    pub(crate) change: JobChange,
    pub(crate) receipt: Receipt,
}
