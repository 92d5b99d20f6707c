//! Placement as operators see it: each member's verdict for a child, and owners computed without the cache.

use super::Owners;
use super::sources::{Seat, Source};
use crate::admin::{Candidate, Verdict};
use crate::base::ordered::OrdMap;
use crate::proto::InstanceId;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::placement as rendezvous;
use crate::proto::scope::roster::Roster;
use crate::proto::wire::preferences::Mover;
use crate::spec::Spec;

/// The seats of the children of the groups that have been spread so far.
pub(crate) type SpreadGroups<'a> = OrdMap<&'a str, OrdMap<ChildKey, Option<InstanceId>>>;

impl Owners<'_> {
    /// Computes the owner of a child from this roster alone, which is assumed to follow the `present` one.
    pub(crate) fn compute_owner<'a>(
        self,
        present: &Roster,
        key: &ChildKey,
        record: &'a Record<Desired>,
        groups: &mut SpreadGroups<'a>,
    ) -> Option<InstanceId> {
        let spec = &record.value.spec;
        let seat = self.seat(key, spec, groups);
        // The balancer gives a child up to a new place.
        let is_balanced = matches!(self.preferred_owner(key, spec, record.dot), Some((_, Mover::Balancer)));
        let is_given_up =
            is_balanced && self.unmoved_owner(key, record, groups).is_some_and(|owner| present.get(owner).is_none());
        self.choose(key, spec, record.dot, seat, |source| source != Source::Preference || !is_given_up)
    }

    /// Computes the owner that a child would have without preferences and trials.
    pub(crate) fn unmoved_owner<'a>(
        self,
        key: &ChildKey,
        record: &'a Record<Desired>,
        groups: &mut SpreadGroups<'a>,
    ) -> Option<InstanceId> {
        let spec = &record.value.spec;
        let seat = self.seat(key, spec, groups);
        self.choose(key, spec, record.dot, seat, |source| !source.is_move())
    }

    /// Returns the seat of a child, and spreads its group first if that has not been done.
    fn seat<'a>(self, key: &ChildKey, spec: &'a Spec, groups: &mut SpreadGroups<'a>) -> Seat {
        let Some(name) = spec.group() else { return Seat::Unspread };
        let owners = groups.entry(name).or_insert_with(|| self.seats(&self.to_spread(name)).into_iter().collect());
        owners.get(key).map_or(Seat::Unspread, |owner| Seat::Spread(*owner))
    }

    /// Returns all members in placement order, each with its verdict.
    pub(crate) fn verdicts(self, key: &ChildKey, record: &Record<Desired>) -> Vec<Candidate> {
        let spec = &record.value.spec;
        let owner = self.table.owner(key);
        let is_by_name = spec.node_wait().is_some();
        let members = self.roster.iter().map(|(instance, member)| {
            let candidate = if is_by_name { &member.by_name } else { &member.candidate };
            (candidate, (instance, member))
        });

        let mut ordered = rendezvous::order(key.hash(), members);
        let chosen = self.choose(key, spec, record.dot, Seat::Unspread, Source::is_move);
        if let Some(position) = ordered.iter().position(|(instance, _)| chosen == Some(*instance)) {
            ordered[..=position].rotate_right(1);
        }

        let mut is_before_owner = true;
        let mut verdicts = Vec::with_capacity(self.roster.len());
        for (instance, member) in ordered {
            let is_owner = owner == Some(instance);
            if is_owner {
                is_before_owner = false;
            }
            let verdict = match self.obstacle(key, record, instance) {
                Some(obstacle) => obstacle,
                None if is_owner => Verdict::Owner,
                None if member.is_flapping => Verdict::Flapping,
                None if member.lacks_place && !is_by_name => Verdict::WaitsForPlace,
                None if is_before_owner && self.is_spread(key, spec) => Verdict::GroupShareTaken,
                None => Verdict::Eligible,
            };
            verdicts.push(Candidate { node: member.record.name.clone(), verdict });
        }
        verdicts
    }

    /// Returns why a child can't be moved to a member.
    pub(crate) fn why_not_on(self, key: &ChildKey, record: &Record<Desired>, instance: InstanceId) -> Option<Verdict> {
        let member = self.roster.get(instance)?;
        match self.obstacle(key, record, instance) {
            Some(obstacle) => Some(obstacle),
            None if member.is_leaving() => Some(Verdict::Leaving),
            None if member.is_flapping => Some(Verdict::Flapping),
            None if member.lacks_place && !self.moves_by_name(&record.value.spec) => Some(Verdict::WaitsForPlace),
            None => None,
        }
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
            Verdict::Declined(claim.shown_text().unwrap_or_else(|| "no reason is known".into()))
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
