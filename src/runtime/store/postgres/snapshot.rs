//! Serves a store that reads from one snapshot.
//!
//! An export reads many pages from several tables while nodes keep writing, and they must fit together. So it has a connection of its own,
//! which stays in one REPEATABLE READ transaction. That also makes PgBouncer keep it on one backend.

use std::sync::Arc;

use tokio::time::timeout;

use super::connect::{Connection, Connector, Plan};
use super::errors::classify;
use super::install::{Schema, find, may_have_actor_data, no_store};
use super::operations::{children, execute};
use super::pgpool::ON_PRIMARY;
use super::restores::TableId;
use super::statement::{Caller, REPEATS_MAX};
use super::survey::Survey;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation, Scale};
use crate::runtime::store::ScopeName;
use crate::runtime::store::opening::Opening;
use crate::runtime::store::saved_states::TIMEOUT;
use crate::runtime::store::schema_level::SchemaLevel;
use crate::runtime::store::snapshot::{IDLE_MAX, serve, serve_empty};
use crate::runtime::store::worker::{Opened, Requests};

struct Transaction {
    connection: Connection,
    schema: Schema,
    store_table: TableId,
    /// How much of the schema the snapshot has.
    level: SchemaLevel,
    /// Whether the tables for rows, keys and messages from outside exist and were ever used. If not, an export needs no rights on them.
    has_rows: bool,
}

pub(super) async fn open_and_serve(connector: Connector, opened: Opened, requests: Requests) {
    let connection = match connector.connect(Arc::default(), Plan::default()).await {
        Ok(connection) => connection,
        Err(error) => {
            let _ = opened.send(Err(error));
            return;
        }
    };
    let begun = timeout(TIMEOUT, Transaction::begin(connection, connector.schema())).await;
    match begun.unwrap_or(Err(StoreError::Timeout)) {
        Ok(None) if connector.opening() == Opening::Existing => {
            let _ = opened.send(Err(no_store(connector.schema())));
        }
        Ok(None) => serve_empty(opened, requests).await,
        Ok(Some(transaction)) => {
            let _ = opened.send(Ok(transaction.schema.id.cast_unsigned()));
            serve(requests, async move |scope, operation| transaction.read(scope, operation).await).await;
        }
        Err(error) => {
            let _ = opened.send(Err(error));
        }
    }
}

impl Transaction {
    /// Returns `None` if the schema has no store.
    async fn begin(connection: Connection, name: &str) -> Result<Option<Transaction>> {
        let client = &connection.client;
        let Some((schema, store_table)) = find(client, name).await? else {
            connection.close().await;
            return Ok(None);
        };
        // It is not READ ONLY, because the schema's functions would take the server for a standby. The server's own timeout ends the
        // transaction of a process that is paused.
        let begin = format!(
            "{ON_PRIMARY} BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL idle_in_transaction_session_timeout = {}",
            (IDLE_MAX + TIMEOUT).as_millis()
        );
        client.batch_execute(&begin).await.map_err(classify)?;
        // The first query fixes the snapshot.
        let level = Survey::read(client, name).await?.level();
        let has_rows = may_have_actor_data(client, name).await?;
        client.batch_execute("SAVEPOINT reading").await.map_err(classify)?;
        Ok(Some(Transaction { connection, schema, store_table, level, has_rows }))
    }

    async fn read(&self, scope: &ScopeName, operation: &Operation) -> Result<Answer> {
        self.level.check(operation)?;
        let caller = Caller {
            client: &self.connection.client,
            schema: &self.schema,
            store_table: self.store_table,
            scope,
            scale: Scale::WHOLE,
            sets_isolation: false,
            repeats_max: REPEATS_MAX,
            last_receipt: None,
        };
        let result = match operation {
            Operation::ListRows { .. } | Operation::ListKeys(_) | Operation::ListOutside(_) if !self.has_rows => {
                Err(StoreError::older_schema())
            }
            // Repairing the checksum would lock a row that nodes need.
            Operation::Snapshot { unless } => children::read_all(&caller, *unless).await.map(|(answer, _)| answer),
            _ => execute(&caller, operation).await,
        };
        // An error aborts the transaction, and a read keeps its locks on tables. Going back to the savepoint undoes both, and keeps the
        // snapshot. It fails if the transaction has ended, and then the answer may come from outside the snapshot.
        let restored = caller.client.batch_execute("ROLLBACK TO reading").await.map_err(classify);
        let answer = result?;
        restored?;
        Ok(answer)
    }
}
