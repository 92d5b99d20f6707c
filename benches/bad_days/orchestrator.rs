//! Starts, replaces and restarts the nodes, as Kubernetes does with pods.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use haulout::Supervisor;
use haulout::testing::{Cluster, Host, TestNode};
use tokio::time::{sleep, timeout};

use crate::day::Change;
use crate::outcome::Measure;
use crate::service::{self, Variant};
use crate::world::World;
use crate::{millis, secs};

/// From the decision to start a process until it runs.
const START_TIME: Duration = secs(3);
const TERMINATION_GRACE: Duration = secs(120);

struct Pod {
    node: TestNode,
    /// The version that its next process has.
    version: Rc<Cell<u32>>,
    is_labelled: bool,
    crashes: Cell<u32>,
    restart_at: Cell<Option<Duration>>,
}

pub(crate) struct Orchestrator {
    cluster: Cluster,
    world: Arc<World>,
    variant: Variant,
    /// The pods that should run, oldest first.
    pods: RefCell<Vec<Rc<Pod>>>,
}

impl Orchestrator {
    pub(crate) fn new(cluster: &Cluster, world: &Arc<World>, variant: Variant) -> Self {
        Orchestrator { cluster: cluster.clone(), world: world.clone(), variant, pods: RefCell::default() }
    }

    /// Starts as many nodes as the service has, without waiting for them.
    pub(crate) async fn start_all(&self, version: u32) {
        for number in 0..self.world.day.service.nodes {
            self.start(version, number.is_multiple_of(2)).await;
        }
    }

    async fn start(&self, version: u32, is_labelled: bool) -> Rc<Pod> {
        let version = Rc::new(Cell::new(version));
        let next_version = version.clone();
        let world = self.world.clone();
        let variant = self.variant;
        let service = async move |host: Host| {
            let name = host.name().to_owned();
            let supervisor = service::start(host, world.clone(), variant, next_version.get(), is_labelled).await?;
            tokio::spawn(report_ready(supervisor.clone(), name, world.clone()));
            Ok(supervisor)
        };
        // The first poll launches the process. It has to be a pod before it is ready, because it can crash until then.
        _ = timeout(Duration::ZERO, self.cluster.start(1, service)).await;
        let node = self.cluster.nodes().pop().expect("a node was just added");
        let pod = Rc::new(Pod { node, version, is_labelled, crashes: Cell::new(0), restart_at: Cell::new(None) });
        self.pods.borrow_mut().push(pod.clone());
        pod
    }

    fn pods(&self) -> Vec<Rc<Pod>> {
        self.pods.borrow().clone()
    }

    /// Returns the node that a random number stands for, unless there is none.
    pub(crate) fn pick(&self, number: u64) -> Option<TestNode> {
        let pods = self.pods.borrow();
        Some(pods[(number as usize).checked_rem(pods.len())?].node.clone())
    }

    /// Ends a process, which returns after the delay of `CrashLoopBackOff`.
    pub(crate) fn crash(&self, node: &TestNode) {
        if !node.is_running() {
            return;
        }
        node.crash();
        self.world.count(Measure::Crashes);
        self.world.state().ready_nodes.remove(node.name());
        if let Some(pod) = self.pods().iter().find(|pod| pod.node == *node) {
            let backoff = secs(10 << pod.crashes.get().min(5)).min(secs(300));
            pod.crashes.set(pod.crashes.get() + 1);
            pod.restart_at.set(Some(self.world.state().now + backoff + START_TIME));
        }
    }

    /// Restarts the pods whose time has come. It never returns.
    pub(crate) async fn keep_running(&self) {
        loop {
            sleep(millis(500)).await;
            let now = self.world.state().now;
            for pod in self.pods() {
                if pod.restart_at.get().is_some_and(|at| at <= now) {
                    pod.restart_at.set(None);
                    _ = timeout(Duration::ZERO, pod.node.restart()).await;
                }
            }
        }
    }

    pub(crate) async fn apply(&self, change: Change) {
        let pods = self.pods();
        let half = &pods[..pods.len().div_ceil(2)];
        match change {
            Change::None => {}
            Change::RollingDeploy => _ = self.replace(&pods, 2, TERMINATION_GRACE).await,
            Change::KillingDeploy => _ = self.replace(&pods, 2, Duration::ZERO).await,
            Change::Rollback => {
                let new = self.replace(half, 2, TERMINATION_GRACE).await;
                sleep(secs(30)).await;
                self.replace(&new, 1, TERMINATION_GRACE).await;
            }
            Change::StatefulDeploy => {
                for pod in pods.chunks(1) {
                    self.stop(pod, TERMINATION_GRACE).await;
                    self.bring_back(&pod[0], 2);
                    self.await_ready(&pod[0]).await;
                }
            }
            Change::Recreate => {
                self.stop(&pods, TERMINATION_GRACE).await;
                sleep(START_TIME).await;
                self.start_all(2).await;
            }
            Change::ScaleUp => self.start_all(1).await,
            Change::ScaleDown => self.stop(&pods[half.len()..], TERMINATION_GRACE).await,
        }
    }

    /// Replaces pods one by one, and returns the new ones.
    async fn replace(&self, pods: &[Rc<Pod>], version: u32, grace: Duration) -> Vec<Rc<Pod>> {
        let mut new_pods = Vec::new();
        for old in pods.chunks(1) {
            sleep(START_TIME).await;
            let new = self.start(version, old[0].is_labelled).await;
            self.await_ready(&new).await;
            self.stop(old, grace).await;
            new_pods.push(new);
        }
        new_pods
    }

    fn bring_back(&self, pod: &Rc<Pod>, version: u32) {
        pod.version.set(version);
        pod.crashes.set(0);
        pod.restart_at.set(Some(self.world.state().now + START_TIME));
        self.pods.borrow_mut().push(pod.clone());
    }

    /// Probes the readiness of a pod every 5 s, until it passes.
    async fn await_ready(&self, pod: &Pod) {
        while !self.world.state().ready_nodes.contains(pod.node.name()) {
            sleep(secs(5)).await;
        }
    }

    /// Lets pods leave together, and kills those that take longer than `grace`.
    async fn stop(&self, pods: &[Rc<Pod>], grace: Duration) {
        self.pods.borrow_mut().retain(|kept| !pods.iter().any(|pod| pod.node == kept.node));
        if !grace.is_zero() {
            for pod in pods {
                _ = timeout(Duration::ZERO, pod.node.leave()).await;
            }
            let left = async {
                while pods.iter().any(|pod| pod.node.is_running()) {
                    sleep(millis(100)).await;
                }
            };
            _ = timeout(grace, left).await;
        }
        for pod in pods {
            pod.node.crash();
            self.world.state().ready_nodes.remove(pod.node.name());
        }
    }
}

async fn report_ready(supervisor: Supervisor, name: String, world: Arc<World>) {
    if supervisor.ready().await.is_ok() {
        world.state().ready_nodes.insert(name);
    }
}
