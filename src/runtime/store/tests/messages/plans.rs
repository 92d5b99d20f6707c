//! PostgreSQL keeps the plans that a connection has made while the tables were small.

use tokio_postgres::Client;

use crate::runtime::store::postgres::tests::{PRIMARY, admin};
use crate::runtime::store::tests::support::Place;

/// Together, these reach each statement on messages. The child `a` sends to `b` and to itself.
const CALLS: [(&str, &str); 18] = [
    (
        "commit_messages",
        "'{a}', '{1}', '{1}', '{0}', '{f}', '{s}', '{k}', '{t}', '{t}', '{s}', '{h}', 2, 99, '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}',
         '{1,1,1}', '{x,y,z}', '{a,a,b}', '{NULL,n,NULL}', '{n,n,n}', '{b,b,b}', '{1,1,1}', '{s,s,s}'",
    ),
    ("read_fetched", "'{a}', '{1}', '{1}', '{2}'"),
    (
        "commit_messages",
        "'{a}', '{1}', '{2}', '{1}', '{f}', '{s}', '{k}', '{t}', '{f}', '{s}', '{}', 2, 99, '{1}', '{x}', '{1}', '{a}', '{other}',
         '{1}', '{y}', '{e}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}'",
    ),
    ("claim_wakes", "2, 999, 0, 2"),
    (
        "commit_from",
        "'{a}', '{1}', '{3}', '{2}', '{t}', '{NULL}', '{NULL}', '{t}', '{t}', '{s}', '{h}', 2, 99, '{}', '{}', '{}', '{}', '{}', '{}', '{}',
         '{}', '{1}', '{w}', '{a}', '{NULL}', '{n}', '{b}', '{1}', '{s}', '{0}', '{}', '{}'",
    ),
    ("read_fetched_from", "'{a}', '{1}', '{3}', '{2}', '{1}'"),
    ("read_left_out", "'{a,a}', '{1,1}', '{3,9}', '{1,2}', '{1,1}', '{f,t}', '{h}', 9999"),
    (
        "commit_from",
        "'{a}', '{1}', '{4}', '{3}', '{t}', '{NULL}', '{NULL}', '{t}', '{f}', '{s}', '{}', 2, 99, '{}', '{}', '{}', '{}', '{}', '{}', '{}',
         '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{0}', '{1}', '{w}'",
    ),
    (
        "commit_looking_ahead",
        "'{a}', '{1}', '{5}', '{4}', '{t}', '{NULL}', '{NULL}', '{t}', '{t}', '{s}', '{h}', 2, 99, '{}', '{}', '{}', '{}', '{}', '{}', '{}',
         '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{0}', '{}', '{}', '{t}', '{3000}', '{i}', 9",
    ),
    (
        "commit_and_fetch",
        "'{a}', '{1}', '{6}', '{5}', '{t}', '{NULL}', '{NULL}', '{t}', '{t}', '{s}', '{h}', 2, 99, '{}', '{}', '{}', '{}', '{}', '{}', '{}',
         '{}', '{1}', '{v}', '{a}', '{NULL}', '{n}', '{b}', '{1}', '{s}', '{0}', '{}', '{}', '{NULL}', '{NULL}', '{NULL}', 9, '{NULL}'",
    ),
    (
        "commit_and_fetch",
        "'{a}', '{1}', '{7}', '{6}', '{t}', '{NULL}', '{NULL}', '{t}', '{t}', '{s}', '{h}', 2, 99, '{1}', '{v}', '{}', '{}', '{}', '{}', '{}',
         '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{3000}', '{}', '{}', '{t}', '{3000}', '{i}', 9, '{0}'",
    ),
    ("claim_wakes_from", "2, 999, 0, 2, 3000, '', '{}', false, 20000"),
    ("erase_unless_busy", "0, '{b}', '{0}'"),
    ("list_messages", "'', 2000, '', 2, 99"),
    ("retry_messages", "'{z}'"),
    ("put_messages", "'{p}', '{b}', '{n}', '{n}', '{b}', '{1}', '{1}', '{0}', '{e}', '{s}'"),
    ("delete_messages", "'{z}'"),
    ("save_states_with_alarms", "'{a}', '{1}', '{8}', '{NULL}', '{NULL}'"),
];

/// Half of the messages are to `a`, and the others are alarms of as many children. Long ids give the indexes many pages.
const FILL: &str = "
    INSERT INTO @durable_messages SELECT 1, int4send(1) || id, CASE n % 2 WHEN 0 THEN 'a' ELSE id END, CASE n % 2 WHEN 1 THEN id END,
      '', '', n, n FROM generate_series(2, ROWS) n, CAST(lpad(n::text, 480) AS bytea) id ON CONFLICT DO NOTHING;
    INSERT INTO @wakes SELECT 1, target, due FROM @durable_messages ON CONFLICT DO NOTHING";

/// Returns the statement that calls a function for the scope.
pub(in crate::runtime::store::tests) fn calling((function, arguments): (&str, &str)) -> String {
    format!("SELECT @{function}(id, 1, 'shop', 'bank', {arguments}) FROM @store")
}

/// Returns how many rows and pages each call reads, and rolls them back.
pub(in crate::runtime::store::tests) async fn reads(place: &Place, client: &Client, calls: &[String]) -> Vec<i64> {
    let sql = format!(
        "SELECT sum(pg_stat_get_xact_tuples_returned(oid) + pg_stat_get_xact_blocks_fetched(oid))::bigint \
         FROM pg_class WHERE relnamespace = '{}'::regnamespace",
        place.schema()
    );
    let total = async || client.query_one(&sql, &[]).await.unwrap().get::<_, i64>(0);
    let mut reads = Vec::new();
    client.batch_execute("BEGIN").await.unwrap();
    for call in calls {
        let before = total().await;
        client.batch_execute(&place.expand(call)).await.unwrap();
        reads.push(total().await - before);
    }
    client.batch_execute("ROLLBACK").await.unwrap();
    reads
}

/// Method: the plans are made without statistics, with those of empty tables, and with those of one row.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn plans_for_empty_tables_read_little_of_large_ones() {
    for analyzed in [None, Some("0"), Some("2")] {
        let place = Place::postgres(PRIMARY);
        let client = admin().await;
        let run = async |sql: &str| client.batch_execute(&place.expand(sql)).await.unwrap();
        place.connect().await.open().await;
        run("INSERT INTO @slots VALUES (1, 'a', 1, 0)").await;
        run("ALTER TABLE @durable_messages SET (autovacuum_enabled = off); ALTER TABLE @wakes SET (autovacuum_enabled = off)").await;
        if let Some(rows) = analyzed {
            run(&FILL.replace("ROWS", rows)).await;
            run("VACUUM ANALYZE @durable_messages, @wakes").await;
        }
        reads(&place, &client, &CALLS.map(calling)).await;
        run(&FILL.replace("ROWS", "6000")).await;
        let reads = reads(&place, &client, &CALLS.map(calling)).await;
        assert!(reads.iter().all(|count| (1..250).contains(count)), "{analyzed:?}: {reads:?}");
    }
}
