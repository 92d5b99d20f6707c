//! Starting a child whatever was started under its id before.

use std::future::IntoFuture;

use super::supervisor::{BoxCall, StartChild, Started, left_of};
use crate::error::{StartError, UpdateError};
use crate::runtime::clock::Clock;

/// What [`StartChild::or_update`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StartedOrUpdated {
    /// It started the child, which is new.
    New,
    /// It replaced the spec of the live child: that is stopped, then started with the new one.
    Updated,
    /// The child was live with an equal spec; nothing changed.
    Existing,
}

/// A [`start_child`](crate::runtime::Supervisor::start_child) on its way that may replace a spec; await it.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct StartOrUpdate {
    start: StartChild,
}

impl StartOrUpdate {
    pub(crate) fn new(start: StartChild) -> Self {
        StartOrUpdate { start }
    }

    /// See [`StartChild::replicated`].
    pub fn replicated(self, members: usize) -> Self {
        StartOrUpdate { start: self.start.replicated(members) }
    }

    /// Resolves only when the child runs with this spec; see [`StartChild::running`]. The time is that of the whole call.
    pub fn running(self, timeout: std::time::Duration) -> Self {
        StartOrUpdate { start: self.start.running(timeout) }
    }

    async fn call(self) -> Result<StartedOrUpdated, StartError> {
        let StartChild { supervisor, spec, replicated, running } = self.start;
        let clock = Clock::start();
        // Goes round again only if somebody has terminated the child between the two calls.
        loop {
            let mut start = supervisor.start_child(spec.clone()).replicated(replicated);
            start.running = running.map(|timeout| left_of(timeout, &clock));
            match start.await {
                Ok(Started::New) => return Ok(StartedOrUpdated::New),
                Ok(Started::Existing) => return Ok(StartedOrUpdated::Existing),
                Err(StartError::AlreadyStarted { .. }) => {}
                Err(error) => return Err(error),
            }
            let mut update = supervisor.update_child(spec.clone()).replicated(replicated);
            if let Some(timeout) = running {
                update = update.running(left_of(timeout, &clock));
            }
            match update.call().await {
                Ok(true) => return Ok(StartedOrUpdated::Updated),
                Ok(false) => return Ok(StartedOrUpdated::Existing),
                Err(UpdateError::NotFound) => {}
                Err(UpdateError::NotRunning(late)) => return Err(StartError::NotRunning(late)),
                Err(UpdateError::Spec(error)) => return Err(error.into()),
                Err(UpdateError::Unavailable(error)) => return Err(error.into()),
            }
        }
    }
}

impl IntoFuture for StartOrUpdate {
    type Output = Result<StartedOrUpdated, StartError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}
