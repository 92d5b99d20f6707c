//! Serves one scope for the whole life of a process.

use super::scope_builder::ScopeBuilder;
use crate::error::ServeError;
use crate::runtime::system::signals::shutdown_signal;

/// # A whole program
impl ScopeBuilder {
    /// Joins the scope, runs its children until the process gets SIGTERM or Ctrl-C, and then [leaves](crate::Node::leave) the cluster.
    ///
    /// The signal also takes effect while the node is still waiting for the cluster or the store. The node leaves after an error too, so
    /// that no other node has to wait for this node's lease to expire. Leaving ends all scopes of the node, not only this scope. If another
    /// task makes the node leave, this method returns the result of that leave.
    ///
    /// Do not use this method in a service that needs the [`Supervisor`](crate::Supervisor), for example for a web server or a readiness
    /// probe. Call [`join`](Self::join) and [`shutdown_signal`] yourself instead. Use `join` in tests too, because the
    /// [test kit](crate::manual::testing) has no signals.
    ///
    /// # Errors
    /// Returns a [`ServeError`] with the first error that occurred: that of `join`, of [`ready`](crate::Supervisor::ready) or of the leave.
    ///
    /// # Panics
    /// Panics in the same cases as [`shutdown_signal`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn clean(_: haulout::ChildContext) -> Result<(), haulout::BoxError> { Ok(()) }
    /// # async fn example() -> Result<(), haulout::BoxError> {
    /// let node = haulout::Node::builder(haulout::Config::from_env()?).start().await?;
    /// node.scope("app").singleton("cleaner", clean).serve().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "run", alias = "graceful_shutdown")]
    pub async fn serve(self) -> Result<(), ServeError> {
        let node = self.node().clone();
        let served = self.serve_until_signal().await;
        let left = node.leave().await;
        served?;
        Ok(left?)
    }

    async fn serve_until_signal(self) -> Result<(), ServeError> {
        let shutdown = shutdown_signal().map_err(ServeError::Signal)?;
        tokio::select! {
            biased;
            () = shutdown => Ok(()),
            result = self.serve_until_left() => result,
        }
    }

    async fn serve_until_left(self) -> Result<(), ServeError> {
        let mut standing = self.node().standing();
        let supervisor = self.join().await?;
        supervisor.ready().await?;
        // The channel closes when the node has left.
        while standing.changed().await.is_ok() {}
        Ok(())
    }
}
