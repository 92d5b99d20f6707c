//! Opens a connection to whichever host accepts writes.
//!
//! A URL may name several hosts with several addresses each. After a failover some of them are silent, some are standbys, and one may be
//! the former primary. Trying them in turn, each with its timeout, would outlast a lease. So a login runs a [race] between the hosts, and
//! for each host one between its addresses. The first connection whose [server] the store may use wins. Only a store that starts
//! waits for the other hosts, because it has to [choose](first_server) if several accept writes.

mod admission;
mod connection;
mod contents;
mod error_gate;
mod first_server;
mod progress;
mod race;
mod server;
mod traffic;

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tokio_postgres::config::{SslMode as Encryption, SslNegotiation};

use super::acknowledged::Acknowledged;
use super::errors::is_rejected_by_rules;
use super::errors::{classify, printable};
use super::settings::{Host, Settings, SslMode};
use super::tls::{self, Handshake};
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::findings::Findings;
use crate::runtime::store::opening::Opening;
use crate::runtime::store::password::Password;
use crate::runtime::store::thread_ended;
use admission::is_refusal;
pub(super) use connection::{Backend, Connection, micros};
pub(super) use progress::Progress;
use progress::Target;
pub(super) use race::may_pass_soon;
use race::{Race, SECOND_CHOICE_AFTER, first_success, repeat_while_silent, successes};
use server::LOSS_ACCEPTED_AFTER;
pub(super) use server::{Current, Server};
use traffic::Metered;
pub(super) use traffic::Traffic;

/// Keeps firewalls and load balancers from dropping an idle connection.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);

/// The kernel accepts only this much data that it can't send yet. With its default of megabytes, a slow upload would look silent.
#[cfg(any(target_os = "linux", target_os = "android"))]
const UNSENT_BYTES_MAX: u32 = 64 << 10;

/// The cause for a host that has not answered a login.
const SILENCE: &str = "no answer within connect_timeout";

/// A store that starts and has found a primary waits this much longer for hosts that have not answered. Every start pays this while a
/// standby is silent, so it is short.
const OTHER_HOSTS_WAIT: Duration = Duration::from_secs(1);

/// How long a login waits for its log line, whose subscriber may block.
const LOG_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct Connector(Arc<Shared>);

struct Shared {
    settings: Settings,
    password: Option<Password>,
    opening: Opening,
    /// The index of the host that accepted the last connection. It is tried first.
    primary: AtomicUsize,
    /// The pool writes it, and a login reads it when it has reached another server.
    acknowledged: Arc<Mutex<Acknowledged>>,
    /// When the address of the server in use last refused a connection. It outlasts a login, which may try another address first.
    refusal: Mutex<Option<(Target, Instant)>>,
    findings: Findings,
    /// The weaknesses of the last connection. Each is logged only when it appears, and not for every login.
    hides_warnings: AtomicBool,
    hides_timeline: AtomicBool,
}

/// How a login chooses its server, and how hard it tries. The default makes one attempt at each address, and takes any server that accepts
/// writes.
#[derive(Clone, Copy, Default)]
pub(super) struct Plan {
    /// An address that has not answered for this long gets a further attempt beside the first, and others are tried again meanwhile.
    pub(super) repeat_after: Option<Duration>,
    /// The server that the store uses, which rules some others out.
    pub(super) current: Option<Current>,
    /// Whether the login tries all hosts before it settles for the `current` server, if that server can't commit.
    pub(super) is_search: bool,
}

impl Plan {
    /// A search must not end at the stuck server, which still accepts logins and is tried first.
    fn is_first_choice(&self, connection: &Connection) -> bool {
        let is_stuck = |current: Current| current.cannot_commit && current.server.is(&connection.server);
        !(self.is_search && self.current.is_some_and(is_stuck))
    }
}

/// One login, with the credentials that were current when it began.
struct Login {
    shared: Arc<Shared>,
    config: tokio_postgres::Config,
    tls: Arc<rustls::ClientConfig>,
    progress: Arc<Progress>,
    plan: Plan,
    /// Whether the name of the server in use no longer has that server's address.
    has_name_moved: AtomicBool,
}

