//! Reads from the store what a run needs of its tasks: all of them when it starts, and a large input before it is used.
//!
//! Reads that are wanted at the same time share a statement, as when many actors start after a crash. A read that fails is repeated until
//! it works, so trouble of the store costs no task an attempt.
//!
//! A run lists its rows after its load, when no other run can change them any more. Its handlers do not wait for the listing.
//!
//! A shared statement reads up to 32 rows for each of 128 actors. An actor with more rows reads them in pages of 8,000, and skips the
//! inputs. Each page waits for its own permit, so a backlog delays another actor by one page.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};

use crate::for_actors::BoxCall;
use crate::for_actors::task_rows::{
    ACTORS_PER_LISTING_MAX, INPUTS_PER_READ_MAX, InputKey, LeftOut, StoredTasks, TaskPages,
};
use crate::messages::PendingMessages;
use crate::{BoxError, ChildContext, ChildId, StoreError};

/// How many statements of each sort are in flight. It leaves connections to loads and commits.
const STATEMENTS_MAX: usize = 2;
/// The wait before a read is repeated, after the store has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reads of one kind of actor on a node.
pub(in crate::actor) struct Listings {
    /// Reads the tasks of many actors at once. Each actor gets its tasks, or `None` if they are too many for a shared statement.
    small: SharedReads<ChildId, Option<StoredTasks>>,
    /// Limits the reads of those other actors. A permit is for one page, so that an actor with a huge backlog does not hold up the next.
    pages: Semaphore,
    inputs: SharedReads<InputKey, Option<Bytes>>,
}

impl Listings {
    pub(in crate::actor) fn new() -> Self {
        Listings {
            small: SharedReads::new(ACTORS_PER_LISTING_MAX, |messages, actors| {
                Box::pin(async move { messages.tasks_of_each(&actors).await })
            }),
            pages: Semaphore::new(STATEMENTS_MAX),
            inputs: SharedReads::new(INPUTS_PER_READ_MAX, |messages, keys| {
                Box::pin(async move { messages.inputs(&keys).await })
            }),
        }
    }

    /// Returns the stored tasks of a run that has loaded, and the names among which it has left out tasks that are not needed until this
    /// time. The large inputs of the tasks may be missing.
    pub(super) async fn read(&self, child: &ChildContext, needed_until: u64) -> (StoredTasks, Option<LeftOut>) {
        if let Some(tasks) = self.small.read(child, || child.id().clone()).await {
            return (tasks, None);
        }
        let pages = self.read_pages(child, TaskPages::needed_until(child.id(), needed_until)).await;
        (pages.tasks, pages.left_out)
    }

    /// Returns all stored tasks with these names.
    pub(super) async fn read_left_out(&self, child: &ChildContext, names: LeftOut) -> StoredTasks {
        self.read_pages(child, TaskPages::all_in(names)).await.tasks
    }

    async fn read_pages(&self, child: &ChildContext, mut pages: TaskPages) -> TaskPages {
        while !pages.is_complete() {
            if self.read_page(child, &mut pages).await.is_err() {
                child.sleep(RETRY_PAUSE).await;
            }
        }
        pages
    }

    async fn read_page(&self, child: &ChildContext, pages: &mut TaskPages) -> Result<(), BoxError> {
        let messages = child.pending_messages().await?;
        let _permit = self.pages.acquire().await;
        Ok(pages.read_next(&messages).await?)
    }

    /// Returns a task's input, or `None` if the store lacks it.
    pub(super) async fn read_input(&self, child: &ChildContext, key: InputKey) -> Option<Bytes> {
        self.inputs.read(child, || key.clone()).await
    }
}

/// Reads the values of some keys in one statement, and returns them in that order.
type Statement<K, V> = fn(PendingMessages, Vec<K>) -> BoxCall<Result<Vec<V>, StoreError>>;

/// Batches reads without a background task. Each reader queues its key and waits for its value or for a permit. With a permit, it reads the
/// keys that have waited longest, and passes the values to their readers.
struct SharedReads<K, V> {
    waiting: Mutex<VecDeque<(K, oneshot::Sender<V>)>>,
    permits: Semaphore,
    keys_max: usize,
    statement: Statement<K, V>,
}

impl<K, V> SharedReads<K, V> {
    fn new(keys_max: usize, statement: Statement<K, V>) -> Self {
        SharedReads { waiting: Mutex::default(), permits: Semaphore::new(STATEMENTS_MAX), keys_max, statement }
    }

    async fn read(&self, child: &ChildContext, key: impl Fn() -> K) -> V {
        loop {
            if let Ok(value) = self.try_read(child, key()).await {
                return value;
            }
            child.sleep(RETRY_PAUSE).await;
        }
    }

    /// Reads one key. If a statement fails, or the reader that makes it is dropped, all reads that share it fail.
    async fn try_read(&self, child: &ChildContext, key: K) -> Result<V, BoxError> {
        let (reader, mut result) = oneshot::channel();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push_back((key, reader));
        loop {
            let permit = tokio::select! {
                biased;
                result = &mut result => return Ok(result?),
                permit = self.permits.acquire() => permit,
            };
            let has_read = self.read_waiting(child).await?;
            drop(permit);
            // Another reader has taken this key, so only its answer is left to wait for.
            if !has_read {
                return Ok(result.await?);
            }
        }
    }

    /// Takes the reads that have waited longest and still do, as many as one statement serves.
    fn take_waiting(&self) -> (Vec<K>, Vec<oneshot::Sender<V>>) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let mut keys = Vec::new();
        let mut readers = Vec::new();
        while keys.len() < self.keys_max
            && let Some((key, reader)) = waiting.pop_front()
        {
            if !reader.is_closed() {
                keys.push(key);
                readers.push(reader);
            }
        }
        (keys, readers)
    }

    /// Returns `false` if nothing waits, because other statements are reading for all.
    async fn read_waiting(&self, child: &ChildContext) -> Result<bool, BoxError> {
        if self.waiting.lock().unwrap_or_else(PoisonError::into_inner).is_empty() {
            return Ok(false);
        }
        let messages = child.pending_messages().await?;
        let (keys, readers) = self.take_waiting();
        if keys.is_empty() {
            return Ok(false);
        }
        for (reader, value) in readers.into_iter().zip((self.statement)(messages, keys).await?) {
            _ = reader.send(value);
        }
        Ok(true)
    }
}
