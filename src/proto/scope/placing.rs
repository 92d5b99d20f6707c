//! Who should run what: rendezvous order over the eligible members, with the winner of each child cached.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::children::Local;
use super::{Child, Scope, ScopeMember};
use crate::proto::base::instance_set::Few;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::placement::{self, Candidate};
use crate::proto::{Dot, InstanceId};
use crate::spec::Spec;
use crate::status::Unplaced;

/// Members that may own children, in order.
#[derive(Debug, Default)]
pub(super) struct Candidates(Vec<(InstanceId, Candidate)>);

impl Candidates {
    pub(super) fn iter(&self) -> std::slice::Iter<'_, (InstanceId, Candidate)> {
        self.0.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Brings it in step with a member; says whether it has changed.
    fn follow(&mut self, instance: InstanceId, now: Option<&Candidate>) -> bool {
        match (self.0.binary_search_by_key(&instance, |(instance, _)| *instance), now) {
            (Ok(place), Some(candidate)) if self.0[place].1 == *candidate => return false,
            (Ok(place), Some(candidate)) => self.0[place].1.clone_from(candidate),
            (Ok(place), None) => {
                self.0.remove(place);
            }
            (Err(place), Some(candidate)) => self.0.insert(place, (instance, candidate.clone())),
            (Err(_), None) => return false,
        }
        true
    }
}

impl ScopeMember {
    /// Whether it may own any child of this spec.
    pub(super) fn is_eligible(&self, spec: &Spec) -> bool {
        self.is_candidate() && self.knows(spec) && self.is_selected(spec)
    }

    fn is_selected(&self, spec: &Spec) -> bool {
        spec.selects(&self.record.labels) && self.abilities.knows_options_of(spec)
    }

    fn knows(&self, spec: &Spec) -> bool {
        self.record.kinds.binary_search(&spec.kind).is_ok()
    }

    /// Whether it may own children at all.
    pub(super) fn is_candidate(&self) -> bool {
        let record = &self.record;
        record.settled && !record.draining && !record.left && !self.is_shadowed
    }
}

impl Scope {
    /// The member to which placement assigns a child now.
    pub(crate) fn owner(&self, key: &ChildKey) -> Option<InstanceId> {
        self.children.get(key).and_then(Child::owner)
    }

    /// Finds the owner of one child anew; if it is in a group, when the whole group is placed.
    pub(crate) fn place(&mut self, key: &ChildKey) {
        let Some(record) = self.children.record(key) else { return };
        if let Some(group) = record.value.spec.group().map(Box::<str>::from) {
            return self.place_in_group(key, &group);
        }
        let owner = self.find_owner(key, &record.value.spec, record.dot);
        self.children.get_or_make(key);
        self.children.set_owner(key, owner);
    }

    /// Whether a member is one of those that placement considers for a child.
    pub(crate) fn may_own(&self, key: &ChildKey, instance: InstanceId) -> bool {
        let Some(record) = self.children.record(key) else { return false };
        self.members.get(&instance).is_some_and(|member| member.is_eligible(&record.value.spec))
    }

    /// Whether a member other than this node could run a child.
    pub(super) fn has_heir_of(&self, key: &ChildKey, spec: &Spec, life: Dot) -> bool {
        let decliners = self.decliners(key, life);
        self.others_eligible(spec).any(|instance| !decliners.contains(instance))
    }

    /// The members other than this node that placement considers for a spec, whatever they have declined.
    pub(super) fn others_eligible(&self, spec: &Spec) -> impl Iterator<Item = InstanceId> {
        let eligible =
            self.members.iter().filter(|(instance, member)| **instance != self.me && member.is_eligible(spec));
        eligible.map(|(instance, _)| *instance)
    }

    pub(crate) fn find_owner(&self, key: &ChildKey, spec: &Spec, life: Dot) -> Option<InstanceId> {
        if spec.node_wait().is_some() {
            return self.find_home(key, spec, life);
        }
        let decliners = self.decliners(key, life);
        let first_of = |candidates: &Candidates| {
            let candidates = candidates.iter().map(|(instance, candidate)| (candidate, *instance));
            placement::owner_among(key.hash(), candidates, |instance| {
                let is_eligible = self.members.get(&instance).is_some_and(|member| member.is_eligible(spec));
                is_eligible && !decliners.contains(instance)
            })
        };
        first_of(&self.candidates).or_else(|| first_of(&self.reserve))
    }

