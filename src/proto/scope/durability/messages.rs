//! Connects the claims and knocks for durable messages with the rest of the scope.

use super::Durability;
use crate::error::{CallError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store::{Findings, Wakes};
use crate::proto::store::Answer;

impl Durability<'_> {
    pub(crate) fn use_messages(&mut self) {
        self.store.wakes.get_or_insert_with(Wakes::new);
    }

    /// Whether this node wakes children for the messages of others. A claim that it could not follow up would delay them.
    pub(super) fn may_claim(&self, cx: &Context) -> bool {
        self.sync.is_settled() && !cx.is_draining()
    }

    pub(super) fn handle_claimed(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let Some(wakes) = &mut self.store.wakes else { return };
        let sent = wakes.channel.in_flight().map_or(cx.now(), |request| request.sent);
        wakes.handle(cx, self.table, result);
        if wakes.awaits_clock() {
            let findings = self.store.saves.note_blocked(cx, sent, &wakes.channel.error(cx.now()));
            self.runner().handle_findings(cx, findings);
        }
    }

    pub(super) fn note_commits(&mut self, cx: &mut Context, findings: &Findings) {
        let Some((wakes, (sent, now))) = self.store.wakes.as_mut().zip(findings.clock) else { return };
        wakes.note_clock(cx, self.table, sent, now);
        for (key, exchange, wake_at) in &findings.commits {
            wakes.note_commit(cx, self.table, now, key, exchange);
            // The run fetches what is due already.
            wake_at.iter().filter(|at| **at > now).for_each(|at| wakes.claim_by(*at));
        }
    }

    pub(crate) fn handle_knocked(&mut self, cx: &mut Context, key: &ChildKey, result: Result<(), CallError>) {
        if let Some(wakes) = &mut self.store.wakes {
            wakes.knocked(cx, self.table, key, result);
        }
    }
}
