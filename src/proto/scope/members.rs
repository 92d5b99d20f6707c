//! Who takes part in a scope, as its members say themselves.

use std::sync::Arc;

use super::absence::home;
use super::{Scope, ScopeMember};
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{Abilities, Owned, Record};
use crate::proto::{InstanceId, Rule};
use crate::status::{Event, MemberInfo};

impl Scope {
    pub(super) fn forget_member(&mut self, cx: &mut Context, instance: InstanceId) {
        self.unheard.forget(instance);
        if let Some(member) = self.members.remove(&instance) {
            self.note_place(instance, Some(&member.record), None);
            cx.event(self.id, Event::MemberDown(member_info(instance, &member)));
            self.forget_name(instance, &member.record.name);
            self.member_changed(instance, false);
            self.note_absence(cx, member);
        }
    }

    /// Where children belong is looked at anew only if this makes a difference to it: most of what members say of
    /// themselves, as that they are there but have not settled, makes none.
    pub(super) fn member_changed(&mut self, instance: InstanceId, is_suited_otherwise: bool) {
        self.are_members_changed = true;
        let present = self.members.values().filter(|member| !member.record.left);
        let abilities = present.fold(Abilities::ALL, |all, member| all.and(member.abilities));
        if std::mem::replace(&mut self.abilities, abilities).knows_options() != abilities.knows_options() {
            self.count_anew();
        }
        self.is_left_in_stages = self.members.values().any(|member| member.leave_stage.is_some());
        if self.follow_candidate(instance) || is_suited_otherwise {
            self.dirty_members.insert(instance);
        }
    }

    fn forget_name(&mut self, instance: InstanceId, name: &Arc<str>) {
        if let Some(holders) = self.names.get_mut(name) {
            holders.remove(&instance);
            if holders.is_empty() {
                self.names.remove(name);
            } else {
                self.dirty_names.insert(name.clone());
            }
        }
    }

    pub(super) fn note_member(&mut self, cx: &mut Context, instance: InstanceId, record: &Record<Owned>) {
        let Owned::Member(member) = &record.value else { return };
        let old = self.members.get(&instance);
        if old.is_some_and(|old| old.version >= record.dot.n) {
            return;
        }
        let echoed = old.map_or(0, |old| old.echoed);
        let is_new = old.is_none();
        let identity = if instance == self.me { Some(cx.me()) } else { cx.membership.identity_of(instance) };
        let Some(identity) = identity else { return };
        let entry = ScopeMember {
            record: member.clone(),
            addr: identity.addr,
            abilities: member.abilities(),
            list: member.list(),
            leave_stage: member.leave_stage(),
            version: record.dot.n,
            candidate: self.candidate_of(member),
            home: home(member),
            echoed,
            is_shadowed: false,
            is_reserve: old.map_or(member.place() == Some(""), |old| old.is_reserve),
        };
        let reads_sequels = entry.abilities.reads_sequels() || cx.rules.lacks(Rule::SequelsOnlyToReaders);
        if reads_sequels && cx.knows_sequels() {
            cx.outbox.readers.insert(instance);
        }
        if is_new && instance != self.me {
            cx.event(self.id, Event::MemberUp(member_info(instance, &entry)));
        }
        let name = member.name.clone();
        let old = self.members.insert(instance, entry);
        self.note_place(instance, old.as_ref().map(|old| &*old.record), Some(member));
        let is_other = |old: &ScopeMember| old.record.kinds != member.kinds || old.record.labels != member.labels;
        let is_suited_otherwise = old.as_ref().is_some_and(is_other);
        if let Some(old) = old.filter(|old| old.record.name != name) {
            self.forget_name(instance, &old.record.name);
        }
        self.names.entry(name.clone()).or_default().insert(instance);
        self.dirty_names.insert(name);
        self.member_changed(instance, is_suited_otherwise);
        if member.settled {
            self.note_settled(cx, instance);
        }
    }

    /// Of two live members with one name the one that came later owns nothing.
    pub(super) fn find_shadowed(&mut self, cx: &mut Context) {
        for name in std::mem::take(&mut self.dirty_names) {
            let holders: Vec<InstanceId> = self.names.get(&name).into_iter().flatten().copied().collect();
            let joined = |instance: &InstanceId| self.members.get(instance).map(|member| member.record.joined);
            let first = holders.iter().map(|instance| (joined(instance), *instance)).min().map(|(_, first)| first);
            for instance in holders {
                let Some(member) = self.members.get_mut(&instance) else { continue };
                let is_shadowed = first != Some(instance);
                if std::mem::replace(&mut member.is_shadowed, is_shadowed) == is_shadowed {
                    continue;
                }
                let loser = member.addr;
                self.member_changed(instance, false);
                if is_shadowed {
                    cx.stats.name_conflicts += 1;
                    line!(
                        SCOPE,
                        [name, loser],
                        warn!(member = %name, addr = %loser, "two live members have one name; rename the one at addr")
                    );
                    cx.event(self.id, Event::NameConflict { name: name.clone(), loser });
                }
            }
        }
    }

    /// Every live member, ordered by name.
    pub(crate) fn member_infos(&self) -> Vec<MemberInfo> {
        let holders = self.names.values().flatten();
        holders.filter_map(|&instance| Some(member_info(instance, self.members.get(&instance)?))).collect()
    }
}

pub(crate) fn member_info(instance: InstanceId, member: &ScopeMember) -> MemberInfo {
    let record = &member.record;
    MemberInfo {
        name: record.name.clone(),
        addr: member.addr,
        instance,
        weight: record.weight,
        kinds: record.kinds.clone(),
        labels: record.labels_of_user().cloned().collect(),
        version: record.version.clone(),
        settled: record.settled,
        draining: record.draining,
        place: member.candidate.name.clone(),
        waits_for_place: member.is_reserve,
    }
}
