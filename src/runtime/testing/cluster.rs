//! The test's handle to its nodes, their network and the clock.

use std::cell::RefCell;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::executor::Launches;
use super::host::{Host, shared_config};
use super::node::{Launcher, Service, TestNode};
use super::test_store::{TestStore, child_id};
use super::world::World;
use super::world::rng::Rng;
use super::world::schedule::millis;
use crate::config::Config;
use crate::error::{BoxError, ConnectError, LeaveError};
use crate::proto::ScopeId;
use crate::proto::store::messages::to_system_time;
use crate::runtime::api::supervisor::Supervisor;
use crate::runtime::client::Client;
use crate::spec::ChildId;

/// The nodes, the network, the store and the clock of one run of a test. Cheap to clone.
///
/// Virtual time passes whenever all tasks wait, and computing takes none. A packet takes 1 to 5 ms. This type is not `Send`, so use
/// `tokio::join!` to inject faults beside a workload. The [module](super) has an example.
///
/// A loop that never sleeps and never waits for anything outside its own node stops the clock, even if the loop contains an `await`. A
/// timer fires exactly on time according to the `Instant` of its own node. Other nodes may see the timer's effects up to 10 ms later, so
/// don't compare the `Instant`s of two nodes. The log lines of `tracing` carry real timestamps, not virtual time.
#[derive(Clone)]
pub struct Cluster(Rc<Inner>);

struct Inner {
    launcher: Launcher,
    store: TestStore,
    nodes: RefCell<Vec<TestNode>>,
    rng: Rng,
}

impl Cluster {
    pub(super) fn new(world: Arc<World>, store: TestStore, launches: Launches) -> Self {
        let rng = Rng::new(world.seed, "test");
        let launcher = Launcher { world, database: store.database.clone(), launches };
        Cluster(Rc::new(Inner { launcher, store, nodes: RefCell::default(), rng }))
    }

    /// Adds `count` nodes at once, and returns them when all are [ready](Supervisor::ready).
    ///
    /// Each process of these nodes calls `service`, which starts a node on its [`Host`] and returns the supervisor of any of its scopes.
    /// If it panics, the test fails. Tasks that it spawns belong to that process, and their panics count as [`failures`](Self::failures).
    ///
    /// # Errors
    /// If `service` fails, which ends its process, or if a node is not admitted to the cluster or crashes before it is ready.
    pub async fn start(
        &self,
        count: usize,
        service: impl AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static,
    ) -> Result<Vec<TestNode>, BoxError> {
        let service = erase(service);
        self.add_ready(count, &service).await
    }

    /// Replaces all nodes by new ones that run `service`, as a rolling update of a Kubernetes Deployment does: a new node starts, an old
    /// one leaves when that is ready, and so on. Stopped nodes are replaced first, all at once.
    ///
    /// For half a deploy, [`start`](Self::start) nodes with the new service beside the old ones.
    ///
    /// # Errors
    /// Those of [`start`](Self::start) and [`TestNode::leave`]. The deploy stops there.
    pub async fn deploy(
        &self,
        service: impl AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static,
    ) -> Result<(), BoxError> {
        self.note("a deploy begins");
        let service = erase(service);
        let (running, stopped): (Vec<_>, Vec<_>) = self.nodes().into_iter().partition(TestNode::is_running);
        for old in &stopped {
            self.remove(old);
        }
        self.add_ready(stopped.len(), &service).await?;

        for old in running {
            self.add(service.clone()).ready().await?;
            self.remove(&old);
            old.leave().await.map_err(|error| format!("the leave of {} has failed: {error}", old.name()))?;
        }
        Ok(())
    }

    /// Connects a client. It runs with the test, is never paused or partitioned, and switches nodes like a real one.
    ///
    /// # Errors
    /// [`ConnectError`] if no node accepts it.
    pub async fn client(&self, scope: &str) -> Result<Client, ConnectError> {
        Client::connect(self.config(), scope).await
    }

