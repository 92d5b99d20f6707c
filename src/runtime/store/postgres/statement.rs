//! Calls a function of the schema in one round trip, and reads its result.

use std::fmt::Write;

use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSql, ToSql, Type};
use tokio_postgres::{Client, Row};

use super::errors::classify;
use super::install::Installed;
use crate::error::StoreError;
use crate::proto::Dot;
use crate::proto::crdt::ChildKey;
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{corrupt, dot_columns};
use crate::runtime::store::{ScopeName, schema};

// The verdicts that are not tokens. See `sql/1-sessions.sql`.
pub(super) const BUSY: i64 = -1;
pub(super) const OVER: i64 = -2;
pub(super) const SUPERSEDED: i64 = -3;
pub(super) const LOCKED: i64 = -4;

/// A value with a fixed SQL type. Naming the types saves the round trip in which the server would infer them.
pub(super) trait Parameter: ToSql + Sync {
    fn typed(&self) -> (&(dyn ToSql + Sync), Type);
}

macro_rules! parameters {
    ($($sql:ident: $($rust:ty),+;)+) => {$($(
        impl Parameter for $rust {
            fn typed(&self) -> (&(dyn ToSql + Sync), Type) {
                (self, Type::$sql)
            }
        }
    )+)+};
}

parameters! {
    BOOL: bool;
    INT4: i32;
    INT8: i64, Option<i64>;
    TEXT: String;
    BYTEA: &[u8];
    INT8_ARRAY: Vec<i64>, Vec<Option<i64>>;
    BYTEA_ARRAY: Vec<&[u8]>, Vec<Option<&[u8]>>, Vec<Option<Vec<u8>>>;
}

/// A connection, and the arguments with which every function begins.
pub(super) struct Caller<'a> {
    pub(super) client: &'a Client,
    pub(super) schema: &'a str,
    pub(super) installed: &'a Installed,
    pub(super) scope: &'a ScopeName,
}

impl Caller<'_> {
    pub(super) async fn call(&self, function: &str, arguments: &[&dyn Parameter]) -> Result<Vec<Row>> {
        let (cluster, scope) = (self.scope.cluster.as_bytes(), self.scope.scope.as_bytes());
        let common: [&dyn Parameter; 4] = [&self.installed.id, &schema::VERSION.cast_signed(), &cluster, &scope];
        let arguments: Vec<_> = common.iter().chain(arguments).map(|argument| argument.typed()).collect();
        let mut sql = format!("SELECT * FROM \"{}\".{function}($1", self.schema);
        (2..=arguments.len()).for_each(|n| _ = write!(sql, ",${n}"));
        sql.push(')');
        loop {
            match self.client.query_typed(&sql, &arguments).await {
                // The database's default isolation is above READ COMMITTED. Nothing was done, and the job's timeout ends the loop.
                Err(error) if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE) => {}
                result => return result.map_err(|error| classify(&error)),
            }
        }
    }

    /// Calls a function that returns one row.
    pub(super) async fn call_one(&self, function: &str, arguments: &[&dyn Parameter]) -> Result<Row> {
        self.call(function, arguments).await?.pop().ok_or_else(malformed)
    }
}

pub(super) fn get<'a, T: FromSql<'a>>(row: &'a Row, column: usize) -> Result<T> {
    row.try_get(column).map_err(corrupt)
}

/// Reads an array that must have this length.
pub(super) fn array<'a, T: FromSql<'a>>(row: &'a Row, column: usize, len: usize) -> Result<Vec<T>> {
    Some(get::<Vec<T>>(row, column)?).filter(|array| array.len() == len).ok_or_else(malformed)
}

pub(super) fn malformed() -> StoreError {
    corrupt("a function of the schema returned a malformed result")
}

pub(super) fn ids<'a>(keys: impl Iterator<Item = &'a ChildKey>) -> Vec<&'a [u8]> {
    keys.map(|key| key.id().as_bytes()).collect()
}

/// Returns the writers and the serial numbers.
pub(super) fn dots(dots: impl Iterator<Item = Option<Dot>>) -> (Vec<Option<i64>>, Vec<Option<i64>>) {
    dots.map(dot_columns).unzip()
}
