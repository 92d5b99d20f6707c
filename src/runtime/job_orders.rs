//! The requests that the run of a periodic job gets from operators and from other runs of that job.

use std::ops::Bound;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::admin::{OwedTick, UnlistedTicks};
use crate::spec::ChildId;

pub(crate) type TickRange = (Bound<SystemTime>, Bound<SystemTime>);

/// What a job is asked to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JobChange {
    /// Make a manual run.
    Run,
    /// Make a manual run for this tick, which has failed.
    Repeat(SystemTime),
    /// Abort the attempt that is running.
    Abort,
    /// Run this tick, unless it is in the job's own progress. A duplicate of the job has had to leave it unfinished.
    Adopt(SystemTime),
    /// Combine what the job owes with what a duplicate of the job owed when it was stopped.
    MergeOwed(OwedAccount),
    Amend(Amendment),
}

/// What one run of a job owes, and which work it knows of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwedAccount {
    pub(crate) listed: Vec<OwedTick>,
    pub(crate) unlisted: Option<UnlistedTicks>,
    /// Its progress knows nothing up to this time.
    pub(crate) began: Option<SystemTime>,
    /// Its progress has dealt with the ticks up to this time.
    pub(crate) done_until: SystemTime,
    pub(crate) run_started: SystemTime,
}

/// A change that takes work away from a job. It needs no run, so it also works for a job that is suspended or terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Amendment {
    /// Forget that these ticks are owed.
    Dismiss(TickRange),
    /// Withdraw the manual runs for these ticks.
    Cancel(TickRange),
}

/// What has become of a [`JobChange`] on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ordered {
    Done,
    /// An amendment has removed this many ticks or runs.
    Amended(u64),
    /// Nothing was changed, because the job has no run there that takes requests, or no attempt to abort.
    NotHere,
    /// The node does not declare such a job.
    Undeclared,
    /// The run has taken the request, and the store has not confirmed that.
    Unconfirmed,
}

/// Takes the result of a request. An error is the reason of a refusal.
pub(crate) type Receipt = oneshot::Sender<Result<Ordered, String>>;

/// A request on its way to the run on this node, or to the task that amends the jobs which have no run.
pub(crate) struct Order {
    pub(crate) id: ChildId,
    pub(crate) change: JobChange,
    pub(crate) receipt: Receipt,
}
