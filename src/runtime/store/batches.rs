//! Lets concurrent requests about single children or messages share their statements, outside the protocol loop.
//!
//! There is no background task. A new request sends a batch if few are under way, and the end of each batch sends the next. A caller only
//! waits for its answer, so one that gives up, or whose future is not polled, holds nobody else up. `merging` knows the operations.

mod merging;

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Request, ScopeName, Store, thread_ended};
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::store::{Answer, Operation, Scale};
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

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    /// The number of statements that are under way.
    statements: usize,
    /// The share of its limits that the next batch may use (T6).
    scale: Scale,
}

/// The requests that wait for a statement.
pub(super) struct Batches {
    queue: Mutex<Queue>,
    /// How long a statement may go without progress.
    timeout: Duration,
}

/// A statement that is under way. Dropping it sends the next one, also if the back end has ended without an answer.
struct Statement {
    batches: Arc<Batches>,
    store: Store,
}

impl Statement {
    fn rescale(&self, result: &Result<Answer, StoreError>) {
        let mut queue = lock(&self.batches.queue);
        queue.scale = queue.scale.after(result);
    }
}

impl Drop for Statement {
    fn drop(&mut self) {
        lock(&self.batches.queue).statements -= 1;
        self.batches.send_next(&self.store);
    }
}

impl Batches {
    pub(super) fn new(timeout: Duration) -> Arc<Self> {
        Arc::new(Batches { queue: Mutex::default(), timeout })
    }

    /// Returns the answer that the operation would get alone. [`Batch`] lists the operations that may be passed.
    pub(super) async fn run(
        self: &Arc<Self>,
        store: &Store,
        scope: &Arc<ScopeName>,
        operation: Operation,
    ) -> Result<Answer, StoreError> {
        // The first request of a batch is always answered, so each round brings this one closer.
        loop {
            let outcome = self.push(scope, operation.clone());
            self.send_next(store);
            let outcome = outcome.await.map_err(|_| thread_ended())?;
            if let Some(answer) = outcome? {
                return Ok(answer);
            }
        }
    }

    fn push(&self, scope: &Arc<ScopeName>, operation: Operation) -> oneshot::Receiver<Outcome> {
        let (caller, outcome) = oneshot::channel();
        let waiting = &mut lock(&self.queue).waiting;
        // While the store is silent, those who have given up must not pile up.
        while waiting.pop_front_if(|request| request.caller.is_closed()).is_some() {}
        waiting.push_back(Waiting { scope: scope.clone(), operation, caller });
        outcome
    }

    /// Sends the next batch, unless nothing waits or enough statements are under way.
    fn send_next(self: &Arc<Self>, store: &Store) {
        store_only!();
        let mut queue = lock(&self.queue);
        // Otherwise each batch would fail at once and send the next, in one deep recursion.
        if store.requests.is_closed() {
            queue.waiting.clear();
        }
        if queue.statements == STATEMENTS_MAX {
            return;
        }
        let scale = queue.scale;
        let Some((scope, batch, callers)) = take_batch(&mut queue.waiting, scale) else { return };
        queue.statements += 1;
        drop(queue);

        let statement = Statement { batches: self.clone(), store: store.clone() };
        let done = Box::new(move |result| {
            statement.rescale(&result);
            answer_callers(callers, result);
            drop(statement);
        });
        let operation = batch.into_operation();
        store.submit(Request { scope, operation, timeout: self.timeout, scale, progress: Box::new(|| {}), done });
    }
}

/// Removes the oldest request, and those that can share its statement.
fn take_batch(
    waiting: &mut VecDeque<Waiting>,
    scale: Scale,
) -> Option<(Arc<ScopeName>, Batch, Vec<oneshot::Sender<Outcome>>)> {
    let mut live = std::iter::from_fn(|| waiting.pop_front()).filter(|request| !request.caller.is_closed());
    let Waiting { scope, operation, caller } = live.next()?;
    let mut batch = Batch::new(operation);
    let mut callers = vec![caller];
    let mut skipped = Vec::new();
    while !batch.is_full(scale)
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
    Some((scope, batch, callers))
}

fn answer_callers(callers: Vec<oneshot::Sender<Outcome>>, result: Result<Answer, StoreError>) {
    match result.and_then(|answer| merging::split(answer, callers.len())) {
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
}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batches").finish_non_exhaustive()
    }
}
