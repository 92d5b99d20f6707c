//! The PostgreSQL back end: a thread with a small [pool] of connections.
//!
//! Each operation calls one function of the schema, whose source is in `postgres/sql`. No statement is named and no setting outlives its
//! transaction, so a connection may lead through PgBouncer in transaction mode.

mod carried;
mod certificate;
mod children;
mod commits;
mod connect;
mod errors;
mod install;
mod keys;
mod message_queries;
mod move_cursors;
mod operations;
mod outside_queries;
mod pool;
mod restores;
mod row_queries;
mod sessions;
mod settings;
mod snapshot;
mod statement;
mod states;
#[cfg(test)]
pub(super) mod tests;
mod tls;
mod url;

use super::builder::Opening;
use super::password::Password;
use super::worker::{self, Jobs, Opened};
use super::{Started, variable};
use crate::logging::line;
use crate::proto::store::ID_UNKNOWN;
use crate::proto::store::transactions::Result;
use connect::Connector;
use pool::Pool;
use settings::Settings;

/// Connects to the database of a URL or a `key=value` string.
pub(super) async fn start(url: &str, password: Option<Password>, opening: Opening) -> Result<Started> {
    let connector = Connector::new(read_settings(url)?, password, opening);
    worker::spawn(|opened, jobs| {
        let _ = worker::block_on(open_and_serve(connector, opened, jobs));
    })
    .await
}

/// Connects, and begins the transaction that serves all jobs.
pub(super) async fn start_snapshot(url: &str, password: Option<Password>, opening: Opening) -> Result<Started> {
    let connector = Connector::new(read_settings(url)?, password, opening);
    worker::spawn(|opened, jobs| {
        let _ = worker::block_on(snapshot::open_and_serve(connector, opened, jobs));
    })
    .await
}

/// Checks the settings, and leaves connecting to the first job.
pub(super) fn start_lazy(url: &str, password: Option<Password>, opening: Opening) -> Result<Started> {
    let settings = read_settings(url)?;
    tls::configure(&settings)?;
    let connector = Connector::new(settings, password, opening);
    let sender = worker::spawn_lazy(|jobs| {
        let _ = worker::block_on(Pool::new(connector).serve(jobs));
    })?;
    Ok((ID_UNKNOWN, sender))
}

fn read_settings(url: &str) -> Result<Settings> {
    let settings = Settings::read(url, variable)?;
    if settings.schema == "public" {
        line!(
            NODE,
            [],
            warn!(
                "the store's tables are in the schema public, where an API may expose them; check who can access them"
            )
        );
    }
    Ok(settings)
}

async fn open_and_serve(connector: Connector, mut opened: Opened, jobs: Jobs) {
    let mut pool = Pool::new(connector);
    let id = tokio::select! {
        id = pool.open() => id,
        () = opened.closed() => return,
    };
    let is_open = id.is_ok();
    let _ = opened.send(id);
    if is_open {
        pool.serve(jobs).await;
    }
}
