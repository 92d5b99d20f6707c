//! `StartChild::or_update`: starts a child, or replaces its spec if it already exists.

use std::future::IntoFuture;

use super::stop_command::StopCommand;
use super::supervisor::{StartChild, Started, remaining};
use crate::error::{StartError, StopError, UpdateError};
use crate::runtime::sync::BoxCall;
use crate::runtime::system::clock::Clock;

/// The result of [`StartChild::or_update`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StartedOrUpdated {
    /// The child did not exist and was started.
    New,
    /// The child existed with a different spec. It is stopped, then started with the new spec.
    Updated,
    /// The child already existed with an equal spec. Nothing was changed.
    Existing,
}

/// A pending [`start_child`](crate::runtime::Supervisor::start_child) that may replace an existing spec. Await it to send the command.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct StartOrUpdate {
    pub(super) start: StartChild,
}

impl StartOrUpdate {
    /// Also waits until `members` other members have acknowledged the command. See [`StartChild::replicated`].
    pub fn replicated(self, members: usize) -> Self {
        StartOrUpdate { start: self.start.replicated(members) }
    }

    /// Also waits until the child is running with this spec. `timeout` covers the whole operation. See [`StartChild::running`].
    pub fn running(self, timeout: std::time::Duration) -> Self {
        StartOrUpdate { start: self.start.running(timeout) }
    }

    /// Sends the command, and also waits until a run with another spec is over. `timeout` covers both.
    ///
    /// # Errors
    /// The errors of [`StopCommand::stopped`](crate::StopCommand::stopped), which has the details.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor, spec: haulout::ChildSpec) -> Result<(), haulout::BoxError> {
    /// supervisor.start_child(spec).or_update().stopped(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn stopped(self, timeout: std::time::Duration) -> Result<StartedOrUpdated, StopError<StartError>> {
        let id = Ok(self.start.spec.id().clone());
        StopCommand::for_child(self.start.supervisor.admin(), &id, self.call()).stopped(timeout).await
    }

    async fn call(self) -> Result<StartedOrUpdated, StartError> {
        let StartChild { supervisor, spec, replicated, running } = self.start;
        let clock = Clock::start();
        // Repeats only if the child was terminated between the start and the update.
        loop {
            let mut start = supervisor.start_child(spec.clone()).replicated(replicated);
            start.running = running.map(|timeout| remaining(timeout, &clock));
            match start.await {
                Ok(Started::New) => return Ok(StartedOrUpdated::New),
                Ok(Started::Existing) => return Ok(StartedOrUpdated::Existing),
                Err(StartError::AlreadyStarted { .. }) => {}
                Err(error) => return Err(error),
            }
            let mut update = supervisor.update_child(spec.clone()).replicated(replicated);
            if let Some(timeout) = running {
                update = update.running(remaining(timeout, &clock));
            }
            match update.call().await {
                Ok(true) => return Ok(StartedOrUpdated::Updated),
                Ok(false) => return Ok(StartedOrUpdated::Existing),
                Err(UpdateError::NotFound) => {}
                Err(UpdateError::NotRunning(late)) => return Err(StartError::NotRunning(late)),
                Err(UpdateError::Store(error)) => return Err(error.into()),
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
