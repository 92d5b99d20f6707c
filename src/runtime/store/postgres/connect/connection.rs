//! An open connection, and what is checked right after its login.
//!
//! A successful login may have reached a standby, a pooler, or another server than the one in use. Two queries find that out before any
//! request is sent. The connection also watches for the warning that a commit has stopped waiting for its standby: PostgreSQL reports such
//! a commit as a success, although a failover could lose it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_postgres::error::{DbError, Severity};
use tokio_postgres::{AsyncMessage, Client};

use super::Traffic;
use super::progress::Target;
use super::server::{Comparison, Lineage, Server};
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::invalid;
use crate::runtime::store::postgres::acknowledged::Receipt;
use crate::runtime::store::postgres::errors::classify;
use crate::runtime::store::postgres::pgpool::ON_PRIMARY;
use crate::runtime::store::postgres::results::{get, malformed};

/// The oldest supported version of PostgreSQL.
const VERSION_MIN: i32 = 13;

/// How long a connection may take to send its last message.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// An open connection. Dropping it closes the socket at once.
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) traffic: Arc<Traffic>,
    /// The server at the time of the login. A pooler may lead to another one later.
    pub(crate) server: Server,
    /// How that server compares with the one that was in use then, if it is another.
    pub(crate) comparison: Comparison,
    /// Whether that server looks like a restore that no node has used. Only the first login of a store checks this.
    pub(super) is_unused_restore: bool,
    /// `None` behind a pooler, which may choose another backend for each transaction.
    pub(crate) backend: Option<Backend>,
    /// Whether the server sends no warnings, and haulout can't change that.
    pub(super) hides_warnings: bool,
    /// Whether its transactions are not READ COMMITTED by default, and haulout can't change that.
    pub(crate) has_other_isolation: bool,
    /// Whether its statements may ask for a [`Receipt`].
    pub(crate) gives_receipts: bool,
    is_unreplicated: Arc<AtomicBool>,
    is_rerouted: AtomicBool,
    /// The task that reads and writes the socket. Dropping the set aborts it, or it would wait for the answer to a statement that was
    /// given up.
    task: JoinSet<()>,
}

/// Identifies a process of a server, although process ids are reused. Times are microseconds on the server's clock.
#[derive(Clone, Copy)]
pub(crate) struct Backend {
    pub(crate) pid: i32,
    pub(crate) server_started_at: i64,
    /// A time at which the process existed.
    pub(crate) seen_at: i64,
}

impl Connection {
    /// Starts the task of a connection that has logged in, and checks that its server is suitable.
    pub(super) async fn open<S, T>(
        client: Client,
        mut io: tokio_postgres::Connection<S, T>,
        traffic: Arc<Traffic>,
        target: Target,
    ) -> Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let is_unreplicated = Arc::new(AtomicBool::new(false));
        let flag = is_unreplicated.clone();
        let task = JoinSet::from_iter([async move {
            while let Some(Ok(message)) = std::future::poll_fn(|cx| io.poll_message(cx)).await {
                if matches!(message, AsyncMessage::Notice(notice) if is_cancelled_wait(&notice)) {
                    flag.store(true, Ordering::Relaxed);
                }
            }
        }]);

