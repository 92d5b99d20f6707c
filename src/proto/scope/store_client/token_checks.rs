//! Batches the checks of whether runs still have their tokens.
//!
//! An outdated copy of an actor learns that it is outdated when the store refuses its commit. A handler that changes nothing in that copy
//! makes no commit, although it might have changed the current state. So the actor has its token checked before it replies (V5). A check
//! reads only the slot, so it writes nothing and needs no rights on the tables of actors.
//!
//! Such calls have to work while the database is down. So a check is *waived* if the store is away and this node has no reason to doubt its
//! tokens. If the node has a reason, the check is *inconclusive*, and the run may ask again (V6).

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
/// How long the store may be silent before it counts as away, and how long a check waits before it is inconclusive.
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
    /// The checks that this request names before those. They have got their results without the store.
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

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns when a request is due or times out, or when a check may get its result without the store.
    pub(crate) fn deadline(&self, now: Time) -> Option<Time> {
        let Some(first) = self.waiting.front() else { return self.channel.deadline(None) };
        let silent_at = self.channel.in_flight().map(|request| request.progressed + PATIENCE);
        let inconclusive_at = Some(first.asked + PATIENCE);
        let still_to_come = [silent_at, inconclusive_at].into_iter().flatten().filter(|at| *at > now);
        still_to_come.chain(self.channel.deadline(Some(Time::ZERO))).min()
    }

    /// Sends the oldest checks, unless a request is in flight. With a single request, checks leave the other connections to commits.
    pub(crate) fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if self.waiting.is_empty() || !self.channel.is_ready(cx.now()) {
            return;
        }
        self.sent = self.waiting.len().min(BATCH_MAX);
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
        // With a slow store every check may be waived. An outdated run would go on for ever if those answers were ignored.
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

    /// Whether checks are waiting, and the store fails or has been silent for too long. `renewals` is the channel of the session.
    pub(crate) fn is_store_away(&self, now: Time, renewals: &Channel) -> bool {
        if self.waiting.is_empty() {
            return false;
        }
        let is_silent = self.channel.in_flight().is_some_and(|request| now.since(request.progressed) >= PATIENCE);
        // Without this, each of a few scattered calls would wait anew for a store that is known to be silent.
        let is_lasting = |since: Time| since >= self.channel.succeeded() && now.since(since) >= PATIENCE;
        let do_renewals_fail = renewals.failing(now).is_some_and(|(since, _)| is_lasting(since));
        is_silent || do_renewals_fail || self.error(now).is_some()
    }

    /// Returns the error with which the requests keep failing.
    fn error(&self, now: Time) -> Option<&StoreError> {
        self.channel.failing_for(now, FAILING_MIN)
    }

    /// Lets all waiting checks pass without the store, except those of runs that are already known to be outdated.
    pub(crate) fn waive_all(&mut self, cx: &mut Context, saves: &Saves) {
        while let Some(pending) = self.pop_unanswered() {
            if saves.is_outdated(pending.run) {
                pending.answer(cx, SUPERSEDED);
            } else {
                cx.count().token_checks_waived += 1;
                pending.answer(cx, Ok(TokenVerdict::Waived));
            }
        }
    }

    /// Ends the checks that have waited too long for a store that fails. Their runs would otherwise pile up replies, and then take no more
    /// requests. A store that is only slow ends no check, because none would ever see its answer.
    pub(crate) fn expire(&mut self, cx: &mut Context) {
        let Some(error) = self.error(cx.now()).cloned() else { return };
        while self.waiting.front().is_some_and(|first| cx.now().since(first.asked) >= PATIENCE)
            && let Some(pending) = self.pop_unanswered()
        {
            cx.count().token_checks_inconclusive += 1;
            if pending.may_fail {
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
