//! The version of the schema, its additions, and the SQL that creates them in PostgreSQL.
//!
//! [`VERSION`] stays 1. Released nodes compare it in every transaction, so a higher one would fail their saves and renewals during a
//! rolling update, and prevent a rollback. The schema grows by numbered additions instead:
//!
//! - An addition creates tables and functions. It changes no column and replaces no function, so it takes no lock that stalls a node.
//! - Nodes of the previous release keep writing the other tables, and what it records must stay correct when they do.
//! - A node needs all additions that it knows, and installs them when it connects. It accepts additions that it does not know.
//!
//! Each SQL file has all current functions of one subject. A line such as `-- addition 3` says which addition creates the statements that
//! follow it, and 0 stands for the schema without additions. A function that has lost its last caller moves to `retired.sql`.
//!
//! Add a new addition to both back ends, and add dumps to `tests/store`. Released statements and dumps never change.

use super::invalid;
use crate::error::StoreError;

/// The version that every release creates and uses.
pub(super) const VERSION: u32 = 1;

/// The number of the last addition that this release knows.
pub(super) const ADDITIONS: u32 = 9;

/// The files with the tables and the current functions. Each addition takes its statements from them in this order.
const POSTGRES_FILES: [&str; 19] = [
    include_str!("postgres/sql/core/tables.sql"),
    include_str!("postgres/sql/children/versions.sql"),
    include_str!("postgres/sql/sessions/leases-and-locks.sql"),
    include_str!("postgres/sql/sessions/check-token.sql"),
    include_str!("postgres/sql/states/kinds.sql"),
    include_str!("postgres/sql/states/load.sql"),
    include_str!("postgres/sql/states/save.sql"),
    include_str!("postgres/sql/states/erase.sql"),
    include_str!("postgres/sql/messages/tables.sql"),
    include_str!("postgres/sql/messages/wakes.sql"),
    include_str!("postgres/sql/messages/fetch.sql"),
    include_str!("postgres/sql/messages/commit.sql"),
    include_str!("postgres/sql/messages/operators.sql"),
    include_str!("postgres/sql/actors/tables.sql"),
    include_str!("postgres/sql/actors/rows.sql"),
    include_str!("postgres/sql/actors/key-deletes.sql"),
    include_str!("postgres/sql/actors/sends.sql"),
    include_str!("postgres/sql/actors/moves.sql"),
    include_str!("postgres/sql/actors/operators.sql"),
];

/// The functions that only the previous release needs.
const POSTGRES_RETIRED: &str = include_str!("postgres/sql/retired.sql");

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
    let step = |found: &str, counter: &str, to: u32, sql: String| {
        format!("IF {found} < {to} THEN\n\n{sql}\nUPDATE {{schema}}.{counter} = {to};\nEND IF;\n")
    };
    let addition = |number| step("added", "schema_additions SET last_addition", number, statements_of(number));
    let sql = include_str!("postgres/sql/core/migrate.sql")
        .replace("{migrations}", &step("installed", "store SET version", VERSION, statements_of(0)))
        .replace("{additions}", &String::from_iter((1..=ADDITIONS).map(addition)))
        .replace("{settings}", &FUNCTION_SETTINGS.map(|setting| format!("SET {setting}")).join(" "));
    Ok(sql.replace("{schema}", "\"{name}\"").replace("{name}", name))
}

/// Returns the statements of one addition.
fn statements_of(addition: u32) -> String {
    let number = format!("{addition}\n");
    let files = POSTGRES_FILES.iter().chain([&POSTGRES_RETIRED]);
    let sections = files.flat_map(|file| file.split("\n-- addition ").skip(1));
    sections.filter_map(|section| section.strip_prefix(&number)).collect()
}

/// Returns the name of each current function in PostgreSQL, with the name of its first argument, which is empty if it has none.
#[cfg(feature = "postgres-no-provider")]
pub(super) fn postgres_functions() -> Vec<(&'static str, &'static str)> {
    POSTGRES_FILES.into_iter().flat_map(functions_in).collect()
}

/// Returns the names of the functions that are created only for the previous release.
#[cfg(all(test, feature = "postgres-no-provider"))]
pub(super) fn retired_functions() -> Vec<&'static str> {
    functions_in(POSTGRES_RETIRED).map(|(name, _)| name).collect()
}

#[cfg(feature = "postgres-no-provider")]
fn functions_in(sql: &str) -> impl Iterator<Item = (&str, &str)> {
    sql.split("CREATE FUNCTION {schema}.").skip(1).filter_map(|definition| {
        let (name, arguments) = definition.split_once('(')?;
        let arguments = arguments.trim_start().trim_prefix("OUT ");
        Some((name, arguments.split([' ', ')']).next()?))
    })
}

/// The name of the schema is the only text that reaches SQL other than as a parameter or in hexadecimal.
pub(crate) fn check_name(name: &str) -> Result<(), StoreError> {
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain && (1..=63).contains(&name.len()) && !name.starts_with("pg_") {
        return Ok(());
    }
    Err(invalid("schema must be 1 to 63 lower-case letters, digits and underscores, and not begin with pg_"))
}
