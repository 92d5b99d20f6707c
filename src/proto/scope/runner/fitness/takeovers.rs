//! Decides whether this node takes a child that it owns, given what it knows about the child's kind.
//!
//! A host that can't start a kind interrupts every running child that it takes over. So a node takes only a few before one of them has
//! started, and none while it is blamed, apart from its tests.
//!
//! A child that runs elsewhere stays there without any claim from this node, because a runner stops only when the owner asks. A blamed node
//! therefore remains the owner of its share, and all nodes agree on that. If the runner leaves or dies, the owner starts or declines the
//! child.

use super::record::{Attribution, Cause};
use super::{Course, Fitness, FitnessState};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::Table;
use crate::proto::{Dot, InstanceId};
use crate::spec::{Kind, Restart, Spec};

/// How many running children of a kind are taken over before one of them is up here. A host that can start none interrupts these, so they
/// are few. There is more than one because a single child may be faulty itself.
pub(in super::super) const TRIED_MAX: usize = 3;

impl FitnessState {
    /// Whether this node may have left a child that it owns on another member.
    pub(in super::super) fn may_have_deferred(&self, table: &Table, key: &ChildKey, spec: &Spec) -> bool {
        let record = self.kinds.get(&spec.kind);
        let may_defer = spec.restart == Restart::Temporary
            || record.is_none_or(|record| !record.has_started || record.cases.contains_key(key))
            || self.store.has_deferred;
        may_defer && table.is_claimed_elsewhere(key)
    }
}

