//! Removes the on-demand children that an overloaded node could not start before their callers give up, and tells the callers.

use super::Runner;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::waiters::blocked_spec;
use crate::proto::wire::ScopeMessage;

impl Runner<'_> {
    /// Handles the timer that runs while first calls wait.
    pub(crate) fn shed_first_calls(&mut self, cx: &mut Context) {
        let first_calls = self.waiters.first_calls_mut();
        first_calls.has_timer = false;
        first_calls.expire(cx.now());
        for key in first_calls.excess(cx.now()) {
            self.shed(cx, &key);
        }
        self.waiters.schedule_shedding(cx, self.table);
    }

    fn shed(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(kind) = blocked_spec(self.table, key).map(|spec| spec.kind.clone()) else {
            // The child has begun to ask for permission since it was last reconciled.
            self.table.mark(key);
            return;
        };
        let Some(version) = self.table.live(key).map(|record| record.dot) else { return };
        if !self.stops().may_remove_unused(cx, key) {
            return;
        }

        let is_known = self.waiters.first_calls().overloaded_kinds(cx.now()).any(|known| *known == kind);
        if !is_known {
            line!(
                SCOPE,
                [scope = self.table.scope_name(), kind],
                warn!(
                    scope = &*scope, %kind,
                    "this node can't start on-demand children as fast as they are called, so it refuses some; add nodes or room"
                )
            );
        }
        cx.count().starts_shed += 1;
        // The callers must hear this before the removal, after which they would start the child again.
        for node in self.waiters.note_shed(cx.now(), key).iter() {
            if node == self.table.me() {
                self.waiters.refuse_lookups(cx, key);
            } else if let Some(to) = cx.membership().identity_of(node) {
                cx.send_scoped(to, self.table.scope(), ScopeMessage::Overloaded(key.clone(), version));
            }
        }
        self.remove_unused(cx, key, "not started, because its node is overloaded");
    }
}
