//! The actors and their callers. Both drivers run the same workload.

mod actor_id;
mod caller;
mod cell;
mod ending;
mod endpoint;
mod operation;
mod operator;
mod recorder;

use std::time::Duration;

pub(crate) use actor_id::{ActorId, Kind, Workload};
pub(crate) use caller::spawn_callers;
pub(crate) use cell::register;
pub(crate) use ending::finish;
pub(crate) use endpoint::Endpoint;
pub(crate) use operation::{Change, Operation, Query, Reply};
pub(crate) use operator::run_command;
pub(crate) use recorder::{Journal, Recorder};

pub(crate) const SCOPE: &str = "history";

/// How long the nodes get to catch up after the last fault. The guarantees allow 25 s and a lease, which is 10 s.
pub(crate) const CATCH_UP: Duration = Duration::from_secs(36);

/// How long callers read after that.
pub(crate) const CALM: Duration = Duration::from_secs(8);

/// A bug that is planted in the workload, to show that the checker finds it.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub(crate) enum Bug {
    /// An actor acknowledges some swaps without saving them.
    Unsaved,
    /// A caller repeats a call that is in doubt, and forgets its idempotency key.
    NoKey,
    /// A caller takes a call that is in doubt for one that had no effect.
    DoubtIsFailure,
}
