//! Commits the results of handlers in batches, while later handlers run (H3 to H7).

use std::collections::VecDeque;
use std::future::{IntoFuture, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll};

use super::confirmation::{Confirmation, Confirmer};
use super::effects::Effects;
use super::streams::Subscribers;
use crate::messages::{Commit, EncodedState};
use crate::{ChildContext, SaveError};

/// H7: the most handlers in one batch. Their replies wait in memory.
const HANDLERS_MAX: usize = 1_024;

/// The state after a handler, and whether that has changed it.
pub(super) type Write = (Option<EncodedState>, bool);

/// The results of the handlers that share a commit.
struct Batch {
    /// The state after the last of them, or `None` if the actor then has none.
    state: Option<EncodedState>,
    is_changed: bool,
    effects: Effects,
    handlers: usize,
    confirmer: Confirmer,
    commit: Option<<Commit as IntoFuture>::IntoFuture>,
}

/// The batches that are not committed yet. Only the first can be under way.
pub(super) struct Commits {
    ctx: ChildContext,
    batches: VecDeque<Batch>,
    subscribers: Subscribers,
}

impl Commits {
    pub(super) fn new(ctx: ChildContext) -> Self {
        Commits { ctx, batches: VecDeque::new(), subscribers: Subscribers::default() }
    }

    /// Adds the result of a handler.
    pub(super) fn push(&mut self, (state, is_changed): Write, effects: Effects) {
        match self.batches.back_mut() {
            None if !is_changed && !effects.need_commit() => {
                effects.after_commit.into_iter().for_each(|act| act(&mut self.subscribers));
            }
            Some(last) if last.commit.is_none() && last.handlers < HANDLERS_MAX && last.effects.can_take(&effects) => {
                (last.state, last.is_changed, last.handlers) =
                    (state, last.is_changed || is_changed, last.handlers + 1);
                last.effects.append(effects);
            }
            _ => {
                let confirmer = Confirmer::new();
                self.batches.push_back(Batch { state, is_changed, effects, handlers: 1, confirmer, commit: None });
            }
        }
    }

    /// Returns the confirmation of all handlers so far.
    pub(super) fn confirmation(&self) -> Confirmation {
        self.batches.back().map(|last| last.confirmer.confirmation()).unwrap_or_default()
    }

    /// Whether a handler has cancelled or replaced an alarm, which the inbox can't know yet.
    pub(super) fn cancels(&self, alarm: &str) -> bool {
        self.batches.iter().any(|batch| batch.effects.cancel(alarm))
    }

    /// Awaits `work`, and commits meanwhile. A commit begins only when `work` has to wait, so that queued requests share it.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, SaveError> {
        let mut work = pin!(work);
        poll_fn(|cx| {
            if self.batches.front().is_some_and(|first| first.commit.is_some()) {
                self.advance(cx)?;
            }
            let result = work.as_mut().poll(cx);
            if result.is_pending() {
                self.advance(cx)?;
            }
            result.map(Ok)
        })
        .await
    }

    /// Commits until at most this many batches are left.
    pub(super) async fn reduce_to(&mut self, batches: usize) -> Result<(), SaveError> {
        poll_fn(|cx| {
            if self.batches.len() > batches {
                self.advance(cx)?;
            }
            if self.batches.len() > batches { Poll::Pending } else { Poll::Ready(Ok(())) }
        })
        .await
    }

    /// Releases what waits for committed batches, and begins the next commit.
    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), SaveError> {
        while let Some(Batch { state, is_changed, effects, confirmer, commit, .. }) = self.batches.front_mut() {
            if commit.is_none() && (*is_changed || effects.need_commit()) {
                *commit = Some(effects.add_to(self.ctx.commit_encoded(state.take())).into_future());
            }
            if let Some(commit) = commit
                && commit.as_mut().poll(cx)?.is_pending()
            {
                break;
            }
            confirmer.confirm();
            effects.after_commit.drain(..).for_each(|act| act(&mut self.subscribers));
            self.batches.pop_front();
        }
        Ok(())
    }
}
