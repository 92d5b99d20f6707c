//! The SQL of 0.1.4: `send` and the views with their documented grants.

use std::time::{Duration, SystemTime};

use haulout::Store;
use released_stored::v0_1_4::RELEASE;
use released_stored::v0_1_4::wallets::{self, CLUSTER, Provider, SCOPE, books};
use released_stored::waiting::until;
use tokio_postgres::error::SqlState;

use super::connect_with_right;

/// 2096-10-02 07:06:40 UTC, in seconds since 1970.
const FUTURE: u64 = 4_000_000_000;

/// Checks that Dora gets deposits of 1 and 2 cents, and that this many messages wait for her until 2096.
async fn check_dora(store: &Store, waiting: usize) {
    let supervisor = wallets::start(store, Provider::Up).await;
    let messages = store.messages(CLUSTER, SCOPE);
    let dora = haulout::ChildId::new("wallet/dora").unwrap();
    until("they are moved", async || messages.outside(None).await.unwrap().is_empty()).await;
    until("those that are due are handled", async || {
        let pending = messages.page(Some(&dora), None).await.unwrap();
        let future = SystemTime::UNIX_EPOCH + Duration::from_secs(FUTURE);
        pending.iter().filter(|message| message.due() == future).count() == waiting
            && pending.iter().all(|message| message.due() >= future)
    })
    .await;
    assert_eq!(books(&supervisor, "dora").await.entries, [1, 2]);
    supervisor.node().leave().await.unwrap();
}

/// Method: the role gets its right on the schema of 0.1.4, and sends after today's code has upgraded that.
#[tokio::test(flavor = "multi_thread")]
async fn a_role_with_the_grant_on_send_uses_every_argument() {
    let postgres = RELEASE.restore_postgres().await;
    let sender = connect_with_right(&postgres, "EXECUTE ON FUNCTION @schema.send").await;
    let schema = &postgres.schema;
    let store = Store::connect(&postgres.url).await.unwrap();
    let send = format!("SELECT {schema}.send");
    let dora = "'wallets', 'wallet', 'dora'";
    for sql in [
        format!(r#"{send}({dora}, 'deposit', '{{"cents": 1}}', 'key', NULL, 'haulout')"#),
        format!(r#"BEGIN; {send}({dora}, 'deposit', '{{"cents": 4}}'); ROLLBACK"#),
        format!(r#"BEGIN; {send}({dora}, 'deposit', '{{"cents": 2}}'); COMMIT"#),
        format!("{send}({dora}, 'audit', due => '2096-10-02 07:06:40+00', cluster => 'haulout')"),
    ] {
        sender.batch_execute(&sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
    for arguments in [
        "'other', 'wallet', 'dora', 'deposit'",
        "'wallets', 'other', 'dora', 'deposit'",
        "'wallets', 'wallet', 'dora', 'other'",
        "'wallets', 'wallet', 'dora', 'deposit', key => repeat('k', 256)",
    ] {
        let refused = sender.batch_execute(&format!("{send}({arguments})")).await.unwrap_err();
        assert_eq!(refused.code(), Some(&SqlState::INVALID_PARAMETER_VALUE), "{arguments}");
    }
    // The manual withdraws messages in this way.
    sender.batch_execute(&format!("{send}('wallets', 'wallet', 'emil', 'audit')")).await.unwrap();
    let withdraw = format!("DELETE FROM {schema}.outside_messages WHERE target = 'wallet/emil'");
    assert_eq!(postgres.client.execute(&withdraw, &[]).await.unwrap(), 1);
    check_dora(&store, 1).await;
}

#[tokio::test]
async fn a_role_with_the_grant_on_the_view_reads_every_column_and_cannot_send() {
    let postgres = RELEASE.restore_postgres().await;
    let reader = connect_with_right(&postgres, "SELECT ON @schema.actor_rows").await;
    let schema = &postgres.schema;
    Store::connect(&postgres.url).await.unwrap();
    let index = format!(
        "CREATE INDEX ON {schema}.table_rows USING gin ((value::jsonb) jsonb_path_ops) WHERE table_name = 'entries'; \
         CREATE INDEX ON {schema}.table_rows ((key_json::jsonb)) WHERE table_name = 'entries'"
    );
    postgres.client.batch_execute(&index).await.unwrap();

    let query = format!(
        r#"SELECT cluster, scope, kind, actor, table_name, key, sort_key, value,
           concat_ws(' ', cluster, scope, kind, actor, table_name, key, encode(sort_key, 'hex'), value)
           FROM {schema}.actor_rows WHERE value @> '{{"cents": 600}}'"#
    );
    let row = reader.query_one(&query, &[]).await.unwrap();
    let types: Vec<&str> = row.columns()[..8].iter().map(|column| column.type_().name()).collect();
    assert_eq!(types, ["text", "text", "text", "text", "text", "jsonb", "bytea", "jsonb"]);
    assert_eq!(row.get::<_, &str>(8), r#"haulout wallets wallet ann entries 2 2102 {"cents": 600}"#);

    let send = format!("SELECT {schema}.send('wallets', 'wallet', 'dora', 'audit')");
    let refused = reader.batch_execute(&send).await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_views_of_sqlite_have_every_column() {
    let sqlite = RELEASE.restore_sqlite();
    let store = Store::connect(&sqlite.url).await.unwrap();
    let database = sqlite.open();
    let index = "CREATE INDEX by_cents ON haulout_table_rows (value ->> 'cents') WHERE table_name = 'entries'";
    database.execute_batch(index).unwrap();
    let query = "SELECT printf('%s %s %s %s %s %s %s %s', cluster, scope, kind, actor, table_name, key, hex(sort_key), value) \
                 FROM haulout_actor_rows WHERE key ->> '$' = 2 AND value ->> 'cents' = 600";
    let row: String = database.query_row(query, [], |row| row.get(0)).unwrap();
    assert_eq!(row, r#"haulout wallets wallet ann entries 2 2102 {"cents":600}"#);

    let send = "INSERT INTO haulout_send (scope, kind, actor, request, body, key, due, cluster) VALUES";
    let dora = "'wallets', 'wallet', 'dora'";
    for sql in [
        format!(r#"{send} ({dora}, 'deposit', '{{"cents": 1}}', 'key', NULL, 'haulout')"#),
        format!(r#"BEGIN; {send} ({dora}, 'deposit', '{{"cents": 4}}', NULL, NULL, NULL); ROLLBACK"#),
        format!(r#"BEGIN; {send} ({dora}, 'deposit', '{{"cents": 2}}', NULL, NULL, NULL); COMMIT"#),
        format!("{send} ({dora}, 'audit', NULL, NULL, '2096-10-02 07:06:40', NULL)"),
        format!("{send} ({dora}, 'audit', NULL, NULL, {FUTURE}, NULL)"),
    ] {
        database.execute_batch(&sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
    let refused = database.execute_batch(&format!("{send} ({dora}, 'other', NULL, NULL, NULL, NULL)")).unwrap_err();
    assert_eq!(refused.sqlite_error_code(), Some(rusqlite::ErrorCode::ConstraintViolation));
    check_dora(&store, 2).await;
}
