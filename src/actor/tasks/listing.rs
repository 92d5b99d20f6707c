//! Reads the stored tasks of actors that start. Those that start together, as after a crash, share statements.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use crate::for_actors::task_rows::{ACTORS_PER_LISTING_MAX, StoredTasks};
use crate::messages::PendingMessages;
use crate::{BoxError, ChildContext, ChildId};

/// How many shared statements are in flight, and how many of actors with many tasks. It leaves connections to loads and commits.
const SHARED_MAX: usize = 2;
const LARGE_MAX: usize = 2;
/// The wait before the stored tasks are read again, after the store has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Gets the tasks of an actor, or `None` if they are too many for a shared statement.
type Reader = oneshot::Sender<Option<StoredTasks>>;

/// The listings of one kind of actor on a node.
pub(in crate::actor) struct Listings {
    waiting: Mutex<VecDeque<(ChildId, Reader)>>,
    shared: Semaphore,
    large: Semaphore,
}

impl Listings {
    pub(in crate::actor) fn new() -> Self {
        Listings { waiting: Mutex::default(), shared: Semaphore::new(SHARED_MAX), large: Semaphore::new(LARGE_MAX) }
    }

    /// Returns the stored tasks of a run that has loaded, and tries until that works.
    pub(super) async fn read(&self, child: &ChildContext) -> StoredTasks {
        loop {
            if let Ok(tasks) = self.try_read(child).await {
                return tasks;
            }
            child.sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_read(&self, child: &ChildContext) -> Result<StoredTasks, BoxError> {
        let messages = child.pending_messages().await?;
        let (reader, mut result) = oneshot::channel();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push_back((child.id().clone(), reader));

        // The run that gets a turn reads for those that have waited longest. If its read fails or is dropped, so do theirs.
        let shared = loop {
            let turn = tokio::select! {
                biased;
                result = &mut result => break result?,
                turn = self.shared.acquire() => turn,
            };
            let has_read = self.read_waiting(&messages).await?;
            drop(turn);
            if !has_read {
                break result.await?;
            }
        };
        if let Some(tasks) = shared {
            return Ok(tasks);
        }

        let _turn = self.large.acquire().await;
        Ok(messages.tasks_of(child.id()).await?)
    }

    /// Takes the actors that have waited longest and still do, as many as one statement reads for.
    fn take_waiting(&self) -> (Vec<ChildId>, Vec<Reader>) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let mut actors = Vec::new();
        let mut readers = Vec::new();
        while actors.len() < ACTORS_PER_LISTING_MAX
            && let Some((actor, reader)) = waiting.pop_front()
        {
            if !reader.is_closed() {
                actors.push(actor);
                readers.push(reader);
            }
        }
        (actors, readers)
    }

    /// Returns `false` if no actor waits, because other statements are reading for all.
    async fn read_waiting(&self, messages: &PendingMessages) -> Result<bool, BoxError> {
        let (actors, readers) = self.take_waiting();
        if actors.is_empty() {
            return Ok(false);
        }
        for (reader, tasks) in readers.into_iter().zip(messages.tasks_of_each(&actors).await?) {
            _ = reader.send(tasks);
        }
        Ok(true)
    }
}