    /// Keeps the lists of those that may own anything in step with a member that changed; says whether one of them did. A
    /// search looks at all of them, and searches are the most frequent thing that a large cluster does at rest.
    pub(super) fn follow_candidate(&mut self, instance: InstanceId) -> bool {
        let now = self.members.get(&instance).filter(|member| member.is_candidate());
        let counted = |is_reserve| now.filter(|it| it.is_reserve == is_reserve).map(|it| &it.candidate);
        let has_changed = self.candidates.follow(instance, counted(false));
        self.reserve.follow(instance, counted(true)) || has_changed
    }

    /// Members that declined this life. Nearly always none, so the search is skipped while nobody declined anything.
    pub(super) fn decliners(&self, key: &ChildKey, life: Dot) -> Few {
        if self.declined.is_empty() {
            return Few::default();
        }
        self.claims(key)
            .filter(|(_, claim)| claim.state == ClaimState::Declined && claim.life == life)
            .map(|(instance, _)| instance)
            .collect()
    }

    /// Follows changed members: one comparison per child and member that is eligible, and a full search only for the
    /// children of those that were owners.
    pub(super) fn place_all(&mut self, changed: &BTreeSet<InstanceId>) {
        let present = changed.iter().filter_map(|instance| self.members.get(instance));
        let challengers: Vec<&Candidate> = present
            .filter(|member| member.is_candidate() && !member.is_reserve)
            .map(|member| &member.candidate)
            .collect();
        // Whoever is in reserve loses a child to every other one that can run it.
        let is_sure = |owner: &InstanceId| {
            let is_reserve = |owner| self.members.get(owner).is_some_and(|member| member.is_reserve);
            !changed.contains(owner) && (self.reserve.is_empty() || !is_reserve(owner))
        };
        let mut unsure = Vec::new();
        let is_draining = |instance| self.members.get(instance).is_some_and(|member| member.record.draining);
        let may_be_left = self.may_leave_any() || changed.iter().any(is_draining);
        for (key, entry) in self.children.iter() {
            let (Some(child), Some(_)) = (&entry.child, &entry.record) else { continue };
            // Whoever runs it may be leaving.
            if may_be_left && child.owner() == Some(self.me) && matches!(child.local(), Local::Idle(_)) {
                self.dirty.push(key.clone());
            }
            // Nearly every child stays where it is, and for those nothing else is looked up. Whoever declined it loses no
            // other child by that, and beats the owner: then the search finds out.
            if challengers.is_empty() && child.owner().is_some_and(|owner| is_sure(&owner)) {
                continue;
            }
            let owner = child.owner().filter(is_sure).and_then(|owner| self.members.get(&owner));
            if let Some(owner) = owner
                && !challengers.iter().any(|challenger| placement::beats(key.hash(), challenger, &owner.candidate))
            {
                continue;
            }
            unsure.push(key.clone());
        }
        unsure.extend(self.unsure_homes(changed));
        for key in unsure {
            let before = self.owner(&key);
            self.place(&key);
            if self.owner(&key) != before {
                self.dirty.push(key);
            }
        }
        self.groups.place_all_again();
        self.mark_left_alone();
    }

    /// Why a child has no owner.
    pub(crate) fn unplaced_reason(&self, key: &ChildKey, spec: &Spec, life: Dot) -> Unplaced {
        let declined = self
            .claims(key)
            .filter(|(_, claim)| claim.state == ClaimState::Declined && claim.life == life)
            .find_map(|(_, claim)| claim.last_error.as_ref());
        let mut knowing = self.members.values().filter(|member| member.knows(spec)).peekable();
        match declined {
            Some(error) => Unplaced::Declined(error.as_str().into()),
            None if knowing.peek().is_none() => Unplaced::UnknownKind,
            None => {
                let mut fitting = knowing.filter(|member| member.is_selected(spec)).peekable();
                if fitting.peek().is_none() {
                    Unplaced::NodeSelector
                } else if fitting.all(|member| member.record.draining || member.record.left) {
                    Unplaced::Draining
                } else {
                    Unplaced::NotReady
                }
            }
        }
    }

    /// The members that would be owners of an id, the likeliest first, whatever its kind.
    pub(super) fn likely_owners(&self, key: &ChildKey, count: usize) -> Vec<InstanceId> {
        let others = self
            .members
            .iter()
            .filter(|(instance, _)| **instance != self.me)
            .map(|(&instance, member)| (&member.candidate, instance));
        let mut order = placement::order(key.hash(), others);
        order.truncate(count);
        order
    }

    /// The stable name of a member.
    pub(crate) fn name_of(&self, instance: InstanceId) -> Option<Arc<str>> {
        self.members.get(&instance).map(|member| member.record.name.clone())
    }

    /// Where a member is.
    pub(crate) fn addr_of(&self, instance: InstanceId) -> Option<std::net::SocketAddr> {
        self.members.get(&instance).map(|member| member.addr)
    }
}
