//! What a node does with an actor that runs here and belongs elsewhere. It offers one that is in use to its owner, which moves it like any
//! child. It stops the others as idle, and leaves them dormant.
//!
//! Only the calls know when a run was last used, so each run is found out by an attempt to close its inbox.

use std::time::Duration;

use crate::proto::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Runner, RunnerState};
use crate::proto::scope::table::{Phase, Run};
use crate::proto::{Epoch, Output, Rule, RunId};

/// An actor that has had no request for this long is not moved. A wrong guess costs its next caller one start.
const UNUSED_AFTER: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug, Default)]
pub(in super::super) struct Misplaced {
    /// The runs that wait for their turn.
    queued: OrdSet<RunId>,
    /// The children of a leaving node whose stage has not begun.
    of_later_stages: OrdSet<ChildKey>,
}

impl RunnerState {
    /// Whether an actor is about to move or to become dormant.
    pub(crate) fn is_passing_actors_on(&self) -> bool {
        !self.misplaced.queued.is_empty() || self.has_open_offers()
    }
}

impl Runner<'_> {
    /// Returns the run of a child if it is such an actor, and has been neither offered nor stopped.
    fn misplaced_run(&self, key: &ChildKey) -> Option<&Run> {
        let run = self.table.run(key)?;
        let is_misplaced = self.owners().may_be_dormant(run.spec()) && self.table.is_owned_elsewhere(key);
        (is_misplaced && run.phase() != Phase::Stopping && !self.state.is_offering(key)).then_some(run)
    }

    /// Begins to pass a child on, if it is such an actor. Its owner would never ask for it.
    pub(in super::super) fn pass_on_if_misplaced(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.misplaced_run(key) else { return };
        let id = run.id();
        let may_be_unused = run.phase() == Phase::Running && !self.state.graces.has_work(id);
        if cx.lacks(Rule::RunnersPassActorsOn) {
            return;
        }
        if self.waits_for_stage(cx, key) {
            self.state.misplaced.of_later_stages.insert(key.clone());
        } else if may_be_unused && !cx.lacks(Rule::UnusedActorsDoNotMove) {
            self.state.misplaced.queued.insert(id);
            self.stop_unused(cx);
        } else {
            self.offer(cx, key);
        }
    }

    /// Has the actors looked at again that have waited for a stage of the leave.
    pub(super) fn mark_misplaced(&mut self) {
        let waiting = std::mem::take(&mut self.state.misplaced.of_later_stages);
        self.table.mark_all(waiting);
    }

    /// Tries to stop the next of those actors, as far as the stops of other children leave room.
    pub(super) fn stop_unused(&mut self, cx: &mut Context) {
        while let Some(&id) = self.state.misplaced.queued.first() {
            let key = self.state.runs.get(id).cloned();
            let run = key.as_ref().and_then(|key| self.misplaced_run(key));
            let epoch = run.filter(|run| run.id() == id).map(Run::epoch);
            if let Some((key, epoch)) = key.zip(epoch) {
                if !self.stops().has_spare_turn(cx) {
                    return;
                }
                self.stops().reserve_window(cx, &key);
                let scope = self.table.scope();
                cx.output(Output::CloseIfUnused { scope, id: key.id().clone(), epoch, timeout: UNUSED_AFTER });
            }
            self.state.misplaced.queued.remove(&id);
        }
    }

    /// Handles a run whose inbox was not closed, because it is in use.
    pub(crate) fn move_in_use(&mut self, cx: &mut Context, key: &ChildKey, epoch: Epoch) {
        if let Some(run) = self.misplaced_run(key).filter(|run| run.epoch() == epoch) {
            let id = run.id();
            self.state.paced_stops.cancel_reservation(id);
            self.offer(cx, key);
        }
        self.stop_unused(cx);
    }
}
