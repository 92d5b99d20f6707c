//! Merges what other nodes report about children: records, removals, claims, and the versions named in asks and answers.

use super::Writer;
use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::replica::Span;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Merge, OwnedKey, Record};
use crate::proto::wire::{Answer, Ask, Fate};
use crate::proto::{Dot, InstanceId, Rule};

impl Writer<'_> {
    /// Merges the record of a child. Returns `false` if it was refused, or is left to the open pull.
    pub(crate) fn merge(&mut self, cx: &mut Context, key: &ChildKey, record: Record<Desired>) -> bool {
        if self.table.desired().is_forged(record.dot) {
            self.table.refuse_forged(cx, record.dot);
            return false;
        }
        let held = self.table.record(key);
        let is_full = held.is_none() && self.table.records_len() >= cx.config().limits.children_max;
        if is_full || record.value.spec.is_too_large() {
            cx.count().refused_limit += 1;
            return false;
        }

        let is_concurrent = held.is_some_and(|held| held.dot != record.dot && record.over != Some(held.dot));
        let concurrent = is_concurrent.then(|| record.clone());
        if record.is_ended() && self.table.desired().is_left_to_pull(record.dot) {
            self.note_ignored_placeholder(cx, key, &record);
        }
        match (self.table.merge_desired(key, record), concurrent) {
            (Merge::Ignored, _) => {
                cx.count().puts_ignored_in_pull += 1;
                return false;
            }
            (Merge::Won(old), _) => self.changed(cx, key, old),
            (Merge::Lost, Some(loser)) => {
                self.note_rejected_placeholder(key, &loser);
                self.declarations.sets.note_loser(cx, self.table, key, &loser);
                self.delivery.losers().note(cx.now(), key, loser);
            }
            (Merge::Known | Merge::Lost, _) => {}
        }
        true
    }

    /// Merges the removal of a version.
    pub(crate) fn merge_removal(&mut self, cx: &mut Context, key: &ChildKey, dot: Dot, birth: u64) {
        if self.table.desired().is_forged(dot) {
            self.table.refuse_forged(cx, dot);
            return;
        }
        if !self.table.has_seen(dot) {
            cx.count().removed_unheld += 1;
            self.waiters.outcomes().forget(cx.rules(), key);
            self.waiters.mark_if_awaited(self.table, key);
        }
        if let Some(removed) = self.table.merge_removal(key, dot, birth) {
            self.changed(cx, key, Some(removed));
        }
    }

    /// Merges the removal of a version that this node holds and the store has removed.
    pub(crate) fn merge_indirect_removal(&mut self, cx: &mut Context, key: &ChildKey, dot: Dot) {
        self.delivery().note_indirect_removal(cx, key, dot);
        self.merge_removal(cx, key, dot, 0);
    }

    /// Merges a span of records from a pull. Returns `false` if it is invalid.
    pub(crate) fn merge_span(&mut self, cx: &mut Context, span: Span<ChildKey, Desired>) -> bool {
        let Some((removed, written)) = self.table.merge_desired_span(span) else { return false };
        let mut removed: OrdMap<ChildKey, _> = removed.into_iter().collect();
        for (key, old) in written {
            let old = removed.remove(&key).or(old);
            self.changed(cx, &key, old);
        }
        for (key, record) in removed {
            self.delivery().note_indirect_removal(cx, &key, record.dot);
            self.changed(cx, &key, Some(record));
        }
        true
    }

    /// Merges the version that an ask is for.
    pub(crate) fn merge_ask(&mut self, cx: &mut Context, ask: &Ask) {
        if let Some(spec) = &ask.spec {
            let value = Desired { spec: spec.clone(), run: ask.run };
            self.merge(cx, &ask.key, Record { dot: ask.version, birth: ask.birth, over: ask.over, value });
        }
        if self.table.holds(&ask.key, ask.version) {
            self.table.raise_run(&ask.key, ask.run);
        }
    }

    /// Merges what an answer says about the version that was asked for.
    pub(crate) fn merge_answer(&mut self, cx: &mut Context, answer: &Answer) {
        let is_held = self.table.holds(&answer.key, answer.asked);
        match answer.fate {
            Fate::Fine if is_held => self.table.raise_run(&answer.key, answer.run),
            Fate::Gone(birth) => {
                if is_held {
                    self.delivery().note_indirect_removal(cx, &answer.key, answer.asked);
                }
                self.merge_removal(cx, &answer.key, answer.asked, birth);
            }
            // A replaced version is not removed: until its replacement has arrived, this may be the last copy of either.
            Fate::Fine | Fate::Replaced => {}
        }
    }

    /// Handles a member's answer to a group of removals, in which it may name another version of a removed child.
    pub(crate) fn handle_removal_ack(
        &mut self,
        cx: &mut Context,
        from: InstanceId,
        token: u64,
        key: &ChildKey,
        held: Option<&Record<Desired>>,
    ) {
        if let Some(held) = held
            && let Some(removal) = self.delivery().follow_removal(cx, token, key, held)
        {
            self.merge_removal(cx, key, held.dot, held.birth);
            // Members that held that version have rejected the placeholder for good, so they need a new one.
            if let Some(placeholder) = self.table.placeholder(key) {
                self.write_lowest(cx, key, placeholder.value.clone());
            }
            self.delivery().requeue_removal(cx, removal);
        }
        self.delivery().acknowledge_removals(cx, from, token, key);
    }

    /// Updates a child after another member's claim has been merged. Returns whether the child was placed again and marked.
    pub(crate) fn claim_changed(&mut self, cx: &Context, key: &OwnedKey, child: &ChildKey, claim: &Claim) -> bool {
        self.note_run(cx, child, claim);
        let is_declined = claim.state == ClaimState::Declined;
        let was_declined = self.table.set_declined(key, is_declined);
        // A member that declines one version and then the next changes the owner both times.
        let affects_owner = was_declined || is_declined;
        if affects_owner {
            self.placement.place(self.table, self.roster, child);
            self.table.mark(child);
        }
        affects_owner
    }

    /// Updates a child after another member's claim has been removed.
    pub(crate) fn claim_removed(&mut self, cx: &Context, key: &OwnedKey, child: &ChildKey, claim: &Claim) {
        self.note_claim_ended(cx, key, child, claim);
        self.table.mark(child);
    }

    /// Like `claim_removed`, but leaves it to the caller to mark the child.
    pub(crate) fn note_claim_ended(&mut self, cx: &Context, key: &OwnedKey, child: &ChildKey, claim: &Claim) {
        self.note_run(cx, child, claim);
        self.table.review_earlier_claims(child);
        let was_declined = self.table.set_declined(key, false);
        if was_declined {
            self.placement.place(self.table, self.roster, child);
        } else if !claim.is_waiting_to_start() {
            let ended = self.roster.ended_run(cx, key.instance(), claim.epoch.run);
            self.table.set_previous_run(child, claim.version, ended);
        }
    }

    /// The highest run number outlives the claim that reported it, so that epochs rise across a failover.
    fn note_run(&mut self, cx: &Context, child: &ChildKey, claim: &Claim) {
        let is_higher =
            |record: &Record<Desired>| record.birth == claim.epoch.birth && record.value.run < claim.epoch.run;
        if self.table.record(child).is_some_and(is_higher) && cx.obeys(Rule::RunOutlivesClaim) {
            self.table.raise_run(child, claim.epoch.run);
        }
    }
}
