//! Connects the polls, wake calls, moves and sweeps for durable messages and actors with the rest of the scope.
//!
//! `Wakes`, `Outside` and `Sweeps` in `store_client` each see only their own requests, but depend on each other's results: a poll finds
//! messages to move, and a move or a commit has receivers to wake and leaves keys or rows to sweep. This file passes those results on. It
//! also keeps a node from becoming ready if it can't use the tables for messages.

use std::sync::Arc;

use super::Durability;
use crate::base::store_gate::store_only;
use crate::error::{CallError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::{DoneCommit, Findings, Outside, Sweeps, Wakes};
use crate::proto::store::Answer;
use crate::proto::store::outside_messages::{OutsideSetup, OutsideStatus};
use crate::spec::{ChildId, Spec};

impl Durability<'_> {
    /// Begins to poll for durable messages. The node is not ready until [`check_ready`](Self::check_ready) allows it.
    pub(crate) fn use_messages(&mut self, starts: Vec<(ChildId, Arc<Spec>)>) {
        let wakes = self.store.wakes.get_or_insert_with(Wakes::new);
        wakes.starts.0 = starts;
        self.api.hold_ready();
    }

    pub(crate) fn use_sweeps(&mut self, cx: &Context) {
        self.store.sweeps = Some(Sweeps::new(cx.now()));
    }

    pub(crate) fn accept_outside(&mut self, setup: OutsideSetup) {
        let wakes = self.store.wakes.get_or_insert_with(Wakes::new);
        wakes.reports_outside = true;
        self.store.outside = Some(Outside::new(setup));
    }

    pub(crate) fn note_outside(&mut self, cx: &Context, status: OutsideStatus) {
        if let Some(outside) = &mut self.store.outside {
            outside.note(cx.now(), status);
        }
    }

    /// Lets this node be ready, unless it lacks the tables or the rights for messages, or has not found that out yet. A rollout with that
    /// fault then stops at the first node. An outage of the store does not count, because the other nodes have it too.
    pub(super) fn check_ready(&mut self, cx: &mut Context) {
        let is_out = self.store.saves.health.has_failure() || self.state.status.refusal().is_some();
        let Some(wakes) = &self.store.wakes else { return };
        if wakes.refusal().is_some() {
            return;
        }
        if wakes.awaits_clock() && !is_out {
            return;
        }
        if let Some(outside) = &self.store.outside
            && outside.holds_ready(is_out || outside.channel.failing(cx.now()).is_some())
        {
            return;
        }
        self.api.release_ready(cx);
    }

    /// Whether this node wakes children for the messages of others. A poll postpones the rows that it returns, so one that the node could
    /// not follow up would delay their messages.
    pub(super) fn may_poll(&self, cx: &Context) -> bool {
        // A draining node leaves the polls to others, unless it still runs kinds that no other member can.
        let is_needed = || cx.is_lingering() && !self.roster.do_others_know_my_kinds();
        self.sync.is_settled() && (!cx.is_draining() || is_needed())
    }

    pub(super) fn handle_polled(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let Some(wakes) = &mut self.store.wakes else { return };
        let sent = wakes.channel.in_flight().map_or(cx.now(), |request| request.sent);
        let was_blocking = wakes.awaits_clock();
        let outside = wakes.handle(cx, self.table, result);
        // The first poll has failed. Loads wait for it, so the failure counts as a failure of loads.
        if wakes.awaits_clock() {
            let findings = self.store.saves.note_blocked(cx, sent, &wakes.channel.error(cx.now()));
            self.runner().handle_findings(cx, findings);
        } else if was_blocking {
            self.store.saves.note_unblocked(cx);
        }
        if let Some(status) = outside {
            self.note_outside(cx, status);
        }
        // Until the next poll, a node with an outdated duty costs only time or statements.
        if let Some(outside) = &mut self.store.outside {
            outside.review_checks(cx, self.roster);
        }
    }

    pub(super) fn handle_checked(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let Some(outside) = &mut self.store.outside else { return };
        let is_waiting = outside.checks.handle(cx, result);
        if is_waiting {
            outside.note(cx.now(), OutsideStatus::Waiting);
        }
    }

    pub(super) fn handle_moved(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let Some(outside) = &mut self.store.outside else { return };
        let Some((sent, moved)) = outside.handle(cx, self.table, result) else { return };
        let Some(wakes) = &mut self.store.wakes else { return };

        wakes.note_clock(cx, self.table, sent, moved.now);
        let mut sends = moved.receivers.iter().map(|(to, spec, due)| (to, spec, *due));
        wakes.note_sends(cx, self.table, moved.now, &mut sends, &[]);
        if let Some(due) = moved.others_due {
            wakes.note_wake(due);
        }
        // The move has recorded the keys of these messages, which a sweep removes when they have expired.
        if moved.count > 0
            && let Some(sweeps) = &mut self.store.sweeps
        {
            sweeps.note_write(cx.now(), None);
        }
    }

    /// Wakes the receivers of the messages that this node's runs have just committed, and schedules sweeps for their rows.
    pub(super) fn note_commits(&mut self, cx: &mut Context, findings: &Findings) {
        let Some(wakes) = &mut self.store.wakes else { return };
        let Some((sent, now)) = findings.clock else { return };

        wakes.note_clock(cx, self.table, sent, now);
        for DoneCommit { key, exchange, committed } in &findings.commits {
            wakes.note_commit(cx, self.table, now, key, exchange, &committed.carried);
            wakes.note_own_times(now, key, committed);
            if let Some(sweeps) = &mut self.store.sweeps
                && let Some(rows) = &exchange.changes.rows
            {
                sweeps.note_write(cx.now(), Some(rows));
            }
        }
    }

    pub(crate) fn handle_wake_call_result(&mut self, cx: &mut Context, key: &ChildKey, result: Result<(), CallError>) {
        store_only!();
        if let Some(wakes) = &mut self.store.wakes {
            wakes.woken(cx, self.table, key, result);
        }
    }
}
