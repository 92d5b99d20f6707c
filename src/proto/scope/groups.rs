//! Groups of children that are spread evenly: which children are in each, and when it is placed again.
//!
//! The owner of such a child depends on the other children of its group. So when one comes or goes, or a member does, all of the group
//! are placed anew, once at the end of the input. Which member gets which child is decided in [`spread`].
//!
//! Users are refused a child that does not fit into its group. Where such starts crossed, the records decide, which are the same
//! everywhere: what is too much or differs from the oldest child is placed as if it had no group.

use std::collections::{BTreeMap, BTreeSet};

use super::{Scope, ScopeMember};
use crate::error::SpecError;
use crate::logging::line;
use crate::proto::base::instance_set::Few;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::placement::Candidate;
use crate::proto::placement::spreading::spread;
use crate::proto::{Dot, InstanceId, Rule, Rules};
use crate::spec::{ChildSpec, GROUP_CHILDREN_MAX, Spec};

/// One group. It has children, or it is forgotten.
#[derive(Debug, Default)]
struct Group {
    /// By birth and dot of their records, so the oldest come first.
    children: BTreeMap<(u64, Dot), ChildKey>,
    /// Those that were spread when the group was placed last.
    spread: BTreeSet<ChildKey>,
    /// Those of which something else than the group has changed.
    changed: BTreeSet<ChildKey>,
    /// Whether the log says that some are not spread.
    is_misfit_told: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Groups {
    groups: BTreeMap<Box<str>, Group>,
    /// Those that are to be placed again.
    due: BTreeSet<Box<str>>,
    /// The one that the safety net has looked at last.
    audited: Box<str>,
    rules: Rules,
}

impl Groups {
    pub(super) fn new(rules: Rules) -> Self {
        Groups { rules, ..Groups::default() }
    }

    /// Whether every child of a group has the owner that it should have.
    pub(super) fn are_placed(&self) -> bool {
        self.due.is_empty()
    }

    /// Members have changed, so other ones may own the children of any group.
    pub(super) fn place_all_again(&mut self) {
        self.due = self.groups.keys().cloned().collect();
    }

    /// Where a child stands among those of its group.
    fn place_of(record: &Record<Desired>) -> (u64, Dot) {
        (record.birth, record.dot)
    }

    fn take_out(&mut self, record: &Record<Desired>) {
        let Some(name) = record.value.spec.group() else { return };
        let Some(group) = self.groups.get_mut(name) else { return };
        group.children.remove(&Self::place_of(record));
        if group.children.is_empty() {
            self.groups.remove(name);
            self.due.remove(name);
        } else {
            self.due.insert(name.into());
        }
    }

    fn put_in(&mut self, key: &ChildKey, record: &Record<Desired>) {
        let Some(name) = record.value.spec.group() else { return };
        let group = self.groups.entry(name.into()).or_default();
        group.children.insert(Self::place_of(record), key.clone());
        self.due.insert(name.into());
    }
}

impl Scope {
    /// The record of a child has changed that is or was in a group: keeps the groups in step.
    pub(super) fn follow_group(&mut self, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        displaced.into_iter().for_each(|record| self.groups.take_out(record));
        self.children.record(key).into_iter().for_each(|record| self.groups.put_in(key, record));
    }

    /// Something has changed that may give a child of a group another owner.
    pub(super) fn place_in_group(&mut self, key: &ChildKey, name: &str) {
        self.children.get_or_make(key);
        if let Some(group) = self.groups.groups.get_mut(name) {
            group.changed.insert(key.clone());
            self.groups.due.insert(name.into());
        }
    }

    /// Finds the owners of all groups in which something has changed.
    pub(super) fn place_groups(&mut self) {
        while let Some(name) = self.groups.due.pop_first() {
            let moved = self.place_group(&name);
            self.dirty.extend(moved);
        }
    }

