//! What a new owner does before it asks another member to stop a child: it runs the child's `init` if the user has declared that to be
//! harmless, and otherwise decodes its arguments. Two versions of a service may disagree on those, and a child that has to move back has
//! been down for nothing.
//!
//! Both run the user's code, so the result arrives later as an event. The rest is a normal start. A preparation may be dropped at any time.
//! Decoding has no timeout. If it fails, this node declines the child, which keeps running where it is.

use std::collections::VecDeque;

use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey, ClaimState};
use crate::proto::scope::runner::start_reason::start_error;
use crate::proto::scope::runner::{Permissions, Runner};
use crate::proto::{ChildEvent, Dot, Epoch, Output, RunId, StartChild};
use crate::spec::Shutdown;
use crate::status::Event;
use crate::status::reasons::{StartReason, StateStatus, StopReason};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Its arguments are being decoded.
    Decoding(RunId),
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
            Stage::Decoding(run) | Stage::Init(run) | Stage::Ready(run) => Some(run),
        }
    }
}

/// The children that this node prepares, each with the version for which it does and how far it has come.
#[derive(Debug, Default)]
pub(in super::super) struct Preparations {
    children: BucketMap<ChildKey, (Dot, Stage)>,
    /// How many of them are in their `init`.
    in_init: usize,
    /// The queued children, and some that no longer are.
    queue: VecDeque<ChildKey>,
}

impl Preparations {
    pub(in super::super) fn contains(&self, key: &ChildKey) -> bool {
        self.children.contains_key(key)
    }

    pub(in super::super) fn is_decoding(&self, key: &ChildKey) -> bool {
        matches!(self.get(key), Some((_, Stage::Decoding(_))))
    }

    pub(in super::super) fn is_in_init(&self, key: &ChildKey) -> bool {
        matches!(self.get(key), Some((_, Stage::Init(_))))
    }

    /// Returns at most how many children wait for their turn to be prepared.
    pub(in super::super) fn queued_len(&self) -> usize {
        self.queue.len()
    }

    fn get(&self, key: &ChildKey) -> Option<(Dot, Stage)> {
        self.children.get(key).copied()
    }

    fn set(&mut self, key: &ChildKey, version: Dot, stage: Stage) {
        self.remove(key);
        if matches!(stage, Stage::Init(_)) {
            self.in_init += 1;
        }
        self.children.put(key.clone(), (version, stage));
    }

    fn remove(&mut self, key: &ChildKey) -> Option<Stage> {
        let (_, stage) = self.children.remove(key)?;
        if matches!(stage, Stage::Init(_)) {
            self.in_init -= 1;
        }
        Some(stage)
    }
}

impl Runner<'_> {
    /// Handles an event if it is from a preparation. Returns whether it has.
    pub(in super::super) fn handle_preparing(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        run: RunId,
        event: &ChildEvent,
    ) -> bool {
        let Some((version, stage)) = self.state.preparations.get(key).filter(|(_, stage)| stage.run() == Some(run))
        else {
            return false;
        };
        let error = match event {
            ChildEvent::Prepared | ChildEvent::Readable => None,
            ChildEvent::Exited(_) if stage == Stage::Decoding(run) => None,
            ChildEvent::Exited(outcome) => Some(start_error(outcome.error())),
            ChildEvent::Declined(error) => Some(error.clone()),
            // That a run uses state holds for its whole kind, so the caller handles that too. Other events of a preparation are ignored.
            other => return !matches!(other, ChildEvent::UsesState),
        };

        if let ChildEvent::Prepared = event {
            self.state.preparations.set(key, version, Stage::Ready(run));
        } else {
            self.table.remove_run_id(run);
            self.state.preparations.remove(key);
        }

        // The user's code has taken time, in which the child may have got another version or another owner.
        let current = self.table.live(key).filter(|record| record.dot == version);
        let is_due = current.is_some_and(|record| !self.owners().awaits_stage(key, &record.value.spec));
        match error {
            _ if !is_due || !self.table.is_idle(key) || !self.table.is_owner(key) => self.table.mark(key),
            None => self.begin_round(cx, key, None),
            Some(error) if stage == Stage::Decoding(run) => self.decline_unreadable(cx, key, error),
            Some(error) if self.table.is_claimed_elsewhere(key) => {
                line!(
                    SCOPE,
                    [id = key.id().clone(), error = error.clone()],
                    warn!(child = %id, %error, "child can't start here, so it stays where it runs; see its error")
                );
                self.fitness().decline_unprepared(cx, key, &error);
                cx.event(self.table.scope(), Event::ChildDeclined { id: key.id().clone(), error });
            }
            Some(_) => self.table.mark(key),
        }
        self.permissions().prepare_more(cx);
        true
    }
}

