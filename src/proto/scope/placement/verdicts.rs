//! Placement as operators see it: each member's verdict for a child, and owners computed without the cache.

use super::Owners;
use crate::admin::{Candidate, Verdict};
use crate::proto::InstanceId;
use crate::proto::base::ordered::OrdMap;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::placement as rendezvous;
use crate::proto::scope::roster::Member;

/// The owners of the children of the groups that have been spread so far.
pub(crate) type SpreadGroups<'a> = OrdMap<&'a str, OrdMap<ChildKey, Option<InstanceId>>>;

impl Owners<'_> {
    /// Computes the owner of a child from the roster alone, so that the roster may be an assumed one.
    pub(crate) fn compute_owner<'a>(
        self,
        key: &ChildKey,
        record: &'a Record<Desired>,
        groups: &mut SpreadGroups<'a>,
    ) -> Option<InstanceId> {
        let spec = &record.value.spec;
        let spread = spec.group().and_then(|name| {
            let owners = groups.entry(name).or_insert_with(|| self.spread(&self.to_spread(name)).into_iter().collect());
            owners.get(key).copied()
        });
        spread.unwrap_or_else(|| self.find(key, spec, record.dot))
    }

    /// Returns all members in placement order, each with its verdict.
    pub(crate) fn verdicts(self, key: &ChildKey, record: &Record<Desired>) -> Vec<Candidate> {
        let spec = &record.value.spec;
        let owner = self.table.owner(key);
        let is_by_name = spec.node_wait().is_some();
        let members =
            self.roster.iter().map(|(id, it)| (if is_by_name { &it.by_name } else { &it.candidate }, (id, it)));
        let mut is_before_owner = true;
        let verdict = |(instance, member): (InstanceId, &Member)| {
            is_before_owner &= owner != Some(instance);
            let verdict = self.obstacle(key, record, instance).unwrap_or(match member.is_reserve {
                _ if owner == Some(instance) => Verdict::Owner,
                true if !is_by_name => Verdict::WaitsForPlace,
                _ if is_before_owner && self.is_spread(key, spec) => Verdict::GroupShareTaken,
                _ => Verdict::Eligible,
            });
            Candidate { node: member.record.name.clone(), verdict }
        };
        rendezvous::order(key.hash(), members).into_iter().map(verdict).collect()
    }

    /// Returns what rules a member out. What an operator has to change comes before what passes.
    fn obstacle(self, key: &ChildKey, record: &Record<Desired>, instance: InstanceId) -> Option<Verdict> {
        let spec = &record.value.spec;
        let member = self.roster.get(instance)?;
        let declined = self.table.declines(key, record.dot).find(|(decliner, _)| *decliner == instance);
        Some(if !member.knows_kind(spec) {
            Verdict::UnknownKind
        } else if let Some((name, value)) = spec.missing_label(&member.record.labels) {
            Verdict::MissingLabel { name: name.into(), value: value.into() }
        } else if !member.is_selected(spec) {
            Verdict::TooOld
        } else if let Some((_, claim)) = declined {
            Verdict::Declined(claim.last_error.as_ref().map_or("no reason is known", |it| it.as_str()).into())
        } else if member.is_lingering && self.table.owner(key) == Some(instance) {
            return None;
        } else if member.is_drained {
            Verdict::Drained
        } else if member.is_leaving() {
            Verdict::Leaving
        } else if !member.record.settled {
            Verdict::NotSettled
        } else if member.is_shadowed {
            Verdict::NameConflict
        } else if !member.has_lease_for(spec) {
            Verdict::NoLease
        } else {
            return None;
        })
    }
}
