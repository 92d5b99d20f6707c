//! The latest commits that the server in use has acknowledged, and whether another server has them.
//!
//! A point-in-time restore has a higher timeline, like a promoted standby. Only its contents tell it apart. Its WAL position does not,
//! because it may have written more WAL since than the primary has.
//!
//! A physical copy has all commits up to some point, and none after it. So a server that has the store's latest commits also has all
//! earlier ones, including those of other nodes. Three checks look for a missing commit, and each covers a blind spot of the others:
//!
//! | check | misses |
//! |---|---|
//! | The sessions have the numbers that the last renewal returned. | the commits since that renewal |
//! | The ids of the last transactions are committed. | ids that the copy has given to transactions of its own |
//! | Recovery has replayed a commit from after the last transaction began. | everything, once the copy has restarted |
//!
//! A node's check covers the commits of other nodes only up to the node's own last commit, which is at most a second old. If a replica
//! lacks less than that second, some nodes may switch at once while other nodes wait. The last two checks need `txid_current_if_assigned`,
//! `txid_status` and `pg_last_xact_replay_timestamp`, which every role may call by default. A server that forbids them is checked only up
//! to the last renewal.

use std::collections::VecDeque;
use std::time::SystemTime;

use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, SimpleQueryRow};

use super::errors::classify;
use super::pgpool::ON_PRIMARY;
use crate::error::StoreError;
use crate::proto::store::Answer;
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::ordered;

/// Answers on different connections may overtake each other, so the last one need not be that of the last commit. A store has at most this
/// many connections.
const RECEIPTS_MAX: usize = 8;

/// Identifies a transaction that has written something. Its statement returns this with its result, so it costs no round trip.
#[derive(Clone, Copy)]
pub(super) struct Receipt {
    transaction: i64,
    /// On the server's clock.
    began_at: Option<SystemTime>,
}

impl Receipt {
    /// The columns of a receipt. They must come last in a statement, because a transaction gets its id only when it first writes.
    pub(super) const COLUMNS: &str =
        ", txid_current_if_assigned() AS receipt_transaction, statement_timestamp() AS receipt_began_at";

    /// The SQL for whether the role may select [`COLUMNS`](Self::COLUMNS).
    pub(super) const IS_ALLOWED: &str =
        "has_function_privilege(to_regprocedure('txid_current_if_assigned()')::oid, 'EXECUTE') IS TRUE";

    /// Returns `None` if the transaction has only read, or the row lacks the columns.
    pub(super) fn of_row(row: &Row) -> Option<Receipt> {
        let [.., transaction, _] = row.columns() else { return None };
        if transaction.name() != "receipt_transaction" {
            return None;
        }
        let transaction: Option<i64> = row.try_get(row.len() - 2).ok()?;
        Some(Receipt { transaction: transaction?, began_at: row.try_get(row.len() - 1).ok() })
    }

    /// Like [`of_row`](Self::of_row), but without the time, whose text depends on the settings of the session.
    pub(super) fn of_text_row(row: &SimpleQueryRow) -> Option<Receipt> {
        let transaction = row.try_get("receipt_transaction").ok()??;
        Some(Receipt { transaction: transaction.parse().ok()?, began_at: None })
    }
}

/// What a store knows of the latest commits on its server.
#[derive(Clone, Default)]
pub(super) struct Acknowledged {
    /// The oldest is first.
    receipts: VecDeque<Receipt>,
    /// The id and the number of each session in the answer to the last renewal. It is empty in a store without a node.
    sessions: Vec<(u64, u64)>,
    /// It rises with each change, so that a check of another server can be recognised as out of date.
    revision: u64,
}

impl Acknowledged {
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether the store renews a session, so that its last commit is always recent.
    pub(super) fn has_sessions(&self) -> bool {
        !self.sessions.is_empty()
    }

    /// Notes a request that the server in use has carried out.
    pub(super) fn note(&mut self, receipt: Option<Receipt>, answer: Option<&Answer>) {
        if let Some(receipt) = receipt {
            if self.receipts.len() == RECEIPTS_MAX {
                self.receipts.pop_front();
            }
            self.receipts.push_back(receipt);
            self.revision += 1;
        }
        let sessions = match answer {
            Some(Answer::Opened { sessions, .. }) => sessions,
            Some(Answer::Renewed(renewed)) => &renewed.sessions,
            _ => return,
        };
        self.sessions = sessions.iter().map(|session| (session.id, session.number)).collect();
        self.revision += 1;
    }

    /// Forgets all commits, because the store has moved to a server that may lack them for good.
    pub(super) fn clear(&mut self) {
        self.receipts.clear();
        self.sessions.clear();
        self.revision += 1;
    }