impl Connector {
    pub(super) fn new(settings: Settings, password: Option<Password>, opening: Opening) -> Connector {
        Connector(Arc::new(Shared {
            settings,
            password,
            opening,
            primary: AtomicUsize::new(0),
            acknowledged: Arc::default(),
            refusal: Mutex::new(None),
            findings: Findings::default(),
            hides_warnings: AtomicBool::new(false),
            hides_timeline: AtomicBool::new(false),
        }))
    }

    pub(super) fn schema(&self) -> &str {
        &self.0.settings.schema
    }

    pub(super) fn opening(&self) -> Opening {
        self.0.opening
    }

    pub(super) fn acknowledged(&self) -> Arc<Mutex<Acknowledged>> {
        self.0.acknowledged.clone()
    }

    pub(super) fn findings(&self) -> &Findings {
        &self.0.findings
    }

    pub(super) fn has_several_hosts(&self) -> bool {
        self.0.settings.hosts.len() > 1
    }

    pub(super) async fn connect(&self, progress: Arc<Progress>, plan: Plan) -> Result<Connection> {
        let shared = self.0.clone();
        let settings = &self.0.settings;
        // This reads files, which must not block the thread that renews leases.
        let tls = spawn_blocking(move || tls::configure(&shared.settings)).await.map_err(|_| thread_ended())??;
        let mut config = settings.login.clone();
        if let Some(password) = &self.0.password {
            let password = password.fetch(settings.connect_timeout).await;
            config.password(password.map_err(|reason| StoreError::Password(printable(&reason)))?);
        }

        let has_name_moved = AtomicBool::new(false);
        let login =
            Arc::new(Login { shared: self.0.clone(), config, tls: Arc::new(tls), progress, plan, has_name_moved });
        let first = self.0.primary.load(Ordering::Relaxed);
        let count = settings.hosts.len();
        let hosts = (0..count).map(|offset| (first + offset) % count).collect();
        let race = HostRace(login.clone());
        let with_causes = |_| login.progress.error(SILENCE);
        let connection = if login.compares_hosts() {
            let found = successes(&race, hosts).await.map_err(with_causes)?;
            first_server::choose(&self.0, found).await
        } else {
            first_success(race, hosts).await.map_err(with_causes)?
        };

        self.0.primary.store(connection.server.target.host, Ordering::Relaxed);
        self.log_weaknesses(&connection).await;
        Ok(connection)
    }

    async fn log_weaknesses(&self, connection: &Connection) {
        let was_hiding_warnings = self.0.hides_warnings.swap(connection.hides_warnings, Ordering::Relaxed);
        let hides_warnings = connection.hides_warnings && !was_hiding_warnings;
        let is_timeline_hidden = connection.server.lineage.is_none();
        let was_hiding_timeline = self.0.hides_timeline.swap(is_timeline_hidden, Ordering::Relaxed);
        // An operator's tool opens only existing stores. It would print this warning for each command.
        let hides_timeline = is_timeline_hidden && !was_hiding_timeline && self.0.opening == Opening::Any;
        if !hides_warnings && !hides_timeline {
            return;
        }

        let log = move || {
            if hides_warnings {
                line!(
                    NODE,
                    [],
                    warn!(
                        "the database hides warnings, so a commit that no standby has confirmed may count; lower client_min_messages"
                    )
                );
            }
            if hides_timeline {
                line!(
                    NODE,
                    [],
                    warn!(
                        "the database hides its timeline, so after 10 s of silence any other server is taken for its successor"
                    )
                );
            }
        };
        let _ = timeout(LOG_TIMEOUT, spawn_blocking(log)).await;
    }
}

/// The race between the hosts of a login, by their positions in the URL.
struct HostRace(Arc<Login>);

impl Race for HostRace {
    type Candidate = usize;
    type Winner = Connection;

