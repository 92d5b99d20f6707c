//! The roster that a scope would have after a change of members.

use std::sync::Arc;

use super::{Member, Roster};
use crate::admin::Plan;
use crate::proto::InstanceId;
use crate::proto::crdt::MemberRecord;
use crate::proto::placement::Candidate;
use crate::spec::NAME_BYTES_MAX;

/// The most nodes that a plan may add.
const ADDED_MAX: usize = 100;

impl Roster {
    /// Returns a roster with the members of a plan. It only serves to compute owners.
    ///
    /// # Errors
    /// The reason why the plan is invalid.
    pub(crate) fn assuming(&self, plan: &Plan) -> Result<Roster, String> {
        if let Some(name) = plan.without.iter().chain(&plan.like).find(|name| !self.names.contains_key(name.as_str())) {
            return Err(format!("no member is named {name}"));
        } else if plan.with.len() > ADDED_MAX {
            return Err(format!("a plan can add at most {ADDED_MAX} nodes"));
        }

        let mut roster = Roster::new(self.scope, self.me, self.whole_record.clone());
        for (instance, member) in self.iter() {
            let is_removed = plan.without.iter().any(|name| **name == *member.record.name);
            if !is_removed {
                roster.members.insert(instance, member.clone());
            }
        }
        for name in &plan.with {
            let existing = roster.iter().find(|(_, member)| *member.record.name == **name);
            let (instance, member) = match existing {
                Some((instance, member)) if member.is_drained => (instance, self.joined_like(member, &roster, name)),
                Some(_) => return Err(format!("{name} is a member already")),
                None if name.is_empty() || name.len() > NAME_BYTES_MAX => {
                    return Err(format!("the name of a node must be 1 to {NAME_BYTES_MAX} bytes"));
                }
                None => (self.unused_instance(&roster), self.joined_like(self.model(plan)?, &roster, name)),
            };
            roster.members.insert(instance, member);
        }

        for (instance, member) in &roster.members {
            roster.names.entry(member.record.name.clone()).or_default().insert(*instance);
            let list = if member.is_fallback() { &mut roster.fallbacks } else { &mut roster.candidates };
            list.set(*instance, member.is_candidate().then_some(&member.candidate));
        }
        Ok(roster)
    }

    fn model(&self, plan: &Plan) -> Result<&Member, String> {
        let holders = match plan.like.as_deref() {
            Some(name) => self.names.get(name),
            None => self.names.values().next(),
        };
        holders.and_then(|holders| self.get(*holders.first()?)).ok_or_else(|| "the scope has no member".into())
    }

    fn unused_instance(&self, assumed: &Roster) -> InstanceId {
        let is_free = |instance: &InstanceId| self.get(*instance).is_none() && assumed.get(*instance).is_none();
        (1..).map(InstanceId::new).find(is_free).unwrap_or(InstanceId::LOWEST)
    }

    /// Returns a member like `model` that has just settled under this name. If another member holds that place, it takes a free one.
    fn joined_like(&self, model: &Member, assumed: &Roster, name: &str) -> Member {
        let is_undrained =
            *model.record.name == *name && assumed.iter().any(|(_, member)| *member.record.name == *name);
        let mut place: Arc<str> = if is_undrained { model.candidate.name.clone() } else { name.into() };
        for _ in 0..assumed.len() {
            let holds =
                |member: &&Member| member.is_candidate() && !member.lacks_place && member.candidate.name == place;
            let Some(holder) = assumed.members.values().find(holds) else { break };
            place = holder.record.name.clone();
        }

        let name: Arc<str> = name.into();
        let weight = model.record.weight;
        let record =
            MemberRecord { name: name.clone(), settled: true, draining: false, left: false, ..(*model.record).clone() };
        Member {
            record: Arc::new(record),
            candidate: Candidate::new(place, weight),
            by_name: Candidate::new(name, weight),
            is_shadowed: false,
            lacks_place: false,
            is_flapping: false,
            is_drained: false,
            is_lingering: false,
            ..model.clone()
        }
    }
}
