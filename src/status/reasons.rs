//! Why a run of a child begins, and why it is to end. Plain data, as the node that runs it knows it.

use std::fmt;
use std::sync::Arc;

use crate::status::Outcome;

/// Why a run of a child was started: what became of the run before it.
///
/// It is what the node that starts the child knows, from its own runs and from what the other members told it. Nothing is written to
/// disk, and nothing is guessed. Nodes are named as in [`MemberInfo::name`](crate::MemberInfo::name), or by their instance if the name
/// is not known any more.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartReason {
    /// No live node knows of an earlier run. The child is new, or whoever knew is gone: after the whole cluster was restarted, each
    /// start-up child begins with this.
    FirstKnown,
    /// The run before ended on this node.
    Restarted {
        /// How. [`Outcome::Stopped`] if this node had stopped the child for another one, which then did not take it.
        after: Outcome,
    },
    /// Another node had the child and gave it up. Mostly it has just stopped it; it may also have failed to start it, or have waited
    /// to restart it.
    Moved {
        /// That node.
        from: Arc<str>,
    },
    /// The child has another spec than before, since an update for instance. The run with the old one has ended.
    Updated,
    /// The node that ran the child is gone. The run was not told to stop, so it may have left work half done.
    TakenOver {
        /// That node.
        from: Arc<str>,
        /// Whether its process has ended, as far as members can see: its port refuses and it answers nothing, or another process
        /// has its address now. If `false`, it only fell silent, and the run before may go on there until it can be reached
        /// again.
        crashed: bool,
    },
    /// The child has run before, and this node does not know where, or how that ended. Do as for
    /// [`TakenOver`](Self::TakenOver).
    Unknown,
}

/// What became of the state of a child's previous run. `ChildContext::state_status` returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateStatus {
    /// The previous run handed over a state, and `ChildContext::inherited` returns it.
    Inherited,
    /// There was no state: the child is new, its previous run chose to hand over nothing, or it was updated without
    /// [`keep_state`](crate::ChildSpec::keep_state).
    NoState,
    /// The previous run handed over a state, and it was lost: it was too large, it did not arrive in time, its node died or left during
    /// the transfer, or an earlier start could not decode it. A node has logged and counted the loss.
    Lost,
    /// The previous run had no chance to hand over a state, or nothing is known of it. It had called `inherited` and then failed or was
    /// aborted; or its node crashed, did not answer, or may be of a version that reports no losses. Whatever that run had in memory is
    /// gone, so a child that keeps state should act as for [`Lost`](Self::Lost).
    Unknown,
}

impl fmt::Display for StartReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartReason::FirstKnown => f.write_str("no earlier run is known"),
            StartReason::Restarted { after } => match after {
                Outcome::Success => f.write_str("restarted after it had returned Ok"),
                Outcome::Error(text) => write!(f, "restarted after an error: {text}"),
                Outcome::Panic(text) => write!(f, "restarted after a panic: {text}"),
                Outcome::Stopped | Outcome::Aborted => f.write_str("restarted after it had been stopped"),
            },
            StartReason::Moved { from } => write!(f, "moved from {from}"),
            StartReason::Updated => f.write_str("its spec was replaced"),
            StartReason::TakenOver { from, crashed: true } => write!(f, "taken over from {from}, which crashed"),
            StartReason::TakenOver { from, crashed: false } => write!(f, "taken over from {from}, which fell silent"),
            StartReason::Unknown => f.write_str("it has run before, and how that ended is not known"),
        }
    }
}

/// Why a child is to end. Of several reasons the first one is shown: a child that is terminated while it moves is still moving.
///
/// Nodes are named as for [`StartReason`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The child is not wanted any more: a user has terminated it, no node lists this start-up child, or it was done in another run.
    Terminated,
    /// The child got another spec, by an update for instance, and starts again with that.
    Updated,
    /// Another node runs the child from now on. It starts it as soon as this run has ended.
    Moved {
        /// That node.
        to: Arc<str>,
    },
    /// This node leaves its cluster.
    Leaving {
        /// The node that starts the child as soon as this run has ended. `None` if none has asked for it in time, none can run it, or
        /// it [waits](crate::ChildSpec::wait_for_node) for this node to come back.
        to: Option<Arc<str>>,
    },
    /// This run counts no more: the child runs on another node, too, as after a partition. Write nothing that the other run may have
    /// written since.
    Superseded {
        /// The other node. `None` if the others had declared this one down, and one of them may have taken the child over.
        by: Option<Arc<str>>,
    },
    /// Its `init` took longer than `start_timeout`. It is started again later.
    StartTimeout,
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StopReason::Terminated => f.write_str("terminated"),
            StopReason::Updated => f.write_str("its spec was replaced"),
            StopReason::Moved { to } => write!(f, "moves to {to}"),
            StopReason::Leaving { to: Some(to) } => write!(f, "this node leaves, and {to} takes it over"),
            StopReason::Leaving { to: None } => f.write_str("this node leaves"),
            StopReason::Superseded { by: Some(by) } => write!(f, "it runs on {by}, too"),
            StopReason::Superseded { by: None } => f.write_str("this node had been declared down"),
            StopReason::StartTimeout => f.write_str("its init took too long"),
        }
    }
}
