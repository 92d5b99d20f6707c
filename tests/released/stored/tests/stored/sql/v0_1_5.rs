//! The SQL of 0.1.5: `send_if_exists` with its documented grant.

use std::time::{Duration, SystemTime};

use haulout::Store;
use released_stored::v0_1_5::RELEASE;
use released_stored::v0_1_5::outboxes::{self, CLUSTER, Provider, SCOPE, log};
use released_stored::waiting::until;

use super::connect_with_right;

/// 2096-10-02 07:06:40 UTC, in seconds since 1970.
const FUTURE: u64 = 4_000_000_000;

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
    let postgres = RELEASE.restore_postgres().await;
    let sender = connect_with_right(&postgres, "EXECUTE ON FUNCTION @schema.send").await;
    let schema = &postgres.schema;
    let store = Store::connect(&postgres.url).await.unwrap();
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
    let sqlite = RELEASE.restore_sqlite();
    let store = Store::connect(&sqlite.url).await.unwrap();
    let database = sqlite.open();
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
