//! One node of a test: the processes that run its service one after the other, and their faults.

use std::cell::RefCell;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::executor::Launches;
use super::host::Host;
use super::world::database::Database;
use super::world::network::ip_of;
use super::world::process::{Process, State};
use super::world::{HostId, World};
use crate::error::{BoxError, LeaveError, Unavailable};
use crate::runtime::api::supervisor::Supervisor;
use crate::runtime::sync::Watched;

/// How often a process that is not admitted checks whether it is ready.
const READY_INTERVAL: Duration = Duration::from_secs(1);

/// The function that starts one version of the user's service.
pub(super) type Service = Rc<dyn Fn(Host) -> Pin<Box<dyn Future<Output = Result<Supervisor, BoxError>>>>>;

/// What it takes to start a process.
#[derive(Clone)]
pub(super) struct Launcher {
    pub(super) world: Arc<World>,
    pub(super) database: Arc<Database>,
    pub(super) launches: Launches,
}

/// One process of a node.
struct Instance {
    process: Arc<Process>,
    status: Watched<Status>,
}

#[derive(Default)]
struct Status {
    supervisor: Option<Supervisor>,
    /// `None` while it is starting.
    ready: Option<Result<(), String>>,
    is_leaving: bool,
    left: Option<Result<(), LeaveError>>,
}

impl Launcher {
    fn launch(&self, id: HostId, service: Service) -> Rc<Instance> {
        let name: Arc<str> = format!("node-{id}").into();
        self.world.journal.action(format_args!("{name} starts at {}", ip_of(id)));
        let process = Process::new(self.world.clone(), id, name.clone());
        let (store, connection) = self.database.connect(process.clone());
        let instance = Rc::new(Instance { process: process.clone(), status: Watched::default() });
        let own = instance.clone();
        let main = async move {
            tokio::spawn(connection);
            let started = service(Host { id, name, store }).await;
            let end = own.serve(started).await;
            own.process.set_state(State::Ended, &end);
        };
        self.launches.borrow_mut().push((process, Box::pin(main)));
        instance
    }
}

impl Instance {
    /// Does what `main` does after it has started the service. Returns how the process ends.
    async fn serve(&self, started: Result<Supervisor, BoxError>) -> String {
        let supervisor = match started {
            Ok(supervisor) => supervisor,
            Err(error) => {
                self.status.update(|status| status.ready = Some(Err(error.to_string())));
                return format!("exits, because its service has failed: {error}");
            }
        };
        self.status.update(|status| status.supervisor = Some(supervisor.clone()));
        tokio::select! {
            biased;
            () = self.status.wait_for(|status| status.is_leaving) => {}
            () = self.report_readiness(&supervisor) => {}
        }

        let left = supervisor.node().leave().await;
        let end = match &left {
            Ok(()) => "has left".into(),
            Err(error) => format!("exits, and its leave has failed: {error}"),
        };
        self.status.update(|status| status.left = Some(left));
        end
    }

    /// Never ends.
    async fn report_readiness(&self, supervisor: &Supervisor) {
        while let Err(error) = supervisor.ready().await {
            self.status.update(|status| status.ready = Some(Err(error.to_string())));
            tokio::time::sleep(READY_INTERVAL).await;
        }
        self.status.update(|status| status.ready = Some(Ok(())));
        std::future::pending().await
    }
}

/// A node of a [`Cluster`](super::Cluster), across its restarts. Cheap to clone.
///
/// A fault takes effect at once, on the node's children and on all tasks that they or the service have spawned. On a node that is
/// stopped, it does nothing. Nothing restarts a node by itself.
///
/// # Panics
/// Faults and `restart` panic if a deploy has replaced the node, which [`chaos`](super::Cluster::chaos) may do too.
///
/// # Example
/// ```
/// # use std::time::Duration;
/// # haulout::testing::seeds(1, async |cluster| {
/// let nodes = cluster.start(2, async |host| Ok(host.scope("jobs").await?.join().await?)).await?;
/// nodes[0].power_off();
/// cluster.advance(Duration::from_secs(20)).await;
/// assert_eq!(nodes[1].supervisor().members().borrow().len(), 1);
/// nodes[0].restart().await?;
/// # Ok(()) });
/// ```
#[derive(Clone)]
pub struct TestNode {
    launcher: Launcher,
    pub(super) host: HostId,
    pub(super) service: Service,
    name: Arc<str>,
    instance: Rc<RefCell<Rc<Instance>>>,
}

impl TestNode {
    /// Starts a service on a new host.
    pub(super) fn new(launcher: Launcher, service: Service) -> Self {
        let host = launcher.world.network.add_host();
        let instance = launcher.launch(host, service.clone());
        TestNode { launcher, host, service, name: instance.process.name.clone(), instance: Rc::new(instance.into()) }
    }

