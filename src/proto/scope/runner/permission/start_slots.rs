//! Limits how many children start at once, so that a failover of thousands does not overload what their `init` uses.
//!
//! The slots belong to the node's start budget, which all scopes share. A start that finds none waits in a queue here, until the node
//! grants this scope the next free one. A move takes its slot before the old run is asked to stop, so that the child is not down while it
//! waits.

use std::collections::VecDeque;

use super::ask_queue::shrink;
use crate::base::start_budget::Attempt;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Decisions, Permissions, Runner, RunnerState};
use crate::proto::scope::table::{Phase, Slot, StartWait};

/// One queue for each kind of [`Attempt`], with the time since which each child has waited.
#[derive(Debug, Default)]
pub(in super::super) struct SlotQueues([VecDeque<(Time, ChildKey)>; 2]);

impl RunnerState {
    /// The number of children that wait for a start slot.
    pub(crate) fn held_len(&self) -> usize {
        self.slot_queues.0.iter().map(VecDeque::len).sum()
    }

    /// Since when the oldest child in the queues has waited for a start slot.
    pub(crate) fn held_since(&self) -> Option<Time> {
        self.slot_queues.0.iter().filter_map(VecDeque::front).map(|(since, _)| *since).min()
    }

    /// Whether a child waits for a slot for this kind of attempt.
    pub(crate) fn has_held(&self, attempt: Attempt) -> bool {
        !self.slot_queues.0[attempt as usize].is_empty()
    }
}

impl Runner<'_> {
    /// Gives a free slot to the child that has waited longest.
    pub(crate) fn grant_slot(&mut self, cx: &mut Context, attempt: Attempt) {
        let queue = &mut self.state.slot_queues.0[attempt as usize];
        let Some((_, key)) = queue.pop_front() else { return };
        shrink(queue);
        cx.budget_mut().grant(attempt);
        // The child may have been removed and added since, and then waits further back in the queue or not at all.
        if let Some(round) = self.table.round_mut(&key).filter(|round| round.slot == Slot::Awaited) {
            round.slot = Slot::Unneeded;
            let number = round.number;
            let has_asked = round.attempt > 0;
            // Permissions may be missing, or may have expired in the queue. The round then keeps the slot while it asks for them.
            if !self.try_to_start(cx, &key, has_asked) {
                self.permissions().take_slot(cx, &key);
                self.ask(cx, &key, number);
            }
        } else if self.table.run(&key).is_some_and(|run| run.phase() == Phase::Waiting(Some(StartWait::RestartSlot))) {
            self.restart_held(cx, &key);
        }
        cx.budget_mut().granted();
    }

    /// Gives an extra start slot to the next child that a call is waiting for.
    pub(crate) fn grant_extra_slot(&mut self, cx: &mut Context) {
        let Some(key) = self.waiters.demand_mut().admit_next(cx, self.table) else { return };
        self.permissions().end_round(cx, &key);
        if let Some(round) = self.table.round_mut(&key) {
            round.slot = Slot::Extra;
            round.is_requeued = false;
            let number = round.number;
            self.ask(cx, &key, number);
        } else {
            self.restart_held(cx, &key);
        }
    }

    /// Continues the restart of a run that has got its slot.
    fn restart_held(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(id) = self.table.run(key).map(|run| run.id()) else { return };
        self.table.set_phase(key, Phase::Waiting(None), cx.budget_mut());
        self.end_backoff(cx, key, id);
    }
}

impl Permissions<'_> {
    /// Whether the members that run a child may be asked to stop it. That needs a slot, so that the child can then start here at once.
    pub(in super::super) fn may_ask_claimers(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        if self.table.round(key).is_none_or(|round| round.slot.was_granted()) {
            return true;
        }
        let has_slot = cx.budget().may_take();
        if has_slot {
            self.take_slot(cx, key);
        } else {
            self.wait_for_slot(cx, key);
        }
        has_slot
    }

    fn take_slot(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(round) = self.table.round_mut(key).filter(|round| !matches!(round.slot, Slot::Taken { .. })) {
            round.slot = Slot::Taken { since: round.attempt };
            cx.budget_mut().take();
        }
    }

    /// Returns the slot of a round that has ended, or whose child is slow to stop where it runs.
    pub(in super::super) fn return_slot(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(round) = self.table.round_mut(key).filter(|round| matches!(round.slot, Slot::Taken { .. })) {
            round.slot = Slot::GivenBack;
            cx.budget_mut().give_back();
        }
    }

    /// Queues a round, or a run that is to be restarted, for a slot.
    pub(in super::super) fn wait_for_slot(&mut self, cx: &mut Context, key: &ChildKey) {
        let was_queued;
        let attempt;
        if let Some(round) = self.table.round_mut(key) {
            was_queued = round.slot == Slot::Awaited;
            attempt = Attempt::First;
            round.slot = Slot::Awaited;
        } else if let Some(run) = self.table.run(key) {
            was_queued = run.phase() == Phase::Waiting(Some(StartWait::RestartSlot));
            attempt = run.attempt();
            self.table.set_phase(key, Phase::Waiting(Some(StartWait::RestartSlot)), cx.budget_mut());
        } else {
            return;
        }

        if !was_queued {
            self.state.slot_queues.0[attempt as usize].push_back((cx.now(), key.clone()));
            cx.budget_mut().queue(attempt);
            cx.count().starts_held += 1;
            // Reconciliation finds the calls that already wait, for which the child may get an extra start slot.
            if self.waiters.demand().follows(key) {
                self.table.mark(key);
            }
        }
    }

    pub(in super::super) fn waits_for_slot(&self, key: &ChildKey) -> bool {
        self.table.round(key).is_some_and(|round| round.slot == Slot::Awaited)
    }
}

impl Decisions<'_> {
    /// Whether a round has no start slot, and can't take one now.
    pub(in super::super) fn lacks_slot(self, cx: &Context, key: &ChildKey) -> bool {
        self.table.round(key).is_some_and(|round| !round.slot.was_granted()) && !cx.budget().may_take()
    }
}
