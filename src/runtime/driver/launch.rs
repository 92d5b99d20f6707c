//! Starts a node: its sockets, its identity and the thread of its protocol loop.

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::sync::{mpsc, oneshot, watch};

use super::Driver;
use super::census::Census;
use super::inputs::Inputs;
use super::leave_timeout::LeaveTimeout;
use super::leaving::LeaveOutcome;
use super::loop_lag::LoopLag;
use super::node_options::NodeOptions;
use super::observers::Observers;
use super::stores::Stores;
use crate::config::{Config, ConfigError};
use crate::error::StartNodeError;
use crate::logging::line;
use crate::proto::rpc::Calls;
use crate::proto::{Fanout, FaultSites, Identity, InstanceId, Node, NodeParams, Stats, Time};
use crate::runtime::child::context::NodeServices;
use crate::runtime::child::runs::Runs;
use crate::runtime::net::connections::{Connections, INBOX_MAX};
use crate::runtime::net::datagrams::Datagrams;
use crate::runtime::net::keyring;
use crate::runtime::net::seeds::Seeds;
use crate::runtime::observe::activity::ActivityLog;
use crate::runtime::observe::history::Histories;
use crate::runtime::observe::log_writer::{LogWriter, NodeSpan};
use crate::runtime::observe::operator_log::OperatorLog;
use crate::runtime::observe::runtime_stall::{Stall, StallDetector};
use crate::runtime::observe::workers::Workers;
use crate::runtime::rates::Rates;
use crate::runtime::rpc::{Dispatcher, LoopRequest, NodeHandler, NodeServer, SharedState};
use crate::runtime::sync::{erased, panic_text};
use crate::runtime::system::clock::{self, Clock};
use crate::runtime::system::random::random;
use crate::runtime::system::signals;
use crate::runtime::system::simulation::{Trace, trace};
use crate::runtime::system::sockets::{self, BoundPort};
use crate::runtime::system::threads;
use crate::status::Standing;

/// How long a node that has left waits for worker threads that are blocked, for example by a log that accepts no lines.
const WORKERS_FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// What the handles of a node share.
pub(crate) struct NodeParts {
    pub(crate) cluster: Box<str>,
    pub(crate) name: Arc<str>,
    pub(crate) addr: SocketAddr,
    pub(crate) instance: InstanceId,
    pub(crate) leave_timeout: LeaveTimeout,
    pub(crate) lag: LoopLag,
    pub(crate) stall: Arc<Stall>,
    pub(crate) standing: watch::Receiver<Standing>,
    /// Closes without an outcome if the loop has panicked.
    pub(crate) left: watch::Receiver<LeaveOutcome>,
    pub(crate) rates: Arc<Rates>,
    pub(crate) census: Arc<Census>,
    pub(crate) workers: Workers,
    pub(crate) dispatcher: Arc<Dispatcher>,
}

/// The only strong sender to the protocol loop. The node leaves when it is dropped.
pub(crate) type KeepAlive = mpsc::UnboundedSender<LoopRequest>;

/// Everything that moves to the thread of the protocol loop.
struct Launch {
    config: Config,
    options: NodeOptions,
    handler: NodeHandler,
    port: BoundPort,
    clock: Clock,
    birth: NodeParams,
    user: Handle,
    workers: Workers,
    left: watch::Sender<LeaveOutcome>,
}

impl Launch {
    fn span(&self) -> NodeSpan {
        NodeSpan::new(self.config.name.clone().unwrap_or_else(|| self.birth.addr.to_string()).into())
    }
}

type Started = Result<(NodeParts, KeepAlive), StartNodeError>;
/// Where the thread reports whether the node has started.
type Ready = oneshot::Sender<Started>;

/// Opens the sockets and starts the protocol loop.
pub(crate) async fn node(config: Config, options: NodeOptions, handler: NodeHandler) -> Started {
    begin(config, options, handler)?.await.map_err(|_| StartNodeError::Crashed)?
}

fn begin(
    mut config: Config,
    options: NodeOptions,
    handler: NodeHandler,
) -> Result<oneshot::Receiver<Started>, StartNodeError> {
    config.check()?;
    options.check()?;
    keyring::load(&mut config.security)?;
    let user = Handle::try_current().map_err(|_| StartNodeError::NoRuntime)?;

    let port = BoundPort::open(config.bind, config.limits.datagram_buffer_bytes)?;
    let clock = Clock::start();
    let birth = NodeParams {
        addr: advertised(config.advertise, port.addr())?,
        instance: InstanceId::new(u64::from_be_bytes(random()?)),
        seed: random()?,
        wall_ms_at_zero: clock::wall_ms(),
        rules: options.rules,
        fault_sites: FaultSites::default(),
        fanout: Fanout::default(),
    };

    let (ready, started) = oneshot::channel();
    let no_thread = |source| StartNodeError::System { what: "a thread", source };
    let workers = Workers::start(birth.addr.port()).map_err(no_thread)?;
    let left = watch::Sender::new(None);
    let launch = Launch { config, options, handler, port, clock, birth, user, workers: workers.clone(), left };
    let thread = format!("haulout-{}", launch.birth.addr.port());
    if !threads::are_available() {
        tokio::spawn(erased(run_as_task(launch, ready)));
    } else if let Err(source) = threads::spawn(thread, Box::new(|| run(launch, ready))) {
        workers.finish(Duration::ZERO);
        return Err(no_thread(source));
    }
    Ok(started)
}

