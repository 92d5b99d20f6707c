//! Starts a node: its sockets, its identity and the thread of its protocol loop.

use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::net::{TcpListener, UdpSocket};
use tokio::runtime::{self, Handle};
use tokio::sync::{mpsc, oneshot, watch};

use super::Driver;
use super::inputs::Inputs;
use super::leaving::LeaveReplies;
use super::loop_lag::LoopLag;
use super::observers::Observers;
use super::shared_state::{SharedState, StateView};
use crate::config::{Config, ConfigError};
use crate::error::StartNodeError;
use crate::logging::line;
use crate::proto::{Fanout, FaultSites, InstanceId, Node, NodeParams};
use crate::runtime::admin;
use crate::runtime::api::node::{LoopRequest, NodeInfo};
use crate::runtime::api::node_options::NodeOptions;
use crate::runtime::child::context::NodeServices;
use crate::runtime::child::kinds::panic_text;
use crate::runtime::child::tasks::Tasks;
use crate::runtime::clock::{self, Clock, DueTimer};
use crate::runtime::net::connections::{Connections, INBOX_MAX};
use crate::runtime::net::keyring;
use crate::runtime::net::sockets::{self, Sockets};
use crate::runtime::observe::log_writer::{LogWriter, NodeSpan};
use crate::runtime::observe::workers::Workers;
use crate::runtime::rpc::Dispatcher;
use crate::runtime::sync::erased;
use crate::status::Standing;

/// How long a node that has left waits for worker threads that are blocked, for example by a log that accepts no lines.
const WORKERS_FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// What the handles of a started node need.
pub(crate) struct Started {
    pub(crate) about: NodeInfo,
    pub(crate) view: StateView,
    pub(crate) lag: LoopLag,
    pub(crate) standing: watch::Receiver<Standing>,
    pub(crate) dispatcher: Arc<Dispatcher>,
}

/// Everything that moves to the thread of the protocol loop.
struct Launch {
    config: Config,
    options: NodeOptions,
    sockets: Sockets,
    clock: Clock,
    birth: NodeParams,
    user: Handle,
    requests: mpsc::UnboundedReceiver<LoopRequest>,
    /// A sender for `requests` that does not keep the node alive.
    to_loop: mpsc::WeakUnboundedSender<LoopRequest>,
    workers: Workers,
    ready: oneshot::Sender<Result<Started, StartNodeError>>,
}

/// Opens the sockets and starts the protocol loop. Returns the node's shared parts, the sender for requests and the worker threads.
pub(crate) async fn node(
    mut config: Config,
    options: NodeOptions,
) -> Result<(Started, mpsc::UnboundedSender<LoopRequest>, Workers), StartNodeError> {
    config.check()?;
    options.check()?;
    keyring::load(&mut config.security)?;
    let user = Handle::try_current().map_err(|_| StartNodeError::NoRuntime)?;
    let sockets = sockets::open(config.bind, config.limits.datagram_buffer_bytes)?;
    let clock = Clock::start();
    let birth = NodeParams {
        addr: advertised(config.advertise, sockets.addr)?,
        instance: InstanceId::new(u64::from_be_bytes(random()?)),
        seed: random()?,
        wall_ms_at_zero: clock::wall_ms(),
        rules: options.rules,
        fault_sites: FaultSites::default(),
        fanout: Fanout::default(),
    };
    let (requests_sender, requests) = mpsc::unbounded_channel();
    let (ready, started) = oneshot::channel();
    let no_thread = |source| StartNodeError::System { what: "a thread", source };
    let workers = Workers::start(birth.addr.port()).map_err(no_thread)?;
    let to_loop = requests_sender.downgrade();
    let launch =
        Launch { config, options, sockets, clock, birth, user, requests, to_loop, workers: workers.clone(), ready };
    if let Err(source) = spawn(launch) {
        workers.finish(Duration::ZERO);
        return Err(no_thread(source));
    }
    let started = started.await.map_err(|_| StartNodeError::Crashed)??;
    Ok((started, requests_sender, workers))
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

pub(crate) fn random<const N: usize>() -> Result<[u8; N], StartNodeError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| StartNodeError::System { what: "random numbers", source: io::Error::other(error) })?;
    Ok(bytes)
}

#[allow(clippy::disallowed_methods, reason = "the protocol loop has a thread of its own; see the driver")]
fn spawn(launch: Launch) -> io::Result<()> {
    let name = format!("haulout-{}", launch.birth.addr.port());
    thread::Builder::new().name(name).spawn(move || run(launch)).map(drop)
}

