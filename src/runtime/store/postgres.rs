//! The PostgreSQL back end: a thread with a small [pool] of connections.
//!
//! Leases depend on this database, which may be far away, behind a pooler, or in a failover. So each operation is one round trip that calls
//! a function of the schema, whose source is in `postgres/sql`. No statement is named and no setting outlives its transaction, so a
//! connection may lead through PgBouncer in transaction mode.
//!
//! [`pool`] decides when a request is sent and on which connection, and [`connect`] opens those. [`operations`] passes the request to the
//! module for its subject. That module builds the arguments, sends them with [`statement`], and reads the [`results`]. Before the first
//! request, [`install`] has made sure that the schema has every function.

mod acknowledged;
mod certificate;
mod connect;
mod errors;
mod exposure;
mod install;
mod move_cursors;
mod operations;
mod pgpool;
mod pool;
mod restores;
mod results;
mod settings;
mod snapshot;
mod statement;
mod survey;
#[cfg(test)]
pub(super) mod tests;
mod tls;
mod url;

use super::opening::Opening;
use super::password::Password;
use super::worker::{self, Opened, Requests};
use super::{Store, variable};
use crate::proto::store::ID_UNKNOWN;
use crate::proto::store::transactions::Result;
use crate::runtime::system::signals;
use connect::Connector;
use pool::Pool;
use settings::Settings;

/// Connects to the database of a URL or a `key=value` string.
pub(super) async fn start(url: &str, password: Option<Password>, opening: Opening) -> Result<Store> {
    let connector = Connector::new(Settings::read(url, variable)?, password, opening);
    let findings = connector.findings().clone();
    let started = worker::spawn(|opened, requests| {
        let _ = worker::block_on(async {
            // A program may connect before it starts its node, and a login can take seconds.
            signals::listen_early();
            open_and_serve(connector, opened, requests).await
        });
    });
    Ok(Store { findings, ..Store::new(started.await?) })
}

/// Connects, and begins the transaction that serves all requests.
pub(super) async fn start_snapshot(url: &str, password: Option<Password>, opening: Opening) -> Result<Store> {
    let connector = Connector::new(Settings::read(url, variable)?, password, opening);
    let started = worker::spawn(|opened, requests| {
        let _ = worker::block_on(snapshot::open_and_serve(connector, opened, requests));
    });
    Ok(Store::new(started.await?))
}

/// Checks the settings, and leaves connecting to the first request.
pub(super) fn start_lazy(url: &str, password: Option<Password>, opening: Opening) -> Result<Store> {
    let settings = Settings::read(url, variable)?;
    tls::configure(&settings)?;
    let connector = Connector::new(settings, password, opening);
    let findings = connector.findings().clone();
    let sender = worker::spawn_lazy(|requests| {
        let _ = worker::block_on(Pool::new(connector).serve(requests));
    })?;
    Ok(Store { findings, ..Store::new((ID_UNKNOWN, sender)) })
}

async fn open_and_serve(connector: Connector, mut opened: Opened, requests: Requests) {
    let mut pool = Pool::new(connector);
    let id = tokio::select! {
        id = pool.open() => id,
        // Nobody waits for the store any more, so a login that hangs must not keep this thread.
        () = opened.closed() => return,
    };
    let is_open = id.is_ok();
    let _ = opened.send(id);
    if is_open {
        pool.serve(requests).await;
    }
}
