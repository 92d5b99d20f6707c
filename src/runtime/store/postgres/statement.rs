//! Calls a function of the schema in one round trip.
//!
//! A transaction of several round trips would hold its locks while the client is slow or gone, and a pooler would lose a prepared
//! statement. So an operation is one unnamed statement that calls a function, with a whole batch in parallel arrays. Every function begins
//! with the same arguments, by which it checks that the store is still the one that was opened, and finds its scope.

use std::fmt::Write;
use std::sync::Mutex;

use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, SimpleQueryMessage};

use super::acknowledged::Receipt;
use super::connect::micros;
use super::errors::classify;
use super::install::Schema;
use super::pgpool::ON_PRIMARY;
use super::restores::TableId;
use super::results::{get, malformed};
use crate::proto::Dot;
use crate::proto::crdt::ChildKey;
use crate::proto::store::Scale;
use crate::proto::store::messages::Commit;
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::dot_columns;
use crate::runtime::store::{ScopeName, schema};
use crate::runtime::sync::lock;

// The verdicts that are not tokens. See `sql/sessions/` and `sql/states/`.
pub(super) const BUSY: i64 = -1;
pub(super) const OVER: i64 = -2;
pub(super) const SUPERSEDED: i64 = -3;
pub(super) const LOCKED: i64 = -4;
pub(super) const OTHER_KIND: i64 = -5;

/// How many arguments every function begins with.
pub(super) const COMMON_ARGUMENTS: usize = 4;

/// The usual [`Caller::repeats_max`].
pub(super) const REPEATS_MAX: usize = 2;

/// The timeout frees the locks of a statement whose COMMIT was lost with the connection.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '2s'";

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
    TEXT: String, &str;
    TEXT_ARRAY: Vec<&str>, Vec<Option<&str>>, Vec<String>;
    BYTEA: &[u8], Option<&[u8]>;
    BOOL_ARRAY: Vec<bool>, Vec<Option<bool>>;
    INT8_ARRAY: Vec<i64>, Vec<Option<i64>>;
    BYTEA_ARRAY: Vec<&[u8]>, Vec<Vec<u8>>, Vec<Option<&[u8]>>, Vec<Option<Vec<u8>>>;
}

/// A connection, and the arguments with which every function begins.
///
/// The connection may be inside the transaction of a [snapshot](super::snapshot), which an operator's reads must not end.
pub(super) struct Caller<'a> {
    pub(super) client: &'a Client,
    pub(super) schema: &'a Schema,
    /// The table `store`, when the schema was found to be complete.
    pub(super) store_table: TableId,
    pub(super) scope: &'a ScopeName,
    /// The share of their limits that the statements may use (T6).
    pub(super) scale: Scale,
    /// Whether each statement has to ask for READ COMMITTED, because the connection has another default.
    pub(super) sets_isolation: bool,
    /// How often a statement is sent again at once after a conflict. After that it has failed, and its node backs off.
    pub(super) repeats_max: usize,
    /// Gets the receipt of each statement that has written something. With `None`, statements ask for no receipt.
    pub(super) last_receipt: Option<&'a Mutex<Option<Receipt>>>,
}