/// Runs the loop. If it panics, the sockets close and the children are aborted, which other nodes see as an ordinary crash.
fn run(launch: Launch) {
    let workers = launch.workers.clone();
    // Dropping the last handle of a runtime that was shut down drops user values, such as thread callbacks.
    let user = workers.defer_drop(launch.user.clone());
    let name = launch.config.name.clone().unwrap_or_else(|| launch.birth.addr.to_string());
    let span = NodeSpan::new(name.into());
    let log_writer = LogWriter::begin(&workers, span.clone());
    let leave_replies =
        catch_unwind(AssertUnwindSafe(|| run_loop(launch, span, log_writer.clone()))).unwrap_or_else(|panic| {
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
    drop((log_writer, user));
    workers.finish(WORKERS_FINISH_TIMEOUT);
    if let Some(leave_replies) = leave_replies {
        leave_replies.send();
    }
}

fn run_loop(launch: Launch, span: NodeSpan, log_writer: Rc<LogWriter>) -> Option<LeaveReplies> {
    let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(source) => {
            let _ = launch.ready.send(Err(StartNodeError::System { what: "timers and polling", source }));
            return None;
        }
    };
    let leave_replies = runtime.block_on(drive(launch, span, log_writer));
    // Closes the sockets, without waiting for a seed lookup that may still hang in the resolver.
    runtime.shutdown_background();
    leave_replies
}

async fn drive(launch: Launch, span: NodeSpan, log_writer: Rc<LogWriter>) -> Option<LeaveReplies> {
    let Launch { config, options, sockets, clock, birth, user, requests, to_loop, workers, ready } = launch;
    let me = (birth.instance, birth.rules);
    let (addr, buffer_bytes) = (sockets.addr, sockets.datagram_buffer_bytes);
    let opened = (UdpSocket::from_std(sockets.datagrams), TcpListener::from_std(sockets.listener));
    let (datagrams, listener) = match opened {
        (Ok(datagrams), Ok(listener)) => (datagrams, listener),
        (Err(source), _) | (_, Err(source)) => {
            let _ = ready.send(Err(StartNodeError::Bind { addr, source }));
            return None;
        }
    };
    let timer = match DueTimer::new() {
        Ok(timer) => timer,
        Err(source) => {
            let _ = ready.send(Err(StartNodeError::System { what: "a timer", source }));
            return None;
        }
    };
    let about = (birth.addr, birth.instance);
    let node = match Node::new(&config, birth, clock.now()) {
        Ok(node) => node.with_state_timeout(options.state_timeout).serving_calls(),
        Err(error) => {
            let _ = ready.send(Err(error.into()));
            return None;
        }
    };
    let about = NodeInfo { name: node.name().to_owned(), addr: about.0, instance: about.1 };
    log_start(&about, buffer_bytes, config.limits.datagram_buffer_bytes);

    let (inbox_sender, inbox) = mpsc::channel(INBOX_MAX);
    let (reports_sender, reports) = mpsc::unbounded_channel();
    let mut connections = Connections::new(&config.limits, inbox_sender.clone());
    connections.listen(listener);
    let (sentinel, user_runtime) = watch_runtime(&user);
    let inputs = Inputs { timer, requests, reports, inbox, inbox_sender, user_runtime };
    let (standing, standing_seen) = watch::channel(node.standing());
    let observers = Observers::new(&workers, log_writer, standing);
    let state = SharedState::new(node);
    let view = state.view();
    let dispatcher =
        Arc::new(Dispatcher::new(me, clock.clone(), user.clone(), view.clone(), to_loop, options.call_bytes_max));
    let _server = admin::Server::spawn(&user, dispatcher.clone(), about.instance);
    let services = NodeServices {
        clock: clock.clone(),
        node: span,
        reports: reports_sender,
        start_timeout: config.start_timeout,
        dispatcher: dispatcher.clone(),
        state_bytes_max: options.state_bytes_max,
    };
    let tasks = Tasks::new(user, services);
    let lag = LoopLag::start(&clock);
    let driver = Driver::new(
        state,
        (clock, lag.clone()),
        config,
        (datagrams, buffer_bytes),
        (connections, dispatcher.clone()),
        tasks,
        (inputs, observers),
    );
    let name = about.name.clone();
    // Fails if the caller is gone. The loop then finds that it has no handles, and leaves.
    let _ = ready.send(Ok(Started { about, view, lag, standing: standing_seen, dispatcher }));
    let leave_replies = driver.run().await;
    sentinel.abort();
    line!(NODE, [name], info!(node = name, "node has left"));
    Some(leave_replies)
}

fn log_start(about: &NodeInfo, buffer_bytes: usize, wanted: usize) {
    line!(
        NODE,
        [name = about.name.clone(), addr = about.addr, instance = about.instance],
        info!(node = name, %addr, %instance, "node starts")
    );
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
