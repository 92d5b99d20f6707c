//! The nodes, the child and the requests that the tests of this module share.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Node, Request, ScopeBuilder, Store, StoreStatus, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::service::LONG;
use crate::v0_1_1::fixture::{node, soon};

pub(super) const SCOPE: &str = "shop";

/// Adds to the saved total, and returns the new one.
#[derive(Serialize, Deserialize)]
pub(super) struct Add(pub(super) u64);

impl Request for Add {
    const NAME: &'static str = "add";
    const IDEMPOTENT: bool = false;
    type Reply = u64;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Cart {
    pub(super) idle_ms: u64,
}

impl Child for Cart {
    const KIND: &'static str = "cart";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut total: u64 = ctx.load().await?.unwrap_or_default();
        let mut inbox = ctx.inbox().idle_timeout(Duration::from_millis(self.idle_ms));
        while let Some(mut received) = inbox.next().await {
            if let Some((Add(amount), reply)) = received.read() {
                total += amount;
                ctx.save(&total).await?;
                reply.send(total);
            }
        }
        Ok(())
    }
}

/// A cart that does not become idle during a test.
pub(super) fn cart(id: &str) -> ChildSpec {
    ChildSpec::new(id, &Cart { idle_ms: 600_000 }).unwrap()
}

pub(super) async fn memory() -> Store {
    Store::connect("sqlite::memory:").await.unwrap()
}

pub(super) async fn scope(name: &str, seed: Option<&Node>, store: &Store) -> ScopeBuilder {
    node(name, seed).await.scope(SCOPE).store(store.clone()).kind::<Cart>()
}

pub(super) async fn join(scope: ScopeBuilder) -> Supervisor {
    let supervisor = scope.join().await.unwrap();
    until(async || supervisor.store_status().await == Ok(Some(StoreStatus::Durable))).await;
    supervisor
}

/// A single node whose children of the kind `puppet` pass their context to the test, and run until they are stopped.
pub(super) async fn with_puppets(name: &str, store: &Store) -> (Supervisor, mpsc::UnboundedReceiver<ChildContext>) {
    let (sender, contexts) = mpsc::unbounded_channel();
    let scope = scope(name, None, store).await.kind_fn("puppet", move |ctx, _| {
        let _ = sender.send(ctx.clone());
        async move {
            ctx.stopping().await;
            Ok(())
        }
    });
    (join(scope).await, contexts)
}

pub(super) fn puppet(id: &str) -> ChildSpec {
    ChildSpec::raw(id, "puppet", "").unwrap()
}

/// Starts a puppet, and returns its context.
pub(super) async fn start_puppet(
    supervisor: &Supervisor,
    contexts: &mut mpsc::UnboundedReceiver<ChildContext>,
    spec: ChildSpec,
) -> ChildContext {
    supervisor.start_child(spec).running(LONG).await.unwrap();
    soon(contexts.recv()).await.unwrap()
}

/// Waits until a condition holds, and panics if that takes longer than [`LONG`].
pub(super) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    soon(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}
