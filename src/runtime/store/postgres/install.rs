//! Creates or checks the schema and its additions when a store connects.
//!
//! Many nodes may start at once, a service may lack the right to create anything, and the schema may be in the middle of a restore or hold
//! the application's own tables. So this module reads the catalog first, and runs the SQL that installs only if something is missing. If
//! that SQL fails, it looks again, because another node may have been first. A store opens without the additions that it can't create.

use std::sync::atomic::{AtomicU32, Ordering};

use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use super::additions::{Addition, UsableAdditions};
use super::errors::classify;
use super::move_cursors::MoveCursors;
use super::pgpool::ON_PRIMARY;
use super::restores::{Catalog, TableId};
use super::results::{first, get};
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::opening::Opening;
use crate::runtime::store::{columns, invalid, schema};

/// No table has this id.
const UNCHECKED: TableId = 0;

/// The schema that holds the store.
pub(super) struct Schema {
    pub(super) name: String,
    /// The id of the store.
    pub(super) id: i64,
    /// The table `store` when the schema was last found to be complete, or [`UNCHECKED`].
    store_table: AtomicU32,
    pub(super) additions: UsableAdditions,
    pub(super) move_cursors: MoveCursors,
}

impl Schema {
    /// Returns the id of the table `store`, or `None` if the schema has to be [checked](Self::check_again) before it is used.
    pub(super) fn store_table(&self) -> Option<TableId> {
        match self.store_table.load(Ordering::Relaxed) {
            UNCHECKED => None,
            id => Some(id),
        }
    }

    pub(super) fn forget_store_table(&self) {
        self.store_table.store(UNCHECKED, Ordering::Relaxed);
    }

    /// Checks that the schema still has this store, and is complete. Returns the id of the table `store`.
    pub(super) async fn check_again(&self, client: &Client) -> Result<TableId> {
        let result = match read_complete(client, &self.name).await {
            Ok(Some(found)) if found.id == self.id => Ok(found),
            Ok(_) => Err(StoreError::Replaced),
            Err(error) => Err(error),
        };
        // After a failure, the next request must check again before it uses the tables.
        let store_table = result.as_ref().map_or(UNCHECKED, |found| found.store_table);
        let former = self.store_table.swap(store_table, Ordering::Relaxed);
        let found = result?;
        if former != store_table {
            // An addition may have seemed to be missing while the tables were being dropped.
            self.additions.assume_all();
            self.move_cursors.clear();
            found.catalog.report_open_send(&self.name);
        }
        Ok(store_table)
    }
}

/// The functions of the first addition.
const ADDED_FUNCTIONS: [&str; 8] = [
    "carry_kinds",
    "delete_kinds",
    "erase_states",
    "inspect_children",
    "load_states_with_kinds",
    "probe",
    "renew_and_acquire",
    "save_states_with_kinds",
];

/// Opens the schema for a pool. If it is up to date, this needs no right to create anything.
pub(super) async fn install(client: &Client, name: &str, opening: Opening) -> Result<Schema> {
    if opening == Opening::Any {
        migrate(client, name).await?;
    }
    let found = match read_complete(client, name).await? {
        Some(found) => found,
        None if opening == Opening::Any => return Err(StoreError::Replaced),
        None => return Err(no_store(name)),
    };
    found.catalog.report_open_send(name);
    let installed = found.into_schema(name);

    match open_additions(client, name, opening).await {
        Ok(()) => {}
        Err(error) if is_transient(&error) => return Err(error),
        Err(error) => installed.additions.give_up(Addition::Kinds, &error),
    }
    check_encoding(client).await?;
    Ok(installed)
}

/// Returns the schema as it is, or `None` if it has no store. It only reads. The additions that it lacks show when they are used.
pub(super) async fn find(client: &Client, name: &str) -> Result<Option<Schema>> {
    let found = read_complete(client, name).await?;
    Ok(found.map(|found| found.into_schema(name)))
}

/// A store that is not being restored.
struct Complete {
    id: i64,
    store_table: TableId,
    catalog: Catalog,
}

impl Complete {
    fn into_schema(self, name: &str) -> Schema {
        Schema {
            name: name.to_owned(),
            id: self.id,
            store_table: self.store_table.into(),
            additions: UsableAdditions::new(name),
            move_cursors: MoveCursors::default(),
        }
    }
}

/// Returns `None` if the schema has no store, and fails if that is incomplete.
async fn read_complete(client: &Client, name: &str) -> Result<Option<Complete>> {
    let catalog = Catalog::read(client, name).await?;
    let Some(store_table) = catalog.store_table() else { return Ok(None) };
    let row = read_row(client, name).await;
    // The row is missing until a restore has come to its table. Any other error says more, such as that the tables are not haulout's.
    if matches!(row, Ok(_) | Err(StoreError::Replaced)) {
        catalog.check_indexes()?;
    }
    let (id, version) = row?;
    columns::check_version(version)?;
    Ok(Some(Complete { id, store_table, catalog }))
}

pub(super) fn no_store(name: &str) -> StoreError {
    StoreError::NoStore(format!("haulout's tables are not in the schema {name}").into())
}

/// Creates the store, unless the schema has one of this version.
async fn migrate(client: &Client, name: &str) -> Result<()> {
    if has_version(client, name).await? {
        return Ok(());
    }
    let Err(error) = client.batch_execute(&schema::postgres_sql(name)?).await else { return Ok(()) };
    // Above READ COMMITTED, a node that has waited for another does not see its tables, and fails to create them again.
    if has_version(client, name).await? {
        return Ok(());
    }
    let is_taken = matches!(error.code(), Some(&SqlState::DUPLICATE_TABLE | &SqlState::DUPLICATE_FUNCTION));
    Err(if is_taken { occupied() } else { classify(error) })
}

