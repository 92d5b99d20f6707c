//! Updates the owners of all children after members have changed.
//!
//! With a million children that takes about a second, and a node that is silent for long is declared down. So a *review* goes through the
//! table a page at a time, and the node handles its other inputs in between. A child that the review has not reached yet has an outdated
//! owner, as on a node that has not heard of the change. Whatever needs such a child sooner has it placed out of turn.

use super::{Owners, Placement};
use crate::base::ordered::OrdSet;
use crate::proto::InstanceId;
use crate::proto::crdt::ChildKey;
use crate::proto::placement::{self as rendezvous, Candidate};
use crate::proto::scope::roster::{ActorChange, Roster};
use crate::proto::scope::table::{Local, Table};

/// The changes of members that a pass over the table is applying.
#[derive(Debug, Default)]
pub(super) struct Review {
    changed: OrdSet<InstanceId>,
    /// Whether this node may own children that it has not taken over yet.
    has_deferred: bool,
    actor_change: ActorChange,
    /// The position before which the pass continues, or `None` before its first page.
    end: Option<usize>,
    /// Whether members have changed again during this pass, so that another must follow. Beginning anew at each change could keep the
    /// last pages waiting for ever.
    needs_second_pass: bool,
}

/// The children of one page that need attention.
#[derive(Default)]
struct Findings {
    /// Actors that may have begun or ceased to be dormant.
    actors: Vec<ChildKey>,
    /// Children of this node that it has left on another member, which may be leaving now.
    deferred: Vec<ChildKey>,
    /// Children whose owner may change.
    unsure: Vec<ChildKey>,
}

impl Owners<'_> {
    /// Returns the owner of a child, also if a review has not reached it yet.
    pub(crate) fn current(self, key: &ChildKey) -> Option<InstanceId> {
        match self.table.record(key) {
            Some(record) if self.placement.is_reviewing() && record.value.spec.group().is_none() => {
                self.find(key, &record.value.spec, record.dot)
            }
            _ => self.table.owner(key),
        }
    }
}

impl Placement {
    /// Whether some children may have an outdated owner.
    pub(crate) fn is_reviewing(&self) -> bool {
        self.review.is_some()
    }

    /// Places a child out of turn if a review is under way. Returns whether its owner has changed.
    pub(crate) fn catch_up(&self, table: &mut Table, roster: &Roster, key: &ChildKey) -> bool {
        if !self.is_reviewing() {
            return false;
        }
        let owner = self.owners(table, roster).current(key);
        let has_changed = owner != table.owner(key);
        table.set_owner(key, owner);
        has_changed
    }

    /// Begins a review for these changes, and does its first page. That is all of it, unless the table is large.
    ///
    /// `has_deferred` says whether this node may own children that it has not taken over yet.
    pub(crate) fn begin_review(
        &mut self,
        table: &mut Table,
        roster: &Roster,
        changed: &OrdSet<InstanceId>,
        actor_change: ActorChange,
        has_deferred: bool,
    ) {
        if changed.is_empty() && actor_change == ActorChange::None {
            return;
        }
        let is_any_draining =
            changed.iter().filter_map(|member| roster.get(*member)).any(|member| member.record.draining);
        let review = self.review.get_or_insert_default();
        review.changed.extend(changed.iter().copied());
        review.has_deferred |= has_deferred || is_any_draining;
        review.actor_change = review.actor_change.max(actor_change);
        review.needs_second_pass = review.end.is_some();
        self.continue_review(table, roster);

        // The children with a placement of their own are few, and have their own lists.
        if !changed.is_empty() {
            let unsure = self.node_waits.unsure(table, roster, changed);
            self.place_again(table, roster, unsure);
            let preferring = self.preferring();
            self.place_again(table, roster, preferring);
            self.groups.mark_all();
            table.mark_all(std::mem::take(&mut self.staying));
        }
    }

    /// Does the next page of the review, if there is one.
    pub(crate) fn continue_review(&mut self, table: &mut Table, roster: &Roster) {
        let Some(mut review) = self.review.take() else { return };
        // A removal moves the last entry into the gap, so a pass from the end misses none.
        let end = review.end.unwrap_or(usize::MAX).min(table.len());
        let first = end.saturating_sub(table.step_len());
        let findings = review.examine(self.owners(table, roster), first, end);
        table.mark_all(findings.actors);
        table.mark_all(findings.deferred);
        self.place_again(table, roster, findings.unsure);

        if first > 0 {
            review.end = Some(first);
            self.review = Some(review);
        } else if review.needs_second_pass {
            self.review = Some(Review { end: None, needs_second_pass: false, ..review });
        }
    }

    /// Places children, and marks those whose owner changes.
    fn place_again(&mut self, table: &mut Table, roster: &Roster, keys: impl IntoIterator<Item = ChildKey>) {
        for key in keys {
            let before = table.owner(&key);
            self.place(table, roster, &key);
            if table.owner(&key) != before {
                table.mark(&key);
            }
        }
    }
}

impl Review {
    /// Examines the entries from `first` to before `end`. This costs one comparison for each child and changed member, so that a full
    /// search for an owner is needed only where it may change.
    fn examine(&self, owners: Owners<'_>, first: usize, end: usize) -> Findings {
        let Owners { table, roster, .. } = owners;
        let present = self.changed.iter().filter_map(|instance| roster.get(*instance));
        let challengers: Vec<&Candidate> = present
            .filter(|member| member.is_candidate() && !member.is_fallback())
            .map(|member| &member.candidate)
            .collect();
        // A fallback loses a child to any other member that can run it, and so does a member that lingers.
        let [_, fallbacks] = roster.candidates();
        let has_stopgap = !fallbacks.is_empty() || roster.lingering().next().is_some();
        let is_stopgap = |owner| roster.get(owner).is_some_and(|member| member.is_fallback() || member.is_lingering);
        let is_unchanged = |owner: &InstanceId| !(self.changed.contains(owner) || has_stopgap && is_stopgap(*owner));

        let mut findings = Findings::default();
        for (key, entry) in table.iter_from(first).take(end - first) {
            if entry.live().is_some_and(|record| owners.is_affected_by(self.actor_change, record)) {
                findings.actors.push(key.clone());
            }
            let (Some(child), Some(_)) = (entry.child(), entry.record()) else { continue };
            if self.changed.is_empty() {
                continue;
            }
            if self.has_deferred && child.owner() == Some(table.me()) && matches!(child.local(), Local::Idle(_)) {
                findings.deferred.push(key.clone());
            }
            // A challenger that has declined the child may beat the owner here. The full search then finds that out.
            let is_beaten = |owner: &Candidate| {
                challengers.iter().any(|challenger| rendezvous::beats(key.hash(), challenger, owner))
            };
            let keeps_it = |owner: InstanceId| {
                challengers.is_empty() || roster.get(owner).is_some_and(|owner| !is_beaten(&owner.candidate))
            };
            if !child.owner().filter(is_unchanged).is_some_and(keeps_it) {
                findings.unsure.push(key.clone());
            }
        }
        findings
    }
}
