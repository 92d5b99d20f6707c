//! Bounds the number of sends that nobody waits for, and counts and logs their failures.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tracing::warn;

use crate::base::ordered::OrdMap;
use crate::error::{CallError, Undelivered};
use crate::logging::{Escaped, target};
use crate::proto::Time;
use crate::proto::rpc::{REQUESTS_MAX, Target, WAITING_BYTES_MAX};
use crate::runtime::sync::lock;

/// How often failures are logged, at most.
const WARN_INTERVAL: Duration = Duration::from_secs(1);

/// The detached sends of a node or client.
#[derive(Default)]
pub(super) struct DetachedSends {
    /// The number and total bytes of pending sends to each child.
    pending: Mutex<OrdMap<Target, (usize, usize)>>,
    failed: AtomicU64,
    warned: Mutex<Option<Time>>,
}

impl DetachedSends {
    /// Counts a send as pending, unless its child has too many.
    pub(super) fn reserve(&self, to: &Target, bytes: usize) -> Result<(), Undelivered> {
        let mut pending = lock(&self.pending);
        let (count, total) = pending.entry(to.clone()).or_default();
        if *count >= REQUESTS_MAX || *total >= WAITING_BYTES_MAX {
            return Err(Undelivered::InboxFull);
        }
        *count += 1;
        *total += bytes;
        Ok(())
    }

    /// Reverses [`reserve`](Self::reserve).
    pub(super) fn release(&self, to: &Target, bytes: usize) {
        let mut pending = lock(&self.pending);
        match pending.get_mut(to) {
            Some((count, total)) if *count > 1 => {
                *count -= 1;
                *total -= bytes;
            }
            _ => {
                pending.remove(to);
            }
        }
    }

    /// Counts a failure, and logs it unless another has just been logged.
    pub(super) fn report(&self, now: Time, to: &Target, error: &CallError) {
        let failed = self.failed.fetch_add(1, Ordering::Relaxed) + 1;
        let mut warned = lock(&self.warned);
        if warned.is_none_or(|warned| now.since(warned) >= WARN_INTERVAL) {
            *warned = Some(now);
            drop(warned);
            warn!(target: target::CALLS, child = %Escaped(to.id()), error = %Escaped(&error), failed, "a detached send has failed; see the error");
        }
    }

    /// Returns how many have failed.
    pub(super) fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }
}
