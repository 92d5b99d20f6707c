//! Opens a connection to whichever host accepts writes.

mod connection;
mod race;
mod traffic;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_postgres::config::{SslMode as Encryption, SslNegotiation};

use super::errors::{classify, printable};
use super::settings::{Host, Settings, SslMode};
use super::tls::{self, Handshake};
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::builder::Opening;
use crate::runtime::store::password::Password;
use crate::runtime::store::thread_ended;
use crate::runtime::sync::lock;
pub(super) use connection::{Backend, Connection, ON_PRIMARY, micros};
use race::{first_success, repeat_while_silent};
use traffic::Metered;
pub(super) use traffic::Traffic;

/// Keeps firewalls and load balancers from dropping an idle connection.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);

/// The kernel accepts only this much data that it can't send yet. With its default of megabytes, a slow upload would look silent.
#[cfg(any(target_os = "linux", target_os = "android"))]
const UNSENT_BYTES_MAX: u32 = 64 << 10;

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
    /// Whether these were logged for an earlier connection, and have not changed since.
    is_falling_back: AtomicBool,
    hides_warnings: AtomicBool,
}

/// The sockets of a login that is under way.
#[derive(Default)]
pub(super) struct Sockets(Mutex<Vec<Weak<Traffic>>>);

impl Sockets {
    /// Whether a server has sent anything on a socket that is still open.
    pub(super) fn is_answered(&self) -> bool {
        let sockets = lock(&self.0);
        sockets.iter().filter_map(Weak::upgrade).any(|traffic| traffic.heard_at().is_some())
    }
}

/// One login, with the credentials that were current when it began.
struct Login {
    shared: Arc<Shared>,
    config: tokio_postgres::Config,
    tls: Arc<rustls::ClientConfig>,
    sockets: Arc<Sockets>,
    repeat_after: Option<Duration>,
}

impl Connector {
    pub(super) fn new(settings: Settings, password: Option<Password>, opening: Opening) -> Connector {
        let (primary, is_falling_back, hides_warnings) = Default::default();
        Connector(Arc::new(Shared { settings, password, opening, primary, is_falling_back, hides_warnings }))
    }

    pub(super) fn schema(&self) -> &str {
        &self.0.settings.schema
    }

    pub(super) fn opening(&self) -> Opening {
        self.0.opening
    }

    /// With `repeat_after`, an address that has not answered for that long gets a further attempt beside the first.
    pub(super) async fn connect(&self, sockets: Arc<Sockets>, repeat_after: Option<Duration>) -> Result<Connection> {
        let (shared, settings) = (self.0.clone(), &self.0.settings);
        let tls = spawn_blocking(move || tls::configure(&shared.settings)).await.map_err(|_| thread_ended())??;
        let mut config = settings.login.clone();
        if let Some(password) = &self.0.password {
            let password = password.fetch(settings.connect_timeout).await;
            config.password(password.map_err(|reason| StoreError::Password(printable(&reason)))?);
        }
        let login = Arc::new(Login { shared: self.0.clone(), config, tls: Arc::new(tls), sockets, repeat_after });
        let (first, count) = (self.0.primary.load(Ordering::Relaxed), settings.hosts.len());
        let attempts = (0..count).map(|offset| login.clone().connect_to((first + offset) % count));
        let (at, connection) = first_success(attempts).await?;
        self.0.primary.store(at, Ordering::Relaxed);
        self.log_weaknesses(&connection).await;
        Ok(connection)
    }

    async fn log_weaknesses(&self, connection: &Connection) {
        let is_new = |was: &AtomicBool, is: bool| !was.swap(is, Ordering::Relaxed) && is;
        let is_falling_back = is_new(&self.0.is_falling_back, connection.handshake_error.is_some());
        let error = connection.handshake_error.clone().filter(|_| is_falling_back);
        let hides_warnings = is_new(&self.0.hides_warnings, connection.hides_warnings);
        if error.is_none() && !hides_warnings {
            return;
        }
        let log = move || {
            if let Some(error) = error {
                line!(
                    NODE,
                    [],
                    warn!(%error, "the TLS handshake with the database failed, so the connection is not encrypted; see the error")
                );
            }
            if hides_warnings {
                line!(
                    NODE,
                    [],
                    warn!(
                        "the database hides warnings, so a commit that no standby has confirmed may count; lower client_min_messages"
                    )
                );
            }
        };
        let _ = timeout(LOG_TIMEOUT, spawn_blocking(log)).await;
    }
}

