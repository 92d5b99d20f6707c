//! Answers whether a start has to wait, for each reason in [`StartWait`].
//!
//! The code that starts a child asks the policies here, so that it need not name them. Each reason is answered by the part that owns it.
//!
//! If a wait has to take something or to join a queue, it does that in `reach`. Only a wait in `BEFORE_LAUNCHING` also delays a restart on
//! the same node. The stages `WHILE_ASKING` and `BEFORE_RESTARTING` only describe waits that the round and the restart check themselves, so
//! a new reason does not belong there.

use super::{Decisions, Runner};
use crate::proto::Rule;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::table::{Child, Local, Phase, StartWait};
use crate::status::reasons::StartReason;

/// A child that might start on this node.
#[derive(Clone, Copy)]
pub(super) struct Start<'a> {
    pub(super) key: &'a ChildKey,
    pub(super) child: &'a Child,
    pub(super) record: &'a Record<Desired>,
}

impl<'a> Decisions<'a> {
    /// Returns the first thing that the start of a child waits for on this node, without changing anything.
    pub(super) fn current_wait(self, cx: &Context, key: &ChildKey) -> Option<StartWait> {
        let start = self.start_of(key)?;
        let stages = match start.child.local() {
            Local::Idle(_) => [StartWait::BEFORE_TAKING, StartWait::BEFORE_ASKING],
            Local::Waiting(_) => [StartWait::WHILE_ASKING, StartWait::BEFORE_STARTING],
            Local::Active(_) => [StartWait::BEFORE_RESTARTING, StartWait::BEFORE_LAUNCHING],
        };
        stages.into_iter().find_map(|stage| self.find_wait(cx, start, stage))
    }

    /// Returns the first wait of a stage that holds a start.
    pub(super) fn find_wait(self, cx: &Context, start: Start<'_>, stage: &[StartWait]) -> Option<StartWait> {
        stage.iter().copied().find(|wait| self.holds(cx, start, *wait))
    }

    /// Whether a start has to wait for this.
    fn holds(self, cx: &Context, start: Start<'_>, wait: StartWait) -> bool {
        let Start { key, child, record } = start;
        let spec = &record.value.spec;
        match wait {
            StartWait::Suspension => spec.is_suspended() && cx.obeys(Rule::SuspendedChildrenDoNotRun),
            StartWait::Trial => self.placement.is_held_as_suspect(key),
            StartWait::Node => self.placement.is_held_for_node(key),
            StartWait::Owner => child.owner().is_none(),
            StartWait::Ownership => child.owner() != Some(self.table.me()),
            StartWait::Staying => self.owners().stays_elsewhere(key, spec, record.dot),
            // A round that has begun for a call goes on when the call has ended.
            StartWait::Demand => matches!(child.local(), Local::Idle(_)) && self.lacks_demand(cx, key, record),
            StartWait::Decoding => self.state.preparations.is_decoding(key),
            StartWait::Fitness => self.state.fitness.may_have_deferred(self.table, key, spec),
            StartWait::Preparation => self.state.preparations.contains(key),
            StartWait::Turn => self.awaits_turn(key),
            StartWait::Permission => self.unpermitting(cx, key).next().is_some(),
            StartWait::FirstAnswer => self.placement.trial(key).is_some() && self.is_unanswered(cx, key),
            StartWait::Placement => self.owners().holds_back(cx.now(), key),
            StartWait::Slot => self.lacks_slot(cx, key),
            // A run records its wait in its phase.
            StartWait::Room | StartWait::Store | StartWait::Backoff | StartWait::Resync | StartWait::RestartSlot => {
                matches!(child.local(), Local::Active(run) if run.phase() == Phase::Waiting(Some(wait)))
            }
        }
    }

    fn start_of<'k>(self, key: &'k ChildKey) -> Option<Start<'k>>
    where
        'a: 'k,
    {
        let entry = self.table.entry(key)?;
        Some(Start { key, child: entry.child()?, record: entry.record()? })
    }
}

impl Runner<'_> {
    /// Takes a start through the waits of a stage, and returns the first one that holds it.
    ///
    /// A run that is about to be launched for the first time on this node has an `arrival`, which says why it has come here.
    pub(super) fn pass_waits(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        stage: &[StartWait],
        arrival: Option<&StartReason>,
    ) -> Option<StartWait> {
        for &wait in stage {
            let is_held = self.reach(cx, key, wait, arrival);
            if is_held {
                return Some(wait);
            }
        }
        None
    }

    /// Brings a start to one wait, and returns whether it is held there. Most waits only have to be checked. The others give the start
    /// what it needs, or queue the start for that.
    fn reach(&mut self, cx: &mut Context, key: &ChildKey, wait: StartWait, arrival: Option<&StartReason>) -> bool {
        let is_held = match wait {
            StartWait::Fitness => self.fitness().defers_or_declines(cx, key),
            StartWait::Preparation => self.permissions().waits_for_preparation(cx, key),
            StartWait::Room => {
                let is_woken = arrival.is_some_and(|reason| self.decisions().wakes_from_dormancy(cx, key, reason));
                self.stops().waits_for_room(cx, key, is_woken)
            }
            StartWait::Store => self.store_requests().waits_for_store(cx, key),
            _ => {
                let decisions = self.decisions();
                decisions.start_of(key).is_some_and(|start| decisions.holds(cx, start, wait))
            }
        };

        match wait {
            // Reconciliation ends the round.
            StartWait::Placement if is_held => self.table.mark(key),
            StartWait::Slot if is_held => self.permissions().wait_for_slot(cx, key),
            // Reconciliation finds the callers that already wait, and lets the child go ahead for them.
            StartWait::Room if is_held && self.waiters.demand().follows(key) => self.table.mark(key),
            _ => {}
        }
        is_held
    }
}