/// Returns the address to advertise. Port 0 stands for the bound port. If all interfaces are bound and `advertise` is not set, the IP
/// address is the source address of the default route.
pub(crate) fn advertised(advertise: Option<SocketAddr>, bound: SocketAddr) -> Result<SocketAddr, StartNodeError> {
    let mut addr = advertise.unwrap_or(bound);
    if addr.port() == 0 {
        addr.set_port(bound.port());
    }
    if addr.ip().is_unspecified() {
        let host = sockets::route_source(bound).map_err(|error| {
            let reason = format!(
                "bind is {bound} (every interface), and this host has no default route ({error}): set advertise to the \
                 address at which others reach this node"
            );
            ConfigError { reasons: vec![reason] }
        })?;
        addr.set_ip(host);
        line!(NODE, [addr], info!(%addr, "advertise is not set; using the source address of the default route"));
    }
    Ok(addr)
}

/// Runs the loop. If it panics, the sockets close and the children are aborted, which other nodes see as an ordinary crash.
fn run(launch: Launch, ready: Ready) {
    let workers = launch.workers.clone();
    // Dropping the last handle of a runtime that was shut down drops user values, such as thread callbacks.
    let user = workers.defer_drop(launch.user.clone());
    let span = launch.span();
    let log_writer = LogWriter::begin(&workers, span.clone());
    let left = launch.left.clone();
    let outcome =
        catch_unwind(AssertUnwindSafe(|| run_loop(launch, ready, span, log_writer.clone()))).unwrap_or_else(|panic| {
            line!(
                NODE,
                [panic = panic_text(&*panic).to_owned()],
                error!(
                    panic,
                    "bug: the protocol loop panicked, so this node is down; restart the process and report it"
                )
            );
            None
        });

    drop(log_writer);
    drop(user);
    workers.finish(WORKERS_FINISH_TIMEOUT);
    left.send_replace(outcome);
}

/// Runs the loop of a simulated node, beside its children.
async fn run_as_task(launch: Launch, ready: Ready) {
    let span = launch.span();
    let log_writer = LogWriter::new(&launch.workers, span.clone());
    let task = tokio::spawn(erased(async {
        let left = launch.left.clone();
        let outcome = drive(launch, ready, span, log_writer).await;
        left.send_replace(outcome);
    }));
    if let Err(Ok(panic)) = task.await.map_err(|error| error.try_into_panic()) {
        trace(Trace::LoopPanic(panic_text(&*panic)));
    }
}

fn run_loop(launch: Launch, ready: Ready, span: NodeSpan, log_writer: Arc<LogWriter>) -> LeaveOutcome {
    let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(source) => {
            let _ = ready.send(Err(StartNodeError::System { what: "timers and polling", source }));
            return None;
        }
    };
    runtime.block_on(async { signals::listen_early() });
    let outcome = runtime.block_on(drive(launch, ready, span, log_writer));
    // Closes the sockets, without waiting for a seed lookup that may still hang in the resolver.
    runtime.shutdown_background();
    outcome
}

async fn drive(launch: Launch, ready: Ready, span: NodeSpan, log_writer: Arc<LogWriter>) -> LeaveOutcome {
    let (sentinel, user_runtime) = watch_runtime(&launch.user);
    let handler = launch.handler;
    let (driver, (parts, keep_alive)) = match assemble(launch, span, log_writer, user_runtime) {
        Ok(assembled) => assembled,
        Err(error) => {
            sentinel.abort();
            let _ = ready.send(Err(error));
            return None;
        }
    };

    let _server = NodeServer::spawn(&parts.dispatcher, parts.instance, handler);
    let name = parts.name.to_string();
    // Fails if the caller is gone. The loop then finds that it has no handles, and leaves.
    let _ = ready.send(Ok((parts, keep_alive)));

    let outcome = driver.run().await;
    sentinel.abort();
    line!(NODE, [name], info!(node = name, "node has left"));
    outcome
}

