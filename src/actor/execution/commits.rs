//! Commits the results of handlers in batches, while later handlers run.
//!
//! An actor that waited for the store after each handler could serve only one request per round trip. So the next handler runs at once. One
//! commit is under way at a time, and the handlers that end meanwhile form a batch that shares the next. Replies wait for their batch, so
//! no caller sees what a crash could undo (H3 to H8).
//!
//! No background task drives the commits. The actor awaits everything through this module, which polls the commit, the check of its token
//! and the table of tasks beside it.
//!
//! - **H3** The next handler does not wait for the store. One commit is under way at a time, and the next takes everything since.
//! - **H4** Replies, errors and published items wait for their handler's commit. Calls and the items that a handler sends to its own
//!   subscriber wait only for earlier handlers, and are not undone. Commits proceed while a handler awaits.
//! - **H5** If a commit fails, the run ends, because its memory is ahead of the store. Everything that waits for the commit ends in doubt.
//!   An outage does not fail the commit of a run with tasks (T5), whose callers time out instead.
//! - **H7** A batch stays within the limits of one commit and 1,024 handlers, and ends with a delete. When the batch behind the running
//!   commit has overflowed, the actor takes no requests, so that a slow database does not fill the memory.

use std::collections::VecDeque;
use std::future::{IntoFuture, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use super::acknowledgements::Acknowledgements;
use super::actor_type::ActorType;
use super::checks::{Checked, Unchecked, undone_with_earlier};
use super::confirmation::{Confirmation, Confirmer};
use super::effects::{AfterCommit, Effects, Release};
use super::state::{Snapshot, Write};
use crate::actor::api::streams::Subscribers;
use crate::actor::tables::Tables;
use crate::actor::tasks::{TaskRequest, TaskStep, TaskTable};
use crate::for_actors::{Refusal, Side, TimeShare, store_only};
use crate::messages::{Commit, Delivery};
use crate::{BoxError, ChildContext, Inbox, Received, SaveError};

/// The most handlers in one batch (H7). Their replies wait in memory.
const HANDLERS_MAX: usize = 1_024;
/// The most notes of tasks in one poll. More could use up tokio's budget, and leave none for requests.
const NOTES_MAX: usize = 32;

/// The results of the handlers that share a commit.
struct Batch {
    /// The last change that they have made to the state.
    write: Write,
    effects: Effects,
    handlers: usize,
    confirmer: Confirmer,
    /// `None` until the commit has begun. From then on, no handler can join the batch.
    commit: Option<<Commit as IntoFuture>::IntoFuture>,
}

impl Batch {
    /// Whether this many later handlers with these effects can share its commit.
    fn can_take(&self, effects: &Effects, handlers: usize) -> bool {
        self.commit.is_none() && self.handlers + handlers <= HANDLERS_MAX && self.effects.can_take(effects)
    }
}

/// The batches that are not committed yet. Only the first can be under way.
pub(super) struct Commits {
    child: ChildContext,
    batches: VecDeque<Batch>,
    /// The handlers after those in `batches`, if one of them has left a large state that has not been read back yet.
    unchecked: Option<Box<Unchecked>>,
    /// The replies of the handlers before those in `batches` that have committed nothing.
    acknowledgements: Acknowledgements,
    actor: &'static ActorType,
    /// The state to which the actor has to return, because a check has failed.
    rewind: Option<Snapshot>,
    subscribers: Subscribers,
    tables: Arc<Tables>,
    /// `None` unless the actor has types of task, or was asked about tasks. It is here because its rows are committed while a handler
    /// awaits (K9).
    pub(super) tasks: Option<Box<TaskTable>>,
    /// Shares the actor's time between its inbox and the handlers of its tasks.
    share: TimeShare,
}

/// What an actor handles next.
pub(super) enum Next {
    /// `None` if the actor has to stop.
    Request(Option<Received>),
    Task(TaskStep),
    /// Everything is committed, and only a request can give the actor something to do.
    Nothing,
}

impl Commits {
    pub(super) fn new(child: ChildContext, actor: &'static ActorType, tables: Arc<Tables>) -> Self {
        let subscribers = Subscribers::new(child.clone());
        Commits {
            child,
            batches: VecDeque::new(),
            unchecked: None,
            acknowledgements: Acknowledgements::default(),
            actor,
            rewind: None,
            subscribers,
            tables,
            tasks: None,
            share: TimeShare::default(),
        }
    }

    /// Queues the result of a handler for a commit.
    pub(super) fn push(&mut self, write: Write, effects: Effects) {
        store_only!();
        if self.unchecked.as_ref().is_some_and(|unchecked| !unchecked.can_take(&effects)) {
            self.check_states();
        }
        // This handler has run on a state that a check has undone since. Otherwise, if any earlier handler is unchecked, this one has to
        // wait behind it, because it may have to be undone with it.
        if self.rewind.is_some() {
            self.push_checked(Write::Keep, effects.undo(undone_with_earlier()), 1);
        } else if self.unchecked.is_some() || matches!(write, Write::Unchecked(..)) {
            self.unchecked.get_or_insert_with(|| Box::new(Unchecked::new())).push(write, effects);
        } else {
            self.push_checked(write, effects, 1);
        }
    }

    /// Adds the result of this many handlers to the last batch, or begins a new one. They can no longer be undone.
    fn push_checked(&mut self, write: Write, effects: Effects, handlers: usize) {
        let is_changed = !matches!(write, Write::Keep);
        match self.batches.back_mut() {
            // There is nothing to store and no earlier commit to wait for (H6).
            None if !is_changed && !effects.need_commit() => self.release_uncommitted(effects.after_commit),
            Some(last) if last.can_take(&effects, handlers) => {
                if is_changed {
                    last.write = write;
                }
                last.handlers += handlers;
                last.effects.append(effects);
            }
            _ => {
                // Most actors have only one batch at a time, and each takes 350 bytes.
                self.batches.reserve_exact(1);
                self.batches.push_back(Batch { write, effects, handlers, confirmer: Confirmer::new(), commit: None });
            }
        }
    }

    /// Carries out the actions of handlers that have needed no commit. Their acknowledgements wait for a check instead (H10).
    fn release_uncommitted(&mut self, actions: Vec<AfterCommit>) {
        for AfterCommit { act, acknowledges_until } in actions {
            match acknowledges_until {
                Some(until) => self.acknowledgements.push(act, until, &self.child, &mut self.subscribers),
                None => act(&mut self.subscribers, Release::Confirmed),
            }
        }
    }

    /// Carries out the actions of handlers whose commit the store has accepted. That commit has also confirmed the run's token.
    fn release_committed(&mut self, actions: Vec<AfterCommit>) {
        self.acknowledgements.note_commit(&mut self.subscribers);
        for AfterCommit { act, .. } in actions {
            act(&mut self.subscribers, Release::Confirmed);
        }
    }

    /// Reads back the states that are still unchecked, and moves their handlers into a batch (H8). If one can't be loaded, the caller must
    /// restore the state from [`take_rewind`](Self::take_rewind) before the next handler.
    pub(super) fn check_states(&mut self) {
        if let Some(unchecked) = self.unchecked.take() {
            let Checked { write, effects, handlers, rewind } = unchecked.check(self.actor);
            self.rewind = rewind;
            self.push_checked(write, effects, handlers);
        }
    }

    /// Returns the state to which the actor has to return before its next handler, if handlers were undone.
    pub(super) fn take_rewind(&mut self) -> Option<Snapshot> {
        self.rewind.take()
    }

    /// Returns the confirmation of all handlers so far.
    pub(super) fn confirmation(&self) -> Confirmation {
        if let Some(unchecked) = &self.unchecked {
            unchecked.confirmation()
        } else if let Some(last) = self.batches.back() {
            last.confirmer.confirmation()
        } else {
            Confirmation::default()
        }
    }

    /// Whether a handler whose commit has not begun has cancelled or replaced this alarm, or erased this message. The inbox can't know that
    /// yet.
    ///
    /// A commit that has begun must not count. The inbox knows of it, and may return the new alarm of that name before the commit is seen
    /// to end here.
    pub(super) fn cancels(&self, delivery: &Delivery) -> bool {
        if delivery.alarm().is_none() && !delivery.id().is_own() {
            return false;
        }
        self.batches.iter().any(|batch| batch.commit.is_none() && batch.effects.cancel(delivery))
            || self.unchecked.as_ref().is_some_and(|unchecked| unchecked.cancels(delivery))
    }

    /// Whether handlers were undone, so that the state has to go back.
    pub(super) fn must_rewind(&self) -> bool {
        self.rewind.is_some()
    }

    /// Awaits a request or the outcome of a task, and commits meanwhile. A commit begins only when there is neither, so that queued
    /// requests share it.
    ///
    /// If there are both, they share the actor's time. An outcome often starts the next task, so outcomes may never run out.
    pub(super) async fn next(&mut self, inbox: &mut Inbox) -> Result<Next, SaveError> {
        // An actor without tasks is spared reading the clock.
        let has_tasks = self.tasks.is_some();
        if has_tasks {
            let now = inbox.now();
            self.share.note_ready(now);
            inbox.note_handled(now);
        }
        let next = loop {
            let found = if self.has_task_step() { self.choose(inbox).await? } else { self.wait(inbox).await? };
            if let Some(next) = found {
                break next;
            }
        };
        if has_tasks {
            let side = if let Next::Task(_) = next { Side::Background } else { Side::Requests };
            self.share.note_taken(inbox.now(), side);
        }
        Ok(next)
    }

    /// Chooses between the inbox and a waiting step of a task. Returns `None` if the caller has to look again.
    async fn choose(&mut self, inbox: &mut Inbox) -> Result<Option<Next>, SaveError> {
        if self.share.due() == Side::Requests {
            let polled = poll_fn(|cx| Poll::Ready(pin!(inbox.next()).poll(cx))).await;
            match polled {
                Poll::Ready(Some(received)) => return Ok(Some(Next::Request(Some(received)))),
                // The inbox only yields to the runtime, which must not cost the requests their turn.
                Poll::Pending if !inbox.was_empty() => {
                    let mut yielding = pin!(tokio::task::yield_now());
                    poll_fn(|cx| self.poll_during(cx, yielding.as_mut())).await?;
                    return Ok(None);
                }
                // An actor that has to stop first handles the outcomes that it has.
                Poll::Ready(None) | Poll::Pending => {}
            }
        }
        Ok(self.tasks.as_mut().and_then(|tasks| tasks.next_step()).map(Next::Task))
    }

    /// Awaits a request, and commits meanwhile. Returns `None` as soon as a task has a step to take.
    async fn wait(&mut self, inbox: &mut Inbox) -> Result<Option<Next>, SaveError> {
        let mut request = pin!(inbox.next());
        poll_fn(|cx| match self.poll_during(cx, request.as_mut()) {
            Poll::Pending if self.has_nothing_to_do() => Poll::Ready(Ok(Some(Next::Nothing))),
            Poll::Pending if self.has_task_step() => Poll::Ready(Ok(None)),
            poll => poll.map_ok(|received| Some(Next::Request(received))),
        })
        .await
    }

    /// Whether the actor can be parked without losing anything.
    fn has_nothing_to_do(&self) -> bool {
        let is_committed = self.batches.is_empty() && self.unchecked.is_none() && self.rewind.is_none();
        let has_no_tasks = self.tasks.as_ref().is_none_or(|tasks| tasks.started_if_unused().is_some());
        is_committed && self.acknowledgements.is_idle() && has_no_tasks && self.subscribers.is_unused()
    }

    fn has_task_step(&self) -> bool {
        self.tasks.as_ref().is_some_and(|tasks| tasks.has_pending())
    }

    /// Drops the work of all tasks, and adds what the next run has to know of them.
    pub(super) fn stop_tasks(&mut self) {
        store_only!();
        if let Some(tasks) = self.tasks.take() {
            self.push_of_tasks(tasks.stop());
        }
    }

    pub(super) fn handle_task_request(&mut self, request: TaskRequest) {
        if let Some(tasks) = &mut self.tasks {
            let to_commit = tasks.handle(request);
            self.push_of_tasks(to_commit);
        }
    }

    /// Awaits a handler, and commits meanwhile. The handler is dropped if the state that it has begun with is undone.
    pub(super) async fn during_handler<T>(
        &mut self,
        handler: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<Result<T, Refusal>, BoxError> {
        let mut handler = pin!(handler);
        poll_fn(|cx| {
            let poll = self.poll_reading(cx, handler.as_mut());
            if poll.is_pending() {
                self.note_waiting_handler(cx);
            }
            match poll {
                Poll::Pending | Poll::Ready(Ok(_)) if self.rewind.is_some() => {
                    Poll::Ready(Ok(Err(undone_with_earlier())))
                }
                poll => poll,
            }
        })
        .await
    }

    /// Tells the tasks that the handler awaits something, so that urgent attempts are prepared with the state before it. That state is
    /// checked first, because it must not be undone once an attempt has seen it.
    fn note_waiting_handler(&mut self, cx: &mut Context<'_>) {
        store_only!();
        if !self.tasks.as_ref().is_some_and(|tasks| tasks.is_held_up_by_handler()) {
            return;
        }
        self.check_states();
        if self.rewind.is_none()
            && let Some(tasks) = &mut self.tasks
        {
            tasks.note_waiting_handler();
            // A preparation may have panicked, which the queues report only when they are polled again.
            cx.waker().wake_by_ref();
        }
    }

    /// Awaits a read that no handler makes, and commits meanwhile.
    pub(super) async fn during<T>(&mut self, read: impl Future<Output = T>) -> Result<T, BoxError> {
        let mut read = pin!(read);
        poll_fn(|cx| self.poll_reading(cx, read.as_mut())).await
    }

    /// Like `poll_during`, for work that may read rows. A read that has failed never returns to the handler, and ends the run here instead,
    /// even if the handler has stopped waiting for it (W5).
    fn poll_reading<F: Future>(
        &mut self,
        cx: &mut Context<'_>,
        work: Pin<&mut F>,
    ) -> Poll<Result<F::Output, BoxError>> {
        let poll = self.poll_during(cx, work)?;
        match self.tables.take_failure() {
            Some(error) => Poll::Ready(Err(error.into())),
            None => poll.map(Ok),
        }
    }

    /// Queues effects of the table of tasks. They may overtake the unchecked handlers, because a handler that changes tasks or their limits
    /// is never among those.
    pub(super) fn push_of_tasks(&mut self, to_commit: Vec<Effects>) {
        for effects in to_commit {
            self.push_checked(Write::Keep, effects, 1);
        }
    }

    /// Passes the workers' notes to the table of tasks, and then lets it begin attempts.
    fn take_notes(&mut self, cx: &mut Context<'_>) {
        store_only!();
        for taken in 1..=NOTES_MAX {
            let Some(tasks) = &mut self.tasks else { return };
            let Poll::Ready(to_commit) = tasks.poll_note(cx, &mut self.subscribers) else { break };
            self.push_of_tasks(to_commit);
            // More notes may be waiting, and the channel has registered no waker.
            if taken == NOTES_MAX {
                cx.waker().wake_by_ref();
            }
        }
        if let Some(tasks) = &mut self.tasks {
            let to_commit = tasks.advance(cx);
            self.push_of_tasks(to_commit);
        }
    }

    /// Polls `work`, and drives the tasks and the commits beside it.
    fn poll_during<F: Future>(
        &mut self,
        cx: &mut Context<'_>,
        work: Pin<&mut F>,
    ) -> Poll<Result<F::Output, SaveError>> {
        self.take_notes(cx);
        // The check and the commit that are under way are polled first, so that their replies go out even if `work` is always ready.
        self.acknowledgements.poll_check(cx, &mut self.subscribers)?;
        if self.batches.front().is_some_and(|first| first.commit.is_some()) {
            self.advance(cx)?;
        }
        let result = work.poll(cx);
        // With no commit under way, one begins only when `work` has to wait. So requests that are already queued share it.
        if result.is_pending() {
            self.advance(cx)?;
        }
        result.map(Ok)
    }

    /// Waits until the actor may take another request. One batch may be under way while a second is filled. With more, the actor takes no
    /// requests, so that a slow store can't fill the memory (H7).
    pub(super) async fn make_room(&mut self) -> Result<(), SaveError> {
        self.advance_while(|commits| commits.uncommitted_batches() > 2 || commits.acknowledgements.is_full()).await
    }

    /// Waits until all handlers so far are committed.
    pub(super) async fn commit_all(&mut self) -> Result<(), SaveError> {
        self.advance_while(|commits| commits.uncommitted_batches() > 0).await
    }

    /// Waits until all handlers so far are committed, and their callers have their replies.
    pub(super) async fn finish(&mut self) -> Result<(), SaveError> {
        self.commit_all().await?;
        self.advance_while(|commits| commits.acknowledgements.is_worth_waiting_for()).await?;
        self.acknowledgements.give_up_all(&mut self.subscribers);
        Ok(())
    }

    fn uncommitted_batches(&self) -> usize {
        self.batches.len() + usize::from(self.unchecked.is_some())
    }

    async fn advance_while(&mut self, must_wait: impl Fn(&Commits) -> bool) -> Result<(), SaveError> {
        poll_fn(|cx| {
            if must_wait(self) {
                self.advance(cx)?;
            }
            if must_wait(self) { Poll::Pending } else { Poll::Ready(Ok(())) }
        })
        .await
    }

    /// Releases what the store has confirmed, and begins the next commit or check.
    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), SaveError> {
        store_only!();
        self.advance_commits(cx)?;
        // A commit that is under way would confirm the token too, but it may be large, or wait for a lock in the database.
        self.acknowledgements.advance(cx, &self.child, &mut self.subscribers)
    }

    /// Releases what waits for committed batches, and begins the next commit.
    fn advance_commits(&mut self, cx: &mut Context<'_>) -> Result<(), SaveError> {
        loop {
            // The next commit is about to begin. Unchecked handlers are checked now, as late as possible, so that they can join it.
            if self.batches.front().is_none_or(|first| first.commit.is_none()) {
                self.check_states();
            }

            let Some(Batch { write, effects, confirmer, commit, .. }) = self.batches.front_mut() else { return Ok(()) };
            if commit.is_none() {
                let begun = match std::mem::take(write) {
                    Write::Keep if effects.need_commit() => Some(self.child.commit_unchanged()),
                    // The batch has only waited for earlier commits, and has nothing to store.
                    Write::Keep => None,
                    Write::Save(state) | Write::Unchecked(state, _) => Some(self.child.commit_encoded(Some(state))),
                    Write::Delete => Some(self.child.commit_encoded(None)),
                };
                if let Some(begun) = begun {
                    *commit = Some(effects.add_to(begun).into_future());
                }
            }
            if let Some(commit) = commit
                && commit.as_mut().poll(cx)?.is_pending()
            {
                return Ok(());
            }

            confirmer.confirm();
            if !effects.rows.is_empty() {
                self.tables.confirm(effects.rows.len());
            }
            let actions = std::mem::take(&mut effects.after_commit);
            if commit.is_some() {
                self.release_committed(actions);
            } else {
                self.release_uncommitted(actions);
            }
            self.batches.pop_front();
            if self.batches.is_empty() {
                // An actor with tasks or subscribers is not parked, and would keep the buffer while it is idle.
                self.batches = VecDeque::new();
            }
        }
    }
}
