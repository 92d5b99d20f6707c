//! Databases and an export that 0.1.5 has written with waiting tasks and dormant actors, also with only its schema and its grants.

use std::{env, fs};

use haulout::Store;
use tokio_postgres::Client;

use super::contents;
use crate::databases::postgres;
use crate::program;
use crate::service::{Directory, FILES};
use crate::v0_1_3::dumps::user;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the script `dump` runs it"]
async fn write_the_data_of_the_dumps() {
    let url = env::var("HAULOUT_TEST_FILL").unwrap();
    let (supervisor, store) = contents::fill(&url).await;
    contents::leave(&url, supervisor).await;
    contents::check_stored(&store).await;
}

fn dump(back_end: &str) -> String {
    fs::read_to_string(format!("{FILES}/0.1.5/{back_end}.sql")).unwrap()
}

/// Like [`postgres`], with the dump in the schema.
pub(super) async fn restore(name: &str) -> (Client, String, String) {
    let (client, schema, url) = postgres(name).await;
    client.batch_execute(&dump("postgres").replace("dumped_schema", &schema)).await.unwrap();
    (client, schema, url)
}

/// Returns the URL of an SQLite file with the dump.
pub(super) fn restore_sqlite(dir: &Directory) -> String {
    let path = dir.0.join("store.db");
    rusqlite::Connection::open(&path).unwrap().execute_batch(&dump("sqlite")).unwrap();
    format!("sqlite:{}", path.display())
}

async fn use_dump(url: &str) {
    let store = Store::connect(url).await.unwrap();
    contents::check_stored(&store).await;
    check_export(url).await;
    contents::check_with_a_node(&store).await;
}

async fn check_export(url: &str) {
    let exported = program::run("store export", &[("HAULOUT_STORE", url)]).await;
    assert_eq!(exported.status.code(), Some(0), "{exported:?}");
    let text = String::from_utf8_lossy(&exported.stdout);
    // The messages are the heads of seven tasks, and one checkpoint.
    for (line_type, count) in
        [("child", 6), ("state", 7), ("row", 4), ("message", 8), ("key", 2), ("outside_message", 3)]
    {
        assert_eq!(text.matches(&format!(r#""type":"{line_type}""#)).count(), count, "{line_type} in {text}");
    }
}

async fn number(client: &Client, query: &str) -> i32 {
    client.query_one(query, &[]).await.unwrap().get(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dump_of_sqlite_opens_whole() {
    let dir = Directory::new("outboxes-dump");
    use_dump(&restore_sqlite(&dir)).await;
    let database = rusqlite::Connection::open(dir.0.join("store.db")).unwrap();
    assert_eq!(database.query_row("SELECT version FROM haulout_store", [], |row| row.get(0)), Ok(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dump_of_postgres_opens_whole() {
    let (client, schema, url) = restore("outboxes_dump").await;
    use_dump(&url).await;
    assert_eq!(number(&client, &format!("SELECT version FROM {schema}.store")).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_may_create_nothing_works_on_the_schema_of_0_1_5() {
    let (client, schema, url) = restore("outboxes_old_schema").await;
    use_dump(&user(&client, &schema, &url).await).await;
    assert_eq!(number(&client, &format!("SELECT last_addition FROM {schema}.schema_additions")).await, 7);
}

/// Method: an administrator has added whatever is new, and has not granted the rights on it.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_with_the_grants_of_0_1_5_works_on_todays_schema() {
    let (client, schema, url) = restore("outboxes_old_grants").await;
    let url = user(&client, &schema, &url).await;
    client.batch_execute(&Store::schema_sql(&schema).unwrap()).await.unwrap();
    client.batch_execute(&format!("REVOKE ALL ON ALL FUNCTIONS IN SCHEMA {schema} FROM PUBLIC")).await.unwrap();
    use_dump(&url).await;
}

/// Method: the export is that of the SQLite dump, and goes into a new store in PostgreSQL.
#[tokio::test(flavor = "multi_thread")]
async fn the_export_imports_whole() {
    let (_, _, url) = postgres("outboxes_import").await;
    let command = "store import tests/released/operator/files/0.1.5/export.jsonl";
    let imported = program::run(command, &[("HAULOUT_STORE", &url)]).await;
    assert_eq!(imported.status.code(), Some(0), "{imported:?}");
    use_dump(&url).await;
}
