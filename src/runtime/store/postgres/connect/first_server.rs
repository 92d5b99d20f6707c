//! Chooses the server of a store that starts, if several hosts accept writes.
//!
//! A primary that has crashed looks like a restore, and a former primary that was shut down looks healthy. So their [`Contents`] decide.
//! The first node ends that look, and later ones must make the same choice, so the contents also decide for a promoted server. Otherwise the
//! order of the URL stands: a copy that was only tried out can have later tokens than a primary whose children have long been running.

use std::cmp::Ordering;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::contents::{Contents, Saves};
use super::progress::name_of;
use super::{Connection, LOG_TIMEOUT, Shared};
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::acknowledged::may_be_unused_restore;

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
    // A server that can't be read, perhaps because it is being restored, must not keep the service from starting.
    let by_look = earlier.is_unused_restore && !later.is_unused_restore;
    let (of_later, of_earlier) = match tokio::join!(observe(shared, later), observe(shared, earlier)) {
        (Some(of_later), Some(of_earlier)) => (of_later, of_earlier),
        (Some(of_later), None) => return of_later.has_nodes || by_look,
        (None, _) => return by_look,
    };
    if of_later.contents.is_unrelated_to(&of_earlier.contents) {
        return false;
    }
    // A node must join those that are running, even if a test has since opened a session on the other server.
    if of_later.has_nodes || of_earlier.has_nodes {
        return !of_earlier.has_nodes;
    }
    let is_promoted = later.server.timelines(&earlier.server).is_some_and(|(later, earlier)| later > earlier);
    if !is_promoted && !later.is_unused_restore && !earlier.is_unused_restore {
        return false;
    }
    // A service that has stopped cleanly leaves no sessions to compare. One erasure on the restore would then give it the later token.
    if of_later.contents.differs_only_by_tokens_from(&of_earlier.contents) {
        if is_restore_beside(shared, later, earlier).await {
            return false;
        }
        if is_restore_beside(shared, earlier, later).await {
            return true;
        }
    }

    let mut order = of_later.contents.compare(&of_earlier.contents);
    if order.is_eq() {
        order = compare_saves(shared, later, earlier).await.unwrap_or(Ordering::Equal);
    }
    if order.is_eq() { by_look } else { order.is_gt() }
}

/// Whether `one` is an unused restore, and `other` is not a restore.
async fn is_restore_beside(shared: &Shared, one: &Connection, other: &Connection) -> bool {
    if !one.is_unused_restore || other.is_unused_restore {
        return false;
    }
    // The looks may be the wrong way round: `one` can be a primary that has crashed, and `other` a restore of it without sessions.
    let is_behind = one.server.timelines(&other.server).is_some_and(|(one, other)| one < other);
    if !is_behind {
        return true;
    }
    in_time(shared, may_be_unused_restore(&other.client, &shared.settings.schema)).await == Some(false)
}

struct Observation {
    contents: Contents,
    /// Whether a session was opened, renewed or ended while it was observed.
    has_nodes: bool,
}

/// Returns `None` if the server can't be read in time.
async fn observe(shared: &Shared, connection: &Connection) -> Option<Observation> {
    let read = || in_time(shared, Contents::read(&connection.client, &shared.settings.schema));
    let before = read().await?;
    sleep(RENEWAL_WAIT).await;
    let contents = read().await?;
    Some(Observation { has_nodes: contents.sessions != before.sessions, contents })
}

async fn compare_saves(shared: &Shared, one: &Connection, other: &Connection) -> Option<Ordering> {
    let read = |client| in_time(shared, Saves::read(client, &shared.settings.schema));
    let (of_one, of_other) = tokio::join!(read(&one.client), read(&other.client));
    Some(of_one?.cmp(&of_other?))
}

async fn in_time<T>(shared: &Shared, read: impl Future<Output = Result<T>>) -> Option<T> {
    timeout(shared.settings.connect_timeout, read).await.ok()?.ok()
}

fn host_of(shared: &Shared, connection: &Connection) -> String {
    name_of(&shared.settings.hosts[connection.server.target.host], None)
}

async fn report(shared: &Shared, chosen: String, others: String) {
    shared.findings.note_server_choice(format!("chose {chosen} over {others}"));
    let log = move || {
        line!(
            NODE,
            [],
            warn!(%chosen, %others, "several database servers accept writes; check the choice, and stop the others")
        );
    };
    let _ = timeout(LOG_TIMEOUT, spawn_blocking(log)).await;
}