    /// Returns the configuration of [`client`](Self::client). Change it and call [`Client::connect`] if your nodes have keys or another
    /// cluster name.
    pub fn config(&self) -> Config {
        shared_config()
    }

    /// Returns the store.
    pub fn store(&self) -> &TestStore {
        &self.0.store
    }

    /// Returns the nodes that no deploy has replaced, oldest first, including stopped ones.
    pub fn nodes(&self) -> Vec<TestNode> {
        self.0.nodes.borrow().clone()
    }

    /// Returns the node on which a child is starting or running. If there are several, as in a partition, it is the one with the latest
    /// run. For a dormant actor, and an idle one with a task that waits, it is the node that will start the actor.
    ///
    /// # Panics
    /// If there is none. Call the child or wait for it first.
    #[track_caller]
    pub fn node_of(&self, scope: &str, id: impl AsRef<[u8]>) -> TestNode {
        let id = child_id(id.as_ref());
        let scope_id = ScopeId::of(scope);
        let runs = self.nodes().into_iter().filter(TestNode::is_running).filter_map(|node| {
            let run = node.try_supervisor()?.node().dispatcher().view.peek(|node| node.own_run(scope_id, &id))??;
            Some((run.epoch, node))
        });
        let running = runs.max_by_key(|(epoch, _)| *epoch).map(|(_, node)| node);
        let Some(node) =
            running.or_else(|| self.node_if_dormant(scope_id, &id)).or_else(|| self.node_for_tasks(scope_id, &id))
        else {
            panic!("no node runs {id} in the scope {scope}: call the child or wait for it first")
        };
        node
    }

    /// Returns the owner of a dormant actor.
    fn node_if_dormant(&self, scope: ScopeId, id: &ChildId) -> Option<TestNode> {
        let is_owner = |node: &TestNode| {
            let supervisor = node.try_supervisor()?;
            supervisor.node().dispatcher().view.peek(|node| node.leaves_dormant(scope, id))
        };
        self.nodes().into_iter().find(|node| node.is_running() && is_owner(node) == Some(true))
    }

    /// Returns the node that would start an idle actor, if that has a task.
    fn node_for_tasks(&self, scope: ScopeId, id: &ChildId) -> Option<TestNode> {
        let waiting = self.store().database.waiting();
        if !waiting.iter().any(|row| row.is_task && row.scope == scope && row.to == *id) {
            return None;
        }
        let would_start = |node: &TestNode| {
            let supervisor = node.try_supervisor()?;
            let dispatcher = supervisor.node().dispatcher();
            let kind = dispatcher.actor_tasks.kind_of(scope, id)?;
            let spec = (kind.spec)(id.as_bytes()).ok()?;
            dispatcher.view.peek(|node| node.would_start(scope, &spec))
        };
        self.nodes().into_iter().find(|node| node.is_running() && would_start(node) == Some(true))
    }

