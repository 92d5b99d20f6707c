//! What a node does with a *misplaced* actor: one that runs here and belongs elsewhere.
//!
//! Moving every actor would make each change of members start hundreds of thousands that nobody uses. So only one that is in use is offered
//! to its owner, which moves it like any child. The others are stopped as idle, and stay dormant until a call needs them.
//!
//! Only the calls know when a run was last used, so each run is found out by an attempt to close its inbox. With hundreds of thousands,
//! that may outlast the timeout of a leave. A leaving node therefore moves those in use ahead of the queue, and keeps its pace to the end.

use std::time::Duration;

use super::{Purpose, Stops, StopsState};
use crate::proto::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Phase, Run};
use crate::proto::{Output, Rule, RunId, Time};

/// An actor that has had no request for this long is not moved. A wrong guess costs its next caller one start.
pub(crate) const UNUSED_AFTER: Duration = Duration::from_secs(5);
/// How often a leaving node searches the queue for actors in use. A search visits every inbox.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

/// The misplaced actors that have been neither offered nor stopped yet.
#[derive(Debug, Default)]
pub(super) struct Misplaced {
    /// The runs that wait for their turn, the oldest first. Only their ids are kept, because there may be a million.
    queued: OrdSet<RunId>,
    /// The children of a leaving node whose stage has not begun.
    of_later_stages: OrdSet<ChildKey>,
    /// The earliest time of the next search for actors in use.
    next_search: Time,
}

/// How a run is passed on to the owner of its child.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Passage {
    /// Not at all, or not before its stage of the leave.
    None,
    /// It has joined the queue of actors that may be unused.
    Queued,
    /// It is in use, so the owner has to be asked to move it.
    Offer,
}

/// What has become of the first run in the queue of actors that may be unused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UnusedTurn {
    /// It has to wait, and so do the others.
    Waits,
    /// It has left the queue.
    Done,
    /// It has left the queue without becoming dormant, and the overdue leave has skipped it. The runner has to stop it.
    StopForLeave,
}

impl StopsState {
    /// Whether this run waits for its turn to become dormant.
    pub(crate) fn is_queued_actor(&self, run: RunId) -> bool {
        self.misplaced.queued.contains(&run)
    }

    /// Whether any run waits for its turn to become dormant.
    pub(crate) fn has_queued_actors(&self) -> bool {
        !self.misplaced.queued.is_empty()
    }
}

impl Stops<'_> {
    /// Returns the run of a child if it is a misplaced actor, and has not been stopped.
    fn misplaced_run(&self, key: &ChildKey) -> Option<&Run> {
        let run = self.table.run(key)?;
        let is_misplaced = self.waits().owners.may_be_dormant(run.spec()) && self.table.is_owned_elsewhere(key);
        (is_misplaced && run.phase() != Phase::Stopping).then_some(run)
    }

    fn may_be_unused(&self, run: &Run) -> bool {
        run.phase() == Phase::Running && !self.state.has_work(run.id())
    }

    /// Decides how to pass on a child that has not been offered, if it is a misplaced actor. Its owner would never ask for it unprompted.
    pub(in super::super) fn pass_on(&mut self, cx: &Context, key: &ChildKey) -> Passage {
        let Some(run) = self.misplaced_run(key) else { return Passage::None };
        let id = run.id();
        let may_be_unused = self.may_be_unused(run);
        if cx.lacks(Rule::RunnersPassActorsOn) || self.defers_to_stage(cx, key) {
            Passage::None
        } else if may_be_unused && !cx.lacks(Rule::UnusedActorsDoNotMove) {
            self.state.misplaced.queued.insert(id);
            Passage::Queued
        } else {
            Passage::Offer
        }
    }

    /// Handles a run that has not been offered, and has turned out to be in use. Returns whether it has to be offered now.
    pub(in super::super) fn note_in_use(&mut self, cx: &Context, key: &ChildKey) -> bool {
        let Some(run) = self.misplaced_run(key).map(Run::id) else { return false };
        // It is not stopped after all, so it will not save.
        self.state.turns.window.remove(run);
        !self.state.is_overdue() && !self.defers_to_stage(cx, key)
    }

    /// Keeps a child for a later stage of the leave, if that is where it belongs. Returns whether it has.
    fn defers_to_stage(&mut self, cx: &Context, key: &ChildKey) -> bool {
        let is_deferred = self.waits().awaits_stage(cx, key);
        if is_deferred {
            self.state.misplaced.of_later_stages.insert(key.clone());
        }
        is_deferred
    }

    /// Has the actors reconciled again that have waited for a stage of the leave.
    pub(super) fn mark_misplaced(&mut self) {
        let waiting = std::mem::take(&mut self.state.misplaced.of_later_stages);
        self.table.mark_all(waiting);
    }

    /// Whether the leave has run out of time, and the queue still keeps its pace. Stopping all its actors at once would hold up the calls
    /// of every member for seconds, and their owners would have to start them all, because any might have work.
    pub(super) fn keeps_pace_when_overdue(&self, cx: &Context) -> bool {
        self.state.is_overdue() && !cx.lacks(Rule::LateLeavesKeepActorsDormant)
    }

    /// Queues a misplaced actor that has not been offered and may be unused, if the leave has run out of time. Returns whether it has.
    pub(in super::super) fn queue_if_overdue(&mut self, cx: &Context, key: &ChildKey) -> bool {
        if !self.keeps_pace_when_overdue(cx) {
            return false;
        }
        let Some(run) = self.misplaced_run(key).filter(|run| self.may_be_unused(run)) else { return false };
        let id = run.id();
        self.state.misplaced.queued.insert(id);
        true
    }

    /// Returns the first run in the queue that has not ended, with its child.
    pub(in super::super) fn first_unused(&mut self) -> Option<(RunId, ChildKey)> {
        loop {
            let run = *self.state.misplaced.queued.first()?;
            if let Some(key) = self.table.child_of(run) {
                return Some((run, key.clone()));
            }
            self.state.misplaced.queued.remove(&run);
        }
    }

    /// Gives that run its turn, if the stops of other children leave room: its inbox is closed unless it has been used lately.
    pub(in super::super) fn take_unused_turn(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        id: RunId,
        is_offered: bool,
    ) -> UnusedTurn {
        // The child may have been offered or stopped since it was queued, or may belong here again.
        let Some(run) = self.misplaced_run(key).filter(|run| run.id() == id && !is_offered) else {
            self.state.misplaced.queued.remove(&id);
            return if self.state.is_overdue() { UnusedTurn::StopForLeave } else { UnusedTurn::Done };
        };
        let epoch = run.epoch();
        if !self.may_stop(cx, key, Purpose::Unused) {
            self.search_in_leave(cx);
            return UnusedTurn::Waits;
        }
        self.reserve_window(cx, key);
        let scope = self.table.scope();
        cx.output(Output::CloseIfUnused { scope, id: key.id().clone(), epoch, timeout: UNUSED_AFTER });
        self.state.misplaced.queued.remove(&id);
        UnusedTurn::Done
    }

    /// Has the actors in use found, so that only unused ones are left if the process is killed before it has left.
    fn search_in_leave(&mut self, cx: &mut Context) {
        let is_due = cx.is_draining() && cx.now() >= self.state.misplaced.next_search;
        if is_due && !cx.lacks(Rule::UsedActorsMoveFirst) {
            self.state.misplaced.next_search = cx.now() + SEARCH_INTERVAL;
            cx.output(Output::FindUsed { scope: self.table.scope(), timeout: UNUSED_AFTER });
        }
    }
}
