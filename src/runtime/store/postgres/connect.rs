//! Opens a connection to whichever host accepts writes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::config::{SslMode as Encryption, SslNegotiation};

use super::errors::classify;
use super::settings::{Host, Settings, SslMode};
use super::statement::get;
use super::tls::{self, Handshake};
use crate::error::StoreError;
use crate::proto::store::transactions::Result;

/// The next host or address is tried after this long, while the earlier attempts continue (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);

/// Keeps firewalls and load balancers from dropping an idle connection.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);

/// How long a connection may take to send its last message.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// An open connection. Dropping it closes the socket at once.
pub(super) struct Connection {
    pub(super) client: Client,
    task: Task,
}

/// The task that reads and writes a socket. It would otherwise wait for the answer to a statement that was given up.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Connection {
    /// Sends the Terminate message, so that the server logs no error.
    pub(super) async fn close(self) {
        let Connection { client, mut task } = self;
        drop(client);
        let _ = timeout(CLOSE_TIMEOUT, &mut task.0).await;
    }
}

#[derive(Clone)]
pub(super) struct Connector(Arc<Shared>);

struct Shared {
    settings: Settings,
    tls: Arc<rustls::ClientConfig>,
    /// The index of the host that accepted the last connection. It is tried first.
    primary: AtomicUsize,
}

impl Connector {
    pub(super) fn new(settings: Settings) -> Result<Connector> {
        let tls = Arc::new(tls::configure(&settings)?);
        Ok(Connector(Arc::new(Shared { settings, tls, primary: AtomicUsize::new(0) })))
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        let (first, count) = (self.0.primary.load(Ordering::Relaxed), self.0.settings.hosts.len());
        let attempts = (0..count).map(|offset| self.clone().connect_to((first + offset) % count));
        let (at, connection) = first_success(attempts).await?;
        self.0.primary.store(at, Ordering::Relaxed);
        Ok(connection)
    }

    async fn connect_to(self, at: usize) -> Result<(usize, Connection)> {
        let host = &self.0.settings.hosts[at];
        let attempt = async {
            if host.name.starts_with('/') && host.addr.is_none() {
                return self.over_unix_socket(host).await;
            }
            let addrs: Vec<SocketAddr> = match host.addr {
                Some(ip) => vec![(ip, host.port).into()],
                None => tokio::net::lookup_host((&*host.name, host.port))
                    .await
                    .map_err(|it| unreachable(host, it))?
                    .collect(),
            };
            first_success(addrs.into_iter().map(|addr| self.clone().over_tcp(host.clone(), addr))).await
        };
        let connection = timeout(self.0.settings.connect_timeout, attempt).await;
        Ok((at, connection.map_err(|_| unreachable(host, "no answer within connect_timeout"))??))
    }

    #[cfg(unix)]
    async fn over_unix_socket(&self, host: &Host) -> Result<Connection> {
        let socket = tokio::net::UnixStream::connect(format!("{}/.s.PGSQL.{}", host.name, host.port)).await;
        self.log_in(socket.map_err(|error| unreachable(host, error))?, host, Encryption::Disable).await
    }

    #[cfg(not(unix))]
    async fn over_unix_socket(&self, host: &Host) -> Result<Connection> {
        Err(unreachable(host, "this system has no Unix sockets"))
    }

    /// As in libpq, `allow` and `prefer` try the other way if the server rejects the first.
    async fn over_tcp(self, host: Host, addr: SocketAddr) -> Result<Connection> {
        let attempt = async |encryption| {
            let socket = TcpStream::connect(addr).await.map_err(|error| unreachable(&host, error))?;
            let _ = socket.set_nodelay(true);
            let _ = socket2::SockRef::from(&socket)
                .set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEPALIVE_IDLE));
            self.log_in(socket, &host, encryption).await
        };
        let (first, second) = match self.0.settings.ssl_mode {
            SslMode::Disable => (Encryption::Disable, None),
            SslMode::Allow => (Encryption::Disable, Some(Encryption::Require)),
            SslMode::Prefer => (Encryption::Prefer, Some(Encryption::Disable)),
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => (Encryption::Require, None),
        };
        match (attempt(first).await, second) {
            (Err(error), Some(second)) if depends_on_encryption(&error) => {
                attempt(second).await.map_err(|other| if depends_on_encryption(&other) { error } else { other })
            }
            (result, _) => result,
        }
    }

    async fn log_in<S>(&self, socket: S, host: &Host, encryption: Encryption) -> Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut login = self.0.settings.login.clone();
        if encryption == Encryption::Disable {
            login.ssl_negotiation(SslNegotiation::Postgres);
        }
        let handshake = Handshake { config: self.0.tls.clone(), host: host.name.clone() };
        let (client, io) =
            login.ssl_mode(encryption).connect_raw(socket, handshake).await.map_err(|it| classify(&it))?;
        let task = tokio::spawn(async move { _ = io.await });
        let connection = Connection { client, task: Task(task) };
        let rows = connection.client.query_typed("SELECT current_setting('transaction_read_only') = 'off'", &[]).await;
        if rows.map_err(|error| classify(&error))?.first().map(|row| get(row, 0)).transpose()? == Some(true) {
            return Ok(connection);
        }
        connection.close().await;
        Err(StoreError::ReadOnly(format!("{} accepts no writes", name_of(host)).into()))
    }
}

fn depends_on_encryption(error: &StoreError) -> bool {
    match error {
        StoreError::Authentication(text) => text.contains("pg_hba.conf"),
        error => matches!(error, StoreError::Tls(_)),
    }
}

/// Starts the attempts one after the other, and returns the first that succeeds, or else the most informative error.
async fn first_success<T: Send + 'static>(
    attempts: impl Iterator<Item = impl Future<Output = Result<T>> + Send + 'static>,
) -> Result<T> {
    let (mut attempts, mut running, mut errors) = (Vec::from_iter(attempts).into_iter(), JoinSet::new(), Vec::new());
    loop {
        attempts.next().map(|attempt| running.spawn(attempt));
        let ended = match attempts.len() {
            0 => Ok(running.join_next().await),
            _ => timeout(HEAD_START, running.join_next()).await,
        };
        match ended {
            Ok(Some(Ok(Ok(value)))) => return Ok(value),
            Ok(Some(Ok(Err(error)))) => errors.push(error),
            Ok(None) => break,
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
    // Standbys and stopped hosts are expected in a list of hosts.
    let rank = |error: &StoreError| match error {
        StoreError::Unreachable(_) => 2,
        StoreError::ReadOnly(_) => 1,
        _ => 0,
    };
    Err(errors
        .into_iter()
        .min_by_key(rank)
        .unwrap_or_else(|| StoreError::Unreachable("the host has no address".into())))
}

fn name_of(host: &Host) -> String {
    format!("{} port {}", host.name.escape_debug(), host.port)
}

fn unreachable(host: &Host, reason: impl std::fmt::Display) -> StoreError {
    StoreError::Unreachable(format!("{}: {reason}", name_of(host)).into())
}
