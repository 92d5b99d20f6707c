//! Starting a node: sockets, identity, and the thread of its protocol loop.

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
use tracing::info;

use super::loop_lag::Pulse;
use super::shared_state::{State, View};
use super::{Driver, Farewells, Inputs, Outlets};
use crate::config::{Config, ConfigError};
use crate::error::StartNodeError;
use crate::logging::line;
use crate::proto::{Birth, Fanout, FaultSites, InstanceId, Node};
use crate::runtime::api::node::{About, Call};
use crate::runtime::api::node_options::Choices;
use crate::runtime::child::kinds::panic_text;
use crate::runtime::child::tasks::Tasks;
use crate::runtime::clock::{self, Clock, DueTimer};
use crate::runtime::net::connections::{INBOX_MAX, Streams};
use crate::runtime::net::keyring;
use crate::runtime::net::sockets::{self, Sockets};
use crate::runtime::observe::log_writer::{NodeSpan, Writing};
use crate::runtime::observe::workers::Couriers;
use crate::runtime::rpc::Exchange;
use crate::status::Standing;

/// How long a node that has left waits for users who hold its couriers up, by a log that takes nothing for instance.
const LAST_ERRANDS: Duration = Duration::from_secs(1);

/// What handles need of a node that was started.
pub(crate) struct Started {
    pub(crate) about: About,
    pub(crate) view: View,
    pub(crate) pulse: Pulse,
    pub(crate) standing: watch::Receiver<Standing>,
    pub(crate) exchange: Arc<Exchange>,
}

/// Everything that the thread of a protocol loop takes with it.
struct Launch {
    config: Config,
    choices: Choices,
    sockets: Sockets,
    clock: Clock,
    birth: Birth,
    user: Handle,
    calls: mpsc::UnboundedReceiver<Call>,
    /// Their other end, which does not keep the node.
    orders: mpsc::WeakUnboundedSender<Call>,
    couriers: Couriers,
    ready: oneshot::Sender<Result<Started, StartNodeError>>,
}

/// Opens the sockets and starts the protocol loop; what the node is, where its calls go, and who brings things to its users.
pub(crate) async fn node(
    mut config: Config,
    choices: Choices,
) -> Result<(Started, mpsc::UnboundedSender<Call>, Couriers), StartNodeError> {
    config.check()?;
    choices.check()?;
    keyring::load(&mut config.security)?;
    let user = Handle::try_current().map_err(|_| StartNodeError::NoRuntime)?;
    let sockets = sockets::open(config.bind, config.limits.datagram_buffer_bytes)?;
    let clock = Clock::start();
    let birth = Birth {
        addr: advertised(config.advertise, sockets.addr)?,
        instance: InstanceId::new(u64::from_be_bytes(random()?)),
        seed: random()?,
        wall_ms_at_zero: clock::wall_ms(),
        rules: choices.rules,
        fault_sites: FaultSites::default(),
        fanout: Fanout::default(),
    };
    let (calls_sender, calls) = mpsc::unbounded_channel();
    let (ready, started) = oneshot::channel();
    let no_thread = |source| StartNodeError::System { what: "a thread", source };
    let couriers = Couriers::hire(birth.addr.port()).map_err(no_thread)?;
    let orders = calls_sender.downgrade();
    let launch =
        Launch { config, choices, sockets, clock, birth, user, calls, orders, couriers: couriers.clone(), ready };
    if let Err(source) = spawn(launch) {
        couriers.finish(Duration::ZERO);
        return Err(no_thread(source));
    }
    let started = started.await.map_err(|_| StartNodeError::Crashed)??;
    Ok((started, calls_sender, couriers))
}