        let mut connection = Connection {
            client,
            traffic,
            server: Server { started_at: 0, uptime: Duration::ZERO, lineage: None, target },
            comparison: Comparison::default(),
            is_unused_restore: false,
            backend: None,
            hides_warnings: false,
            has_other_isolation: false,
            gives_receipts: false,
            is_unreplicated,
            is_rerouted: AtomicBool::new(false),
            task,
        };
        match connection.check().await {
            Ok(()) => Ok(connection),
            Err(error) => {
                connection.close().await;
                Err(error)
            }
        }
    }

    async fn check(&mut self) -> Result<()> {
        // The connection needs warnings, and READ COMMITTED. It sets both for its session, but only if the backend is its own: behind a
        // pooler, they would stay behind for other clients. A pooler shows by announcing a process id that is not the backend's.
        let pid = self.traffic.end_login().unwrap_or(0);
        let sql = format!(
            "{ON_PRIMARY} SELECT current_setting('server_version_num')::integer AS version, \
             current_setting('transaction_read_only') = 'off' AS is_writable, \
             pg_backend_pid() = {pid} AS is_direct, {} AS server_started_at, {} AS now, {} AS gives_receipts, \
             CASE WHEN pg_backend_pid() = {pid} THEN set_config('client_min_messages', 'warning', false) \
             ELSE current_setting('client_min_messages') END = 'error' AS hides_warnings, \
             CASE WHEN pg_backend_pid() = {pid} THEN set_config('default_transaction_isolation', 'read committed', false) \
             ELSE current_setting('default_transaction_isolation') END <> 'read committed' AS has_other_isolation",
            micros("pg_postmaster_start_time()"),
            micros("clock_timestamp()"),
            Receipt::IS_ALLOWED,
        );

        let rows = self.client.query_typed(&sql, &[]).await;
        let row = rows.map_err(classify)?.pop().ok_or_else(malformed)?;
        check_version(get(&row, "version")?)?;
        if !get::<bool>(&row, "is_writable")? {
            return Err(StoreError::ReadOnly("it is a standby, or read-only".into()));
        }

        // The lineage has a statement of its own, because reading it may be forbidden. It must not share a round trip with the first: a
        // pooler may give its backend away at the end of one transaction, and drop the answer to the other.
        let lineage = Lineage::read(&self.client).await?;

        let backend = Backend { pid, server_started_at: get(&row, "server_started_at")?, seen_at: get(&row, "now")? };
        self.backend = get::<bool>(&row, "is_direct")?.then_some(backend);
        self.hides_warnings = get(&row, "hides_warnings")?;
        self.has_other_isolation = get(&row, "has_other_isolation")?;
        self.gives_receipts = get(&row, "gives_receipts")?;
        let uptime = u64::try_from(backend.seen_at.saturating_sub(backend.server_started_at)).unwrap_or(0);
        self.server.started_at = backend.server_started_at;
        self.server.uptime = Duration::from_micros(uptime);
        self.server.lineage = lineage;
        Ok(())
    }

    /// Notes that a pooler has led a statement to another server than the login.
    pub(crate) fn note_rerouted(&self) {
        self.is_rerouted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_rerouted(&self) -> bool {
        self.is_rerouted.load(Ordering::Relaxed)
    }

    /// Turns a success into an error if the server has stopped waiting for its standbys since the last call.
    pub(crate) fn confirm<T>(&self, result: Result<T>) -> Result<T> {
        let is_unreplicated = self.is_unreplicated.swap(false, Ordering::Relaxed);
        let value = result?;
        if is_unreplicated { Err(StoreError::NotReplicated) } else { Ok(value) }
    }

    /// Sends the Terminate message, so that the server logs no error.
    pub(crate) async fn close(self) {
        let Connection { client, mut task, .. } = self;
        drop(client);
        let _ = timeout(CLOSE_TIMEOUT, task.join_next()).await;
    }
}

/// Whether a notice says that a commit has stopped waiting for its standby.
///
/// The warning has no code of its own, and its text is translated. The name of the function that raises it is not.
fn is_cancelled_wait(notice: &DbError) -> bool {
    notice.parsed_severity() == Some(Severity::Warning)
        && (notice.routine() == Some("SyncRepWaitForLSN")
            || notice.message().contains("wait for synchronous replication"))
}

fn check_version(number: i32) -> Result<()> {
    match number / 10_000 {
        VERSION_MIN.. => Ok(()),
        major => Err(invalid(format!(
            "the server is PostgreSQL {major}, which is too old: upgrade to {VERSION_MIN} or later"
        ))),
    }
}

/// Returns the SQL that converts a time or an interval to microseconds.
pub(crate) fn micros(time: &str) -> String {
    format!("(extract(epoch FROM {time}) * 1000000)::bigint")
}
