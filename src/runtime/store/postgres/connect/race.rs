//! Runs several attempts to connect at once, so that one which hangs does not hold up a login.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::Traffic;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::thread_ended;

/// The next host or address is tried after this long, while the earlier attempts continue (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);

/// An attempt that the server has answered is taken for stalled after this long without a further byte.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// The most attempts at one address. The first one is always among them, so that it gets its whole `connect_timeout`.
const ATTEMPTS_MAX: usize = 4;

/// Starts the attempts one after the other, and returns the first that succeeds, or else the most informative error.
pub(super) async fn first_success<T: Send + 'static>(
    attempts: impl Iterator<Item = impl Future<Output = Result<T>> + Send + 'static>,
) -> Result<T> {
    let (mut attempts, mut running, mut errors) = (Vec::from_iter(attempts).into_iter(), JoinSet::new(), Vec::new());
    loop {
        attempts.next().map(|attempt| running.spawn(attempt));
        let ended = match attempts.len() {
            0 => Ok(running.join_next().await),
            _ => timeout(HEAD_START, running.join_next()).await,
        };
        match ended {
            Ok(Some(Ok(Ok(value)))) => return Ok(value),
            Ok(Some(Ok(Err(error)))) => errors.push(error),
            Ok(None) => break,
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
    // Standbys and stopped hosts are expected in a list of hosts.
    let rank = |error: &StoreError| match error {
        StoreError::Unreachable(_) => 2,
        StoreError::ReadOnly(_) => 1,
        _ => 0,
    };
    let error = errors.into_iter().min_by_key(rank);
    Err(error.unwrap_or_else(|| StoreError::Unreachable("the host has no address".into())))
}

/// Starts a further attempt after each `pause` in which the server is silent. An attempt that began in an outage may hang for long after
/// it, because TCP backs off. Returns the first success, or the error of the last attempt that remains.
pub(super) async fn repeat_while_silent<T, F>(pause: Option<Duration>, attempt: impl Fn(Arc<Traffic>) -> F) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let answered = Arc::new(Notify::new());
    let Some(pause) = pause else { return attempt(Arc::new(Traffic::new(answered))).await };
    let (mut tasks, mut attempts) = (JoinSet::new(), Attempts(Vec::new()));
    let mut next = std::pin::pin!(sleep(pause));
    let start = |tasks: &mut JoinSet<_>| {
        let traffic = Arc::new(Traffic::new(answered.clone()));
        (tasks.spawn(attempt(traffic.clone())), traffic)
    };
    attempts.add(start(&mut tasks));
    loop {
        tokio::select! {
            biased;
            () = answered.notified() => attempts.keep_answered(),
            Some(ended) = tasks.join_next_with_id() => {
                let (id, result) = ended.unwrap_or_else(|error| (error.id(), Err(thread_ended())));
                attempts.0.retain(|(task, _)| task.id() != id);
                // A refusal other than this one would meet the other attempts too.
                let may_pass = matches!(
                    result,
                    Err(StoreError::Unreachable(_) | StoreError::TooManyConnections(_))
                );
                if !may_pass || attempts.0.is_empty() {
                    return result;
                }
            }
            () = &mut next => {
                next.as_mut().reset(Instant::now() + pause);
                if attempts.first_active().is_none() {
                    attempts.add(start(&mut tasks));
                }
            }
        }
    }
}

/// The attempts at one address, oldest first.
struct Attempts(Vec<(AbortHandle, Arc<Traffic>)>);

impl Attempts {
    fn add(&mut self, attempt: (AbortHandle, Arc<Traffic>)) {
        if self.0.len() == ATTEMPTS_MAX {
            self.0.remove(1).0.abort();
        }
        self.0.push(attempt);
    }

    fn first_active(&self) -> Option<usize> {
        self.0.iter().position(|(_, traffic)| traffic.heard_at().is_some_and(|at| at.elapsed() < STALLED_AFTER))
    }

    /// Ends the attempts that are no longer needed, before each of them takes a backend. A stalled one may still finish first.
    fn keep_answered(&mut self) {
        let Some(active) = self.first_active() else { return };
        for (at, (task, traffic)) in std::mem::take(&mut self.0).into_iter().enumerate() {
            if at <= active && traffic.heard_at().is_some() {
                self.0.push((task, traffic));
            } else {
                task.abort();
            }
        }
    }
}
