//! Databases and an export that 0.1.8 has written with a singleton, and a list whose rows include a suspended one.

use std::{env, fs};

use haulout::{Store, StoreStatus};
use tokio_postgres::Client;

use super::node::{self, CLUSTER, SCOPE};
use super::rows::{self, Table};
use super::singleton;
use crate::databases::postgres;
use crate::program;
use crate::service::{Directory, FILES};
use crate::v0_1_3::dumps::user;
use crate::v0_1_3::sql::assert_definitions_stay;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the script `dump` runs it"]
async fn write_the_data_of_the_dumps() {
    let store = Store::connect(env::var("HAULOUT_TEST_FILL").unwrap()).await.unwrap();
    let table = Table::default();
    let supervisor = node::start(&store, &table).await;
    singleton::fill(&store).await;
    rows::fill(&supervisor, &store, &table).await;
    supervisor.node().leave().await.unwrap();
    check_stored(&store).await;
}

fn dump(back_end: &str) -> String {
    fs::read_to_string(format!("{FILES}/0.1.8/{back_end}.sql")).unwrap()
}

/// Like [`postgres`], with the dump in the schema.
async fn restore(name: &str) -> (Client, String, String) {
    let (client, schema, url) = postgres(name).await;
    client.batch_execute(&dump("postgres").replace("dumped_schema", &schema)).await.unwrap();
    (client, schema, url)
}

/// Returns the URL of an SQLite file with the dump.
fn restore_sqlite(dir: &Directory) -> String {
    let path = dir.0.join("store.db");
    rusqlite::Connection::open(&path).unwrap().execute_batch(&dump("sqlite")).unwrap();
    format!("sqlite:{}", path.display())
}

/// Returns the URL of a new store in PostgreSQL, into which the export of the SQLite dump was imported.
async fn import(name: &str) -> String {
    let (_, _, url) = postgres(name).await;
    let command = "store import tests/released/operator/files/0.1.8/export.jsonl";
    let imported = program::run(command, &[("HAULOUT_STORE", &url)]).await;
    assert_eq!(imported.status.code(), Some(0), "{imported:?}");
    url
}

async fn check_stored(store: &Store) {
    let mut listed = Vec::new();
    for child in store.export_children(CLUSTER, SCOPE).await.unwrap() {
        if let Some(spec) = child.spec() {
            listed.push(format!("{} {}", child.id(), spec.spec().kind));
        }
    }
    let expected = [
        "cleaner haulout:singleton:cleaner",
        "feeds haulout:lister:feeds",
        "feeds/1 haulout:row:feeds",
        "feeds/2 haulout:row:feeds",
        "feeds/3 haulout:row:feeds",
    ];
    assert_eq!(listed, expected);
    singleton::check_stored(store).await;
    rows::check_stored(store).await;
}

/// Checks that an export has as many lines of each type as that of 0.1.8.
async fn check_export(url: &str) {
    let exported = program::run("store export", &[("HAULOUT_STORE", url)]).await;
    assert_eq!(exported.status.code(), Some(0), "{exported:?}");
    let text = String::from_utf8_lossy(&exported.stdout);
    let released = fs::read_to_string(format!("{FILES}/0.1.8/export.jsonl")).unwrap();
    for line_type in ["child", "state"] {
        let field = format!(r#""type":"{line_type}""#);
        assert!(released.contains(&field), "{line_type}");
        assert_eq!(text.matches(&field).count(), released.matches(&field).count(), "{line_type} in {text}");
    }
}

async fn use_dump(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_stored(&store).await;
    check_export(url).await;

    let table = Table::default();
    let supervisor = node::start(&store, &table).await;
    singleton::check_with_a_node(&supervisor, &store).await;
    rows::check_with_a_node(&supervisor, &store, &table).await;
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}

async fn number(client: &Client, query: &str) -> i32 {
    client.query_one(query, &[]).await.unwrap().get(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dump_of_sqlite_opens_whole() {
    let dir = Directory::new("app-dump");
    use_dump(&restore_sqlite(&dir)).await;
    let database = rusqlite::Connection::open(dir.0.join("store.db")).unwrap();
    assert_eq!(database.query_row("SELECT version FROM haulout_store", [], |row| row.get(0)), Ok(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dump_of_postgres_opens_whole() {
    let (client, schema, url) = restore("app_dump").await;
    use_dump(&url).await;
    assert_eq!(number(&client, &format!("SELECT version FROM {schema}.store")).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_export_imports_whole() {
    use_dump(&import("app_import").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_may_create_nothing_works_on_the_schema_of_0_1_8() {
    let (client, schema, url) = restore("app_old_schema").await;
    use_dump(&user(&client, &schema, &url).await).await;
    assert_eq!(number(&client, &format!("SELECT last_addition FROM {schema}.schema_additions")).await, 7);
}

/// Method: an administrator has added whatever is new, and has not granted the rights on it.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_with_the_grants_of_0_1_8_works_on_todays_schema() {
    let (client, schema, url) = restore("app_old_grants").await;
    let url = user(&client, &schema, &url).await;
    client.batch_execute(&Store::schema_sql(&schema).unwrap()).await.unwrap();
    client.batch_execute(&format!("REVOKE ALL ON ALL FUNCTIONS IN SCHEMA {schema} FROM PUBLIC")).await.unwrap();
    use_dump(&url).await;
}

#[tokio::test]
async fn every_function_and_table_keeps_its_definition_in_an_upgraded_and_in_a_new_schema() {
    let (client, schema, url) = restore("app_upgraded").await;
    assert_definitions_stay(&client, schema, url, 97).await;
}
