//! Asks the server what has become of the backends of silent and lost connections, and ends those that nobody uses.
//!
//! From the client, a backend that waits for a lock looks like one whose link is dead. `pg_stat_activity` tells them apart.
//!
//! Every role may see and terminate its own backends. A backend that waits for a lock or a standby is left alone: ending it would
//! release locks on rows that no standby has yet.

use std::time::Duration;

use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};

use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::connect::{Backend, micros};
use crate::runtime::store::postgres::errors::classify;
use crate::runtime::store::postgres::pgpool::ON_PRIMARY;
use crate::runtime::store::postgres::results::get;

/// If the server hides its backends, a connection is taken for dead after this long. Otherwise it would keep its place for ever.
const HIDDEN_SILENCE_MAX: Duration = Duration::from_mins(1);

/// Allows for the time that an inspection takes to reach the server.
const AGE_SLACK: Duration = Duration::from_secs(5);

pub(super) struct DoubtedConnection {
    pub(super) serial: u64,
    pub(super) backend: Option<Backend>,
    pub(super) has_requests: bool,
    /// The time since its last request began, and since its last byte moved.
    pub(super) age: Duration,
    pub(super) silence: Duration,
    /// Whether the backend is to be terminated.
    pub(super) ends: bool,
}

pub(super) struct Finding {
    pub(super) serial: u64,
    pub(super) verdict: BackendState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BackendState {
    /// The backend is working, or waits for a lock or a standby.
    Waiting,
    /// It waits for its client, so the request or the answer was lost.
    Unused,
    Gone,
}

/// A row of `pg_stat_activity`. The options are `None` if the server hides the column.
struct Activity {
    pid: i32,
    server_started_at: i64,
    started_at: Option<i64>,
    is_unused: bool,
    waits_for_standby: bool,
    /// For how long it has been running a statement of this store.
    running: Option<Duration>,
}

/// What a ping or an inspection has found.
#[derive(Default)]
pub(super) struct Checked {
    pub(super) findings: Vec<Finding>,
    /// Whether a commit of this user has waited half a second for a synchronous standby.
    pub(super) lacks_standby: bool,
}

/// Shows that the connection works, and inspects the suspects if there are any.
pub(super) async fn check(client: &Client, schema: &str, suspects: &[DoubtedConnection]) -> Result<Checked> {
    // One after the other, because a pooler may drop the answer to a second transaction that is already under way.
    let lacks_standby = unless_refused(lacks_standby(client).await)?.unwrap_or(false);
    let findings = inspect(client, schema, suspects).await?;
    Ok(Checked { findings, lacks_standby })
}

async fn lacks_standby(client: &Client) -> Result<bool> {
    let sql = format!(
        "{ON_PRIMARY} SELECT FROM pg_catalog.pg_stat_activity WHERE usename = session_user AND datname = current_database() \
         AND wait_event = 'SyncRep' AND query_start < clock_timestamp() - interval '0.5s' LIMIT 1"
    );
    let rows = client.query_typed(&sql, &[]).await.map_err(classify)?;
    Ok(!rows.is_empty())
}

async fn inspect(client: &Client, schema: &str, suspects: &[DoubtedConnection]) -> Result<Vec<Finding>> {
    if suspects.is_empty() {
        return Ok(Vec::new());
    }
    let mut survivors = Vec::new();
    for suspect in suspects.iter().filter(|suspect| suspect.ends) {
        let Some(backend) = suspect.backend else { continue };
        let terminated = unless_refused(terminate(client, backend).await)?;
        if terminated.is_none() {
            survivors.push(suspect.serial);
        }
    }

    let activities = unless_refused(read_activities(client, schema, suspects).await)?;
    let mut findings = Vec::new();
    for suspect in suspects {
        // A backend that may not be terminated would be found unused for ever, so it is treated like a hidden one.
        let verdict = match (&activities, suspect.backend) {
            _ if survivors.contains(&suspect.serial) => None,
            (None, _) => None,
            (Some(activities), Some(backend)) => judge_direct(backend, activities),
            (Some(activities), None) => Some(judge_pooled(suspect, activities)),
        };
        let unknown = if suspect.silence < HIDDEN_SILENCE_MAX { BackendState::Waiting } else { BackendState::Gone };
        findings.push(Finding { serial: suspect.serial, verdict: verdict.unwrap_or(unknown) });
    }
    Ok(findings)
}

/// Returns `None` if the server has rejected the statement, for example because a right was revoked.
fn unless_refused<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error @ StoreError::Unreachable(_)) => Err(error),
        result => Ok(result.ok()),
    }
}

