//! A start that has the permission of all members, and still waits for room or for the store.

use super::Runner;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::{Phase, StartWait, Wait, WaitingFor};
use crate::status::reasons::StartReason;

impl Runner<'_> {
    /// Makes a start wait. One that has waited before keeps its start reason.
    pub(super) fn begin_wait(&mut self, cx: &mut Context, key: &ChildKey, reason: &StartReason, wait: Wait) {
        self.table.set_phase(key, Phase::Waiting(wait), cx.budget_mut());
        let Some(run) = self.table.run_mut(key).filter(|run| run.start_wait().is_none()) else { return };
        run.history().start_wait =
            Some(Box::new(StartWait { reason: reason.clone(), previous: None, published: None }));

        if self.table.claim(key, self.table.me()).is_some() {
            self.write_claim(cx, key, ClaimState::Backoff);
        }
    }

    /// Publishes what a start waits for.
    pub(crate) fn note_wait(&mut self, cx: &mut Context, key: &ChildKey, what: WaitingFor) {
        let wait = self.table.run_mut(key).and_then(|run| run.history.as_mut()?.start_wait.as_mut());
        if let Some(wait) = wait.filter(|wait| wait.published.as_ref() != Some(&what)) {
            wait.published = Some(what);
            self.write_claim(cx, key, ClaimState::Backoff);
        }
    }

    /// Returns the start reason of a run that has waited. Another node may have run the child meanwhile.
    pub(super) fn reason_after_wait(&self, key: &ChildKey) -> Option<StartReason> {
        let wait = self.table.run(key)?.start_wait()?;
        let is_outdated = wait.previous.is_some() || wait.reason == StartReason::FirstKnown;
        Some(if is_outdated { self.start_reason(key) } else { wait.reason.clone() })
    }

    /// Continues a start that has waited.
    pub(crate) fn resume(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) =
            self.table.run(key).filter(|run| run.start_wait().is_some() && run.phase() != Phase::Waiting(Wait::Slot))
        else {
            return;
        };
        let may_be_runner = self.store.as_ref().is_some_and(|store| store.journal.may_be_runner(key));
        let is_wanted = self.table.live(key).is_some_and(|record| record.value.spec.is_same(&run.spec));
        if is_wanted && (self.table.is_owner(key) || may_be_runner) {
            self.end_backoff(cx, key, run.id);
        } else {
            self.end_run(cx, key);
        }
    }
}
