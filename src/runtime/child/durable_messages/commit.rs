//! A save that also sends, cancels and acknowledges durable messages.

use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use serde::Serialize;

use super::message::checked;
use super::{Delivery, Message};
use crate::base::ordered::OrdMap;
use crate::error::{MessageError, SaveError};
use crate::proto::crdt::ChildKey;
use crate::proto::store::mailbox::{Generation, Mailbox, StateChange};
use crate::proto::store::messages::{COMMIT_BYTES_MAX, COMMIT_MESSAGES_MAX, Changes, Outgoing, to_system_time};
use crate::proto::store::rows::RowChanges;
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::state::saved_state::{EncodedState, OpenCommit};
use crate::runtime::rpc::{ChildRef, Request};
use crate::runtime::store::task_rows::{Row, RowKey};
use crate::runtime::sync::BoxCall;
use crate::runtime::system::clock::wall_ms;

/// # Durable messages
///
/// A child that is not an actor commits its [messages and alarms](crate::manual::messages) with these methods. An actor does not need them,
/// because haulout commits after each of its handlers.
impl ChildContext {
    /// Begins a transaction that [saves](Self::save) the state, and can also send, cancel and acknowledge
    /// [durable messages](crate::messages). Add the messages to the returned [`Commit`], and then await it.
    ///
    /// The state is serialized when you call this method. A commit costs one database statement, which is shared with the other children of
    /// this node.
    ///
    /// # Errors
    /// Awaiting the commit returns the errors of `save`, and [`SaveError::Message`] if a message is invalid or a limit is exceeded.
    ///
    /// Once you have added anything to a commit, other saves fail with [`SaveError::NotLoaded`] until that commit has succeeded or the run
    /// has loaded its state again. This keeps a later save from storing the state without its messages. So if a commit fails, return the
    /// error from the run.
    ///
    /// # Example
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Credit { cents: u64 }
    /// # impl haulout::Request for Credit { const NAME: &'static str = "credit"; type Reply = (); }
    /// async fn pay(ctx: &haulout::ChildContext, balance: &mut u64, cents: u64) -> Result<(), haulout::SaveError> {
    ///     *balance -= cents;
    ///     ctx.commit(balance).send(&ctx.child("bob"), Credit { cents }).await
    /// }
    /// ```
    #[doc(alias = "outbox", alias = "transaction")]
    pub fn commit<S: Serialize + ?Sized>(&self, state: &S) -> Commit {
        Commit::new(self, self.encode(state).map(Some))
    }

    /// Like [`commit`](Self::commit), but takes a state that [`encode`](Self::encode) has serialized.
    ///
    /// `None` deletes the saved state and cancels all the child's alarms, including any alarms that this commit sets.
    ///
    /// # Example
    /// ```
    /// async fn expire(ctx: &haulout::ChildContext, alarm: haulout::messages::Delivery) -> Result<(), haulout::SaveError> {
    ///     ctx.commit_encoded(None).done(alarm).await
    /// }
    /// ```
    pub fn commit_encoded(&self, state: Option<EncodedState>) -> Commit {
        Commit::new(self, Ok(state))
    }

    /// Like [`commit`](Self::commit), but leaves the saved state as it is, so that a large state is not written again. If you add nothing
    /// to the commit, it costs no database statement.
    ///
    /// Make sure that the child has saved a state before you set an alarm in such a commit. A child's alarms are cancelled by deleting its
    /// saved state, and without a saved state, that cancellation may not happen in the right order.
    ///
    /// # Example
    /// ```
    /// async fn ignore(ctx: &haulout::ChildContext, message: haulout::messages::Delivery) -> Result<(), haulout::SaveError> {
    ///     ctx.commit_unchanged().done(message).await
    /// }
    /// ```
    pub fn commit_unchanged(&self) -> Commit {
        let parts = self.check_save().map(|generation| Parts { generation, ..Parts::default() });
        Commit { ctx: self.clone(), is_open: false, parts }
    }

