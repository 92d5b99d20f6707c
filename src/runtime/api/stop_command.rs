//! The future of a command that ends runs, with the option to wait until those runs are over.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::error::{SpecError, StopError};
use crate::proto::Concerned;
use crate::runtime::admin::Admin;
use crate::runtime::sync::BoxCall;
use crate::spec::ChildId;

/// A pending command that may end runs, such as [`delete_child`](crate::Supervisor::delete_child). Await it to send the command, or chain
/// [`stopped`](Self::stopped) to wait for the end of those runs too.
#[must_use = "nothing happens until it is awaited"]
pub struct StopCommand<T, E> {
    admin: Admin,
    /// `None` if the command names no valid child.
    concerned: Option<Concerned>,
    command: BoxCall<Result<T, E>>,
    /// Turns the error for a child that is gone already into success, if the command is meant to remove the child.
    unless_gone: fn(E) -> Result<T, E>,
}

impl<T, E> StopCommand<T, E> {
    pub(in crate::runtime) fn for_child(
        admin: Admin,
        id: &Result<ChildId, SpecError>,
        command: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Self {
        let concerned = id.as_ref().ok().map(|id| Concerned::Ids(vec![id.clone()]));
        StopCommand { admin, concerned, command: Box::pin(command), unless_gone: Err }
    }

    pub(in crate::runtime) fn for_set(
        admin: Admin,
        name: &str,
        command: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Self {
        let concerned = ChildId::new(format!("{name}/")).ok().map(Concerned::Set);
        StopCommand { admin, concerned, command: Box::pin(command), unless_gone: Err }
    }

    pub(in crate::runtime) fn unless_gone(self, unless_gone: fn(E) -> Result<T, E>) -> Self {
        StopCommand { unless_gone, ..self }
    }

    /// Sends the command, and also waits until every run that it has ended is over. `timeout` covers the command and the wait.
    ///
    /// A run is over when its future has returned or was dropped. Threads and tasks that the child has spawned may go on. The wait includes
    /// the runs that an earlier command has ended, so you can repeat a command after an error.
    ///
    /// If the node of an [exclusive](crate::ChildSpec::exclusive) child does not answer, the run is over when its lock is released or has
    /// expired. That takes about 11 s after a crash, and up to about 20 s if the node is cut off from the other nodes. See
    /// [the manual](crate::manual::supervision#waiting-until-a-run-has-ended).
    ///
    /// The wait costs a request to each member that has kinds, and one read from the store if the scope has one.
    ///
    /// # Errors
    /// - [`StopError::Command`] if the command fails.
    /// - [`StopError::StillRunning`] or [`StopError::Unanswered`] after `timeout`.
    /// - [`StopError::Unconfirmed`] if no node can know whether a run has ended.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// supervisor.delete_child("consumer/42").stopped(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "join", alias = "wait")]
    pub async fn stopped(self, timeout: Duration) -> Result<T, StopError<E>> {
        let StopCommand { admin, concerned, command, unless_gone } = self;
        admin.until_stopped(concerned, timeout, async { command.await.or_else(unless_gone) }).await
    }
}

impl<T, E> Future for StopCommand<T, E> {
    type Output = Result<T, E>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.command.as_mut().poll(cx)
    }
}

impl<T, E> fmt::Debug for StopCommand<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StopCommand").field("concerned", &self.concerned).finish_non_exhaustive()
    }
}
