//! Divides the work that a change of members, or a pull that finds a mass removal, causes into short steps.
//!
//! Such a change can affect every child, and a node that works on a million at once answers no probe meanwhile. So one step places or
//! reconciles only some thousand children. The rest is the scope's *backlog*, which a timer works off between the other inputs. A child
//! that a message or a call is about goes ahead of it.
//!
//! A few steps still walk the whole table at once: finding the children of a member that has crashed, doubling an index, a leave that has
//! several stages or that times out, and the return of a member that was just declared down.

use std::time::Duration;

use super::Scope;
use super::table::Chore;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, OwnedKey};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Site, Time, Wakeup};

/// How many children one step takes. That costs a few milliseconds.
pub(super) const STEP_LEN: usize = 4_096;
/// The pause between two steps. A timer that is due at once would fire within the same input.
const STEP_INTERVAL: Duration = Duration::from_micros(1);

/// Returns how many children one step of a new scope takes.
pub(super) fn step_len(cx: &mut Context) -> usize {
    if cx.fires(Site::SmallSteps) { 1 } else { STEP_LEN }
}

impl Scope {
    /// Whether some children still wait for what a change means for them.
    pub(crate) fn has_backlog(&self) -> bool {
        self.voiding.is_some()
            || self.placement.is_reviewing()
            || self.table.has_postponed()
            || self.table.has_chores()
            || self.sync.has_postponed_chunk()
            || self.stops.has_runs_to_hold()
            || self.stops.has_graces_to_begin()
    }

    /// Has a child reconciled at the end of this input if it may be in the backlog.
    pub(crate) fn put_ahead_of_backlog(&mut self, cx: &Context, key: &ChildKey) {
        if self.has_backlog() {
            self.void_claims_on(cx, key);
            self.table.mark(key);
        }
    }

    pub(super) fn schedule_backlog(&mut self, cx: &mut Context) {
        if self.has_backlog() && !self.has_backlog_timer {
            self.has_backlog_timer = true;
            cx.set_scope_timer(self.id(), STEP_INTERVAL, Wakeup::Ask, ScopeTimer::Backlog);
        }
    }

    /// Handles the timer. Owners come before marks, so that a postponed child is reconciled only once.
    pub(super) fn continue_backlog(&mut self, cx: &mut Context) {
        self.has_backlog_timer = false;
        if self.stops.has_runs_to_hold() {
            self.stops().hold_more_work(cx);
        } else if self.table.has_chores() {
            self.do_chores(cx, self.table.step_len());
            // A leave that has run out of time may have queued more actors.
            self.runner().stop_unused(cx);
        } else if self.voiding.is_some() {
            self.continue_voiding(cx);
        } else if self.placement.is_reviewing() {
            self.placement.continue_review(&mut self.table, &self.roster);
        } else if let Some(chunk) = self.sync.take_postponed_chunk() {
            self.merge_chunk(cx, chunk);
        } else if self.table.has_postponed() {
            self.table.mark_postponed();
        } else {
            // This comes last, because only now are the parked actors known, which need no grace period.
            self.stops().begin_more_graces(cx);
        }
        self.reconcile_dirty(cx);
    }

    /// Does these chores, as far as one step can.
    pub(super) fn begin_chores(&mut self, cx: &mut Context, chores: Vec<(ChildKey, Chore)>) {
        self.table.add_chores(chores);
        self.do_chores(cx, self.table.step_len());
        self.schedule_backlog(cx);
    }

    /// Stops the children that another member may have taken over, because this node was declared down at some time after `since`.
    pub(crate) fn stop_taken_over(&mut self, cx: &mut Context, since: Time) {
        let stops = self.table.runs().map(|(key, run)| (key.clone(), Chore::StopTakenOver { run: run.id(), since }));
        self.table.add_chores(stops.collect());
        // These runs are duplicates. That the first thousands stop at once is a promise, which the simulator's small steps must keep too.
        self.do_chores(cx, STEP_LEN);
        self.schedule_backlog(cx);
    }

    fn do_chores(&mut self, cx: &mut Context, count_max: usize) {
        for (key, chore) in self.table.take_chores(count_max) {
            match chore {
                Chore::PublishClaim => self.publish_again(cx, OwnedKey::claim(&key, self.table.me())),
                Chore::StopTakenOver { run, since } => self.runner().stop_taken_over(cx, &key, run, since),
                Chore::StopForLeave => {
                    let is_queued = !self.runner.is_offering(&key) && self.stops().queue_if_overdue(cx, &key);
                    if !is_queued {
                        self.runner().stop_for_leave(cx, &key);
                    }
                }
            }
        }
    }

    /// Sends a record of this node to all members, if it still exists.
    pub(super) fn publish_again(&self, cx: &mut Context, key: OwnedKey) {
        if let Some(record) = self.table.owned(&key).cloned() {
            cx.publish(self.id(), ScopeMessage::PutOwned(key, record));
        }
    }
}