    /// Returns the current time by the store's clock. That clock alone decides when a message is due, so compute due times from this value.
    ///
    /// This method costs no database statement. The result is accurate to one round trip to the store. If the store's clock is set forward
    /// or back, the result follows within about a second.
    ///
    /// This method returns the time of this machine, unless the scope has [durable messages](crate::ScopeBuilder::durable_messages), or a
    /// store and [periodic jobs](crate::ScopeBuilder::periodic). With only the latter, a change of the store's clock takes up to 5 s to
    /// show. The method may also return the time of this machine until the run has loaded its state.
    ///
    /// # Example
    /// ```
    /// # fn example(ctx: haulout::ChildContext) {
    /// let in_an_hour = ctx.now() + std::time::Duration::from_hours(1);
    /// # }
    /// ```
    pub fn now(&self) -> SystemTime {
        let of_store = self.store_use().and_then(|store| store.now());
        to_system_time(of_store.unwrap_or_else(|| wall_ms().saturating_mul(1_000)))
    }
}

/// A transaction that has not started, from [`ChildContext::commit`]. Await it, which also reports an error of any step.
///
/// It takes up to 10,000 messages, alarms and cancellations, and 16 MiB of them.
#[must_use = "nothing happens until it is awaited"]
pub struct Commit {
    ctx: ChildContext,
    /// Whether it is the open commit of the mailbox.
    is_open: bool,
    parts: Result<Parts, SaveError>,
}

#[derive(Default)]
struct Parts {
    generation: Generation,
    state: Option<Bytes>,
    state_change: StateChange,
    changes: Changes,
    alarms: OrdMap<Arc<str>, Outgoing>,
    count: usize,
    bytes: usize,
}

impl Parts {
    fn count(&mut self, bytes: usize) -> Result<(), MessageError> {
        self.count += 1;
        self.bytes += bytes;
        if self.count > COMMIT_MESSAGES_MAX || self.bytes > COMMIT_BYTES_MAX {
            return Err(MessageError::TooMany);
        }
        Ok(())
    }
}

impl Commit {
    fn new(ctx: &ChildContext, state: Result<Option<EncodedState>, SaveError>) -> Self {
        let parts = |generation| {
            let state = state?.map(|EncodedState(bytes)| bytes);
            let state_change = if state.is_some() { StateChange::Save } else { StateChange::Delete };
            Ok(Parts { generation, state, state_change, ..Parts::default() })
        };
        Commit { ctx: ctx.clone(), is_open: false, parts: ctx.check_save().and_then(parts) }
    }

    /// Sends a child of this scope a message of up to 64 KiB. If the handle is [on demand](ChildContext::on_demand), the message starts
    /// the child. Otherwise it waits until a child with that id runs.
    pub fn send<R: Request>(self, to: &ChildRef, request: R) -> Self {
        self.push_with(|| Message::to(to, request))
    }

    /// Like [`send`](Self::send), but the message is not delivered before `due`. It can't be cancelled. A time outside the years 1970 to
    /// 9999 is clamped to that range.
    #[doc(alias = "schedule", alias = "delay")]
    pub fn send_at<R: Request>(self, to: &ChildRef, due: SystemTime, request: R) -> Self {
        self.push_with(|| Ok(Message::to(to, request)?.at(due)))
    }

    /// Sends this child a message at `due`, or at once if that has passed. It replaces an alarm with the same name, of 1 to 255 bytes. If
    /// the child is on demand, the alarm starts it. A time outside the years 1970 to 9999 is clamped to that range.
    #[doc(alias = "reminder", alias = "timer", alias = "cron")]
    pub fn alarm<R: Request>(self, name: &str, due: SystemTime, request: R) -> Self {
        self.push_with(|| Message::alarm(name, due, request))
    }

    /// Cancels the alarm with this name, if there is one. The inbox does not return it afterwards, even if it is already due.
    pub fn cancel_alarm(self, name: &str) -> Self {
        self.change(|parts, _| {
            parts.alarms.remove(name);
            if let Ok(name) = checked(name) {
                parts.changes.cancels.insert(name);
            }
            Ok(parts.count(0)?)
        })
    }

