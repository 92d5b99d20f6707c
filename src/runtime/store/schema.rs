//! The version of the schema, its additions, and the SQL that creates them in PostgreSQL.
//!
//! [`VERSION`] stays 1. Released nodes compare it in every transaction, so a higher one would fail their saves and renewals during a
//! rolling update, and prevent a rollback. The schema grows by numbered additions instead:
//!
//! - An addition creates tables and functions. It changes no column and replaces no function, so it takes no lock that stalls a node.
//! - Nodes of the previous release keep writing the other tables, and what it records must stay correct when they do.
//! - A node needs all additions that it knows, and installs them when it connects. It accepts additions that it does not know.
//!
//! The SQL files are named by subject, and the two lists below are their order of installation. A new function goes into a new file of its
//! subject. Add it to both back ends, and add dumps to `tests/store`.
//! Released SQL and dumps never change.

use super::invalid;
use crate::error::StoreError;

/// The version that every release creates and uses.
pub(super) const VERSION: u32 = 1;

/// The number of the last addition that this release knows.
pub(super) const ADDITIONS: u32 = 9;

/// The migration at index `n` leads from version `n` to the next. Version 0 has no tables.
const POSTGRES_MIGRATIONS: [&str; VERSION as usize] = [concat!(
    include_str!("postgres/sql/core/tables.sql"),
    include_str!("postgres/sql/children/versions.sql"),
    include_str!("postgres/sql/sessions/leases-and-locks.sql"),
    include_str!("postgres/sql/sessions/check-token.sql"),
    include_str!("postgres/sql/states/load-and-save.sql"),
)];

/// The addition at index `n` has the number `n + 1`.
const POSTGRES_ADDITIONS: [&str; ADDITIONS as usize] = [
    concat!(
        include_str!("postgres/sql/core/additions.sql"),
        include_str!("postgres/sql/states/with-kinds.sql"),
        include_str!("postgres/sql/sessions/renew-and-acquire.sql"),
        include_str!("postgres/sql/states/probe-and-erase.sql")
    ),
    concat!(
        include_str!("postgres/sql/messages/tables-and-wakes.sql"),
        include_str!("postgres/sql/messages/commit.sql"),
        include_str!("postgres/sql/messages/operators.sql")
    ),
    concat!(
        include_str!("postgres/sql/messages/commit-from-cursor.sql"),
        include_str!("postgres/sql/messages/poll-from-cursor.sql")
    ),
    concat!(
        include_str!("postgres/sql/actors/tables.sql"),
        include_str!("postgres/sql/actors/rows.sql"),
        include_str!("postgres/sql/actors/outside-messages.sql"),
        include_str!("postgres/sql/actors/operators.sql")
    ),
    include_str!("postgres/sql/children/updates.sql"),
    concat!(
        include_str!("postgres/sql/actors/moves-by-kind.sql"),
        include_str!("postgres/sql/actors/key-deletes.sql"),
        include_str!("postgres/sql/messages/commit-looking-ahead.sql"),
        include_str!("postgres/sql/actors/autovacuum.sql")
    ),
    include_str!("postgres/sql/messages/carry.sql"),
    concat!(
        include_str!("postgres/sql/actors/large-moves.sql"),
        include_str!("postgres/sql/actors/send-many.sql"),
        include_str!("postgres/sql/actors/row-ranges.sql"),
        include_str!("postgres/sql/messages/commit-uncounted.sql")
    ),
    include_str!("postgres/sql/actors/bounded-moves.sql"),
];

/// A part of the body of the function `probe`.
const PROBE_BLOCK: &str = include_str!("postgres/sql/states/probe-block.sql");

/// A part of the body of the function `erase_states`.
const ERASE_BLOCK: &str = include_str!("postgres/sql/states/erase-block.sql");

/// The settings of each function that a node calls.
///
/// A connection keeps the plans that it made while the tables were empty, so they must use the indexes whatever the statistics say. The
/// lock timeout ends statements whose client has given up.
pub(super) const FUNCTION_SETTINGS: [&str; 5] = [
    "plan_cache_mode = force_generic_plan",
    "enable_seqscan = off",
    "enable_bitmapscan = off",
    "jit = off",
    "lock_timeout = '5s'",
];

/// Returns one statement that brings a schema to [`VERSION`] and [`ADDITIONS`].
pub(super) fn postgres_sql(name: &str) -> Result<String, StoreError> {
    check_name(name)?;
    let steps = |all: &[&str], found: &str, counter: &str| -> String {
        let step =
            |(to, sql)| format!("IF {found} < {to} THEN\n\n{sql}\nUPDATE {{schema}}.{counter} = {to};\nEND IF;\n");
        (1..).zip(all).map(step).collect()
    };
    let sql = include_str!("postgres/sql/core/migrate.sql")
        .replace("{migrations}", &steps(&POSTGRES_MIGRATIONS, "installed", "store SET version"))
        .replace("{additions}", &steps(&POSTGRES_ADDITIONS, "added", "schema_additions SET last_addition"))
        .replace("{probe}", PROBE_BLOCK.trim_end())
        .replace("{erase}", ERASE_BLOCK.trim_end())
        .replace("{settings}", &FUNCTION_SETTINGS.map(|setting| format!("SET {setting}")).join(" "));
    Ok(sql.replace("{schema}", "\"{name}\"").replace("{name}", name))
}

/// Returns the name of each function in PostgreSQL, with the name of its first argument, which is empty if it has none. The functions
/// are in the order of their installation.
#[cfg(feature = "postgres-no-provider")]
pub(super) fn postgres_functions() -> Vec<(&'static str, &'static str)> {
    let mut functions = Vec::new();
    for sql in POSTGRES_MIGRATIONS.iter().chain(&POSTGRES_ADDITIONS) {
        for definition in sql.split("CREATE FUNCTION {schema}.").skip(1) {
            let Some((name, arguments)) = definition.split_once('(') else { continue };
            let arguments = arguments.trim_start().trim_start_matches("OUT ");
            let first_argument = arguments.split([' ', ')']).next().unwrap_or_default();
            functions.push((name, first_argument));
        }
    }
    functions
}

/// The name of the schema is the only text that reaches SQL other than as a parameter or in hexadecimal.
pub(crate) fn check_name(name: &str) -> Result<(), StoreError> {
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain && (1..=63).contains(&name.len()) && !name.starts_with("pg_") {
        return Ok(());
    }
    Err(invalid("schema must be 1 to 63 lower-case letters, digits and underscores, and not begin with pg_"))
}