    /// Finds the owners of one group; which children have another one than before.
    fn place_group(&mut self, name: &str) -> Vec<ChildKey> {
        let children = self.to_spread(name);
        let owners = self.spread_owners(&children);
        let Some(group) = self.groups.groups.get_mut(name) else { return Vec::new() };
        let is_spread: BTreeSet<ChildKey> = children.into_iter().map(|(key, _)| key).collect();
        let mut others = std::mem::replace(&mut group.spread, is_spread);
        others.append(&mut group.changed);
        others.retain(|key| !group.spread.contains(key));
        let is_misfit = group.spread.len() < group.children.len() && !self.groups.rules.lacks(Rule::GroupsAreSpread);
        if is_misfit && !group.is_misfit_told {
            let count = group.children.len() - group.spread.len();
            line!(
                SCOPE,
                [scope = self.name.clone(), group = name.to_owned(), count],
                warn!(
                    scope = &*scope,
                    group,
                    count,
                    "children are placed without their group; give all of it one kind and node selector, and at most 256 children"
                )
            );
        }
        group.is_misfit_told = is_misfit;
        let others = others.into_iter().filter_map(|key| {
            // One that has left the group was placed when it did.
            let record = self.children.record(&key).filter(|record| record.value.spec.group() == Some(name))?;
            let owner = self.find_owner(&key, &record.value.spec, record.dot);
            Some((key, owner))
        });
        let owners: Vec<_> = owners.into_iter().chain(others).collect();
        let changed: Vec<_> = owners.into_iter().filter(|(key, owner)| self.owner(key) != *owner).collect();
        changed.iter().for_each(|(key, owner)| self.children.set_owner(key, *owner));
        changed.into_iter().map(|(key, _)| key).collect()
    }

    /// The children of a group that are spread, with their lives: the oldest ones, as far as they fit to the first of them.
    fn to_spread(&self, name: &str) -> Vec<(ChildKey, Dot)> {
        let group = self.groups.groups.get(name).filter(|_| !self.groups.rules.lacks(Rule::GroupsAreSpread));
        let oldest = group.into_iter().flat_map(|group| group.children.values().take(GROUP_CHILDREN_MAX));
        let mut records = oldest.filter_map(|key| Some((key, self.children.record(key)?))).peekable();
        let Some(first) = records.peek().map(|(_, record)| record.value.spec.clone()) else { return Vec::new() };
        let fitting = records.filter(|(_, record)| record.value.spec.fits(&first));
        fitting.map(|(key, record)| (key.clone(), record.dot)).collect()
    }

    /// The owner of each of these children, which the same members may own.
    fn spread_owners(&self, children: &[(ChildKey, Dot)]) -> Vec<(ChildKey, Option<InstanceId>)> {
        let Some(first) = children.first().and_then(|(key, _)| self.children.record(key)) else { return Vec::new() };
        let may_own = |instance: &InstanceId| {
            self.members.get(instance).is_some_and(|member: &ScopeMember| member.is_eligible(&first.value.spec))
        };
        let is_any = self.candidates.iter().any(|(instance, _)| may_own(instance));
        let candidates = if is_any { &self.candidates } else { &self.reserve };
        let eligible = candidates.iter().filter(|(instance, _)| may_own(instance));
        let (instances, candidates): (Vec<InstanceId>, Vec<&Candidate>) =
            eligible.map(|(instance, candidate)| (*instance, candidate)).unzip();
        let hashes: Vec<_> = children.iter().map(|(key, _)| key.hash()).collect();
        let decliners: Vec<Few> = children.iter().map(|(key, life)| self.decliners(key, *life)).collect();
        let owners = spread(&hashes, &candidates, |child, member| decliners[child].contains(instances[member]));
        let owners = owners.into_iter().map(|owner| owner.map(|member| instances[member]));
        children.iter().map(|(key, _)| key.clone()).zip(owners).collect()
    }

    /// Whether a child is spread with a group, so that its owner can't be told from its own record.
    pub(super) fn is_spread(&self, key: &ChildKey, spec: &Spec) -> bool {
        let group = spec.group().and_then(|name| self.groups.groups.get(name));
        group.is_some_and(|group| group.spread.contains(key))
    }

    /// The safety net for groups: places the next one again; which of its children had a wrong owner.
    pub(super) fn audit_group(&mut self) -> Vec<ChildKey> {
        let next = |last: &str| {
            let later = (std::ops::Bound::Excluded(last), std::ops::Bound::Unbounded);
            self.groups.groups.range::<str, _>(later).next().map(|(name, _)| name.clone())
        };
        let Some(name) = next(&self.groups.audited).or_else(|| self.groups.groups.keys().next().cloned()) else {
            return Vec::new();
        };
        let wrong = self.place_group(&name);
        self.groups.audited = name;
        wrong
    }

    /// Why a child that a user starts, or gives another group, can't be in its group. One that is in it already may change: others may
    /// follow.
    pub(super) fn misfit(&self, spec: &ChildSpec, is_update: bool) -> Option<SpecError> {
        let name = spec.spec().group()?;
        let group = self.groups.groups.get(name)?;
        let held = self.children.live(&ChildKey::new(spec.id().clone()));
        if held.is_some() != is_update || held.is_some_and(|held| held.value.spec.group() == Some(name)) {
            return None;
        }
        let first = &self.children.record(group.children.values().next()?)?.value.spec;
        spec.spec().misfit(first, group.children.len())
    }
}