    /// Cuts these nodes off from all other nodes, until [`heal`](Self::heal). Packets between the sides are dropped silently. Both sides
    /// still reach the store and the test's clients. Each call makes one more side.
    pub fn partition<'a>(&self, nodes: impl IntoIterator<Item = &'a TestNode>) {
        let mut names = Vec::new();
        let mut hosts = Vec::new();
        for node in nodes {
            node.assert_current();
            names.push(node.name());
            hosts.push(node.host);
        }
        self.note(format_args!("a partition cuts off {}", names.join(" and ")));
        self.world().network.partition(hosts.into_iter());
    }

    /// Ends all partitions.
    pub fn heal(&self) {
        if self.world().network.heal() {
            self.note("the partition heals");
        }
    }

    /// [Crashes](TestNode::crash) all nodes at once.
    pub fn crash_all(&self) {
        for node in &self.nodes() {
            node.crash();
        }
    }

    /// Lets all nodes [leave](TestNode::leave) at once.
    ///
    /// # Errors
    /// The first [`LeaveError`]. All processes have ended in any case.
    pub async fn leave_all(&self) -> Result<(), LeaveError> {
        let mut leaves = Vec::new();
        for node in &self.nodes() {
            leaves.push(node.begin_leave());
        }

        let mut result = Ok(());
        for left in leaves {
            result = result.and(left.await);
        }
        result
    }

    /// Restarts all stopped nodes at once, and waits until all nodes are ready.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub async fn restart_stopped(&self) -> Result<(), BoxError> {
        for node in &self.nodes() {
            node.start_if_stopped();
        }
        all_ready(&self.nodes()).await
    }

    /// Lets this much virtual time pass, rounded up to milliseconds. The nodes gossip meanwhile, so the cost is proportional to it.
    #[doc(alias = "sleep")]
    pub async fn advance(&self, duration: Duration) {
        self.world().schedule.sleep(millis(duration)).await;
    }

    /// Returns the time of the store's clock, which [`ChildContext::now`](crate::ChildContext::now) follows. Each run begins on
    /// 2030-01-01, at midnight UTC.
    pub fn now(&self) -> SystemTime {
        to_system_time(self.store().database.clock(self.world().schedule.now()))
    }

    /// Returns the virtual time since the run began.
    pub fn elapsed(&self) -> Duration {
        Duration::from_millis(self.world().schedule.now())
    }

    /// Returns a number that the seed decides, for a random workload that repeats.
    ///
    /// # Panics
    /// If the range is empty.
    #[track_caller]
    pub fn random(&self, range: Range<u64>) -> u64 {
        assert!(!range.is_empty(), "the range {range:?} is empty");
        self.0.rng.within(range)
    }

    /// Returns a line for each time that a child has failed or a node could not run it, for each failed attempt at a durable message or
    /// an alarm, and for each panic of another task on a node. If an actor fails to handle a call, only its caller gets the error.
    /// [`unhandled`](Self::unhandled) lists what does not even fail.
    ///
    /// None of these fails the test by itself, because faults make correct children fail too.
    ///
    /// # Example
    /// ```
    /// # async fn example(cluster: haulout::testing::Cluster) {
    /// // After a deploy: the new version has read the arguments and states of all children that were running.
    /// assert_eq!(cluster.failures(), [""; 0]);
    /// # }
    /// ```
    pub fn failures(&self) -> Vec<String> {
        self.world().journal.failures()
    }

    /// Adds a line to the [report](super::Report).
    pub fn note(&self, text: impl fmt::Display) {
        self.world().journal.action(text);
    }

    pub(super) fn world(&self) -> &World {
        &self.0.launcher.world
    }

    pub(super) fn add(&self, service: Service) -> TestNode {
        let node = TestNode::new(self.0.launcher.clone(), service);
        self.0.nodes.borrow_mut().push(node.clone());
        node
    }

    /// Adds `count` nodes at once, and waits until all are ready.
    async fn add_ready(&self, count: usize, service: &Service) -> Result<Vec<TestNode>, BoxError> {
        let mut nodes = Vec::with_capacity(count);
        for _ in 0..count {
            nodes.push(self.add(service.clone()));
        }
        all_ready(&nodes).await?;
        Ok(nodes)
    }

    pub(super) fn remove(&self, node: &TestNode) {
        self.0.nodes.borrow_mut().retain(|other| other != node);
        self.world().network.unlist(node.host);
    }
}

fn erase(service: impl AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static) -> Service {
    let service = Rc::new(service);
    Rc::new(move |host| {
        let service = service.clone();
        Box::pin(async move { service(host).await })
    })
}

async fn all_ready(nodes: &[TestNode]) -> Result<(), BoxError> {
    for node in nodes {
        node.ready().await?;
    }
    Ok(())
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("elapsed", &self.elapsed()).field("nodes", &self.nodes()).finish()
    }
}
