//! The handle with which users wait for the permits of a rate, and hold it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::asker;
use super::pool::Pool;
use crate::error::RateError;
use crate::runtime::child::init::{self, InitWait};

/// A rate that all nodes of the cluster share, such as a provider's limit for your whole fleet. It needs no store.
///
/// [`ScopeBuilder::shared_rate`](crate::ScopeBuilder::shared_rate) declares it. Get it from [`ChildContext::shared_rate`](crate::ChildContext::shared_rate) or
/// [`Node::shared_rate`](crate::Node::shared_rate). Clones are cheap, and do not keep the node alive.
/// [`manual::rates`](crate::manual::rates) has the guarantees.
///
/// # Example
/// ```
/// # use haulout::{BoxError, ChildContext};
/// # async fn connect() -> Result<(), BoxError> { Ok(()) }
/// async fn init(ctx: &ChildContext) -> Result<(), BoxError> {
///     ctx.shared_rate("provider")?.permit().await?;
///     connect().await
/// }
/// ```
#[derive(Clone)]
#[doc(alias = "rate_limiter", alias = "quota", alias = "throttle")]
pub struct SharedRate {
    pub(super) pool: Arc<Pool>,
}

impl SharedRate {
    pub(super) fn new(pool: Arc<Pool>) -> Self {
        SharedRate { pool }
    }

    /// Waits for a permit, for as long as that takes. Do the limited thing at once afterwards.
    ///
    /// The waiters of a node get their permits in order, and the nodes take turns. It is cancel safe, so wrap it in a timeout if you need
    /// one. A future that is kept without being polled holds up the others of its node.
    ///
    /// In a child's `init`, the wait does not count towards `start_timeout`, and `haulout explain` names the rate. Elsewhere it does not
    /// end when a child is told to stop, so select on [`ChildContext::stopping`](crate::ChildContext::stopping) there.
    ///
    /// # Errors
    /// [`RateError::Stopping`] in an `init` whose child is told to stop. [`RateError::Unavailable`] if this node has left, or all nodes
    /// that declare the rate are leaving.
    #[doc(alias = "acquire", alias = "until_ready")]
    pub async fn permit(&self) -> Result<(), RateError> {
        let claim = self.pool.claim();
        let Some(child) = init::current() else { return claim.permit().await.map(drop) };
        let _wait = InitWait::begin(&child, &self.pool.name);
        tokio::select! {
            biased;
            () = child.stopping() => Err(RateError::Stopping),
            permit = claim.permit() => permit.map(drop),
        }
    }

    /// Gives no permit on any node for this long, up to a year, as after a `429` with a `Retry-After`. It never shortens an earlier hold:
    /// [`Supervisor::end_hold`](crate::Supervisor::end_hold) ends one.
    ///
    /// It applies on this node at once. Other nodes may use the permits that they have for another 100 ms after it returns. A hold
    /// survives a deploy, but may end early if a node crashes. It costs one call between nodes.
    ///
    /// # Errors
    /// [`RateError::HoldUnconfirmed`] after up to 6 s, and [`RateError::Unavailable`] if this node has left.
    ///
    /// # Example
    /// ```
    /// # async fn example(ctx: haulout::ChildContext, retry_after: std::time::Duration) -> Result<(), haulout::BoxError> {
    /// ctx.shared_rate("provider")?.hold(retry_after).await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "pause", alias = "retry_after")]
    pub async fn hold(&self, time: Duration) -> Result<(), RateError> {
        self.pool.hold(time);
        asker::pass_hold_on(&self.pool).await
    }
}

impl fmt::Debug for SharedRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedRate").field("name", &self.pool.name).field("limit", &self.pool.limit).finish()
    }
}
