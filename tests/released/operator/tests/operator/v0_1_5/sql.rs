//! The SQL of 0.1.5: the functions that its nodes call, and `send_if_exists` with its documented grant.

use std::time::{Duration, SystemTime};

use haulout::Store;

use super::dumps::{restore, restore_sqlite};
use super::outboxes::{self, CLUSTER, Provider, SCOPE, log};
use crate::service::Directory;
use crate::v0_1_3::bank::until;
use crate::v0_1_3::sql::assert_definitions_stay;
use crate::v0_1_4::sql::connect_with_right;

/// 2096-10-02 07:06:40 UTC, in seconds since 1970.
const FUTURE: u64 = 4_000_000_000;

#[tokio::test]
async fn every_function_and_table_keeps_its_definition_in_an_upgraded_and_in_a_new_schema() {
    let (client, schema, url) = restore("outboxes_upgraded").await;
    assert_definitions_stay(&client, schema, url, 97).await;
}

/// Checks that Dora gets the topic `sql` once, that Hugo is not created, and that one message waits until 2096.
async fn check_delivery(store: &Store) {
    let supervisor = outboxes::start(store, Provider::Up).await;
    let messages = store.messages(CLUSTER, SCOPE);
    until("they are moved", async || messages.outside(None).await.unwrap().is_empty()).await;
    until("those that are due are handled", async || {
        let pending = messages.page_without_tasks(None, None).await.unwrap();
        let due: Vec<SystemTime> = pending.iter().map(|message| message.due()).collect();
        due == [SystemTime::UNIX_EPOCH + Duration::from_secs(FUTURE)]
    })
    .await;
    assert_eq!(log(&supervisor, "dora").await, ["news sport", "weather", "sql"]);
    assert!(store.saved_states(CLUSTER, SCOPE).get("outbox/hugo").await.unwrap().is_none());
    supervisor.node().leave().await.unwrap();
}

/// Method: the role gets its right on the schema of 0.1.5, and sends after today's code has upgraded that.
#[tokio::test(flavor = "multi_thread")]
async fn a_role_with_the_grant_on_send_uses_every_argument_of_send_if_exists() {
    let (owner, schema, url) = restore("outboxes_sender").await;
    let sender = connect_with_right(&owner, &schema, &url, &format!("EXECUTE ON FUNCTION {schema}.send")).await;
    let store = Store::connect(&url).await.unwrap();
    let send = format!("SELECT {schema}.send_if_exists");
    let body = r#"'{"topics": ["sql"]}'"#;
    for sql in [
        format!("{send}('mail', 'outbox', 'dora', 'subscribe', {body}, 'key', NULL, 'haulout')"),
        format!(
            "{send}(scope => 'mail', kind => 'outbox', actor => 'dora', request => 'subscribe', body => {body}, key => 'key')"
        ),
        format!("{send}('mail', 'outbox', 'hugo', 'subscribe', {body})"),
        format!("{send}('mail', 'outbox', 'dora', 'read-log', due => '2096-10-02 07:06:40+00', cluster => 'haulout')"),
    ] {
        sender.batch_execute(&sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
    check_delivery(&store).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_view_of_sqlite_has_every_column() {
    let dir = Directory::new("outboxes-view");
    let store = Store::connect(restore_sqlite(&dir)).await.unwrap();
    let database = rusqlite::Connection::open(dir.0.join("store.db")).unwrap();
    let send = "INSERT INTO haulout_send_if_exists (scope, kind, actor, request, body, key, due, cluster) VALUES";
    let body = r#"'{"topics": ["sql"]}'"#;
    for sql in [
        format!("{send} ('mail', 'outbox', 'dora', 'subscribe', {body}, 'key', NULL, 'haulout')"),
        format!("{send} ('mail', 'outbox', 'dora', 'subscribe', {body}, 'key', NULL, NULL)"),
        format!("{send} ('mail', 'outbox', 'hugo', 'subscribe', {body}, NULL, NULL, NULL)"),
        format!("{send} ('mail', 'outbox', 'dora', 'read-log', NULL, NULL, {FUTURE}, NULL)"),
    ] {
        database.execute_batch(&sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
    check_delivery(&store).await;
}
