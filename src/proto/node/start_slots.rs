//! Shares the start slots of a node among its scopes.

use std::cmp::Reverse;

use super::scopes::Scopes;
use crate::proto::context::{Context, Timer};
use crate::proto::scope::Scope;
use crate::proto::{ScopeId, Time, Wakeup};

/// Grants free slots to the scopes, round robin.
#[derive(Debug)]
pub(super) struct StartSlots {
    /// The scope that last got a slot: for a first attempt, and for a retry.
    last_served: [ScopeId; 2],
    /// When the timer fires at which the longest start gives its slot up.
    timer_due: Option<Time>,
}

impl StartSlots {
    pub(super) fn new() -> Self {
        StartSlots { last_served: [ScopeId::of(""); 2], timer_due: None }
    }

    /// Grants all free slots to children that wait for one.
    pub(super) fn grant(&mut self, cx: &mut Context, scopes: &mut Scopes) {
        loop {
            if grant_extra_slot(cx, scopes) {
                continue;
            }
            if !self.grant_slot(cx, scopes) {
                break;
            }
        }
    }

    /// Grants one slot to the next scope. Returns `false` if no slot is free or no child waits.
    fn grant_slot(&mut self, cx: &mut Context, scopes: &mut Scopes) -> bool {
        if !cx.budget().is_awaited() {
            return false;
        }
        let now = cx.now();
        if let Some(due) = cx.budget_mut().expire(now)
            && self.timer_due.is_none_or(|set| set <= now || set > due)
        {
            self.timer_due = Some(due);
            cx.set_timer(due.since(cx.now()), Wakeup::Ask, Timer::Slots);
        }

        // A scope with queued rounds is always active.
        let is_contested = scopes.active().any(|scope| scope.runner_state().rounds_len().0 > 0);
        let Some(attempt) = cx.budget_mut().next_turn(is_contested) else { return false };
        let last = &mut self.last_served[attempt as usize];
        let next = scopes.round_after(*last).find(|scope| scope.runner_state().has_held(attempt));
        let Some(id) = next.map(Scope::id) else { return false };

        *last = id;
        if let Some(scope) = scopes.get_mut(&id) {
            scope.runner().grant_slot(cx, attempt);
            scope.reconcile_dirty(cx);
        }
        true
    }
}

/// Grants one extra slot to the child with the highest level. Returns `false` if no such slot is free or no child waits.
fn grant_extra_slot(cx: &mut Context, scopes: &mut Scopes) -> bool {
    // A scope with a child that waits for such a slot is always active.
    let waiting =
        scopes.active().filter_map(|scope| Some((scope.waiters().demand().next_for_extra_slot()?, scope.id())));
    let Some(((Reverse(level), _), id)) = waiting.min() else { return false };
    if !cx.budget().has_extra_slot(level) {
        return false;
    }
    let Some(scope) = scopes.get_mut(&id) else { return false };
    scope.runner().grant_extra_slot(cx);
    scope.reconcile_dirty(cx);
    true
}
