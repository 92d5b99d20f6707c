//! Reports when an unused run comes into use.
//!
//! A node keeps the unused actors that belong on another node, and has to move each at its next request. Requests do not pass through the
//! protocol loop, so the calls *watch* those runs. A watch ends with its first report.
//!
//! The reports are collected here, and not sent one by one. A leaving node can then close the watched inboxes and be sure that it knows of
//! every request that came before.

use std::time::Duration;

use super::wire::Target;
use super::{CallOutput, Calls};
use crate::base::ordered::OrdSet;
use crate::proto::{Epoch, ScopeId, Time};

/// A watched run that has come into use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Used {
    /// The child.
    pub to: Target,
    /// The epoch of its run.
    pub epoch: Epoch,
    /// Whether its inbox has been closed, and the request has gone back to its caller.
    pub is_closed: bool,
}

/// The reports that the node has not taken yet. Whether a run is watched is kept in its inbox.
#[derive(Debug, Default)]
pub(super) struct Watches {
    used: Vec<Used>,
    /// Whether the node has yet to be told that there are reports.
    is_unannounced: bool,
    /// The scopes whose watched runs take no more requests.
    closed: OrdSet<ScopeId>,
}

impl Watches {
    pub(super) fn are_closed(&self, scope: ScopeId) -> bool {
        self.closed.contains(&scope)
    }

    pub(super) fn report(&mut self, used: Used) {
        self.is_unannounced |= self.used.is_empty();
        self.used.push(used);
    }
}

impl<C, W> Calls<C, W> {
    /// Begins to watch a run if it has been idle for `timeout`, and returns whether it has. [`CallOutput::Used`] follows when the run gets
    /// a request, a durable message or work.
    pub fn watch_use(&mut self, now: Time, to: &Target, epoch: Epoch, timeout: Duration) -> bool {
        let Some((idle_at, run)) = self.inboxes.idle_at(to, timeout) else { return false };
        if idle_at > now || run.epoch != epoch {
            return false;
        }
        if let Some(usage) = self.inboxes.usage_of(to, run) {
            usage.begin_watch();
        }
        true
    }

    /// Lets no watched run of a scope take a request from now on. The first request for such a run closes its inbox, and is returned.
    pub fn close_watched(&mut self, scope: ScopeId) {
        self.inboxes.watches.closed.insert(scope);
    }

    /// Returns the watched runs that have come into use since the last call. Pass each to
    /// [`Node::note_used`](crate::proto::Node::note_used).
    pub fn take_used(&mut self) -> Vec<Used> {
        std::mem::take(&mut self.inboxes.watches.used)
    }

    /// Reports a watched run that has found something to do without a request.
    pub(super) fn report_work(&mut self, to: &Target, epoch: Epoch) {
        self.inboxes.watches.report(Used { to: to.clone(), epoch, is_closed: false });
        self.announce_used();
    }

    pub(super) fn announce_used(&mut self) {
        if self.inboxes.watches.is_unannounced {
            self.inboxes.watches.is_unannounced = false;
            self.outputs.push_back(CallOutput::Used);
        }
    }
}
