//! Copies into the store the changes that members without the store have made.
//!
//! Such members exist during the deploy that adds the store. Their changes are in no journal, so a full stop right after that deploy would
//! lose them. So a node that has met one waits until all members have the store, then compares all children with it and writes the
//! differences. Only then does it report the scope as durable (D6).
//!
//! - **D6** A member without the store journals nothing. A node that has met one, or a member whose own backfill is pending, says so in its
//!   member record. When all members have the store, it compares all children, and reports `Durable` only after the differences are
//!   committed. Without this rule, a full stop right after the deploy that adds the store loses the older children, or undoes their
//!   changes.

use super::Durability;
use super::compare::Repair;
use crate::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::scope::roster::Roster;
use crate::proto::{InstanceId, Rule};

/// Whether this node may hold changes that are in no journal.
#[derive(Debug, Default)]
pub(super) struct Backfill {
    repair: Repair,
    /// The members that it may have such changes from. Each counts once, or two members would restart each other's backfill forever.
    sources: OrdSet<InstanceId>,
}

impl Backfill {
    pub(super) fn is_pending(&self) -> bool {
        self.repair != Repair::Done
    }

    /// Whether it waits only for the store.
    pub(super) fn is_under_way(&self) -> bool {
        matches!(self.repair, Repair::Comparing(_) | Repair::Writing(_))
    }

    /// Begins again if a member appears that has no store, or whose own backfill is pending.
    pub(super) fn note_members(&mut self, cx: &Context, roster: &Roster) {
        self.sources.retain(|source| roster.get(*source).is_some());
        for (instance, member) in roster.others() {
            let is_source = member.record.store.is_none_or(|store| store.is_backfilling);
            if !is_source {
                continue;
            }
            // A member without the store journals nothing, so the store may lack its changes until all children are compared.
            let is_new = self.sources.insert(instance);
            if is_new && cx.obeys(Rule::DurableAwaitsBackfill) {
                self.repair = Repair::Due;
            }
        }
    }
}

impl Durability<'_> {
    /// Advances the backfill once no member can add to it, and publishes whether it is pending.
    pub(super) fn advance_backfill(&mut self, cx: &mut Context) {
        let state = &mut *self.state;
        if !state.backfill.is_pending() {
            return;
        }

        // A member without the store can still make changes, so a comparison that has begun does not count.
        if !state.status.is_shared_by_all() {
            state.backfill.repair = Repair::Due;
        } else if self.sync.is_settled() {
            state.backfill.repair.advance(&mut state.comparisons, &mut self.store.journal);
        }

        // A node that joins later gets the changes that are in no journal from this one, and learns from this flag that it needs a backfill
        // too.
        let is_backfilling = state.backfill.is_pending();
        self.roster.change_store(cx, self.table, |store| store.is_backfilling = is_backfilling);
        self.report_status(cx);
    }
}
