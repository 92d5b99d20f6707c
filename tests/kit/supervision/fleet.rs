//! Children that each hold a connection to a device, the faults that they meet, and a record of where they have run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use haulout::testing::{Cluster, Host, Test, TestNode};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Node, ScopeBuilder, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::{millis, secs};

/// The faults of a test, and what its children have done.
#[derive(Default)]
pub(super) struct World {
    /// The devices, nodes and service versions for which connections fail.
    pub(super) refused: BTreeSet<String>,
    /// Whether children connect in `run` instead of `init`.
    pub(super) connects_in_run: bool,
    /// The children that end their process, each with how long after its start. Zero is in `init`.
    pub(super) killers: BTreeMap<String, Duration>,
    /// The nodes that such a child has asked to be crashed.
    doomed: Vec<String>,
    /// The node on which each child is connected.
    pub(super) connected: BTreeMap<String, String>,
    /// How often each child has connected.
    pub(super) connects: BTreeMap<String, usize>,
    /// The nodes on which each child has tried to.
    pub(super) tried_on: BTreeMap<String, BTreeSet<String>>,
}

/// A [`World`] that the test shares with its children.
#[derive(Clone, Default)]
pub(super) struct Fleet {
    world: Arc<Mutex<World>>,
    has_doomed: Arc<Notify>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Link {
    /// An update changes it.
    pub(super) revision: u32,
    #[serde(skip)]
    fleet: Fleet,
    #[serde(skip)]
    version: &'static str,
}

/// Removes a child from the connected ones when its run ends in any way.
struct Connection<'a>(&'a Fleet, &'a ChildContext);

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let Connection(fleet, ctx) = self;
        fleet.world().connected.retain(|id, node| *id != ctx.id().to_string() || node != ctx.node());
    }
}

impl Link {
    fn check(&self, ctx: &ChildContext) -> Result<(), BoxError> {
        let world = self.fleet.world();
        let is_refused =
            [&ctx.id().to_string(), ctx.node(), self.version].iter().any(|name| world.refused.contains(*name));
        if is_refused { Err("connection refused".into()) } else { Ok(()) }
    }

    async fn connect(&self, ctx: &ChildContext) -> Result<(), BoxError> {
        self.fleet.world().tried_on.entry(ctx.id().to_string()).or_default().insert(ctx.node().into());
        sleep(millis(50)).await;
        self.check(ctx)
    }

    fn kills_after(&self, ctx: &ChildContext) -> Option<Duration> {
        self.fleet.world().killers.get(&ctx.id().to_string()).copied()
    }
}

impl Child for Link {
    const KIND: &'static str = "link";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        if self.kills_after(ctx) == Some(Duration::ZERO) {
            self.fleet.end_process(ctx).await;
        }
        let connects_in_run = self.fleet.world().connects_in_run;
        if connects_in_run { Ok(()) } else { self.connect(ctx).await }
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if self.fleet.world().connects_in_run {
            self.connect(&ctx).await?;
        }
        self.fleet.world().connected.insert(ctx.id().to_string(), ctx.node().into());
        *self.fleet.world().connects.entry(ctx.id().to_string()).or_default() += 1;
        let _connection = Connection(&self.fleet, &ctx);

        while timeout(self.kills_after(&ctx).unwrap_or(secs(5)), ctx.stopping()).await.is_err() {
            if self.kills_after(&ctx).is_some() {
                self.fleet.end_process(&ctx).await;
            }
            self.check(&ctx)?;
        }
        Ok(())
    }
}

impl Fleet {
    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    pub(super) async fn scope(&self, host: &Host, version: &'static str) -> Result<ScopeBuilder, BoxError> {
        // `Host::scope` would add a store, and so hide the loss of children.
        let node = Node::builder(host.config()).start().await?;
        Ok(self.register(node.scope("fleet").quarantine(true), version))
    }

    /// Lets a scope run the links of this version.
    pub(super) fn register(&self, scope: ScopeBuilder, version: &'static str) -> ScopeBuilder {
        let fleet = self.clone();
        scope.version(version).kind_with(move |link: &mut Link| {
            link.fleet = fleet.clone();
            link.version = version;
        })
    }

    /// Returns the service in this version.
    pub(super) fn service(
        &self,
        version: &'static str,
    ) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static {
        let fleet = self.clone();
        async move |host| Ok(fleet.scope(&host, version).await?.join().await?)
    }

    /// Starts nodes of version 1 and these children, and lets them run for a while.
    pub(super) async fn start(
        &self,
        cluster: &Cluster,
        nodes: usize,
        children: Vec<ChildSpec>,
    ) -> Result<(), BoxError> {
        cluster.start(nodes, self.service("1")).await?;
        cluster.advance(secs(3)).await;
        any(cluster).apply("p", 1, children).await?;
        cluster.advance(secs(5)).await;
        Ok(())
    }

    /// Has the test crash the node of a child, which gets no further.
    pub(super) async fn end_process(&self, ctx: &ChildContext) {
        self.world().doomed.push(ctx.node().into());
        self.has_doomed.notify_one();
        std::future::pending().await
    }

    /// Waits until a child ends its process, and returns that node.
    pub(super) async fn next_doomed(&self, cluster: &Cluster) -> TestNode {
        loop {
            let doomed = self.world().doomed.pop();
            let nodes = cluster.nodes().into_iter();
            match doomed {
                Some(name) => match nodes.filter(TestNode::is_running).find(|node| node.name() == name) {
                    Some(node) => return node,
                    None => continue,
                },
                None => self.has_doomed.notified().await,
            }
        }
    }

    /// Returns how many children are connected on each running node.
    pub(super) fn loads(&self, cluster: &Cluster) -> Vec<usize> {
        let running = cluster.nodes().into_iter().filter(TestNode::is_running);
        running.map(|node| self.load(&node)).collect()
    }

    pub(super) fn load(&self, node: &TestNode) -> usize {
        self.world().connected.values().filter(|name| *name == node.name()).count()
    }

    pub(super) fn connected(&self) -> usize {
        self.world().connected.len()
    }

    pub(super) fn all_connects(&self) -> usize {
        self.world().connects.values().sum()
    }
}

pub(super) fn link(id: &str, revision: u32) -> ChildSpec {
    ChildSpec::new(id, &Link { revision, fleet: Fleet::default(), version: "" }).unwrap()
}

/// Returns `p/0`, `p/1` and so on.
pub(super) fn links(count: usize) -> Vec<ChildSpec> {
    (0..count).map(|number| link(&format!("p/{number}"), 0)).collect()
}

pub(super) fn group(count: usize) -> Vec<ChildSpec> {
    links(count).into_iter().map(|spec| spec.in_group("all").unwrap()).collect()
}

pub(super) fn any(cluster: &Cluster) -> Supervisor {
    cluster.nodes().iter().find(|node| node.is_running()).expect("a running node").supervisor()
}

pub(super) async fn problems(cluster: &Cluster) -> Result<Vec<String>, BoxError> {
    Ok(any(cluster).status().await?.problems().into_iter().map(|problem| problem.text).collect())
}

/// Runs a test with a new fleet for each seed. It may take hours of virtual time.
pub(super) fn with_fleet(seeds: u64, body: impl AsyncFn(Cluster, Fleet) -> Result<(), BoxError>) {
    Test::new().time_limit(secs(3 * 3_600)).run(0..seeds, async |cluster| body(cluster, Fleet::default()).await);
}