    /// Whether a server lacks some of these commits. A check that the server forbids finds nothing.
    ///
    /// The transactions of an unrelated server, such as a logical replica, have other ids and times.
    pub(super) async fn are_missing(&self, client: &Client, schema: &str, is_unrelated: bool) -> Result<bool> {
        if self.lacks_renewal(client, schema).await? {
            return Ok(true);
        }
        if is_unrelated || self.receipts.is_empty() {
            return Ok(false);
        }
        Ok(self.lacks_transaction(client).await? || self.has_recovery_ended_early(client).await?)
    }

    /// A missing session proves nothing, because a node that has moved earlier may have expired it. The counter shows whether it existed.
    async fn lacks_renewal(&self, client: &Client, schema: &str) -> Result<bool> {
        if self.sessions.is_empty() {
            return Ok(false);
        }
        let ids = Vec::from_iter(self.sessions.iter().map(|(id, _)| ordered(*id)));
        let numbers = Vec::from_iter(self.sessions.iter().map(|(_, number)| ordered(*number)));
        let condition = format!(
            "EXISTS (SELECT FROM \"{schema}\".sessions s JOIN unnest($1, $2) u (id, number) USING (id) WHERE s.number < u.number) \
             OR EXISTS (SELECT FROM \"{schema}\".counter WHERE last_token < ANY ($1))"
        );
        match ask(client, &condition, &[(&ids, Type::INT8_ARRAY), (&numbers, Type::INT8_ARRAY)]).await {
            // The copy is older than the store.
            Err(StoreError::Replaced) => Ok(true),
            result => false_if_refused(result),
        }
    }

    /// `txid_status` fails for an id that the server has not reached, and returns NULL for one that is too old to be remembered.
    async fn lacks_transaction(&self, client: &Client) -> Result<bool> {
        let ids = Vec::from_iter(self.receipts.iter().map(|receipt| receipt.transaction));
        let condition = "EXISTS (SELECT FROM unnest($1) u (id) WHERE CASE WHEN id >= txid_snapshot_xmax(txid_current_snapshot()) \
                         THEN true ELSE txid_status(id) <> 'committed' END)";
        false_if_refused(ask(client, condition, &[(&ids, Type::INT8_ARRAY)]).await)
    }

    /// Both times are from the clock of the server in use, which wrote the second one into its WAL.
    async fn has_recovery_ended_early(&self, client: &Client) -> Result<bool> {
        let began_at = self.receipts.iter().filter_map(|receipt| receipt.began_at).max();
        let condition = "pg_last_xact_replay_timestamp() < $1";
        false_if_refused(ask(client, condition, &[(&began_at, Type::TIMESTAMPTZ)]).await)
    }
}

/// Whether a server looks like a restored backup of a running service, which no node has used since.
///
/// It has sessions, but none was renewed since its recovery, which resets the statistics. Unlike a promoted standby, it has not streamed
/// any WAL. A primary looks the same after a crash, until the first node is back.
pub(super) async fn is_unused_restore(client: &Client, schema: &str) -> Result<bool> {
    let condition = format!("{} AND EXISTS (SELECT FROM \"{schema}\".sessions)", no_node_since_recovery(schema));
    false_if_refused(ask(client, &condition, &[]).await)
}

/// Like [`is_unused_restore`], but also for a backup from a time when no node ran, which has no sessions. A new store looks the same.
pub(super) async fn may_be_unused_restore(client: &Client, schema: &str) -> Result<bool> {
    false_if_refused(ask(client, &no_node_since_recovery(schema), &[]).await)
}

fn no_node_since_recovery(schema: &str) -> String {
    format!(
        "pg_last_wal_receive_lsn() IS NULL AND current_setting('track_counts')::boolean \
         AND pg_stat_get_tuples_updated('\"{schema}\".sessions'::regclass) = 0 \
         AND pg_stat_get_tuples_inserted('\"{schema}\".sessions'::regclass) = 0"
    )
}

/// Returns whether a condition is true, and not false or NULL.
async fn ask(client: &Client, condition: &str, arguments: &[(&(dyn ToSql + Sync), Type)]) -> Result<bool> {
    let rows = client.query_typed(&format!("{ON_PRIMARY} SELECT WHERE {condition}"), arguments).await;
    Ok(!rows.map_err(classify)?.is_empty())
}

/// Hosted servers lack or forbid some functions. That must not keep a store from following their failovers.
fn false_if_refused(result: Result<bool>) -> Result<bool> {
    match result {
        Err(error @ StoreError::Unreachable(_)) => Err(error),
        result => Ok(result.unwrap_or(false)),
    }
}