impl Login {
    async fn connect_to(self: Arc<Self>, at: usize) -> Result<(usize, Connection)> {
        let host = &self.shared.settings.hosts[at];
        let attempt = async {
            if host.name.starts_with('/') && host.addr.is_none() {
                return self.over_unix_socket(host).await;
            }
            let addrs: Vec<SocketAddr> = match host.addr {
                Some(ip) => vec![(ip, host.port).into()],
                None => lookup_host((&*host.name, host.port)).await.map_err(|it| unreachable(host, it))?.collect(),
            };
            let attempts = addrs.into_iter().map(|addr| {
                let login = self.clone();
                repeat_while_silent(self.repeat_after, move |traffic| login.clone().over_tcp(at, addr, traffic))
            });
            first_success(attempts).await
        };
        let connection = timeout(self.shared.settings.connect_timeout, attempt).await;
        Ok((at, connection.map_err(|_| unreachable(host, "no answer within connect_timeout"))??))
    }

    #[cfg(unix)]
    async fn over_unix_socket(&self, host: &Host) -> Result<Connection> {
        let socket = tokio::net::UnixStream::connect(format!("{}/.s.PGSQL.{}", host.name, host.port)).await;
        let socket = socket.map_err(|error| unreachable(host, error))?;
        self.log_in(socket, Arc::new(Traffic::new(Arc::default())), host, Encryption::Disable).await
    }

    #[cfg(not(unix))]
    async fn over_unix_socket(&self, host: &Host) -> Result<Connection> {
        Err(unreachable(host, "this system has no Unix sockets"))
    }

    /// As in libpq, `allow` and `prefer` try the other way if the server rejects the first.
    async fn over_tcp(self: Arc<Self>, at: usize, addr: SocketAddr, traffic: Arc<Traffic>) -> Result<Connection> {
        let host = &self.shared.settings.hosts[at];
        let attempt = async |encryption| {
            let socket = TcpStream::connect(addr).await.map_err(|error| unreachable(host, error))?;
            set_options(&socket);
            self.log_in(socket, traffic.clone(), host, encryption).await
        };
        let (first, second) = match self.shared.settings.ssl_mode {
            SslMode::Disable => (Encryption::Disable, None),
            SslMode::Allow => (Encryption::Disable, Some(Encryption::Require)),
            SslMode::Prefer => (Encryption::Prefer, Some(Encryption::Disable)),
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => (Encryption::Require, None),
        };
        match (attempt(first).await, second) {
            (Err(error), Some(second)) if depends_on_encryption(&error) => match attempt(second).await {
                Ok(mut connection) => {
                    connection.handshake_error =
                        matches!(error, StoreError::Tls(_)).then_some(error).filter(|_| second == Encryption::Disable);
                    Ok(connection)
                }
                Err(other) => Err(if depends_on_encryption(&other) { error } else { other }),
            },
            (result, _) => result,
        }
    }

    async fn log_in<S>(
        &self,
        socket: S,
        traffic: Arc<Traffic>,
        host: &Host,
        encryption: Encryption,
    ) -> Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut config = self.config.clone();
        if encryption == Encryption::Disable {
            config.ssl_negotiation(SslNegotiation::Postgres);
        }
        lock(&self.sockets.0).push(Arc::downgrade(&traffic));
        let handshake = Handshake { config: self.tls.clone(), host: host.name.clone(), traffic: traffic.clone() };
        let socket = Metered::new(socket, traffic.clone());
        let (client, io) = config.ssl_mode(encryption).connect_raw(socket, handshake).await.map_err(classify)?;
        Connection::open(client, io, traffic, &name_of(host)).await
    }
}

fn set_options(socket: &TcpStream) {
    let _ = socket.set_nodelay(true);
    let socket = socket2::SockRef::from(socket);
    let _ = socket.set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEPALIVE_IDLE));
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
}

fn depends_on_encryption(error: &StoreError) -> bool {
    match error {
        StoreError::Authentication(text) => text.contains("pg_hba.conf"),
        error => matches!(error, StoreError::Tls(_)),
    }
}

fn name_of(host: &Host) -> String {
    format!("{} port {}", host.name.escape_debug(), host.port)
}

fn unreachable(host: &Host, reason: impl std::fmt::Display) -> StoreError {
    StoreError::Unreachable(format!("{}: {reason}", name_of(host)).into())
}