    /// Acknowledges a message, which deletes it.
    #[doc(alias = "ack")]
    pub fn done(self, delivery: Delivery) -> Self {
        self.change(|parts, ctx| {
            let store = ctx.store_use().ok_or(SaveError::NotLoaded)?;
            let id = delivery.into_id(store, parts.generation).ok_or(SaveError::NotLoaded)?;
            parts.changes.done.insert(id);
            Ok(())
        })
    }

    /// Adds a message or an alarm that is already serialized.
    pub fn push(self, message: Message) -> Self {
        self.push_with(|| Ok(message))
    }

    /// Sets what it does to the tables of an actor.
    pub(crate) fn with_rows(self, rows: Arc<RowChanges>) -> Self {
        self.change(|parts, _| {
            parts.changes.rows = Some(rows);
            Ok(())
        })
    }

    /// Stores a row of a task, or removes it with `None`.
    pub(crate) fn with_task_row(self, key: &RowKey, row: Option<Row>) -> Self {
        self.change(|parts, ctx| {
            parts.count(row.as_ref().map_or(0, Row::size))?;
            parts.changes.cancels.insert(key.stored_name());
            if let Some(row) = row {
                parts.alarms.insert(key.stored_name(), row.into_outgoing(ChildKey::new(ctx.id().clone())));
            }
            Ok(())
        })
    }

    fn push_with(self, message: impl FnOnce() -> Result<Message, MessageError>) -> Self {
        self.change(|parts, ctx| {
            let message = message()?;
            parts.count(message.size())?;
            let message = message.sent_by(&ctx.target())?;
            match message.content.alarm.clone() {
                Some(name) => {
                    parts.changes.cancels.insert(name.clone());
                    parts.alarms.insert(name, message);
                }
                None => parts.changes.sends.push(message),
            }
            Ok(())
        })
    }

    /// The commit is opened even if it has already failed, so that no later save stores the state without its messages (A5).
    fn change(self, change: impl FnOnce(&mut Parts, &ChildContext) -> Result<(), SaveError>) -> Self {
        let Commit { ctx, is_open, parts } = self;
        let opened = if is_open { Ok(()) } else { open_commit(&ctx) };
        let parts = parts.and_then(|mut parts| {
            opened?;
            change(&mut parts, &ctx)?;
            Ok(parts)
        });
        Commit { ctx, is_open: true, parts }
    }
}

/// Makes the other saves of a run fail until its commit has succeeded, or it has loaded again.
fn open_commit(ctx: &ChildContext) -> Result<(), SaveError> {
    let Some(store) = ctx.store_use() else { return Ok(()) };
    match store.with_mailbox(Mailbox::open_commit) {
        Some(opened) => opened,
        None => {
            store.forget_load();
            Err(MessageError::Disabled.into())
        }
    }
}

/// What an awaited commit writes.
struct Save {
    state: Option<Bytes>,
    commit: Option<Box<OpenCommit>>,
}

/// Tells the mailbox that its open commit is awaited, if this is one. Returns `None` if there is nothing to write.
fn begin_save(ctx: &ChildContext, is_open: bool, parts: Parts) -> Option<Save> {
    let Parts { generation, state, state_change, mut changes, alarms, .. } = parts;
    let store = match ctx.store_use() {
        Some(store) if is_open => store,
        _ if state_change == StateChange::Keep => return None,
        _ => return Some(Save { state, commit: None }),
    };
    if state_change != StateChange::Delete {
        changes.sends.extend(alarms.into_values());
    } else if changes.delete_keys() {
        // Messages that the erased actor sends to itself would create it again (O11).
        changes.sends.retain(|send| send.to.id() != ctx.id());
    }
    store.with_mailbox(|mailbox| mailbox.await_commit(generation, &changes, state_change));
    let commit = Box::new(OpenCommit { generation, changes, state_change });
    Some(Save { state, commit: Some(commit) })
}

impl IntoFuture for Commit {
    type Output = Result<(), SaveError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Commit { ctx, is_open, parts } = self;
        let save = parts.map(|parts| begin_save(&ctx, is_open, parts));
        Box::pin(async move {
            let Some(Save { state, commit }) = save? else { return Ok(()) };
            ctx.replace_saved(state, commit).await
        })
    }
}

impl fmt::Debug for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Commit").field("of", self.ctx.id()).finish_non_exhaustive()
    }
}
