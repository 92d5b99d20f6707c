//! Creates, migrates or checks the schema when a store connects.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::errors::classify;
use super::statement::get;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::{columns, invalid, schema};

/// What a schema holds.
pub(super) struct Installed {
    /// The id of the store.
    pub(super) id: i64,
}

/// If the schema is up to date, this needs no right to create anything.
pub(super) async fn install(client: &Client, name: &str) -> Result<Installed> {
    let mut found = read_store(client, name).await?;
    if found.is_none_or(|(_, version)| version < schema::VERSION.into()) {
        let migrated = client.batch_execute(&schema::postgres_sql(name)?).await;
        found = read_store(client, name).await?;
        // Above READ COMMITTED, a node that has waited for another does not see its tables, and fails to create them again.
        if let (Err(error), false) = (migrated, found.is_some_and(|(_, version)| version >= schema::VERSION.into())) {
            let is_taken = matches!(error.code(), Some(&SqlState::DUPLICATE_TABLE | &SqlState::DUPLICATE_FUNCTION));
            return Err(if is_taken { occupied() } else { classify(&error) });
        }
    }
    let (id, version) = found.ok_or(StoreError::Replaced)?;
    columns::check_version(version).map(|()| Installed { id })
}

/// Returns the id and the version, or `None` if the table does not exist.
async fn read_store(client: &Client, name: &str) -> Result<Option<(i64, i64)>> {
    // Asking first keeps errors out of the server's log.
    let exists = "SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
                  WHERE n.nspname = $1 AND c.relname = 'store'";
    if client.query_typed(exists, &[(&name, Type::TEXT)]).await.map_err(|error| classify(&error))?.is_empty() {
        return Ok(None);
    }
    let rows = client.query_typed(&format!("SELECT id, version::bigint FROM \"{name}\".store WHERE one"), &[]).await;
    let is_foreign = |error: &tokio_postgres::Error| error.code() == Some(&SqlState::UNDEFINED_COLUMN);
    let rows = rows.map_err(|error| if is_foreign(&error) { occupied() } else { classify(&error) })?;
    let row = rows.first().ok_or(StoreError::Replaced)?;
    Ok(Some((get(row, 0)?, get(row, 1)?)))
}

fn occupied() -> StoreError {
    invalid(
        "the schema holds other tables with haulout's names, or only a part of a store: choose another schema, or restore it",
    )
}
