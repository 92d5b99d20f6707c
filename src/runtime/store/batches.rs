//! Lets concurrent requests about single children or messages share their statements, outside the protocol loop.
//!
//! There is no background task. Each request waits for a turn, and the one that gets it sends a batch for all. The back end passes the
//! answers on, so a caller that gives up takes no other request with it. `merging` knows the operations.

mod merging;

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::{Request, ScopeName, Store, thread_ended};
use crate::error::StoreError;
use crate::proto::base::store_gate::store_only;
use crate::proto::store::{Answer, Operation};
use crate::runtime::sync::lock;
use merging::Batch;

/// Two, so that one statement is sent while the other is committed.
const STATEMENTS_MAX: usize = 2;
/// The most requests that are passed over in the search for a batch, which bounds the time under the lock.
const SKIPPED_MAX: usize = 1_024;

/// The answer to a request, or `None` if the answer to its batch had no room for it.
type Outcome = Result<Option<Answer>, StoreError>;

struct Waiting {
    scope: Arc<ScopeName>,
    operation: Operation,
    caller: oneshot::Sender<Outcome>,
}

/// The requests that wait for a statement, and the turns that limit how many statements are under way.
pub(super) struct Batches {
    waiting: Mutex<VecDeque<Waiting>>,
    turns: Arc<Semaphore>,
    /// How long a statement may go without progress.
    timeout: Duration,
}

impl Batches {
    pub(super) fn new(timeout: Duration) -> Self {
        Batches { waiting: Mutex::default(), turns: Arc::new(Semaphore::new(STATEMENTS_MAX)), timeout }
    }

    /// Returns the answer that the operation would get alone. [`Batch`] lists the operations that may be passed.
    pub(super) async fn run(
        &self,
        store: &Store,
        scope: &Arc<ScopeName>,
        operation: Operation,
    ) -> Result<Answer, StoreError> {
        // The first request of a batch is always answered, so each round brings this one closer.
        loop {
            if let Some(answer) = self.run_once(store, scope, operation.clone()).await? {
                return Ok(answer);
            }
        }
    }

    async fn run_once(&self, store: &Store, scope: &Arc<ScopeName>, operation: Operation) -> Outcome {
        let mut outcome = self.push(scope, operation);
        loop {
            let turn = tokio::select! {
                biased;
                outcome = &mut outcome => return outcome.map_err(|_| thread_ended())?,
                turn = self.turns.clone().acquire_owned() => turn.map_err(|_| thread_ended())?,
            };
            let has_more = self.send_batch(store, turn);
            if !has_more {
                return outcome.await.map_err(|_| thread_ended())?;
            }
        }
    }

    fn push(&self, scope: &Arc<ScopeName>, operation: Operation) -> oneshot::Receiver<Outcome> {
        let (caller, outcome) = oneshot::channel();
        let mut waiting = lock(&self.waiting);
        // While the store is silent, those who have given up must not pile up.
        while waiting.front().is_some_and(|request| request.caller.is_closed()) {
            waiting.pop_front();
        }
        waiting.push_back(Waiting { scope: scope.clone(), operation, caller });
        outcome
    }

    /// Sends the oldest request with those that can share its statement. Returns whether any are left.
    fn send_batch(&self, store: &Store, turn: OwnedSemaphorePermit) -> bool {
        store_only!();
        let mut waiting = lock(&self.waiting);
        let mut live = std::iter::from_fn(|| waiting.pop_front()).filter(|request| !request.caller.is_closed());
        let Some(Waiting { scope, operation, caller }) = live.next() else { return false };
        let mut batch = Batch::new(operation);
        let mut callers = vec![caller];
        let mut skipped = Vec::new();
        while !batch.is_full()
            && skipped.len() < SKIPPED_MAX
            && let Some(request) = live.next()
        {
            if request.scope.is_same_scope(&scope) && batch.try_add(&request.operation) {
                callers.push(request.caller);
            } else {
                skipped.push(request);
            }
        }
        for request in skipped.into_iter().rev() {
            waiting.push_front(request);
        }
        let has_more = !waiting.is_empty();
        drop(waiting);

        let done = Box::new(move |result: Result<Answer, StoreError>| {
            let answers = result.and_then(|answer| merging::split(answer, callers.len()));
            match answers {
                Ok(answers) => {
                    for (caller, answer) in callers.into_iter().zip(answers) {
                        _ = caller.send(Ok(answer));
                    }
                }
                Err(error) => {
                    for caller in callers {
                        _ = caller.send(Err(error.clone()));
                    }
                }
            }
            drop(turn);
        });
        let operation = batch.into_operation();
        store.submit(Request { scope, operation, timeout: self.timeout, progress: Box::new(|| {}), done });
        has_more
    }
}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batches").finish_non_exhaustive()
    }
}
