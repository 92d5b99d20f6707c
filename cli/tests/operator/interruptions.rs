//! Imports that are interrupted and repeated.
//!
//! A trigger makes a chosen write fail, which leaves the store as a crash before that transaction would.

use std::time::Duration;

use haulout::Store;
use serde_json::{Value, json};

use crate::cluster::{Cluster, until};
use crate::lines::{self, Message, SCOPE, exported, write_file};

const IMPORT: &str = "haulout store import file";
const WRITE: &str = r#"{"text": "hello"}"#;

fn state(id: &str, count: u32) -> Value {
    lines::line("state", id, &rmp_serde::to_vec(&json!({"count": count})).unwrap())
}

fn rows(id: &str, count: u32) -> impl Iterator<Item = Value> {
    (1..=count).map(move |key| lines::row(id, "notes", key, "\"old\""))
}

/// Returns two states, 300 equal messages from outside, and 600 other messages to `diary/ann`.
fn with_messages() -> Vec<Value> {
    let body = rmp_serde::to_vec(&json!({"text": "hello"})).unwrap();
    let mut all = vec![state("diary/ann", 0), state("diary/bob", 0)];
    all.extend((0..300).map(|_| lines::outside("diary/bob", WRITE)));
    all.extend((1..=600).map(|number| Message::new(number, "diary/ann", &body).line()));
    all
}

fn sql(cluster: &Cluster, sql: &str) {
    rusqlite::Connection::open(cluster.folder.join("store.db")).unwrap().execute_batch(sql).unwrap();
}

async fn open(cluster: &Cluster) -> Store {
    Store::connect(format!("sqlite:{}/store.db", cluster.folder.display())).await.unwrap()
}

/// Runs an import that fails at the first change of a table that meets the condition.
async fn interrupt(cluster: &Cluster, command: &str, change: &str, condition: &str) {
    open(cluster).await;
    sql(
        cluster,
        &format!("CREATE TRIGGER crash BEFORE {change} WHEN {condition} BEGIN SELECT RAISE(ABORT, 'crash'); END"),
    );
    let interrupted = cluster.run(command).await;
    assert!(interrupted.code > 1 && interrupted.text.contains("crash"), "{condition}: {interrupted:?}");
    sql(cluster, "DROP TRIGGER crash");
}

/// Returns the export of a store into which the file was imported without an interruption.
async fn expected(cluster: &Cluster) -> Vec<String> {
    cluster.run(&format!("{IMPORT} --store sqlite:whole.db")).await.expect(0, &[]);
    exported(cluster, "sqlite:whole.db").await
}