impl Fitness<'_> {
    /// Leaves an idle child that this node owns to another member, if its kind may fail here. Returns whether it has.
    pub(in super::super) fn defers_or_declines(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(record) = self.table.record(key) else { return false };
        let version = record.dot;
        let spec = record.value.spec.clone();
        match self.course(cx, key, &spec, version) {
            Course::Take => false,
            Course::Defer => true,
            Course::Decline(error) => {
                cx.count().failing_declined += 1;
                self.decline_idle_for_now(cx, key, &error);
                true
            }
        }
    }

    /// Decides what to do with an idle child that this node owns.
    fn course(&mut self, cx: &Context, key: &ChildKey, spec: &Spec, version: Dot) -> Course {
        let doubts_store = self.doubts_store_for(cx, &spec.kind);
        let record = self.state.kinds.get(&spec.kind);
        let is_kept_away =
            record.is_some_and(|record| matches!(record.verdict(cx.now(), key, version), Some(Attribution::Node)));
        if record.is_some_and(|record| record.has_started) && !doubts_store && !is_kept_away {
            return Course::Take;
        }

        let elsewhere = self.state_elsewhere(key);
        let is_running = matches!(elsewhere, Some((_, ClaimState::Running)));
        if !is_running && self.table.foreign_claims(key).nth(1).is_some() {
            // Two members keep starting the child. Unlike two runs, neither yields until the owner asks.
            return Course::Take;
        }
        let is_test = record.is_some_and(|record| record.tests.subject.as_ref() == Some(key));
        let blame = record.and_then(|record| record.blame.clone());
        let course = match (blame, elsewhere) {
            (_, Some(_)) if doubts_store => return self.defer_for_store(cx),
            _ if is_test => Course::Take,
            (Some(blame), None) => {
                let is_test = blame.cause != Cause::Store && self.begins_free_test(cx, key, spec);
                if is_test || !self.has_fitter_owner(key, spec, version) {
                    Course::Take
                } else {
                    Course::Decline(blame.error)
                }
            }
            (None, None) => {
                if is_kept_away {
                    self.begins_free_test(cx, key, spec);
                }
                Course::Take
            }
            (None, Some((other, ClaimState::Backoff))) => self.take_faulty(cx, key, spec, version, other),
            (None, Some(_)) if is_kept_away => Course::Defer,
            // Only a few running children are taken over at first, so that a host that can't start them does not interrupt its share.
            (None, Some((_, ClaimState::Running))) => self.take_as_trial(key, &spec.kind),
            (_, Some(_)) => Course::Defer,
        };

        if course == Course::Defer {
            self.state.has_deferred = true;
            let record = self.state.of(&spec.kind);
            // The next test can take this child, although the last one found none.
            if record.may_test(spec) {
                record.tests.lacks_subject = false;
            }
        }
        course
    }

    /// Makes a child that has to start anyway the subject of a test, if one is due. Returns whether it has.
    fn begins_free_test(&mut self, cx: &Context, key: &ChildKey, spec: &Spec) -> bool {
        let tests = &mut self.state.of(&spec.kind).tests;
        // A temporary child would be lost if the test failed.
        let is_due = spec.restart != Restart::Temporary && tests.is_free_test_due(cx.now());
        if is_due {
            tests.begin(cx.now(), key);
        }
        is_due
    }

    /// A child that is backing off elsewhere loses nothing by a move. If it fails here too, that says nothing about this node.
    fn take_faulty(&mut self, cx: &Context, key: &ChildKey, spec: &Spec, version: Dot, other: InstanceId) -> Course {
        self.state.of(&spec.kind).set_verdict(key, version, Attribution::Child { other, since: cx.now() });
        Course::Take
    }

    /// A running child is taken over only if it is one of the first few.
    fn take_as_trial(&mut self, key: &ChildKey, kind: &Kind) -> Course {
        let has_room = self.has_room_for_trial(kind);
        let record = self.state.of(kind);
        if !has_room {
            record.has_deferred = true;
            return Course::Defer;
        }
        record.tried.push(key.clone());
        Course::Take
    }

    /// Returns the member that has a child, and the state of the child there; `None` if it has to start anyway, because no member has it
    /// or that member is stopping it or leaving.
    fn state_elsewhere(&self, key: &ChildKey) -> Option<(InstanceId, ClaimState)> {
        let stays = |instance| !self.roster.get(instance).is_some_and(|member| member.is_leaving());
        let claims = self.table.foreign_claims(key).filter(|(instance, _)| stays(*instance));
        let states = claims.map(|(instance, claim)| (instance, claim.state));
        states
            .filter(|(_, state)| *state != ClaimState::Stopping)
            .min_by_key(|(_, state)| *state != ClaimState::Running)
    }

    fn has_room_for_trial(&mut self, kind: &Kind) -> bool {
        let mut tried = std::mem::take(&mut self.state.of(kind).tried);
        tried.retain(|key| !self.table.is_idle(key) || self.preparations.contains(key));
        let has_room = tried.len() < TRIED_MAX;
        self.state.of(kind).tried = tried;
        has_room
    }

    /// Records that `init` has returned for a child. Unless this node is blamed, it takes over what it has deferred.
    pub(in super::super) fn note_started(&mut self, cx: &Context, key: &ChildKey, kind: &Kind) {
        if self.state.has_started(kind) {
            return;
        }
        let record = self.state.of(kind);
        match record.blame.as_ref().map(|blame| blame.cause) {
            None => {
                record.has_started = true;
                record.has_deferred = false;
                record.tried = Vec::new();
                self.take_deferred(kind);
            }
            // The child has had nowhere else to go, and is as good a test as any.
            Some(Cause::Runs { .. }) if record.tests.subject.is_none() => record.tests.begin(cx.now(), key),
            // With a failing store, a child whose `init` has returned may only be about to load.
            Some(Cause::Runs { .. } | Cause::Store) => {}
        }
    }

    /// Takes over further children as a trial, if the first ones were terminated before they showed anything.
    pub(crate) fn continue_trials(&mut self) {
        if !self.state.has_deferred {
            return;
        }
        for kind in self.state.kinds_where(|record| !record.has_started && record.blame.is_none()) {
            if !self.has_room_for_trial(&kind) {
                continue;
            }
            let record = self.state.of(&kind);
            if record.has_deferred {
                record.has_deferred = false;
                self.mark_deferred(|other| *other == kind);
            }
        }
    }
}