    fn attempt(&self, at: usize) -> impl Future<Output = Result<Connection>> + Send + 'static {
        let login = self.0.clone();
        async move {
            let attempt = timeout(login.shared.settings.connect_timeout, login.clone().connect_to(at));
            attempt.await.map_err(|_| unreachable(SILENCE))?
        }
    }

    fn is_first_choice(&self, connection: &Connection) -> bool {
        // Another host may have the promoted standby, with all commits.
        let may_lose_commits = self.0.compares_hosts() || connection.comparison.lacks_commits;
        self.0.plan.is_first_choice(connection) && !may_lose_commits
    }

    /// A server that lacks commits is admitted only if the one in use is lost, so it is the better of those two.
    fn replaces_second_choice(&self, connection: &Connection) -> bool {
        connection.comparison.lacks_commits
    }

    fn second_choice_after(&self, connection: &Connection, elapsed: Duration) -> Duration {
        if connection.is_unused_restore {
            // A silent host may be the primary in a stall. `connect_timeout` ends the wait earlier by default.
            LOSS_ACCEPTED_AFTER
        } else if self.0.compares_hosts() {
            elapsed + OTHER_HOSTS_WAIT
        } else {
            SECOND_CHOICE_AFTER
        }
    }

    fn retries(&self) -> bool {
        self.0.plan.repeat_after.is_some()
    }

    fn look_up(&self) -> impl Future<Output = Vec<usize>> + Send + 'static {
        std::future::ready(Vec::new())
    }
}

/// The race between the addresses of the host at this position.
struct AddressRace {
    login: Arc<Login>,
    at: usize,
}

impl Race for AddressRace {
    type Candidate = SocketAddr;
    type Winner = Connection;

    fn attempt(&self, addr: SocketAddr) -> impl Future<Output = Result<Connection>> + Send + 'static {
        let login = self.login.clone();
        let at = self.at;
        let target = Target { host: at, addr: Some(addr) };
        login.progress.note_attempt(login.host(at), target);
        repeat_while_silent(login.plan.repeat_after, move |traffic| {
            let login = login.clone();
            async move {
                let result = login.over_tcp(at, addr, traffic).await;
                login.noting_failure(target, result)
            }
        })
    }

    fn is_first_choice(&self, connection: &Connection) -> bool {
        self.login.plan.is_first_choice(connection)
    }

    fn retries(&self) -> bool {
        self.login.plan.repeat_after.is_some()
    }

    fn look_up(&self) -> impl Future<Output = Vec<SocketAddr>> + Send + 'static {
        let login = self.login.clone();
        let at = self.at;
        async move { login.resolve(at).await.unwrap_or_default() }
    }
}

impl Login {
    fn host(&self, at: usize) -> &Host {
        &self.shared.settings.hosts[at]
    }

    /// Whether the store knows no server yet, and may find more than one that accepts writes.
    fn compares_hosts(&self) -> bool {
        self.plan.current.is_none() && self.shared.settings.hosts.len() > 1
    }

    fn noting_failure<T>(&self, target: Target, result: Result<T>) -> Result<T> {
        if let Err(error) = &result {
            self.progress.note_failure(target, error);
        }
        result
    }

    async fn connect_to(self: Arc<Self>, at: usize) -> Result<Connection> {
        let host = self.host(at);
        let target = Target { host: at, addr: None };
        self.progress.note_attempt(host, target);
        if host.name.starts_with('/') && host.addr.is_none() {
            let result = self.over_unix_socket(at).await;
            return self.noting_failure(target, result);
        }
        let addrs = self.resolve(at).await;
        let addrs = self.noting_failure(target, addrs)?;
        first_success(AddressRace { login: self, at }, addrs).await
    }

    async fn resolve(&self, at: usize) -> Result<Vec<SocketAddr>> {
        let addrs = addresses_of(self.host(at)).await;
        self.note_addresses(at, addrs.as_deref().unwrap_or_default());
        addrs
    }