/// Creates the state of the loop and of the handles. It must run on the loop's tokio runtime.
fn assemble(
    launch: Launch,
    span: NodeSpan,
    log_writer: Arc<LogWriter>,
    user_runtime: oneshot::Receiver<()>,
) -> Result<(Driver, (NodeParts, KeepAlive)), StartNodeError> {
    let Launch { config, options, port, clock, birth, user, workers, left, .. } = launch;
    let NodeParams { addr, instance, rules, .. } = birth;
    let cluster = config.cluster.as_str().into();
    let buffer_bytes = port.datagram_buffer_bytes().unwrap_or(config.limits.datagram_buffer_bytes);
    let (socket, listener) = port.attach()?;
    let timer = clock.timer().map_err(|source| StartNodeError::System { what: "a timer", source })?;
    let node = Node::new(&config, birth, clock.now())?.with_state_timeout(options.state_timeout).serving_calls();
    log_start(&node, buffer_bytes, config.limits.datagram_buffer_bytes);

    let (to_loop, requests) = mpsc::unbounded_channel();
    let (inbox_sender, inbox) = mpsc::channel(INBOX_MAX);
    let (reports_sender, reports) = mpsc::unbounded_channel();
    let (standing_sender, standing) = watch::channel(node.standing());
    let mut connections = Connections::new(&config.limits, inbox_sender.clone());
    connections.listen(listener);

    let name = Arc::<str>::from(node.name());
    let leave_timeout =
        LeaveTimeout { configured: config.leave_timeout, includes_tasks: options.leave_timeout_includes_tasks };
    let activity = ActivityLog::new(node.wall_time(Time::ZERO));
    let histories = Histories::new(name.clone(), instance, node.wall_time(Time::ZERO));
    let node = SharedState::new(node);
    let lag = LoopLag::start(&clock);
    let stall_detector = StallDetector::new(user.clone());
    let stall = stall_detector.stall().clone();
    let calls = Calls::new(instance, rules);
    let bytes_max = options.call_bytes_max;
    let dispatcher = Arc::new(Dispatcher::new(calls, clock.clone(), user, node.view(), to_loop.downgrade(), bytes_max));
    dispatcher.operator_log.get_or_init(|| OperatorLog::new(log_writer.clone()));
    let services = NodeServices {
        clock: clock.clone(),
        node: span,
        reports: reports_sender,
        start_timeout: config.start_timeout,
        dispatcher: dispatcher.clone(),
        state_bytes_max: options.state_bytes_max,
        supervisors: Default::default(),
    };

    let driver = Driver {
        node,
        name: name.clone(),
        lag: lag.clone(),
        stall_detector,
        seeds: Seeds::new(&config, addr),
        stores: Stores::new(clock.clone()),
        clock,
        config,
        datagrams: Datagrams::new(socket),
        connections,
        shortage: Default::default(),
        dispatcher: dispatcher.clone(),
        upgrades: Default::default(),
        runs: Runs::new(dispatcher.user.clone(), services),
        scopes: Default::default(),
        pending: Default::default(),
        counted: Stats { datagram_buffer_bytes: buffer_bytes as u64, ..Stats::default() },
        observers: Observers::new(&workers, log_writer, standing_sender),
        histories,
        health: Default::default(),
        load_names: Default::default(),
        activity,
        inputs: Inputs { timer, requests, reports, inbox, inbox_sender, user_runtime },
        leave_timeout,
        exit: Default::default(),
        rates: Arc::default(),
        block: None,
        census: Arc::default(),
    };
    let left = left.subscribe();
    let rates = driver.rates.clone();
    let census = driver.census.clone();
    let parts = NodeParts {
        cluster,
        name,
        addr,
        instance,
        leave_timeout,
        lag,
        stall,
        standing,
        left,
        rates,
        census,
        workers,
        dispatcher,
    };
    Ok((driver, (parts, to_loop)))
}

fn log_start(node: &Node, buffer_bytes: usize, wanted: usize) {
    let name = node.name();
    let Identity { addr, instance, .. } = node.identity();
    line!(NODE, [name, addr, instance], info!(node = name, %addr, %instance, "node starts"));
    if buffer_bytes < wanted {
        line!(
            NET,
            [granted = buffer_bytes, wanted],
            info!(
                granted,
                wanted, "the UDP receive buffer is smaller than requested; raise net.core.rmem_max on Linux"
            )
        );
    }
}

/// Spawns a task that ends only when the user's runtime shuts down, and returns a receiver that is closed then.
fn watch_runtime(user: &Handle) -> (tokio::task::AbortHandle, oneshot::Receiver<()>) {
    let (alive, gone) = oneshot::channel::<()>();
    let task = user.spawn(erased(async move {
        let _alive = alive;
        std::future::pending::<()>().await;
    }));
    (task.abort_handle(), gone)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a node advertises an address at which others can reach it. Method: a configured address and one from the routing table. On a
    /// host without a route, the error must name the setting.
    #[test]
    fn a_wildcard_bind_advertises_the_default_route() {
        let addr = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(advertised(Some(addr("10.0.0.1:0")), addr("0.0.0.0:7946")).unwrap(), addr("10.0.0.1:7946"));
        assert_eq!(advertised(None, addr("127.0.0.1:7946")).unwrap(), addr("127.0.0.1:7946"));
        match advertised(None, addr("0.0.0.0:7946")) {
            Ok(found) => assert!(!found.ip().is_unspecified() && found.port() == 7946, "{found}"),
            Err(error) => assert!(error.to_string().contains("set advertise"), "{error}"),
        }
    }
}