    /// Returns its [name](Host::name).
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether it has a process, which may be starting, paused or leaving.
    pub fn is_running(&self) -> bool {
        self.instance().process.state() != State::Ended
    }

    /// Returns the supervisor that the service has returned in the node's latest process.
    ///
    /// It belongs to that process: its commands wait during a pause, and fail after a crash or a leave. To call children through faults,
    /// use a [client](super::Cluster::client).
    ///
    /// # Panics
    /// If the service has failed, or has not returned yet.
    #[track_caller]
    pub fn supervisor(&self) -> Supervisor {
        let Some(supervisor) = self.try_supervisor() else { panic!("the service of {} has not started", self.name) };
        supervisor
    }

    /// Ends the process as `kill -9` does. Its connections close and new ones are refused, so the others notice within a fraction of a
    /// second. Destructors run, but can reach neither the network nor the store.
    #[doc(alias = "kill")]
    #[track_caller]
    pub fn crash(&self) {
        self.assert_current();
        self.instance().process.set_state(State::Ended, "crashes");
    }

    /// Like [`crash`](Self::crash), but the host falls silent, so the others notice only after seconds.
    #[track_caller]
    pub fn power_off(&self) {
        self.assert_current();
        self.instance().process.power_off();
    }

    /// Stops the process as `SIGSTOP` does. Its input is queued.
    #[track_caller]
    pub fn pause(&self) {
        self.assert_current();
        self.instance().process.set_state(State::Paused, "is paused");
    }

    /// Continues a paused process. Its clock has jumped by the length of the pause.
    pub fn resume(&self) {
        self.instance().process.set_state(State::Running, "resumes");
    }

    /// Lets the node [leave](crate::Node::leave), and then ends its process. A paused process is resumed first.
    ///
    /// # Errors
    /// The [`LeaveError`] of the node, or [`Unavailable::NodeGone`] if it has crashed meanwhile. The process has ended in any case.
    pub async fn leave(&self) -> Result<(), LeaveError> {
        self.begin_leave().await
    }

    /// Starts the same service in a new process with the same name and address, and waits until it is [ready](Supervisor::ready). A
    /// running process [leaves](Self::leave) first.
    ///
    /// # Errors
    /// Those of [`leave`](Self::leave), after which the node is stopped, and of [`Cluster::start`](super::Cluster::start).
    pub async fn restart(&self) -> Result<(), BoxError> {
        self.assert_current();
        self.leave().await?;
        self.start_if_stopped();
        self.ready().await
    }

    /// A fault on a node that a deploy has replaced would test nothing.
    #[track_caller]
    pub(super) fn assert_current(&self) {
        let is_current = self.is_running() || self.launcher.world.network.is_listed(self.host);
        assert!(is_current, "a deploy has replaced {}: take a node from cluster.nodes()", self.name);
    }

    fn instance(&self) -> Rc<Instance> {
        self.instance.borrow().clone()
    }

    pub(super) fn try_supervisor(&self) -> Option<Supervisor> {
        self.instance().status.read(|status| status.supervisor.clone())
    }

    pub(super) fn start_if_stopped(&self) {
        if !self.is_running() {
            self.instance.replace(self.launcher.launch(self.host, self.service.clone()));
        }
    }

    /// Tells the process to leave now, and returns the future of its result.
    pub(super) fn begin_leave(&self) -> impl Future<Output = Result<(), LeaveError>> + use<> {
        self.resume();
        let instance = self.is_running().then(|| self.instance());
        if let Some(instance) = &instance {
            self.launcher.world.journal.action(format_args!("{} leaves", self.name));
            instance.status.update(|status| status.is_leaving = true);
        }
        async move {
            let Some(instance) = instance else { return Ok(()) };
            instance.process.ended().await;
            instance.status.read(|status| status.left.clone()).unwrap_or(Err(Unavailable::NodeGone.into()))
        }
    }

    pub(super) async fn ready(&self) -> Result<(), BoxError> {
        let instance = self.instance();
        tokio::select! {
            biased;
            () = instance.status.wait_for(|status| status.ready.is_some()) => {}
            () = instance.process.ended() => {}
        }
        let ready = instance.status.read(|status| status.ready.clone()).unwrap_or(Err("its process has ended".into()));
        Ok(ready.map_err(|why| format!("{} did not become ready: {why}", self.name))?)
    }
}

impl PartialEq for TestNode {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.instance, &other.instance)
    }
}

impl Eq for TestNode {}

impl fmt::Debug for TestNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestNode").field(&self.name).field(&self.instance().process.state()).finish()
    }
}
