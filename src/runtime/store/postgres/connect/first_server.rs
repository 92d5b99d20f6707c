//! Chooses the server of a store that starts, if several hosts accept writes.
//!
//! A primary that has crashed looks like a restore, and a former primary that was shut down looks healthy. So their [`Contents`] decide.
//! They do so also if neither looks like a restore. The first node ends that look, and the second must make the same choice.

use std::cmp::Ordering;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::contents::{Contents, Saves};
use super::progress::name_of;
use super::{Connection, LOG_TIMEOUT, Shared};
use crate::logging::line;
use crate::proto::store::transactions::Result;

/// A running node renews its lease at least once a second.
const RENEWAL_WAIT: Duration = Duration::from_millis(1_500);

/// Returns one of the connections, of which there must be at least one, and closes the others.
pub(super) async fn choose(shared: &Shared, mut found: Vec<Connection>) -> Connection {
    found.sort_by_key(|connection| connection.server.target.host);
    let mut best = found.remove(0);
    let mut passed_over = Vec::new();
    for mut other in found {
        // Two hosts may be poolers in front of one server.
        if !other.server.is(&best.server) {
            if is_better(shared, &other, &best).await {
                std::mem::swap(&mut best, &mut other);
            }
            passed_over.push(host_of(shared, &other));
        }
        other.close().await;
    }
    if !passed_over.is_empty() {
        report(shared, host_of(shared, &best), passed_over.join(", ")).await;
    }
    best
}

/// Whether a server is preferred to one that comes earlier in the URL.
async fn is_better(shared: &Shared, later: &Connection, earlier: &Connection) -> bool {
    let settings = &shared.settings;
    let limit = settings.connect_timeout.saturating_add(RENEWAL_WAIT);
    match timeout(limit, compare(&settings.schema, later, earlier)).await {
        Ok(Ok(Some(Ordering::Greater))) => true,
        Ok(Ok(Some(Ordering::Less) | None)) => false,
        // A server that can't be read, perhaps because it is being restored, must not keep the service from starting.
        Ok(Ok(Some(Ordering::Equal)) | Err(_)) | Err(_) => earlier.is_unused_restore && !later.is_unused_restore,
    }
}

/// The server that was used last is the greater. Returns `None` if both are in use, or if they have different stores.
async fn compare(schema: &str, one: &Connection, other: &Connection) -> Result<Option<Ordering>> {
    let read_both =
        || async { tokio::try_join!(Contents::read(&one.client, schema), Contents::read(&other.client, schema)) };
    let (of_one, of_other) = read_both().await?;
    if of_one.is_unrelated_to(&of_other) {
        return Ok(None);
    }

    // A node must join those that are running, even if a test has since opened a session on the other server.
    if !of_one.sessions.is_empty() || !of_other.sessions.is_empty() {
        sleep(RENEWAL_WAIT).await;
        let (now_of_one, now_of_other) = read_both().await?;
        match (now_of_one.sessions != of_one.sessions, now_of_other.sessions != of_other.sessions) {
            (true, true) => return Ok(None),
            (true, false) => return Ok(Some(Ordering::Greater)),
            (false, true) => return Ok(Some(Ordering::Less)),
            (false, false) => {}
        }
    }

    let order = of_one.compare(&of_other);
    if order.is_ne() {
        return Ok(Some(order));
    }
    let (of_one, of_other) = tokio::try_join!(Saves::read(&one.client, schema), Saves::read(&other.client, schema))?;
    Ok(Some(of_one.cmp(&of_other)))
}

fn host_of(shared: &Shared, connection: &Connection) -> String {
    name_of(&shared.settings.hosts[connection.server.target.host], None)
}

async fn report(shared: &Shared, chosen: String, others: String) {
    shared.server_choice.note(format!("chose {chosen} over {others}"));
    let log = move || {
        line!(
            NODE,
            [],
            warn!(%chosen, %others, "several database servers accept writes; check the choice, and stop the others")
        );
    };
    let _ = timeout(LOG_TIMEOUT, spawn_blocking(log)).await;
}
