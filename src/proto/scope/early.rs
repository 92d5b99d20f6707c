//! Children whose `init` runs on their new node first, and only then is the old one asked to stop.
//!
//! Nothing else differs from any other start: whoever has the child is asked, and permits it when it has ended there. What was prepared waits
//! for that, and may be dropped at any time, since doing it twice is harmless by the user's word.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Scope;
use super::children::Local;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey, ClaimState};
use crate::proto::{ChildEvent, Dot, Epoch, InstanceId, Output, Rule, RunId, StartChild};
use crate::spec::{Shutdown, Spec};
use crate::status::Event;
use crate::status::reasons::{StartReason, StateStatus, StopReason};

/// How far a child is that is to be prepared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It waits until others are ready.
    Queued,
    /// Its `init` runs.
    Init(RunId),
    /// Its `init` has returned.
    Ready(RunId),
}

#[derive(Clone, Copy, Debug)]
struct Early {
    life: Dot,
    stage: Stage,
}

impl Early {
    fn run(self) -> Option<RunId> {
        match self.stage {
            Stage::Queued => None,
            Stage::Init(run) | Stage::Ready(run) => Some(run),
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct EarlyRuns {
    children: BucketMap<ChildKey, Early>,
    /// How many of them are in their `init`.
    preparing: usize,
    /// Those that wait for that, and some that do not any more.
    queue: VecDeque<ChildKey>,
}

impl EarlyRuns {
    /// Whether a child is being prepared, or will be, or is ready.
    pub(super) fn contains(&self, key: &ChildKey) -> bool {
        self.children.get(key).is_some()
    }

    fn is_for(&self, key: &ChildKey, run: RunId) -> bool {
        self.children.get(key).is_some_and(|early| early.run() == Some(run))
    }

    fn set(&mut self, key: &ChildKey, early: Early) {
        self.remove(key);
        self.preparing += usize::from(matches!(early.stage, Stage::Init(_)));
        self.children.put(key.clone(), early);
    }

    fn remove(&mut self, key: &ChildKey) -> Option<Early> {
        let early = self.children.remove(key)?;
        self.preparing -= usize::from(matches!(early.stage, Stage::Init(_)));
        Some(early)
    }
}

impl Scope {
    /// Whether a child that belongs here has to be prepared before whoever runs it is asked. If so, it is, or will be.
    pub(super) fn prepares(&mut self, cx: &mut Context, key: &ChildKey, life: Dot, spec: &Spec) -> bool {
        // Without a run to replace it starts like any other child, and need not wait for those that are being prepared.
        if self.early.children.get(key).is_some_and(|early| early.stage == Stage::Queued)
            && self.up_elsewhere(key).is_none()
        {
            self.early.remove(key);
        }
        if let Some(early) = self.early.children.get(key) {
            return !matches!(early.stage, Stage::Ready(_));
        }
        let runner = self.up_elsewhere(key);
        // A child that waits for its node is only stopped there.
        let is_needed = spec.inits_first() && runner.is_some() && self.awaited(cx.now, key, runner).is_none();
        if !is_needed || cx.rules.lacks(Rule::InitFirst) {
            return false;
        }
        self.early.set(key, Early { life, stage: Stage::Queued });
        self.early.queue.push_back(key.clone());
        self.prepare_more(cx);
        true
    }

    /// Who runs a child, or starts it.
    pub(super) fn up_elsewhere(&self, key: &ChildKey) -> Option<InstanceId> {
        let is_up = |state| matches!(state, ClaimState::Starting | ClaimState::Running);
        self.foreign_claims(key).find(|(_, claim)| is_up(claim.state)).map(|(instance, _)| instance)
    }

    /// Prepares as many children at once as may start at once.
    fn prepare_more(&mut self, cx: &mut Context) {
        while self.early.preparing < cx.budget.max()
            && let Some(key) = self.early.queue.pop_front()
        {
            let queued = self.early.children.get(&key).filter(|early| early.stage == Stage::Queued);
            let Some(life) = queued.map(|early| early.life) else { continue };
            match (self.life(&key).filter(|(dot, ..)| *dot == life), self.up_elsewhere(&key)) {
                (Some((_, birth, spec, heard)), Some(runner)) => {
                    let run = cx.next_run();
                    self.runs.insert(run, key.clone());
                    self.early.set(&key, Early { life, stage: Stage::Init(run) });
                    let epoch = Epoch { birth, run: heard.saturating_add(1) };
                    let reason = StartReason::Moved { from: self.shown_name(runner) };
                    let start = StartChild {
                        scope: self.id,
                        run,
                        id: key.id().clone(),
                        spec,
                        epoch,
                        reason,
                        inherited: None,
                        state_status: StateStatus::Unknown,
                    };
                    cx.outputs.push_back(Output::PrepareChild(start));
                }
                // Nobody is interrupted by its start any more.
                _ => {
                    self.early.remove(&key);
                    self.mark(&key);
                }
            }
        }
    }

    /// Takes what happened to a run that waits for its permission, or is on its way there. Says whether it was one.
    pub(super) fn note_early(&mut self, cx: &mut Context, key: &ChildKey, run: RunId, event: &ChildEvent) -> bool {
        if !self.early.is_for(key, run) {
            return false;
        }
        let error = match event {
            ChildEvent::Prepared => {
                self.ask_for_prepared(cx, key, run);
                self.prepare_more(cx);
                return true;
            }
            ChildEvent::Exited(outcome) => {
                let silent = || Arc::from("ended before it had started");
                outcome.error().cloned().unwrap_or_else(silent)
            }
            ChildEvent::Declined(error) => error.clone(),
            ChildEvent::Started
            | ChildEvent::Readable
            | ChildEvent::Leaves(_)
            | ChildEvent::StateUnreadable(_)
            | ChildEvent::StateRefused
            | ChildEvent::StateUnsaved => {
                return true;
            }
            ChildEvent::UsesState => return false,
        };
        self.runs.remove(run);
        self.early.remove(key);
        self.leave_unprepared(cx, key, error);
        self.mark(key);
        self.prepare_more(cx);
        true
    }

    /// The `init` of a child has returned: now whoever runs it may be asked.
    fn ask_for_prepared(&mut self, cx: &mut Context, key: &ChildKey, run: RunId) {
        let Some(Early { life, .. }) = self.early.remove(key) else { return };
        self.early.set(key, Early { life, stage: Stage::Ready(run) });
        let is_present = self.children.live(key).is_some_and(|held| held.dot == life);
        let is_idle = matches!(self.children.local(key), Local::Idle(_));
        if is_present && is_idle && self.owner(key) == Some(self.me) {
            self.begin_round(cx, key);
        } else {
            self.mark(key);
        }
    }

    /// A child could not be prepared here. Where it runs it goes on, and stays.
    fn leave_unprepared(&mut self, cx: &mut Context, key: &ChildKey, error: Arc<str>) {
        let is_idle = matches!(self.children.local(key), Local::Idle(_));
        if !is_idle || self.owner(key) != Some(self.me) || !self.is_claimed_elsewhere(key) {
            return;
        }
        line!(
            SCOPE,
            [id = key.id().clone(), error = error.clone()],
            warn!(child = %id, %error, "child can't start here, so it stays where it runs; see its error")
        );
        self.note_unprepared(key);
        self.decline_unheld(cx, key, Some(Arc::new(error.to_string())));
        cx.event(self.id, Event::ChildDeclined { id: key.id().clone(), error });
    }

    /// What was prepared for a life of a child, which may run now.
    pub(super) fn take_early(&mut self, cx: &mut Context, key: &ChildKey, life: Dot) -> Option<RunId> {
        let early = *self.early.children.get(key)?;
        if let Stage::Ready(run) = early.stage
            && early.life == life
        {
            self.early.remove(key);
            return Some(run);
        }
        self.drop_early(cx, key);
        None
    }

    /// A child is not to start here any more.
    pub(super) fn drop_early(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.early.remove(key).and_then(Early::run) else { return };
        // Whatever it still says concerns nobody.
        self.runs.remove(run);
        let reason = StopReason::Superseded { by: None };
        cx.outputs.push_back(Output::StopChild { run, shutdown: Shutdown::Brutal, reason });
        self.prepare_more(cx);
    }

    /// The same if it was prepared for another life.
    pub(super) fn drop_early_unless_for(&mut self, cx: &mut Context, key: &ChildKey, life: Dot) {
        if self.early.children.get(key).is_some_and(|early| early.life != life) {
            self.drop_early(cx, key);
        }
    }
}