/// Whether the schema has a store of this version or a later one.
async fn has_version(client: &Client, name: &str) -> Result<bool> {
    if !has_table(client, name, "store").await? {
        return Ok(false);
    }
    match read_row(client, name).await {
        Ok((_, version)) => Ok(version >= schema::VERSION.into()),
        // The table is empty, so nothing must be created. The check that follows names the cause.
        Err(StoreError::Replaced) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Warns of a database that can't hold every character. SQL_ASCII can, because it stores the bytes of UTF-8 without a conversion.
async fn check_encoding(client: &Client) -> Result<()> {
    let rows = select(client, "SELECT current_setting('server_encoding') AS encoding", &[]).await.map_err(classify)?;
    let encoding: String = get(first(&rows)?, "encoding")?;
    if !matches!(encoding.as_str(), "UTF8" | "SQL_ASCII") {
        line!(
            NODE,
            [encoding],
            warn!(
                %encoding,
                "the database's encoding is not UTF8, so rows with other characters can't be saved, and their actors fail; \
                 move the store to a UTF8 database before you use tables"
            )
        );
    }
    Ok(())
}

/// Whether the next attempt may succeed.
fn is_transient(error: &StoreError) -> bool {
    matches!(error, StoreError::Unreachable(_) | StoreError::Timeout | StoreError::ReadOnly(_))
}

/// Creates the missing additions if it may, and checks the rights on the first. Those on the others show when they are used.
async fn open_additions(client: &Client, name: &str, opening: Opening) -> Result<()> {
    if opening == Opening::Existing {
        if !has_addition(client, name, Addition::Kinds as u32).await? {
            return Err(StoreError::Replaced);
        }
    } else if !has_addition(client, name, schema::ADDITIONS).await? {
        let added = client.batch_execute(&schema::postgres_sql(name)?).await.map_err(classify);
        // Only a transient error is worth another login. After any other, the store opens with the additions that there are, which
        // another node may have created meanwhile.
        if added.as_ref().is_err_and(is_transient) || !has_addition(client, name, Addition::Kinds as u32).await? {
            return Err(added.err().unwrap_or(StoreError::Replaced));
        }
    }

    let may_use = "SELECT (SELECT bool_and(has_table_privilege(format('%I.state_kinds', $1), r)) \
                   FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r) AND bool_and(has_function_privilege(p.oid, 'EXECUTE')) \
                   AS may_use \
                   FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace \
                   WHERE n.nspname = $1 AND p.proname = ANY ($2)";
    let rows = select(client, may_use, &[(&name, Type::TEXT), (&&ADDED_FUNCTIONS[..], Type::TEXT_ARRAY)]).await;
    let rows = rows.map_err(classify)?;
    let row = rows.first().ok_or(StoreError::Replaced)?;
    match get(row, "may_use")? {
        Some(true) => Ok(()),
        Some(false) => Err(StoreError::Permission("for the table state_kinds or its functions".into())),
        None => Err(StoreError::Replaced),
    }
}

/// Whether the schema has the addition with this number. It may have later ones too.
async fn has_addition(client: &Client, name: &str, number: u32) -> Result<bool> {
    if !has_table(client, name, "schema_additions").await? {
        return Ok(false);
    }
    let sql = format!("SELECT FROM \"{name}\".schema_additions WHERE last_addition >= {number}");
    let rows = select(client, &sql, &[]).await.map_err(classify)?;
    Ok(!rows.is_empty())
}

/// Whether the schema has a table. Asking before a table is read keeps errors out of the server's log.
pub(super) async fn has_table(client: &Client, name: &str, table: &str) -> Result<bool> {
    let exists = "SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
                  WHERE n.nspname = $1 AND c.relname = $2";
    let rows = select(client, exists, &[(&name, Type::TEXT), (&table, Type::TEXT)]).await.map_err(classify)?;
    Ok(!rows.is_empty())
}

/// Whether any scope may have rows, keys or messages from outside. It needs no rights on their tables: one that is unused has no pages.
pub(super) async fn may_have_actor_data(client: &Client, name: &str) -> Result<bool> {
    let used = "SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
                WHERE n.nspname = $1 AND c.relname IN ('actor_tables', 'request_keys', 'outside_messages') \
                AND pg_catalog.pg_relation_size(c.oid) > 0";
    let rows = select(client, used, &[(&name, Type::TEXT)]).await.map_err(classify)?;
    Ok(!rows.is_empty())
}

/// Returns the id and the version from the table `store`.
async fn read_row(client: &Client, name: &str) -> Result<(i64, i64)> {
    let rows =
        select(client, &format!("SELECT id, version::bigint AS version FROM \"{name}\".store WHERE one"), &[]).await;
    // A table `store` without these columns belongs to the application.
    let is_foreign = |error: &tokio_postgres::Error| error.code() == Some(&SqlState::UNDEFINED_COLUMN);
    let rows = rows.map_err(|error| if is_foreign(&error) { occupied() } else { classify(error) })?;
    let row = rows.first().ok_or(StoreError::Replaced)?;
    Ok((get(row, "id")?, get(row, "version")?))
}

/// Reads from the primary, because a standby may not have the tables yet that were just created.
pub(super) async fn select(
    client: &Client,
    sql: &str,
    arguments: &[(&(dyn ToSql + Sync), Type)],
) -> std::result::Result<Vec<Row>, tokio_postgres::Error> {
    client.query_typed(&format!("{ON_PRIMARY} {sql}"), arguments).await
}

fn occupied() -> StoreError {
    invalid(
        "the schema holds other tables with haulout's names, or only a part of a store: choose another schema, or restore it",
    )
}
