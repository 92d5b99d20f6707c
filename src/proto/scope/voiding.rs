//! Removes the claims of members that are down.
//!
//! A member may have had hundreds of thousands, and removing them in one step would keep this node from answering probes. So a large table
//! is cleared a page at a time, as part of the backlog. A child that the pass has not reached still has its claim, as on a node that has
//! not heard of the down. Its claim is removed out of turn before the child is reconciled, and before an ask, an answer or a call is
//! handled for it.

use super::Scope;
use super::backlog::STEP_LEN;
use super::table::{Entry, RunEnd};
use crate::base::ordered::OrdSet;
use crate::base::sort::sort_by;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, OwnedKey};
use crate::proto::{InstanceId, Rule};

/// A pass over the table that removes the claims of some members.
#[derive(Debug, Default)]
pub(super) struct Voiding {
    down: OrdSet<InstanceId>,
    /// The position before which the pass continues, or `None` before its first page.
    end: Option<usize>,
}

impl Scope {
    /// Returns each child that has run on these members, as its member and its hash. Walks the whole table, unless they have all left.
    pub(super) fn runs_on(&self, down: &OrdSet<InstanceId>) -> Vec<(InstanceId, u64)> {
        let may_have_crashed = |member: &InstanceId| self.roster.get(*member).is_some_and(|member| !member.record.left);
        let mut runs = Vec::new();
        if !down.iter().any(may_have_crashed) {
            return runs;
        }
        for (child, entry) in self.table.iter() {
            for (member, claim) in entry.claims() {
                if down.contains(&member) && claim.is_live() && !claim.is_waiting_to_start() {
                    runs.push((member, child.hash()));
                }
            }
        }
        runs
    }

    /// Begins to remove the claims of members that are down, and does the first page. That is all of it, unless the table is large.
    pub(super) fn begin_voiding(&mut self, cx: &Context, down: &OrdSet<InstanceId>) {
        if cx.lacks(Rule::DownVoidsClaims) {
            return;
        }
        for &instance in down {
            let Some(member) = self.roster.get(instance).filter(|member| !member.record.left) else { continue };
            let may_live = self.roster.end_of(instance) == Some(RunEnd::Silent);
            self.table.lost_runs_mut().add_member(
                cx.now(),
                instance,
                member.addr,
                member.record.name.clone(),
                may_live,
            );
        }
        let voiding = self.voiding.get_or_insert_default();
        voiding.down.extend(down.iter().copied());
        voiding.end = None;
        self.continue_voiding(cx);
    }

    /// Takes the children that have a round or are suspects out of turn. Their claims are read without a reconciliation.
    pub(super) fn void_claims_of_waiting(&mut self, cx: &Context) {
        if self.voiding.is_none() {
            return;
        }
        let mut waiting = self.table.waiting();
        waiting.extend(self.evidence.suspects().cloned());
        for key in &waiting {
            self.void_claims_on(cx, key);
        }
        self.table.mark_all(waiting);
    }

    /// Removes the void claims of the next page, and marks their children.
    pub(super) fn continue_voiding(&mut self, cx: &Context) {
        let Some(Voiding { down, end }) = &self.voiding else { return };
        let has_void_claim = |entry: &Entry| entry.claims().any(|(member, _)| down.contains(&member));
        let page =
            self.table.page(*end, self.table.step_len(), |key, entry| has_void_claim(entry).then(|| key.clone()));
        let mut children = page.children;
        // The order of a failover should not depend on the history of the table. For a large one, speed matters more.
        if self.table.len() <= STEP_LEN {
            sort_by(&mut children, Ord::cmp);
        }
        for key in &children {
            self.void_claims_on(cx, key);
        }
        self.table.mark_all(children);

        match (&mut self.voiding, page.next) {
            (Some(voiding), Some(next)) => voiding.end = Some(next),
            _ => self.voiding = None,
        }
    }

    /// Ends the pass in this step if it concerns a member that has come back. That member is about to send the same claims again.
    pub(super) fn finish_voiding_of(&mut self, cx: &Context, member: InstanceId) {
        while self.voiding.as_ref().is_some_and(|voiding| voiding.down.contains(&member)) {
            self.continue_voiding(cx);
        }
    }

    /// Removes the void claims on one child. The caller has to reconcile the child.
    pub(super) fn void_claims_on(&mut self, cx: &Context, child: &ChildKey) {
        while let Some(member) = self.find_void_claimer(child) {
            let key = OwnedKey::claim(child, member);
            let Some(record) = self.table.remove_void_claim(&key) else { return };
            if let Some(claim) = record.value.claim() {
                if claim.is_live() && cx.obeys(Rule::LostRunsAreRemembered) {
                    self.table.note_lost_run(member, child, claim.version);
                }
                self.writer().note_claim_ended(cx, &key, child, claim);
            }
        }
    }

    fn find_void_claimer(&self, child: &ChildKey) -> Option<InstanceId> {
        let down = &self.voiding.as_ref()?.down;
        self.table.claims(child).map(|(member, _)| member).find(|member| down.contains(member))
    }
}
