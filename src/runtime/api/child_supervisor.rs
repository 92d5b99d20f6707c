//! How a child reaches the supervisor of its scope.

use super::supervisor::Supervisor;
use crate::runtime::child::context::ChildContext;

/// # The supervisor
impl ChildContext {
    /// Returns the supervisor of this child's scope on this node, for example to [`apply`](Supervisor::apply) a list of children.
    ///
    /// Unlike other handles, this supervisor and its [`node`](Supervisor::node) do not keep the node alive. The node leaves when the last
    /// of the other handles is dropped, and the methods of this supervisor and its node then fail as unavailable.
    ///
    /// Each call takes a lock that is rarely contended.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext, ChildSpec};
    /// # async fn example(ctx: ChildContext, feed: ChildSpec) -> Result<(), BoxError> {
    /// ctx.supervisor().start_child(feed).await?;
    /// # Ok(()) }
    /// ```
    pub fn supervisor(&self) -> Supervisor {
        let untyped = self.untyped_supervisor().expect("a scope has its supervisor before it is joined");
        untyped.downcast_ref::<Supervisor>().expect("only the builder of a scope sets it").clone()
    }
}
