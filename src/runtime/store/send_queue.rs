//! Batches the messages from outside that one node sends to a scope, so that thousands of senders leave connections to the commits.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::saved_states::unexpected_answer;
use super::{Request, ScopeName, Store, thread_ended};
use crate::error::StoreError;
use crate::proto::store::outside_messages::{Admission, OutsideRow, Sent};
use crate::proto::store::{Answer, Operation};
use crate::runtime::sync::lock;

/// The most messages in one statement, and the size of their bodies at which it ends.
const BATCH_MAX: usize = 256;
const BYTES_TARGET: usize = 1 << 20;
/// Two, so that one statement is sent while the other is committed.
const STATEMENTS_MAX: usize = 2;
/// How long a statement may go without progress.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The store's time, and what became of a message.
type Outcome = Result<(u64, Sent), StoreError>;

/// The messages that wait to be sent to one scope, and the turns that limit how many statements are under way.
#[derive(Debug)]
pub(crate) struct SendQueue {
    store: Store,
    scope: Arc<ScopeName>,
    admission: Admission,
    waiting: Mutex<VecDeque<(OutsideRow, oneshot::Sender<Outcome>)>>,
    turns: Arc<Semaphore>,
}

impl SendQueue {
    pub(crate) fn new(store: Store, scope: Arc<ScopeName>, has_opted_in: bool) -> Self {
        let admission = if has_opted_in { Admission::Any } else { Admission::OptedIn };
        SendQueue {
            store,
            scope,
            admission,
            waiting: Mutex::default(),
            turns: Arc::new(Semaphore::new(STATEMENTS_MAX)),
        }
    }

    /// Makes one attempt. Each sender waits for a turn, and the one that gets it sends for all.
    pub(crate) async fn send(&self, row: OutsideRow) -> Outcome {
        let (sender, mut outcome) = oneshot::channel();
        {
            let mut waiting = lock(&self.waiting);
            // While the store is silent, those who have given up must not pile up.
            while waiting.front().is_some_and(|(_, sender)| sender.is_closed()) {
                waiting.pop_front();
            }
            waiting.push_back((row, sender));
        }

        loop {
            let turn = tokio::select! {
                biased;
                outcome = &mut outcome => return outcome.map_err(|_| thread_ended())?,
                turn = self.turns.clone().acquire_owned() => turn.map_err(|_| thread_ended())?,
            };
            let has_more = self.send_batch(turn);
            if !has_more {
                return outcome.await.map_err(|_| thread_ended())?;
            }
        }
    }

    /// Returns whether messages are left.
    fn send_batch(&self, turn: OwnedSemaphorePermit) -> bool {
        let mut waiting = lock(&self.waiting);
        let mut messages = Vec::new();
        let mut senders = Vec::new();
        let mut bytes = 0;
        while messages.len() < BATCH_MAX
            && bytes < BYTES_TARGET
            && let Some((row, sender)) = waiting.pop_front()
        {
            if !sender.is_closed() {
                bytes += row.body.len();
                messages.push(row);
                senders.push(sender);
            }
        }
        let has_more = !waiting.is_empty();
        drop(waiting);
        if messages.is_empty() {
            return has_more;
        }

        let done = Box::new(move |result: Result<Answer, StoreError>| {
            for (at, sender) in senders.into_iter().enumerate() {
                let outcome = match &result {
                    Ok(Answer::Sent { now, results }) if at < results.len() => Ok((*now, results[at])),
                    Ok(_) => Err(unexpected_answer()),
                    Err(error) => Err(error.clone()),
                };
                let _ = sender.send(outcome);
            }
            drop(turn);
        });
        let operation = Operation::Send { messages, admission: self.admission.clone() };
        self.store.submit(Request {
            scope: self.scope.clone(),
            operation,
            timeout: TIMEOUT,
            progress: Box::new(|| {}),
            done,
        });
        has_more
    }
}