    /// An error such as "no route to host" is not a refusal, because the server may be running behind a broken network.
    fn noting_refused_socket<S>(&self, target: Target, socket: io::Result<S>) -> Result<S> {
        if let Err(error) = &socket
            && matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
        {
            self.note_refusal(target);
        }
        socket.map_err(unreachable)
    }

    #[cfg(unix)]
    async fn over_unix_socket(&self, at: usize) -> Result<Connection> {
        let host = self.host(at);
        let socket = tokio::net::UnixStream::connect(format!("{}/.s.PGSQL.{}", host.name, host.port)).await;
        let traffic = Arc::new(Traffic::new(Arc::default()));
        let target = Target { host: at, addr: None };
        let socket = self.noting_refused_socket(target, socket)?;
        self.log_in(socket, traffic, target, Encryption::Disable).await
    }

    #[cfg(not(unix))]
    async fn over_unix_socket(&self, _at: usize) -> Result<Connection> {
        Err(unreachable("this system has no Unix sockets"))
    }

    /// As in libpq, `allow` and `prefer` try the other way if the server rejects the first. Unlike in libpq, a failed handshake is no
    /// such rejection: the server offers TLS, so data must not cross the network in the clear.
    async fn over_tcp(&self, at: usize, addr: SocketAddr, traffic: Arc<Traffic>) -> Result<Connection> {
        let target = Target { host: at, addr: Some(addr) };
        let attempt = async |encryption| {
            let socket = TcpStream::connect(addr).await;
            let socket = self.noting_refused_socket(target, socket)?;
            set_options(&socket);
            self.log_in(socket, traffic.clone(), target, encryption).await
        };
        let (first, second) = match self.shared.settings.ssl_mode {
            SslMode::Disable => (Encryption::Disable, None),
            SslMode::Allow => (Encryption::Disable, Some(Encryption::Require)),
            SslMode::Prefer => (Encryption::Prefer, Some(Encryption::Disable)),
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => (Encryption::Require, None),
        };

        match (attempt(first).await, second) {
            (Err(error), Some(second)) if is_rejected_by_rules(&error) => match attempt(second).await {
                Ok(connection) => Ok(connection),
                // If both ways are rejected, the error of the preferred one says what to change.
                Err(other) if is_rejected_by_rules(&other) || matches!(other, StoreError::Tls(_)) => Err(error),
                Err(other) => Err(other),
            },
            (result, _) => result,
        }
    }

    async fn log_in<S>(
        &self,
        socket: S,
        traffic: Arc<Traffic>,
        target: Target,
        encryption: Encryption,
    ) -> Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut config = self.config.clone();
        if encryption == Encryption::Disable {
            config.ssl_negotiation(SslNegotiation::Postgres);
        }
        self.progress.note_socket(target, &traffic);
        let host = self.host(target.host);
        let handshake = Handshake { config: self.tls.clone(), host: host.name.clone(), traffic: traffic.clone() };
        let socket = Metered::new(socket, traffic.clone());
        let opened = match config.ssl_mode(encryption).connect_raw(socket, handshake).await {
            Ok((client, io)) => Connection::open(client, io, traffic, target).await,
            Err(error) => Err(classify(error)),
        };
        if opened.as_ref().is_err_and(is_refusal) {
            self.note_refusal(target);
        }
        self.admit(opened?).await
    }
}

async fn addresses_of(host: &Host) -> Result<Vec<SocketAddr>> {
    match host.addr {
        Some(ip) => Ok(vec![(ip, host.port).into()]),
        None => Ok(lookup_host((&*host.name, host.port)).await.map_err(unreachable)?.collect()),
    }
}

fn set_options(socket: &TcpStream) {
    let _ = socket.set_nodelay(true);
    let socket = socket2::SockRef::from(socket);
    let _ = socket.set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEPALIVE_IDLE));
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
}

/// The reason need not name the host, because the login's error adds that.
fn unreachable(reason: impl std::fmt::Display) -> StoreError {
    StoreError::Unreachable(reason.to_string().into())
}
