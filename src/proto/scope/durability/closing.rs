//! Ends the session of a leaving node, after its last run has ended.
//!
//! If the node just went away, its last changes would be lost, and its locks would stay taken until its lease expires. So it writes those
//! changes, and then deletes its session (L7). If no other member stays that could repair the store later, it first compares all children
//! with it (D7). The store may be down, so the node waits only while that makes progress.
//!
//! - **D7** A leaving node compares all children with the store and commits the differences, unless a settled member with a lease stays. It
//!   waits up to the leave timeout, but gives up when the store has made no progress for 2 s. Without this rule, an orderly stop loses what
//!   D5 or D6 would have stored a moment later.

use std::time::Duration;

use super::Durability;
use super::compare::Repair;
use crate::base::store_gate::store_only;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::{Rule, Time};

/// How long a leaving node waits for a store that makes no progress.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How far a leaving node has come in ending its session, and how long it still waits.
#[derive(Debug)]
pub(super) struct Closing {
    began: Time,
    /// When the node stops waiting, unless the store makes progress first.
    until: Time,
    pub(super) step: CloseStep,
    /// The last comparison with the store, and the writing of its differences. `None` while another member with the store stays.
    repair: Option<Repair>,
}

/// How far the end of the session has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CloseStep {
    /// Changes are still being written.
    Flush,
    /// This session is being deleted.
    Delete(u64),
    Done,
}

impl Closing {
    fn is_repairing(&self) -> bool {
        self.repair.is_some_and(|repair| repair != Repair::Done)
    }
}

impl Durability<'_> {
    /// Takes the next steps, and returns whether the node should wait for more. Progress extends the wait up to `deadline`.
    pub(crate) fn finish(&mut self, cx: &mut Context, deadline: Time) -> bool {
        store_only!();
        self.note_changes(cx);
        self.store.journal.hurry();
        let progress = self.last_progress(cx.now());
        let store = &mut *self.store;
        let state = &mut *self.state;
        let new = Closing { began: cx.now(), until: cx.now() + CLOSE_TIMEOUT, step: CloseStep::Flush, repair: None };
        let closing = state.closing.get_or_insert(new);
        closing.until = closing.until.max((progress + CLOSE_TIMEOUT).min(deadline));

        // This is checked at every step, because members that leave together may learn of each other only after they have deleted their
        // sessions.
        if self.sync.is_settled() && !state.status.has_successor() && cx.obeys(Rule::LastNodeRepairsStore) {
            closing.repair.get_or_insert(Repair::Due);
        }

        let is_written = store.journal.len() == 0
            && store.saves.is_idle()
            && state.commands.is_idle()
            && state.first_writes.is_idle()
            && state.deletions.is_idle();
        // The comparison waits for an empty journal. With a change in flight the checksums would differ, and all rows would be read.
        if store.journal.len() == 0
            && let Some(repair) = &mut closing.repair
        {
            repair.advance(&mut state.comparisons, &mut store.journal);
        }
        let is_repairing = closing.is_repairing() || closing.repair.is_some() && state.backfill.is_under_way();

        // Deleting the session frees its locks too, but only a release also deletes an empty slot. A release may wait for a locked row, so
        // it gets only a part of the time.
        let is_released = store.locks.is_empty() || cx.now().since(closing.began) > CLOSE_TIMEOUT / 2;
        let may_delete = is_written && !is_repairing && is_released && !store.lease.channel.is_busy();
        if closing.step == CloseStep::Flush && may_delete {
            closing.step = store.lease.id().map_or(CloseStep::Done, CloseStep::Delete);
            // The lease ends before the request is sent, because other nodes can get the locks as soon as the session is deleted.
            self.store.lease.abandon(cx.now());
            self.publish_lease(cx);
        }

        let Some(closing) = &self.state.closing else { return false };
        let has_work = closing.step != CloseStep::Done || is_repairing;
        has_work && cx.now() < closing.until && self.state.status.refusal().is_none()
    }

    /// Returns when the store last took a write, or now if a comparison is making progress.
    fn last_progress(&self, now: Time) -> Time {
        let is_comparing = self.state.comparisons.is_running() && self.is_comparison_alive(now);
        if is_comparing { now } else { self.store.journal.channel.succeeded() }
    }

    /// Warns if the last node of the scope goes while the store may lack changes that are in no journal.
    pub(super) fn warn_of_unstored(&self) {
        let is_unstored =
            self.state.backfill.is_pending() && self.state.closing.as_ref().is_some_and(Closing::is_repairing);
        if is_unstored && self.roster.settled_others().next().is_none() {
            line!(
                SCOPE,
                [scope = self.table.scope_name()],
                warn!(
                    scope = &*scope,
                    "the last node leaves before the store has confirmed the older children; check them after the next start"
                )
            );
        }
    }
}
