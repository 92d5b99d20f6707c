//! The version of the schema, and the SQL that creates it in PostgreSQL.
//!
//! To change the schema, add a migration to both back ends, and a dump of the new version to `tests/store`. Released migrations and dumps
//! never change.

use super::invalid;
use crate::error::StoreError;

/// The migration at index `n` leads from version `n` to the next. Version 0 has no tables.
const POSTGRES_MIGRATIONS: [&str; VERSION as usize] = [concat!(
    include_str!("postgres/sql/1-tables.sql"),
    include_str!("postgres/sql/1-children.sql"),
    include_str!("postgres/sql/1-sessions.sql"),
    include_str!("postgres/sql/1-states.sql"),
)];

/// The version that this release creates and uses.
pub(super) const VERSION: u32 = 1;

/// The settings of each function that a node calls.
///
/// A connection keeps the plans that it made while the tables were empty, so they must use the indexes whatever the statistics say. The
/// lock timeout ends statements whose client has given up.
const FUNCTION_SETTINGS: &str = "SET plan_cache_mode = force_generic_plan SET enable_seqscan = off \
                                 SET enable_bitmapscan = off SET jit = off SET lock_timeout = '5s'";

/// Returns one statement that brings a schema to [`VERSION`].
pub(super) fn postgres_sql(name: &str) -> Result<String, StoreError> {
    check_name(name)?;
    let step = |(from, sql): (usize, &str)| {
        let to = from + 1;
        format!("IF installed < {to} THEN\n\n{sql}\nUPDATE {{schema}}.store SET version = {to};\nEND IF;\n")
    };
    let migrations: String = POSTGRES_MIGRATIONS.into_iter().enumerate().map(step).collect();
    let sql = include_str!("postgres/sql/migrate.sql").replace("{migrations}", &migrations);
    Ok(sql.replace("{settings}", FUNCTION_SETTINGS).replace("{schema}", "\"{name}\"").replace("{name}", name))
}

/// The name of the schema is the only text that reaches SQL other than as a parameter.
pub(super) fn check_name(name: &str) -> Result<(), StoreError> {
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain && (1..=63).contains(&name.len()) && !name.starts_with("pg_") {
        return Ok(());
    }
    Err(invalid("schema must be 1 to 63 lower-case letters, digits and underscores, and not begin with pg_"))
}
