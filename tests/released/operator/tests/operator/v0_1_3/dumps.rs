//! Databases that 0.1.3 has written with pending messages and alarms, also with only its schema and its grants.

use std::fs;
use std::time::SystemTime;

use haulout::{Store, StoreStatus};
use tokio_postgres::Client;

use super::bank::{self, Account, CLUSTER, FUTURE, Open, PAST, SCOPE, pending, saved, time, until};
use crate::databases::postgres;
use crate::program;
use crate::service::{Directory, FILES, LONG};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the script `dump` runs it"]
async fn write_the_data_of_the_dumps() {
    let (supervisor, store) = bank::with_pending_messages(&std::env::var("HAULOUT_TEST_FILL").unwrap()).await;
    supervisor.node().leave().await.unwrap();
    check_pending(&store).await;
}

fn now_micros() -> u128 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros()
}

/// Returns a dump. If this machine's clock is behind that of the dump, its last statements end the backoffs that have begun there.
fn dump(back_end: &str, prefix: &str) -> String {
    let (now, future) = (now_micros(), FUTURE * 1_000_000);
    let dump = fs::read_to_string(format!("{FILES}/0.1.3/{back_end}.sql")).unwrap();
    format!(
        "{dump} UPDATE {prefix}wakes SET at = {now} WHERE at > {now} AND at < {future}; \
         UPDATE {prefix}durable_messages SET next_at = {now} WHERE next_at > {now} AND due < {now}"
    )
}

/// Like [`postgres`], with the dump in the schema.
pub(super) async fn restore(name: &str) -> (Client, String, String) {
    let (client, schema, url) = postgres(name).await;
    client.batch_execute(&dump("postgres", "dumped_schema.").replace("dumped_schema", &schema)).await.unwrap();
    (client, schema, url)
}

async fn check_pending(store: &Store) {
    let all = pending(store).await;
    let seen = all.iter().map(|it| (it.to().to_string(), it.alarm(), it.decode(), it.error(), it.starts_kind()));
    let (closed, account) = (Some("the bank is closed"), Some("account"));
    let expected = [
        ("account/alice", Some("interest"), 1_u64, closed, account),
        ("account/bob", None, 30, closed, account),
        ("auditor", None, 2, None, None),
        ("account/carol", None, 4, None, account),
        ("account/alice", Some("bonus"), 8, None, account),
    ];
    assert_eq!(
        Vec::from_iter(seen),
        expected.map(|(to, alarm, cents, error, kind)| (to.into(), alarm, Some(cents), error, kind))
    );
    assert_eq!([0, 1, 3, 4].map(|at| all[at].due()), [PAST, PAST + 1, FUTURE, FUTURE + 1].map(time));
    assert!(all.iter().all(|it| it.name() == "credit" && (it.attempts() > 0) == it.error().is_some()), "{all:?}");
    assert_eq!(saved(store, "alice").await, Some(Account { cents: 100, credits: [(100, 1)].into() }));
}

/// Reads everything in a dump, lets a node deliver what is due, and then uses every kind of statement for messages.
async fn use_dump(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_pending(&store).await;
    let exported = program::run("store export", &[("HAULOUT_STORE", url)]).await;
    let messages = String::from_utf8_lossy(&exported.stdout).matches(r#""type":"message""#).count();
    assert_eq!((exported.status.code(), messages), (Some(0), 5), "{exported:?}");

    let supervisor = bank::start(&store, true).await;
    until("the alarm and the message arrive", async || pending(&store).await.len() == 3).await;
    assert_eq!(saved(&store, "alice").await, Some(Account { cents: 101, credits: [(1, 1), (100, 1)].into() }));
    assert_eq!(saved(&store, "bob").await, Some(Account { cents: 30, credits: [(30, 1)].into() }));

    // This replaces the alarm for 2096, and deleting the child cancels it.
    supervisor.actor::<Account>("alice").call(Open {}).within(LONG).await.unwrap();
    until("the new ones arrive", async || pending(&store).await.len() == 5).await;
    assert_eq!([saved(&store, "alice").await.unwrap().cents, saved(&store, "bob").await.unwrap().cents], [202, 60]);
    supervisor.delete_child("account/alice").await.unwrap();
    assert_eq!((saved(&store, "alice").await, saved(&store, "carol").await), (None, None));
    let (messages, left) = (store.messages(CLUSTER, SCOPE), pending(&store).await);
    let ids = || left.iter().map(|it| it.id());
    assert!(matches!(messages.retry(ids()).await, Ok(1..=2)));
    assert_eq!((messages.delete(ids()).await, messages.put(left.clone()).await), (Ok(4), Ok(4)));
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dump_of_sqlite_opens_whole() {
    let dir = Directory::new("bank-dump");
    let database = rusqlite::Connection::open(dir.0.join("store.db")).unwrap();
    database.execute_batch(&dump("sqlite", "haulout_")).unwrap();
    use_dump(&format!("sqlite:{}/store.db", dir.0.display())).await;
    assert_eq!(database.query_row("SELECT version FROM haulout_store", [], |row| row.get(0)), Ok(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dump_of_postgres_opens_whole() {
    let (client, schema, url) = restore("bank_dump").await;
    use_dump(&url).await;
    let row = client.query_one(&format!("SELECT version FROM {schema}.store"), &[]).await.unwrap();
    assert_eq!(row.get::<_, i32>(0), 1);
}

/// Creates a user with the grants in the manuals of 0.1.3 to 0.1.5 and no others, and returns its URL.
pub(crate) async fn user(client: &Client, schema: &str, url: &str) -> String {
    let grants = format!(
        "CREATE USER {schema} PASSWORD 'secret'; GRANT USAGE ON SCHEMA {schema} TO {schema}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {schema} TO {schema}; \
         GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {schema} TO {schema}"
    );
    client.batch_execute(&grants).await.unwrap();
    format!("postgres://{schema}:secret@{}", url.split_once('@').unwrap().1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_may_create_nothing_works_on_the_schema_of_0_1_3() {
    let (client, schema, url) = restore("old_schema").await;
    use_dump(&user(&client, &schema, &url).await).await;
    let row = client.query_one(&format!("SELECT last_addition FROM {schema}.schema_additions"), &[]).await.unwrap();
    assert_eq!(row.get::<_, i32>(0), 2);
}

/// Method: an administrator has added whatever is new, and has not granted the rights on it.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_with_the_grants_of_0_1_3_works_on_todays_schema() {
    let (client, schema, url) = restore("old_grants").await;
    let url = user(&client, &schema, &url).await;
    client.batch_execute(&Store::schema_sql(&schema).unwrap()).await.unwrap();
    client.batch_execute(&format!("REVOKE ALL ON ALL FUNCTIONS IN SCHEMA {schema} FROM PUBLIC")).await.unwrap();
    use_dump(&url).await;
}