/// Returns `None` if the server hides when the backend has started.
fn judge_direct(backend: Backend, activities: &[Activity]) -> Option<BackendState> {
    let is_same =
        |activity: &&Activity| activity.pid == backend.pid && activity.server_started_at == backend.server_started_at;
    let Some(activity) = activities.iter().find(is_same) else { return Some(BackendState::Gone) };
    // A backend that has started later has only reused the process id.
    if activity.started_at? > backend.seen_at {
        Some(BackendState::Gone)
    } else if activity.is_unused {
        Some(BackendState::Unused)
    } else {
        Some(BackendState::Waiting)
    }
}

/// Behind a pooler the backend is not known. The request is over if no backend could be running it.
fn judge_pooled(suspect: &DoubtedConnection, activities: &[Activity]) -> BackendState {
    let ages = suspect.silence / 2..=suspect.age + AGE_SLACK;
    let may_run_it =
        |activity: &Activity| activity.waits_for_standby || activity.running.is_some_and(|age| ages.contains(&age));
    if suspect.has_requests && activities.iter().any(may_run_it) { BackendState::Waiting } else { BackendState::Gone }
}

/// Pgpool recognises this call only with a literal process id in a simple query. It would otherwise take the backend's end for a crash.
async fn terminate(client: &Client, Backend { pid, server_started_at, seen_at }: Backend) -> Result<()> {
    let sql = format!(
        "{ON_PRIMARY} SELECT pg_terminate_backend({pid}) FROM pg_catalog.pg_stat_activity \
         WHERE pid = {pid} AND wait_event_type = 'Client' AND {} <= {seen_at} AND {} = {server_started_at}",
        micros("backend_start"),
        micros("pg_postmaster_start_time()"),
    );
    client.batch_execute(&sql).await.map_err(classify)
}

async fn read_activities(client: &Client, schema: &str, suspects: &[DoubtedConnection]) -> Result<Vec<Activity>> {
    // The answer of a backend that has only just become idle may still be on its way.
    let sql = format!(
        "{ON_PRIMARY} SELECT pid, {} AS server_started_at, {} AS started_at, \
         (wait_event_type = 'Client' AND (state_change > clock_timestamp() - interval '0.5s') IS NOT TRUE) IS TRUE AS is_unused, \
         (wait_event = 'SyncRep') IS TRUE AS waits_for_standby, \
         CASE WHEN (state = 'active' OR state_change > clock_timestamp() - interval '0.5s') AND strpos(query, $2) > 0 THEN {} END \
         AS running_micros \
         FROM pg_catalog.pg_stat_activity WHERE usename = session_user AND datname = current_database() \
         AND pid <> pg_backend_pid() AND (pid = ANY ($1) OR wait_event = 'SyncRep' OR strpos(query, $2) > 0)",
        micros("pg_postmaster_start_time()"),
        micros("backend_start"),
        micros("clock_timestamp() - query_start"),
    );
    let pids = Vec::from_iter(suspects.iter().filter_map(|suspect| Some(suspect.backend?.pid)));
    let prefix = format!("\"{schema}\".");
    let rows = client.query_typed(&sql, &[(&pids, Type::INT4_ARRAY), (&prefix, Type::TEXT)]).await;
    rows.map_err(classify)?.iter().map(activity).collect()
}

fn activity(row: &Row) -> Result<Activity> {
    let running: Option<i64> = get(row, "running_micros")?;
    Ok(Activity {
        pid: get(row, "pid")?,
        server_started_at: get(row, "server_started_at")?,
        started_at: get(row, "started_at")?,
        is_unused: get(row, "is_unused")?,
        waits_for_standby: get(row, "waits_for_standby")?,
        running: running.map(|micros| Duration::from_micros(micros.try_into().unwrap_or(0))),
    })
}
