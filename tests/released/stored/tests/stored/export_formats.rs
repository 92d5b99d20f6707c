//! The first export of each format, which the program's own tests read too. Format 1 is that of 0.1.2, and format 2 that of 0.1.3.

use std::fs;

use haulout::Store;
use released_stored::ROOT;
use released_stored::databases::{Postgres, Sqlite};
use serde_json::{Value, json};

use crate::exports::Export;

const CLUSTER: &str = "haulout";

/// Imports the export of a format into each database, and checks both stores.
async fn import_and_check(format: u32, check: impl AsyncFn(&Store)) {
    let export = Export::parse(fs::read_to_string(format!("{ROOT}/cli/tests/exports/{format}.jsonl")).unwrap());
    let sqlite = Sqlite::unused();
    let postgres = Postgres::unused().await;
    for url in [&sqlite.url, &postgres.url] {
        export.import(CLUSTER, url).await;
        check(&Store::connect(url).await.unwrap()).await;
    }
}

async fn state(store: &Store, scope: &str, id: &str) -> Value {
    store.saved_states(CLUSTER, scope).get(id).await.unwrap().unwrap().decode().unwrap()
}

#[tokio::test]
async fn format_1_has_its_state_and_its_children() {
    import_and_check(1, async |store| {
        assert_eq!(state(store, "jobs", "kept").await, json!({"total": 41}));
        let mut children = Vec::new();
        for child in store.export_children(CLUSTER, "jobs").await.unwrap() {
            let child_spec = child.spec().unwrap();
            let spec = child_spec.spec();
            children.push((child.id().as_bytes().to_vec(), spec.kind.to_string(), spec.is_exclusive()));
        }
        children.sort();
        assert_eq!(children, [(b"kept".to_vec(), "job".into(), false), (vec![0xff, 0], "echo".into(), true)]);
    })
    .await;
}

#[tokio::test]
async fn format_2_has_its_alarm_and_its_message() {
    import_and_check(2, async |store| {
        assert_eq!(state(store, "bank", "account/alice").await, json!({"cents": 100}));
        let pending = store.messages(CLUSTER, "bank").page(None, None).await.unwrap();
        let mut seen = Vec::new();
        for message in &pending {
            let body: Value = message.decode().unwrap();
            seen.push((message.to().to_string(), message.alarm(), body["cents"].as_u64()));
        }
        let expected = [("account/alice".into(), Some("interest\n"), Some(1)), ("account/bob".into(), None, Some(30))];
        assert_eq!(seen, expected);
    })
    .await;
}

#[tokio::test]
async fn format_3_has_the_version_of_its_state() {
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Ledger {
        cents: u64,
        by_day: std::collections::BTreeMap<u8, u8>,
    }
    import_and_check(3, async |store| {
        let state = store.saved_states(CLUSTER, "bank").get("ledger/main").await.unwrap().unwrap();
        assert_eq!(state.version(), 2);
        assert_eq!(state.decode(), Ok(Ledger { cents: 100, by_day: [(1, 2)].into() }));
    })
    .await;
}

#[tokio::test]
async fn format_4_has_its_row_and_its_messages_from_outside() {
    import_and_check(4, async |store| {
        assert_eq!(state(store, "diaries", "diary/ann").await, json!({"count": 1}));
        let rows = store.rows(CLUSTER, "diaries").page(None, None).await.unwrap();
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.key())), ["1"]);
        let outside = store.messages(CLUSTER, "diaries").outside(None).await.unwrap();
        let bodies: Vec<Value> = outside.iter().map(|message| message.decode().unwrap()).collect();
        assert_eq!(bodies, [json!({"text": "first"}), json!({"text": "second"})]);
    })
    .await;
}
