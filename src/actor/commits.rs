//! Commits the results of handlers in batches, while later handlers run (H3 to H8).

use std::collections::VecDeque;
use std::future::{IntoFuture, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use super::actor_type::ActorType;
use super::checks::{Checked, UNDONE_WITH_EARLIER, Unchecked};
use super::confirmation::{Confirmation, Confirmer};
use super::effects::Effects;
use super::state::{Snapshot, Write};
use super::streams::Subscribers;
use super::tables::Tables;
use super::tasks::{TaskRequest, TaskStep, TaskTable};
use crate::for_actors::store_only;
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
    /// The handlers after those, if a state of theirs has to be checked first.
    unchecked: Option<Box<Unchecked>>,
    actor: &'static ActorType,
    /// The state to which the actor has to return, because a check has failed.
    rewind: Option<Snapshot>,
    subscribers: Subscribers,
    tables: Arc<Tables>,
    /// `None` unless the actor has types of task, or was asked about tasks. It is here because its rows are committed while a handler
    /// awaits (K9).
    pub(super) tasks: Option<Box<TaskTable>>,
    /// Whether the last handler was that of a task, so that a request goes next.
    is_requests_turn: bool,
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
            actor,
            rewind: None,
            subscribers,
            tables,
            tasks: None,
            is_requests_turn: false,
        }
    }

    /// Adds the result of a handler.
    pub(super) fn push(&mut self, write: Write, effects: Effects) {
        store_only!();
        if self.unchecked.as_ref().is_some_and(|unchecked| !unchecked.can_take(&effects)) {
            self.check_states();
        }
        if self.rewind.is_some() {
            self.push_checked(Write::Keep, effects.undo(UNDONE_WITH_EARLIER), 1);
        } else if self.unchecked.is_some() || matches!(write, Write::Unchecked(..)) {
            self.unchecked.get_or_insert_with(|| Box::new(Unchecked::new())).push(write, effects);
        } else {
            self.push_checked(write, effects, 1);
        }
    }

    fn push_checked(&mut self, write: Write, effects: Effects, handlers: usize) {
        let is_changed = !matches!(write, Write::Keep);
        match self.batches.back_mut() {
            None if !is_changed && !effects.need_commit() => {
                for act in effects.after_commit {
                    act(&mut self.subscribers, None);
                }
            }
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

    /// Checks the states that have waited for that (H8). If one can't be loaded, [`take_rewind`](Self::take_rewind) has to follow.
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

    /// Whether a handler has cancelled or replaced an alarm, or erased a message, which the inbox can't know yet. It knows once the commit
    /// has begun, and may return the new alarm of that name before the commit is seen to end here.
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
    /// If there are both, they take turns. An outcome often starts the next task, so outcomes may never run out.
    pub(super) async fn next(&mut self, inbox: &mut Inbox) -> Result<Next, SaveError> {
        let mut request = pin!(inbox.next());
        if std::mem::take(&mut self.is_requests_turn)
            && let Poll::Ready(received) = poll_fn(|cx| Poll::Ready(request.as_mut().poll(cx))).await
        {
            // An actor that has to stop first handles the outcomes that it has.
            let step = if received.is_none() { self.next_task_step() } else { None };
            return Ok(step.unwrap_or(Next::Request(received)));
        }
        if let Some(step) = self.next_task_step() {
            return Ok(step);
        }
        poll_fn(|cx| match self.poll_during(cx, request.as_mut()) {
            Poll::Pending if self.has_nothing_to_do() => Poll::Ready(Ok(Next::Nothing)),
            Poll::Pending => match self.next_task_step() {
                Some(step) => Poll::Ready(Ok(step)),
                None => Poll::Pending,
            },
            ready => ready.map_ok(Next::Request),
        })
        .await
    }

    fn has_nothing_to_do(&self) -> bool {
        let is_committed = self.batches.is_empty() && self.unchecked.is_none() && self.rewind.is_none();
        let has_no_tasks = self.tasks.as_ref().is_none_or(|tasks| tasks.started_if_unused().is_some());
        is_committed && has_no_tasks && self.subscribers.is_unused()
    }

    fn next_task_step(&mut self) -> Option<Next> {
        let step = self.tasks.as_mut()?.next_step()?;
        self.is_requests_turn = true;
        Some(Next::Task(step))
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

    /// Awaits a handler, and commits meanwhile. It is dropped if the state that it has begun with is undone.
    pub(super) async fn during_handler<T>(
        &mut self,
        handler: impl Future<Output = Result<T, String>>,
    ) -> Result<Result<T, String>, BoxError> {
        let mut handler = pin!(handler);
        poll_fn(|cx| {
            let poll = self.poll_reading(cx, handler.as_mut());
            if poll.is_pending() {
                self.note_waiting_handler(cx);
            }
            match poll {
                Poll::Pending | Poll::Ready(Ok(_)) if self.rewind.is_some() => {
                    Poll::Ready(Ok(Err(UNDONE_WITH_EARLIER.into())))
                }
                poll => poll,
            }
        })
        .await
    }

    /// Lets attempts be prepared with the state before the handler. Their commits have to follow that state's, so it is checked first.
    fn note_waiting_handler(&mut self, cx: &mut Context<'_>) {
        store_only!();
        if !self.tasks.as_ref().is_some_and(|tasks| tasks.is_held_up_by_handler()) {
            return;
        }
        self.check_states();
        if let Some(tasks) = self.tasks.as_mut().filter(|_| self.rewind.is_none()) {
            tasks.note_waiting_handler();
            // The queues have to show a panic.
            cx.waker().wake_by_ref();
        }
    }

    /// Awaits a read that no handler makes, and commits meanwhile.
    pub(super) async fn during<T>(&mut self, read: impl Future<Output = T>) -> Result<T, BoxError> {
        let mut read = pin!(read);
        poll_fn(|cx| self.poll_reading(cx, read.as_mut())).await
    }

    /// A read that has failed ends the run, even if the handler has stopped waiting for it (W5).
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

    /// No handler that changes tasks or their limits is unchecked, so their rows may go ahead of those that are.
    pub(super) fn push_of_tasks(&mut self, to_commit: Vec<Effects>) {
        for effects in to_commit {
            self.push_checked(Write::Keep, effects, 1);
        }
    }

    fn take_notes(&mut self, cx: &mut Context<'_>) {
        store_only!();
        for taken in 1..=NOTES_MAX {
            let Some(tasks) = &mut self.tasks else { return };
            let Poll::Ready(to_commit) = tasks.poll_note(cx, &mut self.subscribers) else { break };
            self.push_of_tasks(to_commit);
            if taken == NOTES_MAX {
                cx.waker().wake_by_ref();
            }
        }
        if let Some(tasks) = &mut self.tasks {
            let to_commit = tasks.advance(cx);
            self.push_of_tasks(to_commit);
        }
    }

    fn poll_during<F: Future>(
        &mut self,
        cx: &mut Context<'_>,
        work: Pin<&mut F>,
    ) -> Poll<Result<F::Output, SaveError>> {
        self.take_notes(cx);
        if self.batches.front().is_some_and(|first| first.commit.is_some()) {
            self.advance(cx)?;
        }
        let result = work.poll(cx);
        if result.is_pending() {
            self.advance(cx)?;
        }
        result.map(Ok)
    }

    /// Commits until at most this many batches are left.
    pub(super) async fn reduce_to(&mut self, batches: usize) -> Result<(), SaveError> {
        let is_over = |commits: &Commits| commits.batches.len() + usize::from(commits.unchecked.is_some()) > batches;
        poll_fn(|cx| {
            if is_over(self) {
                self.advance(cx)?;
            }
            if is_over(self) { Poll::Pending } else { Poll::Ready(Ok(())) }
        })
        .await
    }

    /// Releases what waits for committed batches, and begins the next commit.
    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), SaveError> {
        store_only!();
        loop {
            if self.batches.front().is_none_or(|first| first.commit.is_none()) {
                self.check_states();
            }

            let Some(Batch { write, effects, confirmer, commit, .. }) = self.batches.front_mut() else { return Ok(()) };
            if commit.is_none() {
                let begun = match std::mem::take(write) {
                    Write::Keep if effects.need_commit() => Some(self.child.commit_unchanged()),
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
            for act in effects.after_commit.drain(..) {
                act(&mut self.subscribers, None);
            }
            self.batches.pop_front();
            if self.batches.is_empty() {
                // An actor with tasks or subscribers is not parked, and would keep the buffer while it is idle.
                self.batches = VecDeque::new();
            }
        }
    }
}
