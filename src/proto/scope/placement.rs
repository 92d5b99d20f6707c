//! Which member owns each child: usually the first eligible one in rendezvous order (`sources`). The result is cached in the table.
//!
//! Placement only picks owners and marks children as dirty. It starts and stops nothing.

use super::roster::Roster;
use super::table::Table;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::placement as rendezvous;
use crate::proto::{Dot, InstanceId, Rules, Time};
use crate::spec::{Restart, Spec};
use crate::status::Unplaced;

mod dormancy;
mod groups;
mod node_wait;
mod preferences;
mod review;
mod sources;
mod staying;
mod trials;
mod verdicts;

use groups::Groups;
use node_wait::NodeWaits;
use preferences::Preferences;
pub(crate) use preferences::{Choice, PLACE_WAIT, PREFERENCES_MAX};
use review::Review;
use sources::Seat;
pub(crate) use trials::{Hold, Trial};

/// What decides owners beside the rendezvous order: groups, absent nodes, children that stay or were moved, and trials. It also has the
/// review of owners that is under way.
#[derive(Debug)]
pub(crate) struct Placement {
    rules: Rules,
    groups: Groups,
    node_waits: NodeWaits,
    /// Children that this node owns and that stay on another member.
    staying: OrdSet<ChildKey>,
    /// The children that may have ended a process, whose owners do not follow from the usual order.
    trials: OrdMap<ChildKey, Trial>,
    preferences: Preferences,
    review: Option<Review>,
}

/// Answers questions about placement without changing it.
#[derive(Clone, Copy)]
pub(crate) struct Owners<'a> {
    pub(super) table: &'a Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a Placement,
}