/// The address that others are told; a port of 0 in it means the bound port. Where every interface is bound and nothing is said,
/// it is the one from which this host talks to others.
pub(crate) fn advertised(advertise: Option<SocketAddr>, bound: SocketAddr) -> Result<SocketAddr, StartNodeError> {
    let mut addr = advertise.unwrap_or(bound);
    if addr.port() == 0 {
        addr.set_port(bound.port());
    }
    if addr.ip().is_unspecified() {
        let host = sockets::route_source(bound).map_err(|error| {
            let reason = format!(
                "bind is {bound} (every interface), and this host has no way to others ({error}): set advertise to the \
                 address at which others reach this node"
            );
            ConfigError { reasons: vec![reason] }
        })?;
        addr.set_ip(host);
        info!(%addr, "advertise is not set, so others are told the address of the default route");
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

/// If the loop panics, its sockets close and its children are aborted; the other nodes notice a crash like any other.
fn run(launch: Launch) {
    let couriers = launch.couriers.clone();
    // The last handle of a runtime that was shut down drops what its owner gave it, callbacks of threads for instance.
    let user = couriers.keep(launch.user.clone());
    let name = launch.config.name.clone().unwrap_or_else(|| launch.birth.addr.to_string());
    let span = NodeSpan::new(name.into());
    let writing = Writing::begin(&couriers, span.clone());
    let farewells =
        catch_unwind(AssertUnwindSafe(|| run_loop(launch, span, writing.clone()))).unwrap_or_else(|panic| {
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
    drop((writing, user));
    couriers.finish(LAST_ERRANDS);
    if let Some(farewells) = farewells {
        farewells.send();
    }
}

fn run_loop(launch: Launch, span: NodeSpan, writing: Rc<Writing>) -> Option<Farewells> {
    let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(source) => {
            let _ = launch.ready.send(Err(StartNodeError::System { what: "timers and polling", source }));
            return None;
        }
    };
    let farewells = runtime.block_on(drive(launch, span, writing));
    // Closes the sockets. A look-up of a seed may still hang in the name service; it is not waited for.
    runtime.shutdown_background();
    farewells
}

async fn drive(launch: Launch, span: NodeSpan, writing: Rc<Writing>) -> Option<Farewells> {
    let Launch { config, choices, sockets, clock, birth, user, calls, orders, couriers, ready } = launch;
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
        Ok(node) => node.with_state_timeout(choices.state_timeout).serving_calls(),
        Err(error) => {
            let _ = ready.send(Err(error.into()));
            return None;
        }
    };
    let about = About { name: node.name().to_owned(), addr: about.0, instance: about.1 };
    log_start(&about, buffer_bytes, config.limits.datagram_buffer_bytes);

    let (inbox_sender, inbox) = mpsc::channel(INBOX_MAX);
    let (reports_sender, reports) = mpsc::unbounded_channel();
    let mut streams = Streams::new(&config.limits, inbox_sender.clone());
    streams.listen(listener);
    let (sentinel, user_runtime) = watch_runtime(&user);
    let inputs = Inputs { timer, calls, reports, inbox, inbox_sender, user_runtime };
    let (standing, standing_seen) = watch::channel(node.standing());
    let outlets = Outlets::new(&couriers, writing, standing, &about.name);
    let state = State::new(node);
    let view = state.view();
    let exchange =
        Arc::new(Exchange::new(me, clock.clone(), user.clone(), view.clone(), orders, choices.call_bytes_max));
    let home = (clock.clone(), exchange.clone(), choices.state_bytes_max);
    let tasks = Tasks::new(home, span, user, reports_sender, config.start_timeout);
    let pulse = Pulse::start(&clock);
    let driver = Driver::new(
        state,
        (clock, pulse.clone()),
        config,
        (datagrams, buffer_bytes),
        (streams, exchange.clone()),
        tasks,
        (inputs, outlets),
    );
    let name = about.name.clone();
    // Fails if the caller gave up; the loop then finds that it has no handles, and leaves.
    let _ = ready.send(Ok(Started { about, view, pulse, standing: standing_seen, exchange }));
    let farewells = driver.run().await;
    sentinel.abort();
    line!(NODE, [name], info!(node = name, "node has left"));
    Some(farewells)
}

fn log_start(about: &About, buffer_bytes: usize, wanted: usize) {
    line!(
        NODE,
        [name = about.name.clone(), addr = about.addr, instance = about.instance],
        info!(node = name, %addr, %instance, "node starts")
    );
    if buffer_bytes < wanted {
        line!(
            NODE,
            [granted = buffer_bytes, wanted],
            info!(
                granted,
                wanted, "the kernel grants less room for received datagrams; raise net.core.rmem_max on Linux"
            )
        );
    }
}

/// A task that only ends when the user's runtime is shut down, and what tells of that.
fn watch_runtime(user: &Handle) -> (tokio::task::AbortHandle, oneshot::Receiver<()>) {
    let (alive, gone) = oneshot::channel::<()>();
    let task = user.spawn(async move {
        let _alive = alive;
        std::future::pending::<()>().await;
    });
    (task.abort_handle(), gone)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: others are told an address at which they can reach this node. Method: one that is given, and one that the host has to
    /// know; where it has no way to others, the reason says what to set.
    #[test]
    fn whoever_listens_everywhere_is_reached_where_it_talks_from() {
        let addr = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(advertised(Some(addr("10.0.0.1:0")), addr("0.0.0.0:7946")).unwrap(), addr("10.0.0.1:7946"));
        assert_eq!(advertised(None, addr("127.0.0.1:7946")).unwrap(), addr("127.0.0.1:7946"));
        match advertised(None, addr("0.0.0.0:7946")) {
            Ok(found) => assert!(!found.ip().is_unspecified() && found.port() == 7946, "{found}"),
            Err(error) => assert!(error.to_string().contains("set advertise"), "{error}"),
        }
    }
}
