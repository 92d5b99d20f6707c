//! Which scope gets the next start slot of the node's budget.

use std::ops::Bound;

use super::Node;
use crate::proto::context::Alarm;
use crate::proto::crdt::ChildKey;
use crate::proto::{RunId, ScopeId, Time, Wakeup};
use crate::spec::ChildId;

impl Node {
    /// The `init` of a run calls a child, or waits until it runs. If that child needs a start slot, it goes ahead of its callers.
    pub fn note_dependency(&mut self, now: Time, run: RunId, scope: ScopeId, id: &ChildId) {
        self.advance(now);
        if let Some(level) = self.scopes.values().find_map(|scope| scope.level_below(run))
            && let Some(scope) = self.scopes.get_mut(&scope)
        {
            scope.note_dependency(&mut self.cx, &ChildKey::new(id.clone()), level);
        }
        self.after_input();
    }

    /// Gives free slots to children that wait for one.
    pub(super) fn release_held(&mut self) {
        while self.grant_reserve() || self.grant_slot() {}
    }

    /// Gives a slot of the reserve to the child of the highest level. Says whether there was one of each.
    fn grant_reserve(&mut self) -> bool {
        let waiting = self.scopes.values_mut().filter_map(|scope| Some((scope.next_for_reserve()?, scope)));
        let next = waiting.min_by_key(|(next, _)| *next);
        let Some((_, scope)) = next.filter(|((level, _), _)| self.cx.budget.has_reserve(level.0)) else { return false };
        scope.admit_next(&mut self.cx);
        scope.reconcile_dirty(&mut self.cx);
        true
    }

    /// Gives a slot to a child of the scope whose turn it is. Says whether there was one of each.
    fn grant_slot(&mut self) -> bool {
        if !self.cx.budget.is_awaited() {
            return false;
        }
        if let Some(due) = self.cx.budget.expire(self.cx.now)
            && self.slots_due.is_none_or(|set| set <= self.cx.now || set > due)
        {
            self.slots_due = Some(due);
            self.cx.set_timer(due.since(self.cx.now), Wakeup::Ask, Alarm::Slots);
        }
        let is_contested = self.scopes.values().any(|scope| !scope.to_ask.is_empty());
        let Some(attempt) = self.cx.budget.next_turn(is_contested) else { return false };
        let released = &mut self.released[attempt as usize];
        let later = self.scopes.range((Bound::Excluded(*released), Bound::Unbounded));
        let Some((&id, _)) = later.chain(&self.scopes).find(|(_, scope)| scope.held.has(attempt)) else { return false };
        *released = id;
        if let Some(scope) = self.scopes.get_mut(&id) {
            scope.release_held(&mut self.cx, attempt);
            scope.reconcile_dirty(&mut self.cx);
        }
        true
    }
}