async fn count_of(cluster: &Cluster, id: &str) -> Value {
    let call = format!(r#"haulout call --timeout 60s --actor {id} write '{{"text": "", "times": 0}}'"#);
    cluster.run(&call).await.expect(0, &[]);
    cluster.json(&format!("haulout state get {id}")).await["count"].clone()
}

async fn await_count(cluster: &Cluster, id: &str, expected: u32) {
    until("the messages are handled", async || {
        let count = count_of(cluster, id).await;
        if count == expected { Ok(()) } else { Err(count.to_string()) }
    })
    .await;
}

const MESSAGE: &str = "INSERT ON haulout_durable_messages";
/// It holds for the 300th message of the file.
const SECOND_BATCH: &str = "substr(new.id, 17) = x'0000012c'";
/// It holds for the mark that follows the first batch of messages from outside.
const AFTER_OUTSIDE: &str = "substr(new.id, 9, 8) = x'0000000000000100'";

async fn finishes_after_each_interruption(flags: &str) {
    let command = format!("{IMPORT} {flags}");
    let mut whole = None;
    for (change, condition) in [
        ("INSERT ON haulout_states", "new.id = CAST('diary/bob' AS BLOB)"),
        ("INSERT ON haulout_outside_messages", "1"),
        (MESSAGE, AFTER_OUTSIDE),
        (MESSAGE, SECOND_BATCH),
        ("DELETE ON haulout_durable_messages", "1"),
    ] {
        let cluster = Cluster::without_nodes();
        write_file(&cluster, with_messages());
        if whole.is_none() {
            whole = Some(expected(&cluster).await);
        }
        interrupt(&cluster, &command, change, condition).await;
        cluster.run(&command).await.expect(0, &["Continuing the interrupted import", "Left out: 0."]);
        assert_eq!(Some(exported(&cluster, "sqlite:store.db").await), whole, "{change} {condition}");
        let stored = open(&cluster).await.messages("haulout", SCOPE).page(None, None).await.unwrap();
        assert_eq!(stored.len(), 600, "no mark stays");
    }
}

#[tokio::test]
async fn repeating_the_command_finishes_an_import() {
    finishes_after_each_interruption("").await;
}

#[tokio::test]
async fn repeating_the_command_finishes_an_import_that_overwrites() {
    finishes_after_each_interruption("--overwrite").await;
}

#[tokio::test]
async fn an_actor_with_a_part_of_its_rows_does_not_run_and_is_finished() {
    let mut cluster = Cluster::without_nodes();
    write_file(&cluster, [state("diary/ann", 10_001)].into_iter().chain(rows("diary/ann", 10_001)));
    interrupt(&cluster, IMPORT, "INSERT ON haulout_table_rows", "new.key_json = '10001'").await;
    cluster.run("haulout state get diary/ann").await.expect(1, &["was interrupted"]);
    cluster.add("node-a", SCOPE).await;
    let call = cluster.run(&format!("haulout call --timeout 200ms --actor diary/ann write '{WRITE}'")).await;
    assert_ne!(call.code, 0, "{call:?}");
    cluster.end("node-a", rustix::process::Signal::KILL).await;
    cluster.run(IMPORT).await.expect(0, &["states: 1", "rows: 10001."]);
    assert_eq!(cluster.json("haulout state get diary/ann").await["count"], 10_001);
}

/// Goal: an actor that looks like a half-imported one is not taken for one. It has the file's state, and the first of its rows.
#[tokio::test]
async fn an_actor_that_the_import_did_not_write_is_left_out() {
    let cluster = Cluster::without_nodes();
    write_file(&cluster, [state("diary/ann", 3)].into_iter().chain(rows("diary/ann", 2)));
    cluster.run(IMPORT).await.expect(0, &[]);
    write_file(&cluster, [state("diary/ann", 3)].into_iter().chain(rows("diary/ann", 3)));
    cluster.run(IMPORT).await.expect(1, &["the store has other rows"]);
}

/// Method: the import has replaced `ann` and not `bob` when it fails. Then only `ann` runs.
#[tokio::test]
async fn a_repeated_overwrite_spares_an_actor_that_has_run_since() {
    let mut cluster = Cluster::without_nodes();
    let command = format!("{IMPORT} --overwrite");
    write_file(&cluster, [state("diary/ann", 1), state("diary/bob", 1)]);
    cluster.run(IMPORT).await.expect(0, &[]);
    let mut all = vec![state("diary/ann", 10), state("diary/bob", 20)];
    all.extend(rows("diary/bob", 1));
    write_file(&cluster, all);
    interrupt(&cluster, &command, "INSERT ON haulout_table_rows", "1").await;
    // The two are written concurrently, so the failure may have come first.
    let ann = rmp_serde::to_vec(&json!({"count": 10})).unwrap();
    let states = open(&cluster).await.saved_states("haulout", SCOPE);
    states.put(&haulout::ChildId::new("diary/ann").unwrap(), ann).await.unwrap();

    cluster.add("node-a", SCOPE).await;
    cluster.run(&format!("haulout call --actor diary/ann write '{WRITE}'")).await.expect(0, &[]);
    cluster.end("node-a", rustix::process::Signal::KILL).await;
    cluster.run(&command).await.expect(1, &["states: 1,", "diary/ann it has changed since"]);
    assert_eq!(cluster.json("haulout state get diary/ann").await["count"], 11);
    assert_eq!(cluster.json("haulout state get diary/bob").await["count"], 20);
    cluster.run(&command).await.expect(0, &["states: 1,"]);
    assert_eq!(cluster.json("haulout state get diary/ann").await["count"], 10);
}

/// Method: a node delivers all that the interrupted import has added. The repetition may neither add those again nor undo them.
#[tokio::test]
async fn messages_that_were_delivered_meanwhile_are_not_added_again() {
    let mut cluster = Cluster::without_nodes();
    let command = format!("{IMPORT} --overwrite");
    write_file(&cluster, with_messages());
    interrupt(&cluster, &command, MESSAGE, SECOND_BATCH).await;
    cluster.add("node-a", SCOPE).await;
    await_count(&cluster, "diary/ann", 255).await;
    cluster.run(&command).await.expect(0, &["states: 0, children: 0, messages: 345."]);
    await_count(&cluster, "diary/ann", 600).await;
    await_count(&cluster, "diary/bob", 300).await;
    cluster.run(&command).await.expect(5, &["may have delivered"]);
}

#[tokio::test]
async fn messages_from_outside_that_may_have_been_delivered_need_a_choice() {
    let mut cluster = Cluster::without_nodes();
    write_file(&cluster, with_messages());
    interrupt(&cluster, IMPORT, MESSAGE, AFTER_OUTSIDE).await;
    cluster.add("node-a", SCOPE).await;
    await_count(&cluster, "diary/bob", 255).await;
    cluster.run(IMPORT).await.expect(5, &["may have delivered up to 255"]);
}

#[tokio::test]
async fn another_file_does_not_continue_an_import() {
    let cluster = Cluster::without_nodes();
    write_file(&cluster, with_messages());
    interrupt(&cluster, IMPORT, MESSAGE, SECOND_BATCH).await;
    let other = "sed 2d file | haulout store import -";
    cluster.run(other).await.expect(5, &["may have delivered 345 of"]);
    cluster.run(&format!("{other} --messages add")).await.expect(0, &["messages: 345."]);
    let stored = open(&cluster).await.messages("haulout", SCOPE).page(None, None).await.unwrap();
    assert_eq!(stored.len(), 600, "no mark stays");
}

/// Kills an import after ever longer times, and repeats it in the same store until it ends by itself.
async fn finishes_after_kills(url: &str, flags: &str) {
    let cluster = Cluster::without_nodes();
    let mut all = with_messages();
    all.extend(rows("diary/ann", 21_000));
    all.extend((1_000..3_000).map(|number| Message::new(number, "diary/bob", b"\x80").line()));
    write_file(&cluster, all);
    let whole = expected(&cluster).await;
    for attempt in 1..=100 {
        let (mut import, _lines) = cluster.spawn(&format!("{IMPORT} {flags} --store '{url}'"));
        match tokio::time::timeout(Duration::from_millis(200) * attempt, import.wait()).await {
            Ok(status) => {
                assert_eq!(status.unwrap().code(), Some(0));
                assert!(exported(&cluster, url).await == whole, "the stores differ after {attempt} attempts");
                return;
            }
            Err(_) => import.kill().await.unwrap(),
        }
    }
    panic!("the import has never ended");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_import_into_sqlite_finishes_after_kills() {
    finishes_after_kills("sqlite:store.db", "").await;
    finishes_after_kills("sqlite:store.db", "--overwrite").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_import_into_postgres_finishes_after_kills() {
    let url = std::env::var_os("HAULOUT_TEST_POSTGRES").expect("it is run by .ci/postgres");
    finishes_after_kills(&format!("{}?schema=killed", url.display()), "").await;
    finishes_after_kills(&format!("{}?schema=killed_overwriting", url.display()), "--overwrite").await;
}
