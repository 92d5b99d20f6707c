//! PostgreSQL keeps the plans that a connection has made while the tables were small.

use crate::runtime::store::postgres::tests::{PRIMARY, admin};
use crate::runtime::store::tests::messages::plans::{calling, reads};
use crate::runtime::store::tests::support::Place;

/// It clears one table of `a`, puts a row into another, deletes one, and records a call.
const WRITE: &str = "SELECT @write_rows(1, '{1}', 'shop', 'bank', '{a}', '{1}', '{1}', '{shop,bank}', '{1}', '{old}', '{1}', '{t}', '{k}', '{a}',
                       '{1,1}', '{x,y}', '{1,2}', '{1,NULL}', '{1}', '{c}', '{0}', '{r}', '{1}')";
const DELETE_RANGE: &str = "SELECT @delete_row_ranges('{1}', 'shop', 'bank', '{a}', '{1}', '{t}', '{x}', '{y}')";
const CALLS: [(&str, &str); 17] = [
    (
        "read_rows_or_keys",
        "'{a,a,a}', '{1,1,1}', '{0,0,0}', '{t,t,NULL}', '{0,0,c}', '{z,z,z}', '{f,t,f}', '{2,2,0}', '{f,t,f}', 99, 99",
    ),
    ("check_outside", "0"),
    ("move_next", "1, 2, 999, 2, 1, 0, '{}', '{}', 0, '{}', '{}', '{}'"),
    ("move_many", "1, 2, 999, 2, 1, 0, '{}', '{}', '{}', '{}', '{}'"),
    ("read_rows", "'{a,a,a}', '{1,1,1}', '{0,0,0}', '{t,t,NULL}', '{0,0,c}', '{z,z,z}', '{f,t,f}', '{2,2,0}', 99, 99"),
    ("append_outside", "true, 'order', '{a}', '{s}', '{paid}', '{b}', '{1}', '{k}', '{0}', '{NULL}', '{NULL}'"),
    ("claim_with_outside", "2, 999, 0, 2, 0, '', '{}', false, 20000"),
    ("claim_with_cursor", "2, 999, 0, 2, 0, '', '{}', false, 20000, 0"),
    ("move_by_kind", "1, 2, 999, 2, 0, '{}', '{}', '{}', '{}', '{}'"),
    ("delete_keys", "'a', '{c}'"),
    ("erase_with_keys", "0, '{z}', '{0}'"),
    ("list_outside", "0, 2, 999"),
    ("move_outside", "1, 2, 999"),
    ("sweep", "true, 2, 0"),
    ("list_rows", "'', '', '', '', 2, 999"),
    ("list_keys", "'', '', 2, 999"),
    ("list_ids", "'', 'z', 2"),
];

/// Each number has an actor with a table, a key, a message, and a row of `a`. Long ids give the indexes many pages.
const FILL: &str = "
    CREATE TEMPORARY TABLE ids AS SELECT n, CAST(lpad(n::text, 250, 'b') AS bytea) id FROM generate_series(2, ROWS) n;
    INSERT INTO @slots (scope, id, token, number, state) SELECT 1, id, 1, 0, '' FROM ids ON CONFLICT DO NOTHING;
    INSERT INTO @durable_messages SELECT 1, int4send(1) || id, id, '\\xfe', '', '', -2, -2 FROM ids ON CONFLICT DO NOTHING;
    INSERT INTO @actor_tables (scope, owner, name, cluster, scope_name, kind, actor) SELECT 1, id, 't', '', '', '', n FROM ids
      ON CONFLICT DO NOTHING;
    INSERT INTO @table_rows SELECT t.id, ids.id, 't', '1', '1' FROM ids, @actor_tables t WHERE t.owner = 'a' ON CONFLICT DO NOTHING;
    INSERT INTO @request_keys SELECT 1, id, id, 0, '', n FROM ids ON CONFLICT DO NOTHING;
    INSERT INTO @outside_messages (scope, target, name, body, key, digest, sent) SELECT 1, id, 'n', '', id, 0, 9999 FROM ids;
    DROP TABLE ids";
const TABLES: [&str; 6] =
    ["@slots", "@durable_messages", "@actor_tables", "@table_rows", "@request_keys", "@outside_messages"];

/// Method: the plans are made without statistics, with those of empty tables, and with those of one row.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn plans_for_empty_tables_read_little_of_large_ones() {
    for analyzed in [None, Some("0"), Some("2")] {
        let place = Place::postgres(PRIMARY);
        let client = admin().await;
        let run = async |sql: &str| client.batch_execute(&place.expand(sql)).await.unwrap();
        let calls = Vec::from_iter(
            [WRITE.into(), DELETE_RANGE.into(), place.sending(&[("key", "'k'")])].into_iter().chain(CALLS.map(calling)),
        );
        place.connect().await.accept().await;
        run("INSERT INTO @slots (scope, id, token, number, state) VALUES (1, 'a', 1, 0, '')").await;
        for table in TABLES {
            run(&format!("ALTER TABLE {table} SET (autovacuum_enabled = off)")).await;
        }
        if let Some(rows) = analyzed {
            run(&FILL.replace("ROWS", rows)).await;
            run(&format!("VACUUM ANALYZE {}", TABLES.join(", "))).await;
        }
        reads(&place, &client, &calls).await;
        run(WRITE).await;
        run(&FILL.replace("ROWS", "6000")).await;
        let reads = reads(&place, &client, &calls).await;
        assert!(reads.iter().all(|count| (1..250).contains(count)), "{analyzed:?}: {reads:?}");
    }
}
