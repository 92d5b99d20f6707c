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
/// [`manual::rates`](crate::manual::rates) is the guide.
///
/// # Timing
/// - A permit can be used late by 20 ms or by a tenth of the interval between two permits, whichever is longer. After that, the permit
///   expires.
/// - A backlog on one node gets at least 90 % of a rate of up to 1,000 permits a second, if the nodes are less than 100 ms apart.
/// - A node receives its permits up to 100 ms before they are due. If a waiter gives up in that time and the node has no other waiter, the
///   permit is lost.
/// - After a crash, permits may pause until the crash is detected, and then for one interval and 100 ms more. The first permit of a new
///   cluster has the same delay, because an earlier cluster may just have used a permit.
/// - While the tokio runtime of a node is blocked, permits on the other nodes may pause for about 4 s.
/// - If all nodes start while the scope's store is down, nodes with seeds give permits after a few seconds, and nodes without seeds wait
///   for the store. If none of a node's seeds answers, that node uses the whole rate, and knows of no hold.
///
/// # Rolling updates
/// [`ready_for_rollout`](crate::Supervisor::ready_for_rollout) waits while moved children wait in `init` for their first permit. The
/// waiting node takes no children from healthy nodes. Children that wait after a restart, or that wait in `run`, do not delay the update. A
/// new node also does not wait in these cases:
///
/// - The release is known to be broken. The readiness check fails immediately.
/// - You roll back an unfinished update. Only nodes of the newest version wait.
/// - The node has no kind of child in common with a node of another version.
///
/// Only the version that appeared in the cluster last counts as the newest. So if your web servers and your workers have separate versions,
/// deploy them one after the other.
///
/// # Metrics
/// Each metric has the label `rate`, and describes one node.
///
/// | metric | meaning |
/// |---|---|
/// | `haulout_rate_waiting` | The number of waiters. |
/// | `haulout_rate_wait_max_seconds` | How long the oldest waiter has waited. |
/// | `haulout_rate_permits_total` | The number of permits that were taken. |
/// | `haulout_rate_wait_seconds_total` | The sum of the waits for those permits. |
/// | `haulout_rate_hold_seconds` | The remaining time of a hold. |
/// | `haulout_rate_blocked_seconds` | How long that hold has blocked waiters. |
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
