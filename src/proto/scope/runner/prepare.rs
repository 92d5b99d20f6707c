//! Children whose `init` runs on their new node before the old node is asked to stop them.
//!
//! The rest is a normal start: the old node is asked, and answers Free when its run has ended. The prepared run waits for that. It may be
//! dropped at any time, because the user has declared that running `init` twice is harmless.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Runner;
use super::supervision::start_error;
use crate::logging::{Escaped, line};
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey};
use crate::proto::{ChildEvent, Dot, Epoch, Output, Rule, RunId, StartChild};
use crate::spec::{Shutdown, Spec};
use crate::status::Event;
use crate::status::reasons::{StartReason, StateStatus, StopReason};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It waits until fewer children are being prepared.
    Queued,
    /// Its `init` is running.
    Init(RunId),
    /// Its `init` has returned.
    Ready(RunId),
}

impl Stage {
    fn run(self) -> Option<RunId> {
        match self {
            Stage::Queued => None,
            Stage::Init(run) | Stage::Ready(run) => Some(run),
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Preparations {
    children: BucketMap<ChildKey, (Dot, Stage)>,
    /// How many of them are in their `init`.
    in_init: usize,
    /// The queued children, and some that no longer are.
    queue: VecDeque<ChildKey>,
}

impl Preparations {
    pub(super) fn contains(&self, key: &ChildKey) -> bool {
        self.children.contains_key(key)
    }

    fn get(&self, key: &ChildKey) -> Option<(Dot, Stage)> {
        self.children.get(key).copied()
    }

    fn set(&mut self, key: &ChildKey, version: Dot, stage: Stage) {
        self.remove(key);
        self.in_init += usize::from(matches!(stage, Stage::Init(_)));
        self.children.put(key.clone(), (version, stage));
    }

    fn remove(&mut self, key: &ChildKey) -> Option<Stage> {
        let (_, stage) = self.children.remove(key)?;
        self.in_init -= usize::from(matches!(stage, Stage::Init(_)));
        Some(stage)
    }
}

impl Runner<'_> {
    /// Prepares a child if it needs that. Returns whether its round has to wait.
    pub(super) fn prepare(&mut self, cx: &mut Context, key: &ChildKey, version: Dot, spec: &Spec) -> bool {
        match self.state.preparations.get(key) {
            // With no run left to replace, it starts like any other child and need not queue.
            Some((_, Stage::Queued)) if self.table.up_elsewhere(key).is_none() => {
                self.state.preparations.remove(key);
                return false;
            }
            Some((_, stage)) => return !matches!(stage, Stage::Ready(_)),
            None if !spec.inits_first() || cx.lacks(Rule::InitFirst) => return false,
            None => {}
        }
        // A child that will wait for its node is only stopped there.
        let from = self.table.up_elsewhere(key);
        let is_needed = from.is_some() && self.owners().awaited_after(cx.now(), key, from).is_none();
        if is_needed {
            self.state.preparations.set(key, version, Stage::Queued);
            self.state.preparations.queue.push_back(key.clone());
            self.prepare_more(cx);
        }
        is_needed
    }

    /// Prepares as many children at once as may start at once.
    fn prepare_more(&mut self, cx: &mut Context) {
        while self.state.preparations.in_init < cx.budget().max()
            && let Some(key) = self.state.preparations.queue.pop_front()
        {
            let Some((version, Stage::Queued)) = self.state.preparations.get(&key) else { continue };
            let record = self.table.record(&key).filter(|record| record.dot == version);
            let Some((record, from)) = record.zip(self.table.up_elsewhere(&key)) else {
                self.state.preparations.remove(&key);
                self.table.mark(&key);
                continue;
            };
            let run = cx.next_run();
            self.state.runs.insert(run, key.clone());
            self.state.preparations.set(&key, version, Stage::Init(run));
            cx.output(Output::PrepareChild(StartChild {
                token: None,
                waited_for: None,
                scope: self.table.scope(),
                run,
                id: key.id().clone(),
                spec: record.value.spec.clone(),
                epoch: Epoch { birth: record.birth, run: record.value.run.saturating_add(1) },
                reason: StartReason::Moved { from: self.roster.display_name(from) },
                inherited: None,
                state_status: StateStatus::Unknown,
            }));
        }
    }

    /// Handles an event if it is from a run that is being prepared or is ready. Returns whether it has.
    pub(super) fn handle_preparing(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        run: RunId,
        event: &ChildEvent,
    ) -> bool {
        let Some((version, _)) = self.state.preparations.get(key).filter(|(_, it)| it.run() == Some(run)) else {
            return false;
        };
        match event {
            ChildEvent::Prepared => self.ask_for_prepared(cx, key, version, run),
            ChildEvent::Exited(outcome) => self.preparation_failed(cx, key, run, start_error(outcome.error())),
            ChildEvent::Declined(error) => self.preparation_failed(cx, key, run, error.clone()),
            ChildEvent::UsesState | ChildEvent::Load | ChildEvent::Save(_) => return false,
            ChildEvent::Started
            | ChildEvent::Readable
            | ChildEvent::MayIdle
            | ChildEvent::Idle(_)
            | ChildEvent::Leaves(_)
            | ChildEvent::StateUnreadable(_)
            | ChildEvent::StateRefused
            | ChildEvent::StateUnsaved => return true,
        }
        self.prepare_more(cx);
        true
    }

    fn ask_for_prepared(&mut self, cx: &mut Context, key: &ChildKey, version: Dot, run: RunId) {
        self.state.preparations.set(key, version, Stage::Ready(run));
        let is_current = self.table.live(key).is_some_and(|record| record.dot == version);
        if is_current && self.table.is_idle(key) && self.table.is_owner(key) {
            self.begin_round(cx, key);
        } else {
            self.table.mark(key);
        }
    }

    /// Declines a child whose `init` has failed here, so that it stays where it runs.
    fn preparation_failed(&mut self, cx: &mut Context, key: &ChildKey, run: RunId, error: Arc<str>) {
        self.state.runs.remove(run);
        self.state.preparations.remove(key);
        if self.table.is_idle(key) && self.table.is_owner(key) && self.table.is_claimed_elsewhere(key) {
            line!(
                SCOPE,
                [id = key.id().clone(), error = error.clone()],
                warn!(child = %Escaped(&id), error = %Escaped(&error), "child can't start here, so it stays where it runs; see its error")
            );
            self.decline_for_now(cx, key, error.clone());
            cx.event(self.table.scope(), Event::ChildDeclined { id: key.id().clone(), error });
        }
        self.table.mark(key);
    }

    /// Returns the run that was prepared for this version of a child, which may now run.
    pub(super) fn take_prepared(&mut self, cx: &mut Context, key: &ChildKey, version: Dot) -> Option<RunId> {
        match self.state.preparations.get(key)? {
            (prepared, Stage::Ready(_)) if prepared == version => self.state.preparations.remove(key)?.run(),
            _ => {
                self.drop_prepared(cx, key);
                None
            }
        }
    }

    /// Aborts the preparation of a child.
    pub(super) fn drop_prepared(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.state.preparations.remove(key).and_then(Stage::run) else { return };
        self.state.runs.remove(run);
        let reason = StopReason::Superseded { by: None };
        cx.output(Output::StopChild { run, shutdown: Shutdown::Brutal, reason });
        self.prepare_more(cx);
    }

    /// Aborts the preparation of a child if it is for another version.
    pub(super) fn drop_prepared_unless_for(&mut self, cx: &mut Context, key: &ChildKey, version: Dot) {
        if self.state.preparations.get(key).is_some_and(|(prepared, _)| prepared != version) {
            self.drop_prepared(cx, key);
        }
    }
}
