//! Progress events of a leave, which show whether a deploy is advancing and which child it waits for.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::node::scopes::Scopes;
use crate::proto::{RunId, ScopeId, Time};
use crate::spec::ChildId;
use crate::status::Event;

/// The shortest interval between events, slow enough for people to follow. The final event is not delayed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The progress that was last reported.
#[derive(Debug, Default)]
pub(super) struct Progress {
    scopes: OrdMap<ScopeId, Reported>,
    next: Time,
}

#[derive(Debug, Default)]
struct Reported {
    left: usize,
    of: usize,
    waits_for: Option<ChildId>,
    /// A run that was stopping at the last check.
    stopping: Option<(ChildKey, RunId)>,
}

impl Progress {
    /// Reports to each scope how many of its children are still here. Takes constant time while none is stopping.
    pub(super) fn report(&mut self, cx: &mut Context, scopes: &Scopes) {
        let is_due = self.next <= cx.now();
        for scope in scopes.values() {
            let left = scope.awaited_runs_len();
            let last = self.scopes.entry(scope.id()).or_default();
            if !is_due && (left > 0 || last.left == 0) {
                continue;
            }

            let still = last.stopping.take().filter(|(key, run)| scope.table().is_stopping(key, *run));
            let waits_for = still.as_ref().map(|(key, _)| key.id().clone());
            last.stopping = still.or_else(|| scope.table().first_stopping());
            if left != last.left || waits_for != last.waits_for {
                last.left = left;
                last.of = last.of.max(left);
                last.waits_for = waits_for.clone();
                cx.event(scope.id(), Event::LeaveUnderWay { left: left as u64, of: last.of as u64, waits_for });
            }
        }
        if is_due {
            self.next = cx.now() + REPORT_INTERVAL;
        }
    }
}
