//! The periodic checks of a scope, for what no event would ever set right.
//!
//! Everything else in a scope reacts to a change. But a record that nothing uses any more causes no change, and neither does a bug that has
//! lost one. So the scope looks for both from time to time, at a cost that does not grow with the number of children.

use super::Scope;
use super::delivery::Notice;
use crate::logging::line;
use crate::proto::Loss;
use crate::proto::context::Context;

/// How many children one audit checks. At the default interval it passes 100,000 children in under two hours, and adds little to the
/// cost of an idle node.
const AUDIT_CHILDREN_MAX: usize = 80;
/// Placement costs one score per child and member, so beyond 10 members the audit checks fewer children.
const AUDIT_SCORES_MAX: usize = 800;

impl Scope {
    /// Checks the next children, and repairs those in a wrong state. Each of them is a bug, and is counted and logged.
    ///
    /// The cost is the same for any number of children and members. Children are taken in memory order, because an idle node has a cold
    /// cache, and hash order would cost ten times as much. A child that moves into the position of a removed one may wait for the next
    /// pass, which begins only if children are added more slowly than they are checked.
    pub(super) fn audit(&mut self, cx: &mut Context) {
        let count = (AUDIT_SCORES_MAX / self.roster.len().max(1)).clamp(1, AUDIT_CHILDREN_MAX);
        self.table.lost_runs_mut().forget_old(cx.now());
        let position = self.audited;
        let (checked, mut wrong) = self.decisions().find_wrong(cx, position, count);
        self.audited = if checked < count { 0 } else { position + count };
        cx.count().audited += checked as u64;
        wrong.extend(self.placement.audit_group(&mut self.table, &self.roster));

        for key in &wrong {
            cx.count().audit_repairs += 1;
            line!(
                SCOPE,
                [id = key.id().clone()],
                error!(child = %id, "bug: the audit found a child in a wrong state and repaired it; report it")
            );
            self.placement.place(&mut self.table, &self.roster, key);
            self.table.mark(key);
        }
    }

    /// Handles the timer of the sweep for expired records, and removes those of its next page.
    pub(super) fn expire_records(&mut self, cx: &mut Context) {
        let is_due = self.runner().expiry().begin_step(cx);
        if !is_due {
            return;
        }
        // The conditions are those of an idle stop: no other node may run the child unnoticed, and the store can give it a new record.
        // During a review of the owners, this node may also have ceased to own it.
        let is_store_away = self
            .store
            .as_ref()
            .is_some_and(|store| !store.lease.is_fresh(cx.now()) || store.saves.health.has_failure());
        if is_store_away || self.placement.is_reviewing() || !self.stops().is_up_to_date(cx) {
            self.runner().expiry().postpone_step(cx);
            return;
        }

        for key in self.runner().expiry().take_expired(cx) {
            self.writer().remove(cx, &key, Some(Notice::Idle));
        }
        self.runner().expiry().end_step(cx);
    }

    /// Removes the on-demand children whose saved state no member can read.
    pub(super) fn remove_unreadable(&mut self, cx: &mut Context) {
        let unreadable = self.runner().fitness().unreadable_everywhere(cx.now());
        if !self.stops().is_up_to_date(cx) {
            return;
        }
        for key in &unreadable {
            cx.note_loss(self.id(), key.id(), Loss::Child("no member can read its saved state".into()));
            self.writer().remove(cx, key, Some(Notice::Idle));
        }
    }
}
