//! Watching a child: where it runs, and how it ends.

use std::fmt;

use tokio::task::coop::consume_budget;

use super::child_ref::ChildRef;
use crate::error::WatchError;
use crate::runtime::sync::BoxCall;
use crate::status::{ChildStatus, Outcome};

impl ChildRef {
    /// Watches where the child runs and how it ends, even if it has not been started yet. This costs no messages between nodes while the
    /// child is live. When it ends, each member is queried once.
    ///
    /// An `init` may watch a sibling until that runs. As for a call, the sibling then does not queue for a start slot behind its watchers.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::WatchError> {
    /// let mut watch = supervisor.child("account-7").watch();
    /// loop {
    ///     println!("{}", watch.next().await?); // it is running on node-2 in epoch 4.1
    /// }
    /// # }
    /// ```
    pub fn watch(&self) -> ChildWatch {
        // Also here, because an `init` may leave the waiting to another task.
        self.note_dependency();
        ChildWatch { child: self.clone(), known: None, asked: None }
    }

    /// Waits, without a time limit, until the child has ended permanently, and returns the outcome of its last run. The child may have
    /// ended before this call.
    ///
    /// Returns `None` if the child was terminated or never started, or if its outcome is lost. Only the node of the last run stores the
    /// outcome: for its last 16,384 completed children of the scope, and until the id is reused.
    ///
    /// For a terminated child, this method waits while a member has a run of the child, or a node may hold its lock. It does not wait for
    /// an ordinary child on a node that was declared down. [`stopped`](crate::TerminateChild::stopped) reports that case as an error.
    ///
    /// # Errors
    /// [`WatchError`] if the node or client of this handle can't determine the status.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// use haulout::{ChildSpec, Outcome, Restart};
    ///
    /// supervisor.start_child(ChildSpec::raw("export-7", "export", "2026")?.restart(Restart::Temporary)).await?;
    /// let has_succeeded = supervisor.child("export-7").ended().await? == Some(Outcome::Success);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn ended(&self) -> Result<Option<Outcome>, WatchError> {
        let mut watch = self.watch();
        loop {
            match watch.next().await? {
                ChildStatus::Completed { outcome, .. } => return Ok(Some(outcome)),
                ChildStatus::Gone => return Ok(None),
                ChildStatus::Running(_) | ChildStatus::NotRunning(_) => {}
            }
        }
    }

    async fn status_after(self, known: Option<ChildStatus>) -> Result<ChildStatus, WatchError> {
        consume_budget().await;
        let handle = self.handle?;
        Ok(match &handle.access.gateway {
            Some(gateway) => gateway.watch(handle.to.id(), known).await?,
            None => handle.access.dispatcher.watch(&handle.to, known).await?,
        })
    }
}

/// The status of a child and its changes. Returned by [`ChildRef::watch`].
///
/// The watch continues after the child has ended, and reports when the same id is started again. A watch does not wake a dormant actor.
#[must_use = "nothing is watched until next is awaited"]
pub struct ChildWatch {
    child: ChildRef,
    known: Option<ChildStatus>,
    /// Kept when `next` is cancelled. Otherwise a fast `select!` loop would never see the answer.
    asked: Option<BoxCall<Result<ChildStatus, WatchError>>>,
}

impl ChildWatch {
    /// Returns the current status on the first call, and waits for a change on later calls. Changes are not queued, so a slow reader skips
    /// some. Cancel safe.
    ///
    /// # Errors
    /// [`WatchError`] if the node or client of this handle can't determine the status.
    pub async fn next(&mut self) -> Result<ChildStatus, WatchError> {
        self.child.note_dependency();
        let ask = || -> BoxCall<_> { Box::pin(self.child.clone().status_after(self.known.clone())) };
        let status = self.asked.get_or_insert_with(ask).await;
        self.asked = None;
        let status = status?;
        self.known = Some(status.clone());
        Ok(status)
    }
}

impl fmt::Debug for ChildWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildWatch").field("child", &self.child).field("known", &self.known).finish_non_exhaustive()
    }
}
