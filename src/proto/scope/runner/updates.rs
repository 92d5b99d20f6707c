//! Updates the features that follow the same changes as a child does, and therefore have no marks of their own.
//!
//! `reconcile` calls the three functions of [`Runner`] around its decision and its action. A feature that has to notice a change of a
//! child's record, owner or claims gets a line there. The other two functions are called when a member asks for a child.

use super::reconcile::Action;
use super::{Expiry, Permissions, Runner};
use crate::proto::Identity;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Local, StartWait};

impl Runner<'_> {
    /// Updates what the decision may depend on.
    pub(super) fn update_before_deciding(&mut self, cx: &mut Context, key: &ChildKey) {
        self.transfers().drop_outdated_state(cx, key);
        self.permissions().update_parking(cx, key);
        self.placement.update_hold(cx, self.table, self.roster, key);
        self.offers().update_offer(cx, key);
    }

    /// Drops what belongs to earlier versions of a child, and records whether the child is unplaced, dormant or staying.
    pub(super) fn update_before_acting(&mut self, cx: &mut Context, key: &ChildKey, action: &Action) {
        let Some(entry) = self.table.entry(key) else { return };
        let Some(child) = entry.child() else { return };
        let is_idle = matches!(child.local(), Local::Idle(_));
        let was_dormant = child.dormant_since().is_some();
        // A suspended child needs no owner. Any other wait may hide that the child has none.
        let is_unplaced =
            matches!(action, Action::Yield(wait) if *wait != StartWait::Suspension) && child.owner().is_none();

        if let Some(record) = entry.record() {
            let version = record.dot;
            if is_unplaced {
                self.state.expiry.note_unplaced(&record.value.spec);
            }
            if is_idle && self.sync.is_settled() {
                self.fitness().withdraw_stale_decline(cx, key, Some(version));
                self.permissions().drop_prepared_unless_for(cx, key, version);
            }
        }
        self.state.unplaced_since.set(cx.now(), key, is_unplaced);

        // An actor that another member still runs is not dormant, and its record must not expire.
        let is_dormant = matches!(action, Action::Yield(StartWait::Demand)) && !self.table.is_claimed_elsewhere(key);
        match (was_dormant, is_dormant) {
            (false, true) => self.expiry().begin_dormancy(cx, key),
            (true, false) => self.expiry().end_dormancy(cx, key),
            (false, false) | (true, true) => {}
        }

        if let Action::Yield(StartWait::Staying) = action {
            self.placement.note_staying(self.table, key);
        }
    }

    /// Does what follows from an action. `was_idle` says whether the child had neither a round nor a run before the action.
    pub(super) fn update_after_acting(&mut self, cx: &mut Context, key: &ChildKey, action: &Action, was_idle: bool) {
        match action {
            Action::Forget if was_idle => {
                self.placement.forget_staying(key);
                self.fitness().withdraw_stale_decline(cx, key, None);
            }
            Action::Yield(StartWait::Suspension) => {
                self.transfers().copy_suspended_state(cx, key);
            }
            Action::Yield(_) if was_idle && self.state.unplaced_since.contains(key) => {
                self.fitness().withdraw_last_decline(cx, key);
            }
            Action::Run => {
                self.hurry_if_awaited(cx, key);
                self.pass_on_if_misplaced(cx, key);
            }
            _ => {}
        }
    }
}

impl Expiry<'_> {
    /// Updates what depends on the fact that another member wants to start a child.
    pub(super) fn update_after_ask(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.table.is_left_dormant(key) {
            // The asker regards itself as the owner, so the record of the actor must not expire while the asker starts it.
            self.begin_dormancy(cx, key);
        }
    }
}

impl Permissions<'_> {
    /// Sends a member that has asked for a child what it has to know before it reads the answer.
    pub(super) fn update_asker(&mut self, cx: &mut Context, key: &ChildKey, asker: Identity) {
        let owners = self.placement.owners(self.table, self.roster);
        if let Some(absence) = owners.absence_for(cx, key, asker.instance) {
            cx.send_scoped(asker, self.table.scope(), absence);
        }
    }
}
