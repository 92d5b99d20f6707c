//! Nodes within this process, and waiting for their children.

use std::time::Duration;

use haulout::{BoxError, Config, Node, ScopeBuilder, Store, Supervisor};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// The kind of the children that only report when they begin and end.
pub(crate) const KIND: &str = "marker";

/// The limit of every wait.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);

/// Starts a node. Without a seed, it begins a cluster and does not wait for other nodes.
pub(crate) async fn scope(name: &str, seed: Option<String>, store: Option<Store>) -> Result<ScopeBuilder, BoxError> {
    let settle_timeout = seed.is_none().then_some(Duration::ZERO);
    let config = Config { seeds: Vec::from_iter(seed), settle_timeout, ..Config::default() };
    let scope = Node::builder(config).start().await?.scope(name);
    Ok(match store {
        Some(store) => scope.store(store),
        None => scope,
    })
}

/// Joins the scope, and waits until the node has settled.
pub(crate) async fn join(scope: ScopeBuilder) -> Result<Supervisor, BoxError> {
    let supervisor = scope.join().await?;
    timeout(TIMEOUT, supervisor.ready()).await??;
    Ok(supervisor)
}

/// Returns the seed with which to join this node.
pub(crate) fn seed(supervisor: &Supervisor) -> Option<String> {
    Some(supervisor.node().addr().to_string())
}

/// A queue of the times at which children have done something.
pub(crate) struct Times {
    pub(crate) sender: mpsc::UnboundedSender<Instant>,
    receiver: mpsc::UnboundedReceiver<Instant>,
}

impl Times {
    pub(crate) fn new() -> Times {
        let (sender, receiver) = mpsc::unbounded_channel();
        Times { sender, receiver }
    }

    /// Waits for `count` times, and returns the latest.
    pub(crate) async fn last_of(&mut self, count: usize) -> Result<Instant, BoxError> {
        let mut times = Vec::new();
        let deadline = Instant::now() + TIMEOUT;
        while times.len() < count {
            let missing = count - times.len();
            let received = tokio::time::timeout_at(deadline, self.receiver.recv_many(&mut times, missing)).await;
            received.map_err(|_| format!("{missing} of {count} children have not reported"))?;
        }
        Ok(times.into_iter().max().ok_or("there are no children")?)
    }
}

/// The first and the last lines of the children of [`KIND`].
pub(crate) struct Markers {
    pub(crate) begins: Times,
    pub(crate) ends: Times,
}

impl Markers {
    pub(crate) fn new() -> Markers {
        Markers { begins: Times::new(), ends: Times::new() }
    }

    pub(crate) fn register(&self, scope: ScopeBuilder) -> ScopeBuilder {
        let begins = self.begins.sender.clone();
        let ends = self.ends.sender.clone();
        scope.kind_fn(KIND, move |ctx, _| {
            let begins = begins.clone();
            let ends = ends.clone();
            async move {
                let _ = begins.send(Instant::now());
                ctx.stopping().await;
                let _ = ends.send(Instant::now());
                Ok(())
            }
        })
    }
}
