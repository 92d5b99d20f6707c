//! What became of the run before the present one: a child is told when it starts. Also the names of members that are gone, for as
//! long as that may be asked.
//!
//! May not: permit anything. What is kept here explains, and says for which node a child waits.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::Scope;
use super::children::{EarlierRun, RunEnd};
use super::lists::has_run;
use crate::proto::InstanceId;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, Owned, OwnedKey, Record};
use crate::status::Outcome;
use crate::status::reasons::StartReason;

/// Members that are remembered after they have gone. Children mostly start elsewhere within a second.
const DEPARTED_MAX: usize = 256;

/// A member that is gone, and with it what it ran.
#[derive(Debug)]
struct Departed {
    instance: InstanceId,
    name: Arc<str>,
    end: RunEnd,
}

/// Those that went last, the latest first.
#[derive(Debug, Default)]
pub(super) struct Departures(VecDeque<Departed>);

impl Departures {
    fn find(&self, instance: InstanceId) -> Option<&Departed> {
        self.0.iter().find(|departed| departed.instance == instance)
    }

    /// Forgets those for which there is no room, once everything was told that they ran.
    pub(super) fn forget_old(&mut self) {
        self.0.truncate(DEPARTED_MAX);
    }
}

impl Scope {
    /// Members are gone, and still known here.
    pub(super) fn note_departures(&mut self, cx: &Context, gone: &BTreeSet<InstanceId>) {
        for &instance in gone {
            let Some(member) = self.members.get(&instance) else { continue };
            // Whoever has its address now could not have it beside a process that lives.
            let has_ended = || {
                cx.crashed.contains(&instance) || cx.membership.active().values().any(|other| other.addr == member.addr)
            };
            let end = match member.record.left {
                true => RunEnd::Stopped,
                false if has_ended() => RunEnd::Crashed,
                false => RunEnd::Silent,
            };
            self.departures.0.push_front(Departed { instance, name: member.record.name.clone(), end });
        }
    }

    /// Another member says something else of a child than before: it may have declined what it had. Its claim on that need not have been
    /// told here, but is named by the next one. Whoever declines a child that it never tried says nothing of a run.
    pub(super) fn note_declined(
        &mut self,
        cx: &Context,
        key: &OwnedKey,
        record: &Record<Owned>,
        displaced: Option<&Record<Owned>>,
    ) {
        let (Some(child), Some(claim)) = (key.child().cloned(), record.value.claim()) else { return };
        let had_it = match displaced.and_then(|before| before.value.claim()) {
            Some(before) => before.is_live(),
            None => record.over.is_some(),
        };
        if had_it && !claim.is_live() {
            self.note_released(cx, &child, key.instance(), claim);
        }
    }

    /// Another member does not claim a child any more.
    pub(super) fn note_released(&mut self, cx: &Context, key: &ChildKey, node: InstanceId, claim: &Claim) {
        let end = match cx.membership.identity_of(node) {
            Some(_) => RunEnd::Stopped,
            None => self.departures.find(node).map_or(RunEnd::Silent, |departed| departed.end),
        };
        self.children.note_ended(key, claim.life, EarlierRun { node, end });
    }

    /// What a child that starts here is told of the run before.
    pub(super) fn start_reason(&self, key: &ChildKey) -> StartReason {
        let Some(EarlierRun { node, end }) = self.children.earlier(key) else {
            let has_run = self.children.record(key).is_some_and(has_run);
            return if has_run { StartReason::Unknown } else { StartReason::FirstKnown };
        };
        match end {
            RunEnd::Updated => StartReason::Updated,
            RunEnd::Stopped if node == self.me => StartReason::Restarted { after: Outcome::Stopped },
            RunEnd::Stopped => StartReason::Moved { from: self.shown_name(node) },
            RunEnd::Crashed => StartReason::TakenOver { from: self.shown_name(node), crashed: true },
            RunEnd::Silent => StartReason::TakenOver { from: self.shown_name(node), crashed: false },
        }
    }

    /// How users are told of a member: by its name, or by its instance if that is not known.
    pub(super) fn shown_name(&self, instance: InstanceId) -> Arc<str> {
        let departed = || self.departures.find(instance).map(|departed| departed.name.clone());
        self.name_of(instance).or_else(departed).unwrap_or_else(|| instance.to_string().into())
    }
}

#[cfg(test)]
mod tests;
