//! Holds back the reply to a delete while a run that has not heard of the delete may still rely on the child's lock.
//!
//! Users rely on an exclusive child to answer nothing from an outdated state. But a node that is cut off from the others keeps its locks
//! for as long as it renews its lease, and learns of a delete only when it next compares its children with the store. So the reply waits
//! until that node has released the lock, or its session has expired (S9).
//!
//! A node that has acknowledged the terminate has told its run to stop, so its lock is not awaited. That run may take long to end, or may
//! itself be the one that waits for the reply.
//!
//! - **S9** A delete is answered when no node that may have missed one of its terminates holds the lock with an unused token. Such a node
//!   is silent, has not acknowledged a terminate, or has not been a member since the delete began. A holder whose session is unknown counts
//!   as one until a later renewal shows that the session has expired. The holder is read every 250 ms, for up to 15 s. Sessions with a
//!   lease above 12 s are not awaited, because they would not expire in time after a crash. Without this rule, an exclusive run that is cut
//!   off answers from a deleted state.

use std::collections::VecDeque;
use std::time::Duration;

use super::Durability;
use super::commands::Deletion;
use crate::error::{DurabilityError, StoreError};
use crate::proto::context::Context;
use crate::proto::scope::store_client::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::proto::store::{Answer, Operation};
use crate::proto::{Reply, RequestId, Rule, ScopeId, Time};

/// The most children in one request.
const BATCH_MAX: usize = 1_024;
/// How long a delete waits for a lock. A client waits 20 s for the reply, and should learn the reason.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// The longest lease whose locks are awaited. A longer one would not expire in time after a crash, and ordinary deletes would fail.
const LEASE_MAX: Duration = Duration::from_secs(12);
/// The pause before a lock that was held is read again.
const READ_PAUSE: Duration = Duration::from_millis(250);

/// A delete that has nothing left to do but wait.
#[derive(Debug)]
struct LockWait {
    request: RequestId,
    deletion: Deletion,
    since: Time,
    /// When the lock is to be read again.
    next_read: Time,
}

/// The deletes that wait for a lock, and the request in flight.
#[derive(Debug, Default)]
pub(super) struct LockWaits {
    pub(super) channel: Channel,
    /// The deletes that have not been read yet, so that those of other children do not wait behind a lock that is held.
    unread: VecDeque<LockWait>,
    /// The deletes whose lock was held, in the order of their next reads.
    held: VecDeque<LockWait>,
    sent: Vec<LockWait>,
}

impl LockWaits {
    fn next_read(&self) -> Option<Time> {
        if self.unread.is_empty() { self.held.front().map(|first| first.next_read) } else { Some(Time::ZERO) }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.channel.deadline(self.next_read())
    }

    pub(super) fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if self.next_read().is_none_or(|due| due > cx.now()) || !self.channel.is_ready(cx.now()) {
            return;
        }
        for queue in [&mut self.unread, &mut self.held] {
            let count = queue.len().min(self.channel.scale().of(BATCH_MAX / 2));
            self.sent.extend(queue.drain(..count));
        }
        let keys = self.sent.iter().map(|wait| wait.deletion.key.clone()).collect();
        self.channel.send(cx, scope, self.channel.stretched(REQUEST_TIMEOUT), Operation::ReadHolders(keys));
    }
}

impl Durability<'_> {
    /// Keeps only those members as reached that have acknowledged the terminate that has just ended.
    pub(super) fn note_reached(&mut self, cx: &Context, deletion: &mut Deletion) {
        let began = deletion.began;
        let reached = deletion.reached.get_or_insert_with(|| cx.membership().active().keys().copied().collect());
        reached.retain(|member| {
            let is_silent = cx.is_silent(self.delivery.silence(), *member);
            !is_silent && !self.delivery.has_passed_over(*member, began) && cx.has_been_active_since(*member, began)
        });
    }

    /// Lets a delete that has taken all its steps wait for the child's lock. Its holder may be a node that this one has not heard of yet,
    /// so the lock is read even if all members were reached.
    pub(super) fn end_delete(&mut self, cx: &mut Context, request: RequestId, deletion: Deletion) {
        if cx.lacks(Rule::DeletesAwaitUnreachedHolders) {
            self.state.commands.answer(cx, request, Reply::Terminated(Ok(())));
            return;
        }
        let wait = LockWait { request, deletion, since: cx.now(), next_read: cx.now() };
        self.state.lock_waits.unread.push_back(wait);
    }

    /// Returns why a delete has to wait for the session that holds the child's lock.
    fn objection_of(&self, holder: u64, deletion: &Deletion) -> Option<StoreError> {
        let lease = &self.store.lease;
        let Some(session) = lease.peer(holder) else {
            // The last renewal lacks the sessions that have expired, but also those that were opened after it.
            let may_be_new = lease.id() != Some(holder) && !lease.has_renewed_since(deletion.began);
            return may_be_new.then_some(StoreError::Timeout);
        };
        let is_reached = deletion.reached.iter().flatten().any(|member| *member == session.instance);
        (!is_reached && session.lease <= LEASE_MAX).then(|| StoreError::LockHeld(session.name.clone()))
    }

    pub(super) fn handle_holders(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let waits = &mut self.state.lock_waits;
        let sent = std::mem::take(&mut waits.sent);
        let result = result.and_then(|answer| match answer {
            Answer::Holders(holders) if holders.len() == sent.len() => Ok(holders),
            _ => Err(unexpected()),
        });
        let Some((_, holders)) = waits.channel.finish(cx, result) else {
            let error = waits.channel.error(cx.now());
            for wait in sent {
                self.wait_longer(cx, wait, error.clone());
            }
            return;
        };

        for (wait, holder) in sent.into_iter().zip(holders) {
            match holder.and_then(|holder| self.objection_of(holder, &wait.deletion)) {
                Some(error) => self.wait_longer(cx, wait, error),
                None => self.state.commands.answer(cx, wait.request, Reply::Terminated(Ok(()))),
            }
        }
    }

    /// Queues a delete for another read, or fails it with this error if its time is up.
    fn wait_longer(&mut self, cx: &mut Context, wait: LockWait, error: StoreError) {
        if cx.now().since(wait.since) >= WAIT_MAX {
            self.state.commands.fail(cx, wait.request, DurabilityError::NotDurable(error));
        } else {
            self.state.lock_waits.held.push_back(LockWait { next_read: cx.now() + READ_PAUSE, ..wait });
        }
    }
}
