//! Whether this node can read the arguments of a child that another one has, before that one stops it: between two versions of a
//! service they may differ, and a child that has to go back has stood still for nothing.
//!
//! Reading is code of users, so the answer comes when it comes. Until then the child stays where it is.

use std::sync::Arc;

use super::Scope;
use super::children::Local;
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey, ClaimState};
use crate::proto::{ChildEvent, Dot, Output, Rule, RunId};
use crate::spec::Spec;
use crate::status::Event;

/// Arguments that are being read.
#[derive(Debug)]
struct Reading {
    /// The name under which the answer comes.
    run: RunId,
    life: Dot,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Readings(BucketMap<ChildKey, Reading>);

impl Readings {
    /// Whether the arguments of a child are being read.
    pub(super) fn contains(&self, key: &ChildKey) -> bool {
        self.0.get(key).is_some()
    }

    fn is_for(&self, key: &ChildKey, run: RunId) -> bool {
        self.0.get(key).is_some_and(|reading| reading.run == run)
    }
}

impl Scope {
    /// Begins to take over a child that belongs here. Whoever has it is asked only when its arguments can be read.
    pub(super) fn take_over(&mut self, cx: &mut Context, key: &ChildKey, life: Dot, spec: &Arc<Spec>) {
        if self.prepares(cx, key, life, spec) {
            return;
        }
        let is_kept = |state| !matches!(state, ClaimState::Stopping | ClaimState::Declined);
        let is_elsewhere = self.foreign_claims(key).any(|(_, claim)| is_kept(claim.state));
        if !is_elsewhere || spec.args.is_empty() || self.early.contains(key) || cx.rules.lacks(Rule::ReadBeforeAsked) {
            return self.begin_round(cx, key);
        }
        let run = cx.next_run();
        self.runs.insert(run, key.clone());
        self.readings.0.put(key.clone(), Reading { run, life });
        cx.outputs.push_back(Output::ReadArguments { scope: self.id, run, spec: spec.clone() });
    }

    /// Takes the answer to a reading. Says whether it was one.
    pub(super) fn note_read(&mut self, cx: &mut Context, key: &ChildKey, run: RunId, event: &ChildEvent) -> bool {
        if !self.readings.is_for(key, run) {
            return false;
        }
        self.runs.remove(run);
        let Some(Reading { life, .. }) = self.readings.0.remove(key) else { return true };
        let present = self.children.live(key).filter(|held| held.dot == life);
        let is_present = present.is_some_and(|held| !self.awaits_stage(key, &held.value.spec));
        let is_idle = matches!(self.children.local(key), Local::Idle(_));
        match event {
            _ if !is_present || !is_idle || self.owner(key) != Some(self.me) => self.mark(key),
            ChildEvent::Declined(error) => {
                self.tell_declined(cx, key, error);
                self.decline_unheld(cx, key, Some(Arc::new(error.to_string())));
                cx.event(self.id, Event::ChildDeclined { id: key.id().clone(), error: error.clone() });
            }
            _ => self.begin_round(cx, key),
        }
        true
    }
}
