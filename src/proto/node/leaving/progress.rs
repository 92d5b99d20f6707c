//! Telling how far a leave is: who follows a deploy wants to know whether it goes on, and for whom it waits.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::crdt::ChildKey;
use crate::proto::node::Node;
use crate::proto::{RunId, ScopeId, Time};
use crate::spec::ChildId;
use crate::status::Event;

/// How often it is told, at most: what people can follow. The last word comes at once.
const TOLD_EVERY: Duration = Duration::from_secs(1);

/// What was told of the leave.
#[derive(Debug, Default)]
pub(super) struct Progress {
    scopes: BTreeMap<ScopeId, Told>,
    /// When it is told again, if something has changed.
    next: Time,
}

/// What was told in one scope.
#[derive(Debug, Default)]
struct Told {
    left: usize,
    of: usize,
    waits_for: Option<ChildId>,
    /// A run that was told to stop, and had not ended when this was looked at last.
    stopping: Option<(ChildKey, RunId)>,
}

impl Node {
    /// Tells each scope how many of its children are still here. Costs the same for any number of them while none stops.
    pub(super) fn tell_leave(&mut self) {
        let now = self.cx.now;
        let Some(Progress { scopes, next }) = self.leaving.as_mut().map(|leaving| &mut leaving.progress) else {
            return;
        };
        let is_time = *next <= now;
        for scope in self.scopes.values() {
            let left = scope.children.active();
            let told = scopes.entry(scope.id).or_default();
            if !is_time && (left > 0 || told.left == 0) {
                continue;
            }
            let still = told.stopping.take().filter(|(key, run)| scope.children.is_stopping(key, *run));
            let waits_for = still.as_ref().map(|(key, _)| key.id().clone());
            told.stopping = still.or_else(|| scope.children.first_stopping());
            if (left, &waits_for) != (told.left, &told.waits_for) {
                (told.left, told.of, told.waits_for) = (left, told.of.max(left), waits_for.clone());
                let (left, of) = (left as u64, told.of as u64);
                self.cx.event(scope.id, Event::LeaveUnderWay { left, of, waits_for });
            }
        }
        if is_time {
            *next = now + TOLD_EVERY;
        }
    }
}