impl Permissions<'_> {
    /// Begins the preparation that a child needs before its round. Returns whether the round has to wait for a preparation.
    pub(in super::super) fn waits_for_preparation(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(record) = self.table.record(key) else { return false };
        let version = record.dot;
        let spec = record.value.spec.clone();
        let from = if spec.inits_first() { self.table.up_elsewhere(key) } else { None };
        match self.state.preparations.get(key) {
            // With no run left to replace, it starts like any other child and need not queue.
            Some((_, Stage::Queued)) if from.is_none() => {
                self.state.preparations.remove(key);
            }
            Some((_, Stage::Ready(_))) => return false,
            Some(_) => return true,
            None => {}
        }

        // A child that will wait for its node is only stopped there.
        let owners = self.placement.owners(self.table, self.roster);
        let replaces_run = from.is_some() && owners.awaited_after(cx.now(), key, from).is_none();
        let is_elsewhere = || self.table.foreign_claims(key).any(|(_, claim)| claim.state != ClaimState::Stopping);
        // Both preparations precede the Asks, which stop the old run. The child then stays up during its `init`,
        // and is not stopped for a node that can't decode its arguments.
        if replaces_run {
            self.state.preparations.set(key, version, Stage::Queued);
            self.state.preparations.queue.push_back(key.clone());
            self.prepare_more(cx);
            true
        } else if !spec.args.is_empty() && is_elsewhere() {
            let run = cx.next_run();
            self.table.add_run_id(run, key);
            self.state.preparations.set(key, version, Stage::Decoding(run));
            cx.output(Output::ReadArguments { scope: self.table.scope(), run, spec });
            true
        } else {
            false
        }
    }

    /// Prepares as many children at once as may start at once.
    fn prepare_more(&mut self, cx: &mut Context) {
        while self.state.preparations.in_init < cx.budget().max()
            && let Some(key) = self.state.preparations.queue.pop_front()
        {
            let Some((version, Stage::Queued)) = self.state.preparations.get(&key) else { continue };
            let record = self.table.record(&key).filter(|record| record.dot == version);
            let (Some(record), Some(from)) = (record, self.table.up_elsewhere(&key)) else {
                self.state.preparations.remove(&key);
                self.table.mark(&key);
                continue;
            };

            let run = cx.next_run();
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
            self.table.add_run_id(run, &key);
        }
    }

    /// Returns the run that was prepared for this version of a child, which may now run.
    pub(in super::super) fn take_prepared(&mut self, cx: &mut Context, key: &ChildKey, version: Dot) -> Option<RunId> {
        let (prepared, stage) = self.state.preparations.get(key)?;
        if let Stage::Ready(run) = stage
            && prepared == version
        {
            self.state.preparations.remove(key);
            return Some(run);
        }
        self.drop_prepared(cx, key);
        None
    }

    /// Aborts the preparation of a child.
    pub(in super::super) fn drop_prepared(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(stage) = self.state.preparations.remove(key) else { return };
        if let Some(run) = stage.run() {
            self.table.remove_run_id(run);
        }
        if let Stage::Init(run) | Stage::Ready(run) = stage {
            let reason = StopReason::Superseded { by: None };
            cx.output(Output::StopChild { run, shutdown: Shutdown::Brutal, reason });
            self.prepare_more(cx);
        }
    }

    /// Aborts the preparation of a child if it is for another version.
    pub(in super::super) fn drop_prepared_unless_for(&mut self, cx: &mut Context, key: &ChildKey, version: Dot) {
        if self.state.preparations.get(key).is_some_and(|(prepared, _)| prepared != version) {
            self.drop_prepared(cx, key);
        }
    }
}
