//! Batches the checks of whether runs still have their tokens.
//!
//! An outdated copy of an actor learns that it is outdated when the store refuses its commit. A handler that changes nothing in that copy
//! makes no commit, although it might have changed the current state. So the actor has its token checked before it replies (V5). A check
//! reads only the slot, so it writes nothing and needs no rights on the tables of actors.
//!
//! Only the store can confirm a token. While the store fails, a check ends as *inconclusive*, and the run may ask again (V6).
//!
//! - **V5** A run may have its token checked. One request reads the slots of up to 1,024 runs, and compares them as V1 does. Actors use
//!   that before a reply without a commit (H10). Without this rule, an outdated copy acknowledges a write that changes nothing there.
//! - **V6** No check passes without the store. A check that has waited a second is *inconclusive* if the requests have been failing for
//!   100 ms, and the run may ask again. The store's late answer to a check still supersedes an outdated run. Under F2 the check fails
//!   instead, if the run has no work and a member that works may own its child. Without this rule, a node that is cut off from everything
//!   acknowledges writes that are lost. See `is_better_off_elsewhere` in `src/proto/scope/runner/fitness/store_failures.rs`.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Channel, Findings, REQUEST_TIMEOUT, Saves, unexpected};
use crate::error::{SaveError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::store::{Answer, Operation, SlotPosition};
use crate::proto::{Output, Rule, RunId, ScopeId, Time, TokenVerdict};

/// The most runs in one request.
const BATCH_MAX: usize = 1_024;
/// How long a check waits for a store that fails before it is inconclusive.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long requests must keep failing before the store counts as away. After a single broken connection, the store is asked again.
const FAILING_MIN: Duration = Duration::from_millis(100);

/// The result for a run that no longer has its token.
const SUPERSEDED: Result<TokenVerdict, SaveError> = Err(SaveError::Superseded { may_be_saved: false });

/// A check that has no result yet.
#[derive(Clone, Debug)]
struct Pending {
    run: RunId,
    key: ChildKey,
    /// The run's token, and its last confirmed number when it asked. A later commit may overtake the request.
    position: SlotPosition,
    asked: Time,
    /// Whether the check fails in place of being inconclusive.
    may_fail: bool,
}

impl Pending {
    fn answer(&self, cx: &mut Context, result: Result<TokenVerdict, SaveError>) {
        cx.output(Output::TokenChecked { run: self.run, result });
    }

    fn is_upheld_by(&self, slot: Option<SlotPosition>) -> bool {
        slot.is_some_and(|slot| slot.upholds(self.position))
    }

    /// Has the run stopped, unless it has ended. Its child may have a next run by now, about which the check says nothing.
    fn supersede(&self, saves: &mut Saves, findings: &mut Findings) {
        if saves.fence_of(self.run).is_some() {
            saves.verify_refused(&self.key, self.run);
            findings.superseded.push(self.key.clone());
        }
    }
}

/// The checks that wait for the store. A run has at most one.
#[derive(Debug, Default)]
pub(crate) struct TokenChecks {
    pub(crate) channel: Channel,
    /// In the order in which they were asked for.
    waiting: VecDeque<Pending>,
    /// How many of the first waiting checks the request in flight is for.
    sent: usize,
    /// The checks that this request names before those. They have ended without the store's answer.
    answered_early: Vec<Pending>,
}

impl TokenChecks {
    /// Queues a check. With `may_fail`, it fails in place of being inconclusive, which ends the run.
    pub(crate) fn push(&mut self, cx: &mut Context, saves: &Saves, run: RunId, key: &ChildKey, may_fail: bool) {
        let Some((token, number)) = saves.fence_of(run) else {
            cx.output(Output::TokenChecked { run, result: Err(SaveError::NotLoaded) });
            return;
        };
        let position = SlotPosition { token, number };
        let pending = Pending { run, key: key.clone(), position, asked: cx.now(), may_fail };
        if cx.lacks(Rule::TokensAreChecked) {
            pending.answer(cx, Ok(TokenVerdict::Confirmed));
        } else {
            self.waiting.push_back(pending);
        }
    }

    /// Returns when a request is due or times out, or when a check may become inconclusive.
    pub(crate) fn deadline(&self, now: Time) -> Option<Time> {
        let Some(first) = self.waiting.front() else { return self.channel.deadline(None) };
        let inconclusive_at = Some(first.asked + PATIENCE).filter(|at| *at > now);
        inconclusive_at.into_iter().chain(self.channel.deadline(Some(Time::ZERO))).min()
    }

    /// Sends the oldest checks, unless a request is in flight. With a single request, checks leave the other connections to commits.
    pub(crate) fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if self.waiting.is_empty() || !self.channel.is_ready(cx.now()) {
            return;
        }
        self.sent = self.waiting.len().min(self.channel.scale().of(BATCH_MAX));
        let keys = self.waiting.range(..self.sent).map(|pending| pending.key.clone()).collect();
        self.channel.send(cx, scope, self.channel.stretched(REQUEST_TIMEOUT), Operation::ReadSlots(keys));
    }

    /// Handles the result of the request, and answers the runs. After a failure the checks go on waiting, and are sent again.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        saves: &mut Saves,
        result: Result<Answer, StoreError>,
    ) -> Findings {
        let sent = std::mem::take(&mut self.sent);
        let answered_early = std::mem::take(&mut self.answered_early);
        let result = result.and_then(|answer| match answer {
            Answer::Slots { slots, .. } if slots.len() == answered_early.len() + sent => Ok(slots),
            _ => Err(unexpected()),
        });
        let mut findings = Findings::default();
        let Some((_, slots)) = self.channel.finish(cx, result) else {
            // The node may have no loads or saves that would show whether it is cut off from the store (F1).
            saves.health.probe_at(cx.now());
            return findings;
        };

        let (early_slots, slots) = slots.split_at(answered_early.len());
        // The runs of inconclusive checks may not ask again, so this answer may be the only sign that one of them is outdated.
        for (pending, slot) in answered_early.iter().zip(early_slots) {
            if !pending.is_upheld_by(*slot) {
                pending.supersede(saves, &mut findings);
            }
        }
        for (pending, slot) in self.waiting.drain(..sent).zip(slots) {
            if pending.is_upheld_by(*slot) {
                cx.count().token_checks_confirmed += 1;
                pending.answer(cx, Ok(TokenVerdict::Confirmed));
            } else {
                pending.supersede(saves, &mut findings);
                pending.answer(cx, SUPERSEDED);
            }
        }
        findings
    }

    /// Ends the checks that have waited too long for a store that fails. Their runs would otherwise pile up replies, and then take no more
    /// requests. A store that is only slow ends no check, because none would ever see its answer.
    pub(crate) fn expire(&mut self, cx: &mut Context) {
        let Some(error) = self.channel.failing_for(cx.now(), FAILING_MIN).cloned() else { return };
        while self.waiting.front().is_some_and(|first| cx.now().since(first.asked) >= PATIENCE)
            && let Some(pending) = self.pop_unanswered()
        {
            cx.count().token_checks_inconclusive += 1;
            if cx.lacks(Rule::OutagesPassNoCheck) {
                pending.answer(cx, Ok(TokenVerdict::Confirmed));
            } else if pending.may_fail {
                pending.answer(cx, Err(SaveError::Store { error: error.clone(), may_be_saved: false }));
            } else {
                pending.answer(cx, Ok(TokenVerdict::Inconclusive));
            }
        }
    }

    /// Fails all checks, because this node must not use its store.
    pub(crate) fn refuse_all(&mut self, cx: &mut Context, error: &StoreError) {
        while let Some(pending) = self.pop_unanswered() {
            pending.answer(cx, Err(SaveError::Store { error: error.clone(), may_be_saved: false }));
        }
    }

    /// Takes the oldest check before the store has answered it.
    fn pop_unanswered(&mut self) -> Option<Pending> {
        let pending = self.waiting.pop_front()?;
        if self.sent > 0 {
            self.sent -= 1;
            self.answered_early.push(pending.clone());
        }
        Some(pending)
    }
}
