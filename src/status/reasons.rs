//! The reasons why a run of a child starts and stops, as known to the node that runs it. Plain data.

use std::fmt;
use std::sync::Arc;

use crate::status::Outcome;

/// The reason why a run of a child was started, in terms of what happened to the previous run.
///
/// The starting node derives it from its own runs and from what other members have reported. Nothing is stored on disk, nothing is
/// guessed, and reading it sends no messages. Nodes are identified by [`MemberInfo::name`](crate::MemberInfo::name), or by their instance
/// id if the name is no longer known.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartReason {
    /// No live node knows of an earlier run. Either the child is new, or every node that knew of it is gone: after a restart of the whole
    /// cluster, every start-up child gets this reason. Only in that case can an earlier run have left work behind.
    FirstKnown,
    /// The previous run ended on this node. It has left behind whatever its code leaves with that outcome.
    Restarted {
        /// How it ended. [`Outcome::Stopped`] means that an operator has restarted the child, or that this node stopped it for another
        /// node, which then did not start it.
        after: Outcome,
    },
    /// Another node had the child and released it. Usually that node has just stopped it, but it may also have failed to start it, or have
    /// been waiting to restart it. The previous run has finished its work if it cleans up on the stop signal.
    Moved {
        /// The name of that node.
        from: Arc<str>,
    },
    /// The child's spec has changed, for example by an update. The run with the old spec has ended, and has finished its work if it cleans
    /// up on the stop signal. A child that is terminated and started again at once can get this reason too, even with the same spec.
    Updated,
    /// The node that ran the child is down. The run received no stop signal, so it may have left work unfinished.
    #[doc(alias = "Failover")]
    TakenOver {
        /// The name of that node.
        from: Arc<str>,
        /// Whether the node's process has exited, as far as the members can tell: its port refuses connections and it does not respond, or
        /// another process now has its address. If `false`, the node only stopped responding, and the previous run may continue there until
        /// the node is reachable again.
        crashed: bool,
    },
    /// The child has run before, but this node does not know where, or how that run ended. Handle it like [`TakenOver`](Self::TakenOver).
    Unknown,
    /// The child was suspended, and has been resumed.
    Resumed,
}

/// What happened to the state of a child's previous run, as returned by `ChildContext::state_status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateStatus {
    /// The previous run handed over a state, and `ChildContext::inherited` returns it.
    Inherited,
    /// There was no state: the child is new, its previous run chose to hand over nothing, or it was updated without
    /// [`keep_state`](crate::ChildSpec::keep_state).
    NoState,
    /// The previous run handed over a state, but it was lost: it was too large, it did not arrive in time, its node died or left during the
    /// transfer, or an earlier start could not decode it. A node has logged and counted the loss.
    Lost,
    /// The previous run had no chance to hand over a state, or nothing is known about it. Either it called `inherited` and then failed or
    /// was aborted, or its node crashed, did not respond, or may run a haulout version that does not report losses. The run's in-memory
    /// state is gone, so a stateful child should handle this like [`Lost`](Self::Lost).
    Unknown,
}

impl fmt::Display for StartReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartReason::FirstKnown => f.write_str("no earlier run is known"),
            StartReason::Restarted { after } => match after {
                Outcome::Success => f.write_str("restarted after returning Ok"),
                Outcome::Error(text) => write!(f, "restarted after an error: {text}"),
                Outcome::Panic(text) => write!(f, "restarted after a panic: {text}"),
                Outcome::Stopped | Outcome::Aborted => f.write_str("restarted after being stopped"),
            },
            StartReason::Moved { from } => write!(f, "moved from {from}"),
            StartReason::Updated => f.write_str("its spec was replaced"),
            StartReason::TakenOver { from, crashed: true } => write!(f, "taken over from {from}, which crashed"),
            StartReason::TakenOver { from, crashed: false } => {
                write!(f, "taken over from {from}, which stopped responding")
            }
            StartReason::Resumed => f.write_str("resumed after a suspension"),
            StartReason::Unknown => f.write_str("it has run before, and the outcome is unknown"),
        }
    }
}

/// The reason why a child must stop.
///
/// If several reasons apply, the first one is kept: a child that is terminated while it is moving still reports `Moved`. Nodes are
/// identified as in [`StartReason`], and reading the reason sends no messages. `ChildContext::time_left` returns how long the run has
/// until it is aborted.
///
/// A [`Temporary`](crate::Restart::Temporary) child starts again only after [`Updated`](Self::Updated).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The child was removed: a user terminated it, no node lists it as a start-up child any more, or another run completed it. It does
    /// not run again.
    Terminated,
    /// The child's spec has changed, for example by an update. It restarts with the new spec.
    Updated,
    /// The child is moving to another node, which starts it as soon as this run has ended.
    Moved {
        /// The name of that node.
        to: Arc<str>,
    },
    /// This node is leaving the cluster.
    Leaving {
        /// The node that starts the child as soon as this run has ended. `None` if no node requested the child in time, no node can run it,
        /// or it [waits](crate::ChildSpec::wait_for_node) for this node to return. The child then starts as soon as some node can run it,
        /// or when that wait ends.
        to: Option<Arc<str>>,
    },
    /// This run is obsolete. Do not overwrite anything that another run may have written since. There are two cases:
    ///
    /// - The child is running on another node too, or may be. For example, a partition has healed, this node was declared down, or another
    ///   run has loaded the child's saved state.
    /// - No other run need exist. A caller has had a reply from a run with a higher epoch, as after a restart of the whole cluster, so the
    ///   child restarts with a higher one still. Or the child is removed, because its saved state belongs to another kind or a member may
    ///   have ended it as idle.
    ///
    /// So do not rely on another run to continue the work.
    Superseded {
        /// The name of the node with the other run. `None` if that node is not known, or if there is no other run.
        by: Option<Arc<str>>,
    },
    /// The child's `init` took longer than `start_timeout`. The start is retried later.
    StartTimeout,
    /// The child is [exclusive](crate::ChildSpec::exclusive), and this node has not renewed its lease in time. The child starts again when
    /// a node is granted its lock.
    LeaseEnding,
    /// Nobody uses the child: its idle timeout has passed, or its node needs room for another on-demand child. It is removed when this run
    /// has ended, so save its state now. A state that it hands over is dropped. An on-demand call starts it again.
    Idle,
    /// An operator has asked for a restart. The child starts again as soon as this run has ended, with the state that it hands over.
    Restart,
    /// The child has been suspended. When it is resumed, its next run gets the state that this one hands over.
    Suspended,
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StopReason::Terminated => f.write_str("terminated"),
            StopReason::Updated => f.write_str("its spec was replaced"),
            StopReason::Moved { to } => write!(f, "moving to {to}"),
            StopReason::Leaving { to: Some(to) } => write!(f, "this node is leaving, and {to} takes it over"),
            StopReason::Leaving { to: None } => f.write_str("this node is leaving"),
            StopReason::Superseded { by: Some(by) } => write!(f, "it is also running on {by}"),
            StopReason::Superseded { by: None } => f.write_str("another run may have replaced it"),
            StopReason::LeaseEnding => f.write_str("the lease of this node is ending"),
            StopReason::Restart => f.write_str("a restart was requested"),
            StopReason::Suspended => f.write_str("it was suspended"),
            StopReason::Idle => f.write_str("it is idle"),
            StopReason::StartTimeout => f.write_str("its init timed out"),
        }
    }
}
