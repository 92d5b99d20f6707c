//! The methods with which a child answers calls and makes its own.

use super::context::ChildContext;
use super::inbox::Inbox;
use crate::error::SpecError;
use crate::runtime::rpc::{Access, ChildRef};
use crate::spec::{ChildId, ChildSpec};

/// # Calls
impl ChildContext {
    /// Returns the child's inbox, which receives the requests of [calls](crate::ChildRef::call).
    ///
    /// Read the inbox in [`run`](crate::Child::run), alone or in a `select!` with other work. Until the child first reads the inbox, requests are
    /// queued at their callers. A child has only one inbox, so calling this method again closes the inbox that it returned earlier.
    ///
    /// # Example
    /// ```
    /// use haulout::{BoxError, Child, ChildContext, Request};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Deposit { amount: u64 }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Receipt { balance: u64 }
    ///
    /// impl Request for Deposit {
    ///     const NAME: &'static str = "deposit";
    ///     type Reply = Receipt;
    /// }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Account {
    ///     balance: u64,
    /// }
    ///
    /// impl Child for Account {
    ///     const KIND: &'static str = "account";
    ///
    ///     async fn run(mut self, ctx: ChildContext) -> Result<(), BoxError> {
    ///         let mut inbox = ctx.inbox();
    ///         while let Some(mut received) = inbox.next().await {
    ///             if let Some((Deposit { amount }, reply)) = received.read() {
    ///                 self.balance += amount;
    ///                 reply.send(Receipt { balance: self.balance });
    ///             }
    ///         }
    ///         Ok(())
    ///     }
    /// }
    /// ```
    #[doc(alias = "mailbox")]
    pub fn inbox(&self) -> Inbox {
        Inbox::new(self.clone())
    }

    /// Returns a handle for calling another child of this scope, wherever it runs. An invalid id is reported by the first call.
    ///
    /// A child does not handle requests while it waits for a reply. So two children that call each other at the same time deadlock until
    /// one call times out. If you do not need a reply, [detach](crate::SendToChild::detach) a send instead.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext, Request};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
    /// # impl Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// async fn pay(ctx: &ChildContext, amount: u64) -> Result<u64, BoxError> {
    ///     Ok(ctx.child("account-7").call(Deposit { amount }).await?)
    /// }
    /// ```
    pub fn child<I>(&self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        Access::of_node(self.dispatcher(), self.scope_id()).child(id)
    }

    /// Returns a handle for calling another child of this scope. The calls start that child if it does not exist. See
    /// [`Supervisor::on_demand`](crate::Supervisor::on_demand).
    pub fn on_demand(&self, spec: ChildSpec) -> ChildRef {
        Access { run: Some(self.run()), ..Access::of_node(self.dispatcher(), self.scope_id()) }.on_demand(spec)
    }
}