impl Caller<'_> {
    /// Returns the argument for a limit on the work of a statement. It is lower after a timeout.
    pub(super) fn limit(&self, usual: usize) -> i64 {
        self.scale.of(usual) as i64
    }

    /// See [`store_argument`].
    pub(super) fn store_argument(&self, id: &str) -> String {
        store_argument(&self.schema.name, self.store_table, id)
    }

    /// Returns the [generation](crate::proto::store::Renewed::generation) from a row that has the column [`server_start`].
    pub(super) fn generation(&self, row: &Row) -> Result<u64> {
        Ok(self.generation_of(get(row, "server_start")?))
    }

    /// Commits can be lost in a restart or a failover, which change the server's start time, and in a restore, which changes the table.
    pub(super) fn generation_of(&self, server_started_at: i64) -> u64 {
        server_started_at.cast_unsigned() ^ u64::from(self.store_table).rotate_right(32)
    }

    pub(super) async fn call(&self, function: &str, arguments: &[&dyn Parameter]) -> Result<Vec<Row>> {
        self.select("*", function, arguments, &[]).await
    }

    /// Calls a function that returns one row.
    pub(super) async fn call_one(&self, function: &str, arguments: &[&dyn Parameter]) -> Result<Row> {
        self.call(function, arguments).await?.pop().ok_or_else(malformed)
    }

    /// Calls a function that returns one column, and names that `column`. PostgreSQL would name a plain return value after the function.
    pub(super) async fn call_as(&self, column: &str, function: &str, arguments: &[&dyn Parameter]) -> Result<Vec<Row>> {
        let call = self.call_sql(function, arguments.len());
        let receipt = self.receipt_columns();
        let sql = format!("{ON_PRIMARY} SELECT *{receipt} FROM {call} f ({column})");
        self.query(&sql, arguments, &[]).await
    }

    /// Selects `columns` from the result of a function. They may refer to its arguments from `$1` on, and to `more` after those.
    pub(super) async fn select(
        &self,
        columns: &str,
        function: &str,
        arguments: &[&dyn Parameter],
        more: &[&dyn Parameter],
    ) -> Result<Vec<Row>> {
        let call = self.call_sql(function, arguments.len());
        let receipt = self.receipt_columns();
        let sql = format!("{ON_PRIMARY} SELECT {columns}{receipt} FROM {call}");
        self.query(&sql, arguments, more).await
    }

    fn receipt_columns(&self) -> &'static str {
        if self.last_receipt.is_some() { Receipt::COLUMNS } else { "" }
    }

    fn keep_receipt(&self, receipt: Option<Receipt>) {
        if let Some(last_receipt) = self.last_receipt
            && receipt.is_some()
        {
            *lock(last_receipt) = receipt;
        }
    }

    /// Drops the receipt of a commit that has not waited for the standby. A synchronous standby may lack it without having lost anything.
    pub(super) fn discard_receipt(&self) {
        if let Some(last_receipt) = self.last_receipt {
            *lock(last_receipt) = None;
        }
    }

    /// Returns the SQL that calls a function with the common arguments, and this many more.
    fn call_sql(&self, function: &str, argument_count: usize) -> String {
        let store = self.store_argument("$1");
        let mut sql = format!("\"{}\".{function}({store}", self.schema.name);
        for n in 2..=COMMON_ARGUMENTS + argument_count {
            _ = write!(sql, ",${n}");
        }
        sql.push(')');
        sql
    }

    /// Selects `columns` from tables that `joined` joins to the number of the scope, which is `enter`. `more` are `$5` and on.
    pub(super) async fn select_in_scope(
        &self,
        columns: &str,
        joined: &str,
        more: &[&dyn Parameter],
    ) -> Result<Vec<Row>> {
        let store = self.store_argument("$1");
        let sql =
            format!("{ON_PRIMARY} SELECT {columns} FROM \"{}\".enter({store},$2,$3,$4) {joined}", self.schema.name);
        self.query(&sql, &[], more).await
    }

    /// Calls a function once for each element of the array that is the first of `arguments`, in one statement.
    pub(super) async fn call_for_each(&self, function: &str, arguments: &[&dyn Parameter]) -> Result<Vec<Row>> {
        let store = self.store_argument("$1");
        let array = COMMON_ARGUMENTS + 1;
        let mut sql = format!("{ON_PRIMARY} SELECT f.* FROM unnest(${array}) u (element), ");
        _ = write!(sql, "LATERAL \"{}\".{function}({store}", self.schema.name);
        for n in 2..=COMMON_ARGUMENTS + arguments.len() {
            if n == array {
                sql.push_str(",u.element");
            } else {
                _ = write!(sql, ",${n}");
            }
        }
        sql.push_str(") f");
        self.query(&sql, arguments, &[]).await
    }

    /// Runs a statement whose parameters are the common arguments, `arguments` and `more`.
    async fn query(&self, sql: &str, arguments: &[&dyn Parameter], more: &[&dyn Parameter]) -> Result<Vec<Row>> {
        let cluster = self.scope.cluster.as_bytes();
        let scope = self.scope.scope.as_bytes();
        let common: [&dyn Parameter; COMMON_ARGUMENTS] =
            [&self.schema.id, &schema::VERSION.cast_signed(), &cluster, &scope];
        let all: Vec<_> = common.iter().chain(arguments).chain(more).map(|argument| argument.typed()).collect();
        let rows = self.read_committed(|| self.client.query_typed(sql, &all)).await?;
        self.keep_receipt(rows.last().and_then(Receipt::of_row));
        Ok(rows)
    }

    /// Runs a block of PL/pgSQL that is not a function of the schema, in one round trip, and returns its `_verdicts`.
    ///
    /// A block takes no parameters, so `variables` declares the arguments that follow the common ones. It returns nothing either, so it
    /// leaves the verdicts in a setting that lasts until the end of the transaction, and a second statement selects that.
    pub(super) async fn run_block(&self, block: &str, variables: &str) -> Result<Vec<i64>> {
        let cluster = literal(self.scope.cluster.as_bytes());
        let scope = literal(self.scope.scope.as_bytes());
        let settings = schema::FUNCTION_SETTINGS.map(|setting| format!("SET LOCAL {setting};")).concat();
        let sql = format!(
            "DO $block$ DECLARE _store bigint := {}; _version integer := {}; _cluster bytea := {cluster}; _name bytea := {scope}; \
             _verdicts bigint[] := '{{}}'; {variables} BEGIN {settings}\n{}\
             PERFORM set_config('haulout.verdicts', array_to_string(_verdicts, ' '), true); END $block$; \
             SELECT current_setting('haulout.verdicts') AS verdicts{}",
            self.store_argument(&format!("'{}'::bigint", self.schema.id)),
            schema::VERSION,
            block.replace("{schema}", &format!("\"{}\"", self.schema.name)),
            self.receipt_columns(),
        );

        let messages = self.read_committed(|| self.client.simple_query(&sql)).await?;
        let row = messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        let row = row.ok_or_else(malformed)?;
        self.keep_receipt(Receipt::of_text_row(row));
        let text = row.try_get("verdicts").map_err(|_| malformed())?;
        let mut verdicts = Vec::new();
        for verdict in text.ok_or_else(malformed)?.split_whitespace() {
            verdicts.push(verdict.parse().map_err(|_| malformed())?);
        }
        Ok(verdicts)
    }

    /// Sends a statement so that it runs at READ COMMITTED. Above that, a large commit can lose every conflict with small ones.
    ///
    /// A conflict means that the default has changed since the login, or that a function has noticed a rare race. Nothing was done then,
    /// and the statement is sent again.
    pub(super) async fn read_committed<T, F>(&self, send: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = std::result::Result<T, tokio_postgres::Error>>,
    {
        let mut repeats = 0;
        loop {
            let result = if self.sets_isolation || repeats > 0 {
                // Each is queued when it is first polled, so they are sent together and in this order. After an error, COMMIT rolls back.
                let begin = self.client.batch_execute(BEGIN);
                let commit = self.client.batch_execute("COMMIT");
                let (begun, result, committed) = tokio::join!(begin, send(), commit);
                match (begun, result, committed) {
                    (Ok(()), Ok(value), Ok(())) => Ok(value),
                    (Err(error), _, _) | (_, Err(error), _) | (_, _, Err(error)) => Err(error),
                }
            } else {
                send().await
            };
            let is_conflict =
                result.as_ref().is_err_and(|error| error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE));
            if !is_conflict || repeats >= self.repeats_max {
                return result.map_err(classify);
            }
            repeats += 1;
        }
    }
}

