//! A store that is opened while its database is down, and the warnings when it connects.

use std::assert_matches;

use super::*;
use crate::proto::store::ID_UNKNOWN;

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_lazy_store_connects_when_the_database_is_back() {
    let proxy = Proxy::to(PRIMARY);
    let name = unique_name();
    proxy.refuses.store(true, Relaxed);
    let url = with(&format!("port={} user={name} schema={name}", proxy.port));
    let scope = Scope::of(&Store::builder(&url).connect_lazy().unwrap(), "shop", "bank");
    assert_eq!(scope.store.setup().id, ID_UNKNOWN);
    assert_matches!(scope.run(Operation::Identify).await, Err(StoreError::Unreachable(_)));
    proxy.refuses.store(false, Relaxed);
    assert_matches!(scope.run(Operation::Close(1)).await, Err(StoreError::Authentication(_)));
    create_role(&name, "").await;
    assert_matches!(scope.run(Operation::Scopes).await, Err(StoreError::Permission(_)));
    admin().await.batch_execute(&format!("CREATE SCHEMA AUTHORIZATION {name}")).await.unwrap();

    let requests = [Operation::Scopes, Operation::Close(1)].map(|operation| submit(&scope, operation, PATIENCE));
    let Ok(Answer::Identity(id)) = scope.run(Operation::Identify).await else { panic!("no id") };
    for request in requests {
        request.result().await.unwrap();
    }
    assert_eq!(id, Store::connect(url).await.unwrap().setup().id);
}

#[test]
fn a_lazy_store_reports_wrong_settings_at_once() {
    for url in ["mysql://db", "postgres://127.0.0.1?sslmod=require", "host=127.0.0.1 sslrootcert=/missing/root.crt"] {
        assert_matches!(Store::builder(url).connect_lazy(), Err(StoreError::Config(_)), "{url}");
    }
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn a_lazy_sqlite_store_opens_at_once() {
    assert_ne!(Store::builder("sqlite::memory:").connect_lazy().unwrap().setup().id, ID_UNKNOWN);
    assert!(Store::builder("sqlite:/missing/store.db").connect_lazy().is_err());
}

/// Method: a subscriber is global, so the test runs itself again in a process of its own.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn weaknesses_of_a_connection_are_logged_once() {
    const MARKER: &str = "HAULOUT_TEST_LOGS";
    if variable(MARKER).is_none() {
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        command.args(["weaknesses_of_a_connection", "--ignored", "--nocapture"]).env(MARKER, "1");
        let log = String::from_utf8(command.output().unwrap().stdout).unwrap();
        for text in ["hides warnings", "1 passed"] {
            assert_eq!(log.matches(text).count(), 1, "{text} in {log}");
        }
        return;
    }
    tracing_subscriber::fmt().init();
    let name = unique_name();
    admin().await.batch_execute(&format!("CREATE DATABASE {name}")).await.unwrap();
    admin().await.batch_execute(&format!("ALTER DATABASE {name} SET client_min_messages = error")).await.unwrap();
    let pooled = format!("dbname={name} port={}", port(PGBOUNCER));
    for parameters in ["", &format!("dbname={name}"), &pooled] {
        Scope::connect(with(parameters)).await.snapshot().await;
    }
}

/// Goal: no new store lands where a web API serves it, an existing one opens, and the tables that the API's role can read are reported.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_schema_public_gets_no_new_store_and_an_open_one_is_reported() {
    let name = unique_name();
    admin().await.batch_execute(&format!("CREATE DATABASE {name}")).await.unwrap();
    let url = with(&format!("dbname={name} schema=public"));
    let error = Store::connect(&url).await.unwrap_err();
    assert_matches!(&error, StoreError::Config(why) if why.contains("remove schema=public"));

    let owner = client(&url).await;
    let tables = owner.query("SELECT FROM pg_tables WHERE schemaname = 'public'", &[]).await.unwrap();
    assert!(tables.is_empty());
    owner.batch_execute(&Store::schema_sql("public").unwrap()).await.unwrap();
    let exposure = async || Store::connect(&url).await.unwrap().findings().exposure();
    assert_eq!(exposure().await, None);

    let grants = "CREATE ROLE anon; CREATE TABLE products (); GRANT SELECT ON products, slots, actor_rows TO anon";
    owner.batch_execute(grants).await.unwrap();
    assert_eq!(exposure().await.as_deref(), Some("the role anon can read actor_rows, slots in the schema public"));
    owner.batch_execute("DROP OWNED BY anon; DROP ROLE anon").await.unwrap();
    assert_eq!(exposure().await, None);
}
