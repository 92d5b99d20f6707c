//! Why a wait for the end of runs has failed.

use std::sync::Arc;

use thiserror::Error;

use crate::spec::ChildId;

/// Why `stopped` can't confirm that the runs which a command has ended are over. `E` is the error of the command itself.
///
/// It is safe to repeat the command with `stopped`, which then waits for the same runs.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopError<E> {
    /// The command has failed. Its error says what was changed.
    #[error(transparent)]
    Command(E),
    /// The command is in effect, but a run had not ended when the time was up, or its node has not answered or still holds its lock.
    #[error("the command is in effect, but {child} may still be running on {node}: try again, with a longer timeout")]
    #[non_exhaustive]
    StillRunning {
        /// One child whose run may not have ended.
        child: ChildId,
        /// The name of its node.
        node: Arc<str>,
    },
    /// The command is in effect, but no node can know whether a run has ended. Its node was declared down and the child is not exclusive,
    /// or that node runs haulout 0.2.0 and has not announced the run.
    #[error(
        "the command is in effect, but no node can know whether {child} still runs on {node}, which is unreachable or too old to say so: \
         make sure that its process has ended, or make the child exclusive"
    )]
    #[non_exhaustive]
    Unconfirmed {
        /// One child whose run may not have ended.
        child: ChildId,
        /// The name of its node.
        node: Arc<str>,
    },
    /// The command or the question about its runs was not answered in time. The command may or may not be in effect.
    #[error("the command may be in effect, but its runs could not be checked, because {0}: try again")]
    Unanswered(Arc<str>),
}