/// Returns the SQL for the first argument of a function, given that for the id of the store.
///
/// If the table `store` has been created again, it names no store, and the function fails. A restore may still be filling the others.
pub(super) fn store_argument(schema: &str, store_table: TableId, id: &str) -> String {
    format!("CASE WHEN '\"{schema}\".store'::regclass::oid = '{store_table}' THEN {id} ELSE 0 END")
}

/// Returns the column `server_start`. It is part of each statement that needs it, because a pooler may change servers between two.
pub(super) fn server_start() -> String {
    format!("{} AS server_start", micros("pg_postmaster_start_time()"))
}

/// Returns an expression for these bytes. Hexadecimal digits need no escaping.
pub(super) fn literal(bytes: &[u8]) -> String {
    let mut sql = String::from("decode('");
    for byte in bytes {
        _ = write!(sql, "{byte:02x}");
    }
    sql + "', 'hex')"
}

pub(super) fn ids<'a>(keys: impl Iterator<Item = &'a ChildKey>) -> Vec<&'a [u8]> {
    keys.map(|key| key.id().as_bytes()).collect()
}

/// Returns the writers and the serial numbers.
pub(super) fn dots(dots: impl Iterator<Item = Option<Dot>>) -> (Vec<Option<i64>>, Vec<Option<i64>>) {
    dots.map(dot_columns).unzip()
}

/// Returns the items of all commits, each with the position of its commit from 1, as SQL counts.
///
/// PostgreSQL has no array of arrays with different lengths, so a function takes such lists as these two arrays.
pub(super) fn numbered<'a, I: IntoIterator>(
    commits: &'a [Commit],
    items: impl Fn(&'a Commit) -> I,
) -> (Vec<i64>, Vec<I::Item>) {
    let mut positions = Vec::new();
    let mut all = Vec::new();
    for (position, commit) in (1..).zip(commits) {
        for item in items(commit) {
            positions.push(position);
            all.push(item);
        }
    }
    (positions, all)
}
