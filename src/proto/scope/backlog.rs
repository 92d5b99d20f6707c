//! Divides the work that a change of members, or a pull that finds a mass removal, causes into short steps.
//!
//! Such a change can affect every child, and a node that works on a million at once answers no probe meanwhile. So one step places or
//! reconciles only some thousand children. The rest is the scope's *backlog*, which a timer works off between the other inputs. A child
//! that a message or a call is about goes ahead of it.

use std::time::Duration;

use super::Scope;
use super::table::Chore;
use crate::proto::base::ordered::OrdSet;
use crate::proto::base::sort::sort_by;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, OwnedKey};
use crate::proto::wire::ScopeMessage;
use crate::proto::{InstanceId, Site, Time, Wakeup};

/// How many children one step takes. That costs a few milliseconds.
const STEP_LEN: usize = 4_096;
/// The pause between two steps. A timer that is due at once would fire within the same input.
const STEP_INTERVAL: Duration = Duration::from_micros(1);

/// Returns how many children one step of a new scope takes.
pub(super) fn step_len(cx: &mut Context) -> usize {
    if cx.fires(Site::SmallSteps) { 1 } else { STEP_LEN }
}

impl Scope {
    /// Whether some children still wait for what a change means for them.
    pub(crate) fn has_backlog(&self) -> bool {
        self.placement.is_reviewing()
            || self.table.has_postponed()
            || self.table.has_chores()
            || self.sync.has_postponed_chunk()
    }

    /// Has a child reconciled at the end of this input if it may be in the backlog.
    pub(super) fn put_ahead_of_backlog(&mut self, key: &ChildKey) {
        if self.has_backlog() {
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
        if self.table.has_chores() {
            self.do_chores(cx, self.table.step_len());
            // A leave that has run out of time may have queued more actors.
            self.runner().stop_unused(cx);
        } else if self.placement.is_reviewing() {
            self.placement.continue_review(&mut self.table, &self.roster);
        } else if let Some(chunk) = self.sync.take_postponed_chunk() {
            self.merge_chunk(cx, chunk);
        } else {
            self.table.mark_postponed();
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

    /// Removes the claims of members that are down, and marks their children. Returns each child that has run, as its member and its hash.
    ///
    /// This can't be left to later steps: such a member may come back at any time, and send the same claims again.
    pub(super) fn void_claims(&mut self, cx: &Context, down: &OrdSet<InstanceId>) -> Vec<(InstanceId, u64)> {
        let mut runs = Vec::new();
        let mut children = Vec::new();
        let mut position = 0;
        while let Some((key, record)) = self.table.take_void_claim(cx, down, &mut position) {
            let (Some(child), Some(claim)) = (key.child(), record.value.claim()) else { continue };
            if claim.is_live() && !claim.is_waiting_to_start() {
                runs.push((key.instance(), child.hash()));
            }
            self.writer().note_claim_ended(cx, &key, child, claim);
            children.push(child.clone());
        }
        // The order of a failover should not depend on the history of the table. For a large one, speed matters more.
        if children.len() <= STEP_LEN {
            sort_by(&mut children, Ord::cmp);
        }
        self.table.mark_all(children);
        runs
    }
}
