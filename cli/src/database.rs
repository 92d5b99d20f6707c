//! Opens the store that the command line or the environment names.

use std::path::Path;

use haulout::{Store, StoreBuilder};

use crate::arguments::Database;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::sqlite_log::NewLog;

/// Connects to a store, and leaves its schema as it is. Tables that an operator's role creates would be unusable for the service.
pub(crate) async fn connect(context: &Context, database: Database) -> Result<Store> {
    Ok(existing(context, database)?.connect().await?)
}

/// Returns a builder that creates nothing. A mistyped path is an error of the command line.
pub(crate) fn existing(context: &Context, database: Database) -> Result<StoreBuilder> {
    let url = url(database);
    if let Some(path) = url.as_deref().and_then(sqlite_path)
        && !Path::new(path).exists()
    {
        return Err(Failure::usage(format_args!("there is no SQLite file {path}")));
    }
    Ok(builder(context, url).existing_only())
}

/// Returns `None` if only the `PG*` variables can name the database.
pub(crate) fn url(database: Database) -> Option<String> {
    database.store.or_else(Store::url_in_env)
}

fn sqlite_path(url: &str) -> Option<&str> {
    let path = url.trim().strip_prefix("sqlite:")?;
    let path = path.trim_prefix("//");
    Some(path.trim_suffix("?mode=rwc"))
}

pub(crate) fn builder(context: &Context, url: Option<String>) -> StoreBuilder {
    if let Some(path) = url.as_deref().and_then(sqlite_path)
        && let Some(log) = NewLog::of(Path::new(path))
    {
        let _ = context.sqlite_log.set(log);
    }
    url.map_or_else(Store::builder_from_env, Store::builder)
}
