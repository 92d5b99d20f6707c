//! The PostgreSQL back end: a thread with a small pool of connections, and a task for each job.
//!
//! Each operation calls one function of the schema, whose source is in `postgres/sql`. No statement is named and no setting outlives its
//! transaction, so a connection may lead through PgBouncer in transaction mode.

mod certificate;
mod children;
mod connect;
mod errors;
mod install;
mod operations;
mod sessions;
mod settings;
mod statement;
mod states;
#[cfg(test)]
pub(super) mod tests;
mod tls;
mod url;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::worker::{self, Jobs, Opened};
use super::{Job, ScopeName, Started, variable};
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation};
use connect::{Connection, Connector};
use install::Installed;
use operations::execute;
use settings::Settings;
use statement::Caller;

/// The connections besides the one for sessions. One each for a save, a load and a command keeps them from waiting for each other.
const SHARED_CONNECTIONS_MAX: usize = 3;

/// A connection attempt gets at least this long, even if its job times out. Otherwise short timeouts would never let one finish.
const CONNECT_TIME_MIN: Duration = Duration::from_secs(2);

/// How long creating or checking the schema may take, with the wait for other nodes that do the same.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Connects to the database of a URL or a `key=value` string.
pub(super) async fn start(url: &str) -> Result<Started> {
    let settings = Settings::read(url, variable)?;
    worker::spawn(|opened, jobs| match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            runtime.block_on(serve(settings, opened, jobs));
            // A name lookup cannot be cancelled.
            runtime.shutdown_background();
        }
        Err(error) => _ = opened.send(Err(StoreError::Unreachable(format!("cannot start a runtime: {error}").into()))),
    })
    .await
}

async fn serve(settings: Settings, mut opened: Opened, mut jobs: Jobs) {
    let pool = tokio::select! {
        pool = Pool::open(settings) => pool,
        () = opened.closed() => return,
    };
    let _ = opened.send(pool.as_ref().map(|pool| pool.installed.id.cast_unsigned()).map_err(Clone::clone));
    let Ok(pool) = pool.map(Arc::new) else { return };
    let mut running = JoinSet::new();
    while let Some((job, deadline)) = jobs.recv().await {
        while running.try_join_next().is_some() {}
        running.spawn(pool.clone().run(job, deadline.into()));
    }
    while running.join_next().await.is_some() {}
    pool.close().await;
}

struct Pool {
    connector: Connector,
    schema: String,
    installed: Installed,
    for_sessions: Lane,
    shared: Lane,
}

/// Connections, and the queue of jobs that wait for one.
struct Lane {
    permits: Semaphore,
    idle: Mutex<Vec<Connection>>,
}

impl Lane {
    fn new(connections_max: usize, idle: Vec<Connection>) -> Lane {
        Lane { permits: Semaphore::new(connections_max), idle: Mutex::new(idle) }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the open connection that was used last.
    fn take_idle(&self) -> Option<Connection> {
        std::iter::from_fn(|| self.idle().pop()).find(|connection| !connection.client.is_closed())
    }
}

impl Pool {
    async fn open(settings: Settings) -> Result<Pool> {
        let schema = settings.schema.clone();
        let connector = Connector::new(settings)?;
        let connection = connector.connect().await?;
        let installed = timeout(INSTALL_TIMEOUT, install::install(&connection.client, &schema)).await;
        let installed = installed.unwrap_or(Err(StoreError::Timeout))?;
        let (for_sessions, shared) = (Lane::new(1, vec![connection]), Lane::new(SHARED_CONNECTIONS_MAX, Vec::new()));
        Ok(Pool { connector, schema, installed, for_sessions, shared })
    }

    async fn run(self: Arc<Self>, Job { scope, operation, done, .. }: Job, deadline: Instant) {
        let mut work = std::pin::pin!(self.work(&scope, &operation, deadline));
        match timeout_at(deadline, &mut work).await {
            Ok(result) => done(result),
            Err(_) => {
                done(Err(StoreError::Timeout));
                // It sends nothing more, but may still open a connection for the next job.
                let _ = work.await;
            }
        }
    }

    async fn work(&self, scope: &ScopeName, operation: &Operation, deadline: Instant) -> Result<Answer> {
        let lane = if operation.is_for_session() { &self.for_sessions } else { &self.shared };
        let _permit = timeout_at(deadline, lane.permits.acquire()).await.map_err(|_| StoreError::Timeout)?;
        match self.attempt(lane, scope, operation, deadline).await {
            // The server was demoted and has done nothing. Another host may be the primary now.
            Err(StoreError::ReadOnly(_)) => {
                self.for_sessions.idle().clear();
                self.shared.idle().clear();
                self.attempt(lane, scope, operation, deadline).await
            }
            result => result,
        }
    }

    async fn attempt(
        &self,
        lane: &Lane,
        scope: &ScopeName,
        operation: &Operation,
        deadline: Instant,
    ) -> Result<Answer> {
        if Instant::now() >= deadline {
            return Err(StoreError::Timeout);
        }
        let connection = match lane.take_idle() {
            Some(connection) => connection,
            None => timeout_at(deadline.max(Instant::now() + CONNECT_TIME_MIN), self.connector.connect())
                .await
                .unwrap_or(Err(StoreError::Timeout))?,
        };
        if Instant::now() >= deadline {
            lane.idle().push(connection);
            return Err(StoreError::Timeout);
        }
        let caller = Caller { client: &connection.client, schema: &self.schema, installed: &self.installed, scope };
        let result = timeout_at(deadline, execute(&caller, operation)).await.unwrap_or(Err(StoreError::Timeout));
        match result {
            // The idle connections lead to the same server, and each would cost another job.
            Err(StoreError::Timeout | StoreError::Unreachable(_) | StoreError::ReadOnly(_)) => lane.idle().clear(),
            _ => lane.idle().push(connection),
        }
        result
    }

    async fn close(&self) {
        let mut idle = std::mem::take(&mut *self.shared.idle());
        idle.append(&mut self.for_sessions.idle());
        for connection in idle {
            connection.close().await;
        }
    }
}
