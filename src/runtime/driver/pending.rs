//! The requests that the state machine has not answered yet, and their deadlines.

use tokio::sync::oneshot;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::{Reply, RequestId, ScopeId, Time};
use crate::runtime::observe::history::Note;

/// A request that waits for its reply.
pub(super) struct Pending {
    pub(super) reply: oneshot::Sender<Reply>,
    pub(super) deadline: Option<Time>,
    /// The scope that was registered for a join, and is removed if the join fails.
    pub(super) joining: Option<ScopeId>,
    /// What the history says if it succeeds.
    pub(super) note: Option<Box<PendingNote>>,
}

/// The note of a command.
pub(super) struct PendingNote {
    /// When the command was given, so that it precedes its effects.
    pub(super) at: Time,
    /// `None` if it concerns all scopes.
    pub(super) scope: Option<ScopeId>,
    pub(super) note: Note,
}

/// All pending requests. Dropping it fails them.
#[derive(Default)]
pub(super) struct PendingRequests {
    requests: OrdMap<RequestId, Pending>,
    deadlines: OrdSet<(Time, RequestId)>,
}

impl PendingRequests {
    pub(super) fn insert(&mut self, request: RequestId, pending: Pending) {
        if let Some(deadline) = pending.deadline {
            self.deadlines.insert((deadline, request));
        }
        self.requests.insert(request, pending);
    }

    pub(super) fn remove(&mut self, request: RequestId) -> Option<Pending> {
        let pending = self.requests.remove(&request)?;
        if let Some(deadline) = pending.deadline {
            self.deadlines.remove(&(deadline, request));
        }
        Some(pending)
    }

    /// Returns the earliest deadline.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Removes and returns a request whose deadline has passed.
    pub(super) fn pop_expired(&mut self, now: Time) -> Option<(RequestId, Pending)> {
        let (deadline, request) = *self.deadlines.first()?;
        if deadline > now {
            return None;
        }
        let pending = self.remove(request)?;
        Some((request, pending))
    }
}
