//! Reads the definitions in a schema, to find out whether they have changed.

use std::collections::BTreeSet;

use haulout::Store;
use released_stored::databases::{Postgres, Sqlite};
use released_stored::release::Release;

/// Returns the definition of each function, table, index, constraint and trigger in a schema.
pub(crate) async fn of_postgres(postgres: &Postgres) -> BTreeSet<String> {
    let sql = "WITH n AS (SELECT oid FROM pg_namespace WHERE nspname = $1), \
               t AS (SELECT oid, relname, relkind FROM pg_class WHERE relnamespace = (TABLE n)) \
               SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = (TABLE n) \
               UNION ALL SELECT pg_get_indexdef(oid) FROM t WHERE relkind = 'i' \
               UNION ALL SELECT concat(relname, ': ', \
                 ARRAY(SELECT concat_ws(' ', attname, format_type(atttypid, atttypmod), attnotnull) FROM pg_attribute \
                       WHERE attrelid = t.oid AND attnum > 0 ORDER BY attnum), \
                 ARRAY(SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = t.oid ORDER BY 1), \
                 ARRAY(SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = t.oid AND NOT tgisinternal ORDER BY 1)) \
               FROM t WHERE relkind = 'r'";
    let rows = postgres.client.query(sql, &[&postgres.schema]).await.unwrap();
    rows.iter().map(|row| row.get::<_, &str>(0).replace(&postgres.schema, "@")).collect()
}

/// Returns the definition of each table, index, view and trigger in a file.
pub(crate) fn of_sqlite(sqlite: &Sqlite) -> BTreeSet<String> {
    let connection = sqlite.open();
    let mut statement = connection.prepare("SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL").unwrap();
    let rows = statement.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}

/// Returns the definitions that today's code creates in an empty database.
pub(crate) async fn of_new_postgres() -> BTreeSet<String> {
    let postgres = Postgres::unused().await;
    Store::connect(&postgres.url).await.unwrap();
    of_postgres(&postgres).await
}

/// Returns the name of each function. A second one of the same name could make a call ambiguous.
fn functions(definitions: &BTreeSet<String>) -> Vec<&str> {
    let headers = definitions.iter().filter_map(|definition| definition.strip_prefix("CREATE OR REPLACE FUNCTION "));
    headers.filter_map(|header| header.split('(').next()).collect()
}

/// Compares the schema of a release with its upgrade, and with a new schema.
pub(crate) async fn assert_definitions_stay(release: &Release) {
    let postgres = release.restore_postgres().await;
    let released = of_postgres(&postgres).await;
    let released_functions = functions(&released);
    assert_eq!(released_functions.len(), release.functions);

    Store::connect(&postgres.url).await.unwrap();
    let upgraded = of_postgres(&postgres).await;
    assert_eq!(released.difference(&upgraded).next(), None);
    let mut names = functions(&upgraded);
    names.retain(|name| released_functions.contains(name));
    assert_eq!(names, released_functions);

    assert_eq!(upgraded.symmetric_difference(&of_new_postgres().await).next(), None);
}