impl Owners<'_> {
    /// Computes the owner of a child, ignoring its group.
    pub(super) fn find(self, key: &ChildKey, spec: &Spec, version: Dot) -> Option<InstanceId> {
        self.choose(key, spec, version, Seat::Unspread, |_| true)
    }

    /// Like [`find`](Self::find), without preferences and trials.
    fn find_unmoved(self, key: &ChildKey, spec: &Spec, version: Dot) -> Option<InstanceId> {
        self.choose(key, spec, version, Seat::Unspread, |source| !source.is_move())
    }

    /// Returns the first lingering member that can run an on-demand child. Running work may call it, and would fail without it.
    fn find_lingering(self, key: &ChildKey, spec: &Spec, version: Dot) -> Option<InstanceId> {
        // The end of the leave would end the only run of a temporary child.
        if !spec.is_on_demand() || spec.restart == Restart::Temporary {
            return None;
        }
        let decliners = self.table.decliners(key, version);
        let able = self.roster.lingering().filter(|(_, member)| member.can_run(spec));
        let is_by_name = spec.node_wait().is_some();
        let candidates =
            able.map(|(instance, member)| (if is_by_name { &member.by_name } else { &member.candidate }, instance));
        rendezvous::owner_among(key.hash(), candidates, |instance| !decliners.contains(instance))
    }

    /// Returns the first eligible member in placement order that has not declined this version of a child.
    fn find_eligible(self, key: &ChildKey, spec: &Spec, version: Dot) -> Option<InstanceId> {
        let decliners = self.table.decliners(key, version);
        let may_own = |instance| self.roster.is_eligible(instance, spec) && !decliners.contains(instance);
        if spec.node_wait().is_some() {
            let first_of = |is_flapping: bool| {
                let all = self.roster.iter().filter(|(_, member)| member.is_candidate());
                let some = all.filter(|(_, member)| member.is_flapping == is_flapping);
                rendezvous::owner_among(key.hash(), some.map(|(instance, member)| (&member.by_name, instance)), may_own)
            };
            return first_of(false).or_else(|| first_of(true));
        }
        self.roster.candidates().into_iter().find_map(|candidates| {
            rendezvous::owner_among(
                key.hash(),
                candidates.iter().map(|(instance, candidate)| (candidate, *instance)),
                may_own,
            )
        })
    }

    /// Whether a child must not start yet, because it waits for its node or may end its process.
    pub(super) fn holds_back(self, now: Time, key: &ChildKey) -> bool {
        self.awaited(now, key).is_some() || self.placement.is_held_as_suspect(key)
    }

    /// Whether another member may own this version of a child.
    pub(super) fn has_other_owner(self, key: &ChildKey, spec: &Spec, version: Dot) -> bool {
        let decliners = self.table.decliners(key, version);
        self.roster.eligible_others(spec).any(|instance| !decliners.contains(instance))
    }

    /// Returns the first other member in placement order that may own this version of a child.
    pub(super) fn next_other(self, key: &ChildKey, spec: &Spec, version: Dot) -> Option<InstanceId> {
        let decliners = self.table.decliners(key, version);
        let eligible = self.roster.others().filter(|(_, member)| member.is_eligible(spec));
        let candidates = eligible.map(|(instance, member)| (&member.candidate, instance));
        rendezvous::owner_among(key.hash(), candidates, |instance| !decliners.contains(instance))
    }

    /// Returns the first other member in placement order that may own this version of a child, and whose loads and saves work.
    pub(super) fn next_with_store(self, key: &ChildKey, spec: &Spec, version: Dot) -> Option<InstanceId> {
        let decliners = self.table.decliners(key, version);
        let working = self.roster.others().filter(|(_, member)| member.is_store_working() && member.is_eligible(spec));
        rendezvous::owner_among(key.hash(), working.map(|(id, member)| (&member.candidate, id)), |id| {
            !decliners.contains(id)
        })
    }

    /// Returns the first member in placement order that may own a new child, and whose loads and saves work.
    pub(super) fn first_with_store(self, key: &ChildKey, spec: &Spec) -> Option<InstanceId> {
        let working = self.roster.iter().filter(|(_, member)| member.is_store_working() && member.is_eligible(spec));
        rendezvous::owner_among(key.hash(), working.map(|(instance, member)| (&member.candidate, instance)), |_| true)
    }

    /// Returns the other members that are most likely to own an id, whatever its kind.
    pub(super) fn likely(self, key: &ChildKey, count: usize) -> Vec<InstanceId> {
        let mut order = rendezvous::order(key.hash(), self.roster.others().map(|(id, member)| (&member.candidate, id)));
        order.truncate(count);
        order
    }

    /// Explains why a child has no owner.
    pub(super) fn unplaced_reason(self, key: &ChildKey, record: &Record<Desired>) -> Unplaced {
        match self.table.declines(key, record.dot).find_map(|(_, claim)| claim.shown_text()) {
            Some(error) => Unplaced::Declined(error),
            None => self.why_none_is_eligible(&record.value.spec),
        }
    }

    /// Explains why no member may own a child with this spec.
    pub(super) fn why_none_is_eligible(self, spec: &Spec) -> Unplaced {
        let knowing = self.roster.iter().map(|(_, member)| member).filter(|member| member.knows_kind(spec));
        let mut selected = knowing.clone().filter(|member| member.is_selected(spec)).peekable();
        if knowing.count() == 0 {
            Unplaced::UnknownKind
        } else if selected.peek().is_none() {
            Unplaced::NodeSelector
        } else if selected.all(|member| member.is_leaving()) {
            Unplaced::Draining
        } else {
            Unplaced::NotReady
        }
    }
}

impl Placement {
    pub(super) fn new(rules: Rules) -> Self {
        Placement {
            rules,
            groups: Groups::default(),
            node_waits: NodeWaits::default(),
            staying: OrdSet::new(),
            trials: OrdMap::new(),
            preferences: Preferences::default(),
            review: None,
        }
    }

    pub(super) fn owners<'a>(&'a self, table: &'a Table, roster: &'a Roster) -> Owners<'a> {
        Owners { table, roster, placement: self }
    }

    /// Updates the owner of one child. A child in a group is only queued for [`place_groups`](Self::place_groups).
    pub(super) fn place(&mut self, table: &mut Table, roster: &Roster, key: &ChildKey) {
        let Some(record) = table.record(key) else { return };
        if let Some(group) = record.value.spec.group() {
            self.groups.mark(key, group);
            table.insert_child(key);
            return;
        }
        let owner = self.owners(table, roster).find(key, &record.value.spec, record.dot);
        table.insert_child(key);
        table.set_owner(key, owner);
    }

    /// Whether this node holds a child back or leaves it on another member, so that its claims matter here.
    pub(super) fn follows(&self, key: &ChildKey) -> bool {
        self.staying.contains(key) || self.is_held_for_node(key) || self.trials.contains_key(key)
    }
}
