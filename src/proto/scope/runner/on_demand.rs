//! Starts and ends children that exist only while they are used.
//!
//! An on-demand child has to wait for room under the limit of its kind, and nothing but this node would ever remove it. It is removed when
//! it has been idle, keeps failing, or gets no room. A call that still needs it starts it again.
//!
//! The run reports that its idle timeout has passed. If that is a safe time to stop, the calls close its inbox unless a request has come
//! meanwhile, and the run is stopped. The child is removed when the run has ended, so the next one can't overlap with it.
//!
//! An on-demand call carries a spec. If its lookup finds no child, the caller's node writes a version, as for a start. Racing calls write
//! concurrent versions, and the start round picks the winner before anything runs. With a store, the node first reads the child's row. It
//! does not wait for the commit, because a call promises nothing about the record.

use super::Runner;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::delivery::Notice;
use crate::proto::scope::table::{Phase, PublishedWait, Run};
use crate::proto::{Epoch, Loss};
use crate::spec::Kind;
use crate::status::reasons::StopReason;

/// After this many consecutive backoffs, about 15 s by default, an on-demand child is removed. A call that still waits starts it again.
const BACKOFFS_MAX: u32 = 5;

impl Runner<'_> {
    /// Stops a run whose inbox was closed because it is idle.
    pub(crate) fn stop_idle(&mut self, cx: &mut Context, key: &ChildKey, epoch: Epoch) {
        let is_up = |phase| matches!(phase, Phase::Starting | Phase::Running);
        // The run may have ended or been stopped while its inbox was being closed.
        let Some(run) = self.table.run_mut(key).filter(|run| run.epoch() == epoch && is_up(run.phase())) else {
            return;
        };
        run.note_idle_stop();
        self.stops.note_idle_stop(run);
        cx.count().stops_idle += 1;
        // A leaving node keeps the record, and still owns it if all members leave. Calls that the run has served must not wake it again.
        if cx.is_draining() {
            self.waiters.note_served(key);
        }
        self.stop_to_save(cx, key, StopReason::Idle);
    }

    /// Removes the child of a run that was stopped as idle and has ended. An actor is left to its next owner if it belongs
    /// elsewhere or this node leaves.
    pub(super) fn end_idle(&mut self, cx: &mut Context, key: &ChildKey) {
        let may_be_dormant = self.table.run(key).is_some_and(|run| self.owners().may_be_dormant(run.spec()));
        let becomes_dormant = may_be_dormant && (self.table.is_owned_elsewhere(key) || cx.is_draining());
        if !becomes_dormant && self.stops().may_remove(cx, key) {
            self.writer().remove(cx, key, Some(Notice::Idle));
        }
        self.end_run(cx, key);
    }

    /// Removes an on-demand child that keeps failing, and so would never become idle. Returns whether it has.
    pub(super) fn remove_if_failing(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let keeps_failing = self.table.run(key).is_some_and(|run| {
            let backoffs = run.past().map_or(0, |history| history.backoffs);
            backoffs >= BACKOFFS_MAX && run.waiting_start().is_none() && run.spec().is_on_demand()
        });
        if !keeps_failing {
            return false;
        }

        let is_removed = self.remove_unused(cx, key, "started on demand, and kept failing");
        if is_removed {
            cx.count().removed_failing += 1;
        }
        is_removed
    }

    /// Removes a child that has no run at the moment, if that is safe. Returns whether it has.
    pub(super) fn remove_unused(&mut self, cx: &mut Context, key: &ChildKey, reason: &'static str) -> bool {
        let is_removed = self.stops().may_remove_unused(cx, key);
        if is_removed {
            cx.note_loss(self.table.scope(), key.id(), Loss::Child(reason.into()));
            self.writer().remove(cx, key, Some(Notice::Idle));
            self.end_run(cx, key);
        }
        is_removed
    }

    /// Lets a child that waits for room go ahead, if a caller waits for it.
    pub(super) fn hurry_if_awaited(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.table.run(key).filter(|run| run.lacks_room()) else { return };
        // At level 0 only durable messages wait, which keep their place in the queue.
        let Some(level @ 1..) = self.waiters.demand().wanted_level(cx.now(), key) else { return };
        self.stops.hurry(cx, key, run, level);
        self.admit_waiting(cx, &run.spec().kind.clone());
    }

    /// Frees the room of a run that has ended, and starts the child that is next.
    pub(super) fn release_room(&mut self, cx: &mut Context, key: &ChildKey, run: &Run) {
        let has_more_room = self.stops.release_room(key, run);
        if has_more_room {
            self.admit_waiting(cx, &run.spec().kind);
        }
    }

    /// Starts the waiting children of a kind for which there is room.
    pub(super) fn admit_waiting(&mut self, cx: &mut Context, kind: &Kind) {
        let mut has_admitted = false;
        while let Some(next) = self.stops().admit_next(kind) {
            self.continue_start(cx, &next);
            has_admitted = true;
        }
        // The timer for the next search may be half a second away, if it was set while all children were busy.
        if has_admitted {
            self.stops().make_room(cx, kind);
        }
    }

    /// Handles the timer of a kind that was at its limit.
    pub(crate) fn check_limit(&mut self, cx: &mut Context, kind: &Kind) {
        let Some(waiting) = self.stops.begin_room_check(cx.now(), kind) else { return };
        for (key, has_timed_out) in waiting {
            if has_timed_out && self.remove_unused(cx, &key, "no room within on_demand_max") {
                self.stops().report_full(cx, kind);
            } else {
                self.claims().note_wait(cx, &key, PublishedWait::Room);
            }
        }
        self.stops().evict(cx, kind);
    }
}
