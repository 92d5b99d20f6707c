//! Sends that nobody waits for. Their number is bounded, and their failures are counted and logged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::warn;

use super::child_ref::{Asked, Held};
use crate::error::{CallError, Undelivered};
use crate::proto::Time;
use crate::proto::rpc::{REQUESTS_MAX, Target, WAITING_BYTES_MAX};

/// How often failures are logged, at most.
const WARN_INTERVAL: Duration = Duration::from_secs(1);

/// The detached sends of a node or client.
#[derive(Default)]
pub(super) struct Detached {
    /// How many are under way to each child, and their bytes.
    pending: Mutex<BTreeMap<Target, (usize, usize)>>,
    pub(super) failed: AtomicU64,
    warned: Mutex<Option<Time>>,
}

impl Detached {
    fn pending(&self) -> MutexGuard<'_, BTreeMap<Target, (usize, usize)>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The room that one send takes, until it is dropped.
struct Room {
    held: Arc<Held>,
    bytes: usize,
}

impl Room {
    fn take(held: Arc<Held>, bytes: usize) -> Result<Room, Undelivered> {
        let mut pending = held.access.exchange.detached.pending();
        let (count, total) = pending.entry(held.to.clone()).or_default();
        if *count >= REQUESTS_MAX || *total >= WAITING_BYTES_MAX {
            return Err(Undelivered::InboxFull);
        }
        (*count, *total) = (*count + 1, *total + bytes);
        drop(pending);
        Ok(Room { held, bytes })
    }

    fn report(&self, error: &CallError) {
        let exchange = &self.held.access.exchange;
        let failed = exchange.detached.failed.fetch_add(1, Ordering::Relaxed) + 1;
        let now = exchange.clock.now();
        let mut warned = exchange.detached.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.is_none_or(|warned| now.since(warned) >= WARN_INTERVAL) {
            *warned = Some(now);
            drop(warned);
            warn!(child = %self.held.to.id(), %error, failed, "a detached send has failed; see the error");
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut pending = self.held.access.exchange.detached.pending();
        match pending.get_mut(&self.held.to) {
            Some((count, total)) if *count > 1 => (*count, *total) = (*count - 1, *total - self.bytes),
            _ => drop(pending.remove(&self.held.to)),
        }
    }
}

/// Queues a request now, so that it keeps its place in the order, and leaves the waiting to a task.
pub(super) fn send(asked: Asked) -> Result<(), CallError> {
    let bytes = asked.request.as_ref().map_or(0, |request| request.body.len());
    let room = Room::take(asked.held.clone()?, bytes)?;
    let mut call = asked.start()?;
    if let Some(ended) = call.try_finish() {
        return ended.map(drop);
    }
    room.held.access.exchange.user.clone().spawn(async move {
        if let Err(error) = call.finish().await {
            room.report(&error);
        }
    });
    Ok(())
}
