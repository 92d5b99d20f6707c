//! Passes children that this node can't run on to other members, and takes them back. `fitness` decides which.
//!
//! Other members learn of it through [`Declined`](ClaimState::Declined) claims, from which every node computes the same owner.

use std::time::Duration;

use super::Fitness;
use super::record::Tests;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Owned, OwnedKey, Remark};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, Epoch, Rule, Time};

/// For how long an on-demand child stays listed whose saved state no member can read. Its calls fail at once meanwhile.
const UNREADABLE_FOR: Duration = Duration::from_secs(15);

impl Fitness<'_> {
    /// Declines a child that is idle here, until its kind works here.
    pub(super) fn decline_idle_for_now(&mut self, cx: &mut Context, key: &ChildKey, error: &str) {
        self.note_decline(cx, key);
        self.decline_idle(cx, key, error);
    }

    /// Remembers a decline, so that a later test of the kind can end it.
    pub(super) fn note_decline(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(record) = self.table.record(key) else { return };
        let record = self.state.of(&record.value.spec.kind);
        if !record.needs_tests() {
            // The pause before the first test counts from here.
            record.tests = Tests { last: cx.now(), ..Tests::default() };
        }
        record.declined.insert(key.clone());
        self.set_review_timer(cx);
    }

    /// Remembers a child whose saved state can't be read here, if it is on demand.
    pub(in super::super) fn note_unreadable_state(&mut self, now: Time, key: &ChildKey) {
        if self.table.run(key).is_some_and(|run| run.spec().is_on_demand()) {
            self.state.unreadable.insert(key.clone(), now);
        }
    }

    /// Returns the on-demand children that every member has declined for their state for long enough. They have no run that could become
    /// idle, so they would stay listed for ever.
    pub(crate) fn unreadable_everywhere(&mut self, now: Time) -> Vec<ChildKey> {
        let table = &*self.table;
        let unreadable = &mut self.state.unreadable;
        unreadable.retain(|key, _| {
            table
                .live(key)
                .is_some_and(|record| table.declines(key, record.dot).any(|(member, _)| member == table.me()))
        });

        let mut due = Vec::new();
        for (key, since) in unreadable.iter() {
            let is_unplaced = table.owner(key).is_none() && !table.is_claimed_elsewhere(key);
            if is_unplaced && now.since(*since) >= UNREADABLE_FOR {
                due.push(key.clone());
            }
        }
        due
    }

    /// Declines a child that is idle here.
    pub(in super::super) fn decline_idle(&mut self, cx: &mut Context, key: &ChildKey, error: &str) {
        let Some(record) = self.table.record(key) else { return };
        let version = record.dot;
        let epoch = Epoch { birth: record.birth, run: record.value.run };
        if epoch.run == 0 {
            // Members learn of a new child from its owner's asks, and there have been none.
            cx.publish(self.table.scope(), ScopeMessage::Put(key.clone(), record.clone()));
        }

        let state = ClaimState::Declined;
        let details = Some(Remark::Error(error.into()).into_details());
        let claim = Claim { state, version, epoch, since_ms: cx.wall_ms(), restarts: 0, details };
        let owned = OwnedKey::claim(key, self.table.me());
        let record = self.table.write_owned(&owned, Owned::Claim(claim));
        cx.publish(self.table.scope(), ScopeMessage::PutOwned(owned, record));
        self.pass_to_next_owner(cx, key);
    }

    /// Places a child that this node has declined. In a large cluster the new owner is informed directly.
    pub(in super::super) fn pass_to_next_owner(&mut self, cx: &mut Context, key: &ChildKey) {
        let owned = OwnedKey::claim(key, self.table.me());
        self.table.set_declined(&owned, true);
        self.place(key);
        // A child in a group gets its owner only when the whole group is placed, and the owner is needed below.
        self.placement.place_groups(self.table, self.roster);
        self.table.mark(key);

        if !cx.is_small()
            && let Some(owner) = self.table.owner(key)
            && let Some(next) = cx.membership().identity_of(owner)
            && let Some(claim) = self.table.owned(&owned)
            && let Some(record) = self.table.record(key)
        {
            cx.send_scoped(next, self.table.scope(), ScopeMessage::Put(key.clone(), record.clone()));
            cx.send_scoped(next, self.table.scope(), ScopeMessage::PutOwned(owned, claim.clone()));
        }
    }

    /// Withdraws a decline because of failed starts, if every eligible member has declined the child: it must keep being tried somewhere.
    /// Not while it runs elsewhere, because then its preparation has failed here and would fail again and again.
    pub(in super::super) fn withdraw_last_decline(&mut self, cx: &mut Context, key: &ChildKey) {
        let has_declined = self.state.kinds.values().any(|record| record.declined.contains(key));
        // The opposite of the condition for declining, or the two would alternate forever within one input. A missing owner is not
        // enough: a child in a group has none until a member that waits for a place has taken one.
        let is_last = || {
            self.table
                .record(key)
                .is_none_or(|record| !self.owners().has_other_owner(key, &record.value.spec, record.dot))
        };
        if has_declined && is_last() && self.table.up_elsewhere(key).is_none() && cx.obeys(Rule::LastTakesBack) {
            self.withdraw_decline(cx, key);
        }
    }

    /// Marks the children without an owner that this node has declined, because the member that could have taken them may be gone.
    pub(crate) fn mark_declined_without_owner(&mut self) {
        let declined = self.state.kinds.values().flat_map(|record| &record.declined);
        let unplaced: Vec<ChildKey> = declined.filter(|key| self.table.owner(key).is_none()).cloned().collect();
        self.table.mark_all(unplaced);
    }

    /// Withdraws this node's decline if it is for another version than the current one.
    pub(in super::super) fn withdraw_stale_decline(&mut self, cx: &mut Context, key: &ChildKey, current: Option<Dot>) {
        let mine = || self.table.claim(key, self.table.me()).and_then(|record| record.value.claim());
        let is_stale = |claim: &Claim| claim.state == ClaimState::Declined && Some(claim.version) != current;
        if self.table.has_declines() && mine().is_some_and(is_stale) {
            self.withdraw_decline(cx, key);
        }
    }

    pub(super) fn withdraw_decline(&mut self, cx: &mut Context, key: &ChildKey) {
        for record in self.state.kinds.values_mut() {
            record.declined.remove(key);
        }
        let was_declined = self.table.set_declined(&OwnedKey::claim(key, self.table.me()), false);
        if was_declined {
            self.claims().release_claim(cx, key);
            self.place(key);
        }
    }
}
