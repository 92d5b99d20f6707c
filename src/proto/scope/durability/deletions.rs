//! Deletes a child with its state.
//!
//! Erasing the state alone is not enough: a run that is still stopping could save it again, and one that has loaded it would go on
//! answering from it. So a delete has three steps (S7):
//!
//! 1. It terminates the child, after which no run of that version can take a token.
//! 2. It erases the state and outdates the slot's token, so that a run which has that token can't save.
//! 3. It terminates the child again, because a call may have started a run in between that has loaded the state.
//!
//! `commands` carries out the terminates. This file has the second step. `lock_waits` may then hold back the reply.
//!
//! - **S7** A delete terminates the child, so that no run of that version can take a token. It then erases the state and outdates the
//!   token, on condition that the token is the one that it has seen. Last, it terminates the child again, because a call may have started a
//!   run that loaded in between. Without this rule, a stopping run saves the state again, a late request erases a later state, or a run
//!   answers from a deleted one. See `erase` in `src/proto/store/transactions.rs`.

use std::collections::VecDeque;
use std::time::Duration;

use super::Durability;
use super::commands::{COMMAND_TIMEOUT, Deletion};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::error::{DurabilityError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::proto::store::request_keys::ERASE_WITH_KEYS_MAX;
use crate::proto::store::{Answer, Erased, Operation};
use crate::proto::{Reply, RequestId, Rule, Time};

/// The most children in one request.
const BATCH_MAX: usize = 1_024;
/// The most children in a request that also deletes their keys, of which each child may have very many.
const BATCH_WITH_KEYS_MAX: usize = 64;
/// How long erasing may take. It needs one request to learn the token and one to erase, and each gets the time of a command.
const ERASE_TIMEOUT: Duration = COMMAND_TIMEOUT.saturating_mul(2);

/// A command whose child is terminated, and whose state is not erased yet.
#[derive(Debug)]
struct Erasure {
    request: RequestId,
    deletion: Deletion,
    /// The token of the slot, or 0 until the store has reported it. The store erases only if the slot still has it, so a late request can't
    /// erase a later state.
    token: u64,
    since: Time,
}

/// The deletes that are erasing their states, and the request in flight.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    pub(super) channel: Channel,
    /// The commands that are in the second step, oldest first.
    erasing: VecDeque<Erasure>,
    /// The children of the request in flight, sorted, as the results in its answer are.
    sent: Vec<ChildKey>,
    /// The commands that the request in flight is for. A delete of the same child that comes later may be about a later state, and needs
    /// its own request.
    sent_for: OrdSet<RequestId>,
}

impl Deletions {
    pub(super) fn is_idle(&self) -> bool {
        self.erasing.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let due = if self.erasing.is_empty() { None } else { Some(Time::ZERO) };
        self.channel.deadline(due)
    }

    /// Returns when the next command fails, unless the store answers.
    pub(super) fn expiry(&self) -> Option<Time> {
        self.erasing.front().map(|first| first.since + ERASE_TIMEOUT)
    }
}

impl Durability<'_> {
    pub(super) fn send_erasures(&mut self, cx: &mut Context) {
        let Deletions { channel, erasing, sent, sent_for, .. } = &mut self.state.deletions;
        let Some(first) = erasing.front() else { return };
        if !channel.is_ready(cx.now()) {
            return;
        }

        // A request deletes the keys of all its children or of none. The oldest command decides.
        let with_keys = first.deletion.with_keys;
        let count_max = channel.scale().of(if with_keys { BATCH_WITH_KEYS_MAX } else { BATCH_MAX });
        let mut slots = OrdMap::new();
        *sent_for = OrdSet::new();
        for erasure in erasing.iter().filter(|erasure| erasure.deletion.with_keys == with_keys).take(count_max) {
            // Several commands may delete one child, which a request names only once. Tokens only rise, so the highest is the latest.
            let token = slots.entry(erasure.deletion.key.clone()).or_insert(0);
            *token = erasure.token.max(*token);
            sent_for.insert(erasure.request);
        }
        *sent = slots.keys().cloned().collect();

        let erase = Operation::Erase { floor: self.store.lease.floor(), slots: slots.into_iter().collect(), with_keys };
        let timeout = channel.stretched(REQUEST_TIMEOUT);
        // Deleting millions of keys takes longer than the timeout. If the back end gave up then, no attempt would ever finish.
        let lifetime = if with_keys { ERASE_WITH_KEYS_MAX } else { timeout };
        channel.send_outliving(cx, self.table.scope(), timeout, lifetime, erase);
    }

    pub(super) fn handle_erased(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let Deletions { channel, erasing, sent, sent_for, .. } = &mut self.state.deletions;
        // The schema may lack what deletes of keys need. That is not a failure of the store, and must not hold up the other deletes.
        let is_refused = |erasure: &Erasure| erasure.deletion.with_keys && sent_for.contains(&erasure.request);
        if let Err(error @ StoreError::Permission(_)) = &result
            && erasing.iter().any(is_refused)
        {
            for erasure in erasing.iter().filter(|erasure| is_refused(erasure)) {
                self.state.commands.fail(cx, erasure.request, DurabilityError::NotDurable(error.clone()));
            }
            erasing.retain(|erasure| !is_refused(erasure));
            channel.abandon();
            return;
        }

        let result = result.and_then(|answer| match answer {
            Answer::Erased(all) if all.len() == sent.len() => Ok(all),
            _ => Err(unexpected()),
        });
        let Some((_, all)) = channel.finish(cx, result) else { return };

        let mut done = Vec::new();
        for mut erasure in std::mem::take(erasing) {
            if sent_for.contains(&erasure.request)
                && let Ok(at) = sent.binary_search(&erasure.deletion.key)
            {
                match all[at] {
                    Erased::Done => {
                        done.push((erasure.request, erasure.deletion));
                        continue;
                    }
                    // Nothing was erased, because the slot has another token. The next request names that one.
                    Erased::Token(current) => erasure.token = current,
                    Erased::Busy => channel.pause(cx.now()),
                }
            }
            erasing.push_back(erasure);
        }

        for (request, deletion) in done {
            // A call may have started a run that loaded before the erase, and that run would answer from the deleted state.
            if cx.lacks(Rule::DeletesEndLaterRuns) {
                self.state.commands.answer(cx, request, Reply::Terminated(Ok(())));
            } else {
                self.state.commands.terminate_again(cx.now(), self.table.scope(), request, deletion);
            }
        }
    }

    /// Takes over the commands whose child has been terminated, and fails those whose states could not be erased in time.
    pub(super) fn advance_deletions(&mut self, cx: &mut Context) {
        for (request, mut deletion) in self.state.commands.take_terminated() {
            self.note_reached(cx, &mut deletion);
            if deletion.is_erased {
                self.end_delete(cx, request, deletion);
            } else {
                self.state.deletions.erasing.push_back(Erasure { request, deletion, token: 0, since: cx.now() });
            }
        }

        let deletions = &mut self.state.deletions;
        let commands = &mut self.state.commands;
        while deletions.expiry().is_some_and(|due| due <= cx.now())
            && let Some(Erasure { request, .. }) = deletions.erasing.pop_front()
        {
            commands.fail(cx, request, DurabilityError::NotDurable(deletions.channel.error(cx.now())));
        }
    }
}
