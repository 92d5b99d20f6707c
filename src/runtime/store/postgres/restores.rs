//! What the catalog shows of a restore: whether it is complete, and whether it has left out the privileges.
//!
//! `pg_restore` creates the tables, fills them one by one, and creates the indexes last. Each step commits, so a node that read in between
//! would take rows for missing. Every statement therefore names the table `store` by its id, which changes when the table is created
//! again, and a pool accepts a new id only when all indexes are there.

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::errors::classify;
use super::install::select;
use super::results::get;
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;

/// The `oid` of a table.
pub(super) type TableId = u32;

/// A table, with its indexes. Primary keys and unique constraints are among them.
type Indexes = (&'static str, &'static [&'static str]);

/// The tables of version 1, and of each addition that has any.
const PARTS: [&[Indexes]; 4] = [
    &[
        ("children", &["children_pkey"]),
        ("counter", &["counter_pkey"]),
        ("scopes", &["scopes_id_key", "scopes_pkey"]),
        ("seen", &["seen_pkey"]),
        ("sessions", &["sessions_pkey"]),
        ("slots", &["slots_id_token_key", "slots_pkey"]),
        ("store", &["store_pkey"]),
    ],
    &[("schema_additions", &["schema_additions_pkey"]), ("state_kinds", &["state_kinds_pkey"])],
    &[
        (
            "durable_messages",
            &["durable_messages_alarm", "durable_messages_due", "durable_messages_pkey", "durable_messages_queue"],
        ),
        ("wakes", &["wakes_at", "wakes_pkey"]),
    ],
    &[
        ("accepted_requests", &["accepted_requests_pkey"]),
        ("actor_tables", &["actor_tables_actor", "actor_tables_dropped", "actor_tables_owner", "actor_tables_pkey"]),
        ("outside_messages", &["outside_messages_pkey"]),
        ("request_keys", &["request_keys_expires", "request_keys_pkey"]),
        ("sweep_cursors", &["sweep_cursors_pkey"]),
        ("table_rows", &["table_rows_pkey"]),
    ],
];

pub(super) fn all_tables() -> impl Iterator<Item = &'static Indexes> {
    PARTS.into_iter().flatten()
}

/// Those of haulout's tables that the schema has, at one moment.
pub(super) struct Catalog {
    tables: Vec<Table>,
    /// Whether every role may call the function `send` or `send_many`.
    is_send_open: bool,
}

struct Table {
    name: String,
    id: TableId,
    indexes: Vec<String>,
}

impl Catalog {
    pub(super) async fn read(client: &Client, schema: &str) -> Result<Catalog> {
        let sql = "SELECT t.relname::text AS name, t.oid AS id, ARRAY( \
                       SELECT i.relname::text FROM pg_catalog.pg_index x JOIN pg_catalog.pg_class i ON i.oid = x.indexrelid \
                       WHERE x.indrelid = t.oid \
                   ) AS indexes, EXISTS ( \
                       SELECT FROM pg_catalog.pg_proc p WHERE p.pronamespace = n.oid AND p.proname IN ('send', 'send_many') \
                       AND p.prosecdef AND has_function_privilege('public', p.oid, 'EXECUTE') \
                   ) AS is_send_open FROM pg_catalog.pg_class t JOIN pg_catalog.pg_namespace n ON n.oid = t.relnamespace \
                   WHERE n.nspname = $1 AND t.relname = ANY ($2::name[])";
        let names = Vec::from_iter(all_tables().map(|(table, _)| *table));
        let rows = select(client, sql, &[(&schema, Type::TEXT), (&names, Type::TEXT_ARRAY)]).await;
        let mut catalog = Catalog { tables: Vec::new(), is_send_open: false };
        for row in rows.map_err(classify)? {
            catalog.tables.push(Table {
                name: get(&row, "name")?,
                id: get(&row, "id")?,
                indexes: get(&row, "indexes")?,
            });
            catalog.is_send_open = get(&row, "is_send_open")?;
        }
        Ok(catalog)
    }

    fn table(&self, name: &str) -> Option<&Table> {
        self.tables.iter().find(|table| table.name == name)
    }

    pub(super) fn store_table(&self) -> Option<TableId> {
        self.table("store").map(|table| table.id)
    }

    /// Whether the schema has all tables of version 1, which no installation would create again.
    pub(super) fn has_core_tables(&self) -> bool {
        PARTS[0].iter().all(|(name, _)| self.table(name).is_some())
    }

    /// Fails if a table lacks an index. They are counted, because an administrator may have rebuilt one under another name.
    pub(super) fn check_indexes(&self) -> Result<()> {
        // A restore creates all tables before it fills any. So a table of a part that is not whole belongs to the application.
        let installed = PARTS.into_iter().filter(|part| part.iter().all(|(name, _)| self.table(name).is_some()));
        for (name, expected) in installed.flatten() {
            let Some(table) = self.table(name) else { continue };
            if table.indexes.len() >= expected.len() {
                continue;
            }
            if let Some(missing) = expected.iter().find(|index| table.indexes.iter().all(|found| found != *index)) {
                return Err(StoreError::Incomplete((*missing).into()));
            }
        }
        Ok(())
    }

    /// Warns if every role may send messages. It revokes nothing, because a sender may depend on that right by now.
    pub(super) fn report_open_send(&self, schema: &str) {
        if self.is_send_open {
            line!(
                NODE,
                [schema = schema.to_owned()],
                warn!(
                    %schema,
                    "every role that may use the schema can send messages, as after a restore without privileges; \
                     REVOKE EXECUTE ON FUNCTION send, send_many FROM PUBLIC"
                )
            );
        }
    }
}
