//! Exports and imports with durable messages.

use rustix::process::Signal;

use crate::bank::{self, list};
use crate::cluster::{Cluster, soon};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/exports");

/// Goal: a kept file is imported whole, and its messages are not delivered again unless the operator says so. The file has no
/// children, so its messages must start the actors.
#[tokio::test]
async fn imported_messages_are_delivered_once() {
    let mut cluster = Cluster::without_nodes();
    let file = format!("{FILES}/2.jsonl");
    let import = |flags| format!("haulout store import {file} {flags}");
    cluster.run(&format!("sed s/:30,/:31,/ {file} | haulout store import -")).await.expect(2, &["can't be edited"]);
    cluster.run(&format!("cat {file} {file} | haulout store import -")).await.expect(5, &["at one moment"]);
    cluster.run(&import("")).await.expect(0, &["states: 1, children: 0, messages: 2."]);
    cluster.run(&import("")).await.expect(0, &["Unchanged: 3"]);
    let exported = cluster.run("haulout store export").await;
    exported.expect(0, &[r#""format":4"#]);
    let counted = std::fs::read_to_string(&file).unwrap().replace(r#"{"type":"end"}"#, r#"{"count":3,"type":"end"}"#);
    assert!(exported.text.lines().skip(1).eq(counted.lines().skip(1)), "{exported:?}");

    cluster.run("touch repaired").await.expect(0, &[]);
    cluster.add("node-a", "bank").await;
    assert_eq!(bank::repair(&cluster).await, [101, 30]);
    cluster.run(&import("--overwrite")).await.expect(5, &["may have delivered 2 of"]);
    cluster.run(&import("--messages skip")).await.expect(1, &["Left out: 1."]);
    assert_eq!(bank::repair(&cluster).await, [101, 30]);
    let exported = cluster.run("haulout store export").await;
    exported.expect(0, &[r#""format":4"#, r#","type":"end"}"#]);
    assert!(!exported.text.contains(r#""type":"message""#), "{exported:?}");
    cluster.run(&import("--messages add")).await.expect(1, &["messages: 1.", "account/alice a message is left out"]);
    assert_eq!(bank::repair(&cluster).await, [101, 60]);
}

#[tokio::test]
async fn a_missing_or_repeated_line_is_refused_before_anything_is_written() {
    let cluster = Cluster::without_nodes();
    let import = "haulout store import - --store sqlite:copy.db";
    cluster.run(&format!("haulout store import {FILES}/1.jsonl && haulout store export > file")).await.expect(0, &[]);
    for (edit, phrase) in [
        ("sed 3d", "counts 3 entries in line 4, but has 2"),
        ("sed 3p", "but has 4"),
        ("sed 's/.*/[&]/'", "has a line 1 that is an array"),
        ("gzip -c", "compressed with gzip"),
    ] {
        cluster.run(&format!("{edit} file | {import}")).await.expect(2, &[phrase]);
    }
    assert!(!cluster.folder.join("copy.db").exists());
    cluster
        .run(&format!("sed 3d file | {import} --allow-count-mismatch"))
        .await
        .expect(0, &["children: 1.", "but has 2"]);
    cluster.run(&format!("cat file file | {import}")).await.expect(0, &["Left out: 0"]);
}

/// Goal: an export is of one moment, and delays no node. Method: an actor commits while the export waits for its full pipe, before it
/// has read the second page of messages.
#[tokio::test]
async fn an_export_has_no_change_that_was_made_while_it_ran() {
    let cluster = bank::start(&["node-a"], 1_100).await;
    let (mut export, mut lines) = cluster.spawn("haulout store export");
    let mut text = String::new();
    while let Some(line) = soon("a line", lines.next_line()).await.unwrap() {
        if line.contains(r#""type":"begin""#) {
            let changes = "haulout call --actor account/carol open 9 && haulout messages delete --child account/alice";
            cluster.run(changes).await.expect(0, &["Deleted 1101 messages"]);
        }
        text += &format!("{line}\n");
    }
    assert_eq!(soon("it ends", export.wait()).await.unwrap().code(), Some(0));
    assert!(!text.contains("carol"));
    std::fs::write(cluster.folder.join("file"), text).unwrap();
    let imported = cluster.run("haulout store import file --store sqlite:copy.db").await;
    imported.expect(0, &["states: 1,", "messages: 1102.", "Importing 1102 messages of bank."]);
}

#[tokio::test]
async fn an_export_that_0_1_3_has_marked_as_changed_is_refused() {
    let marked = format!(r#"sed 's/"end"/"end","changed":["bank"]/' {FILES}/2.jsonl | haulout store import -"#);
    let cluster = Cluster::without_nodes();
    cluster.run(&marked).await.expect(5, &["at one moment"]);
    cluster.run(&format!("{marked} --messages add")).await.expect(0, &["messages: 2."]);
}

#[tokio::test]
async fn an_import_keeps_and_reports_the_messages_of_the_store() {
    let mut cluster = bank::start(&["node-a"], 0).await;
    cluster.run("haulout call account/alice open 0").await.expect(0, &[]);
    cluster.end("node-a", Signal::KILL).await;
    let imported = cluster.run(&format!("haulout store import {FILES}/2.jsonl --overwrite --messages add")).await;
    imported.expect(1, &["messages: 1.", "another alarm of the same name", "not in the file: 3."]);
    assert_eq!(list(&cluster, "").await.len(), 4);
}

/// Goal: missing tables mean no messages, and missing rights do not. Method: a user who may only use the tables of version 1.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_export_needs_no_new_tables_and_omits_nothing_silently() {
    let [url, bin] = ["HAULOUT_TEST_POSTGRES", "HAULOUT_TEST_POSTGRES_BIN"]
        .map(|name| std::env::var_os(name).expect("it is run by .ci/postgres"));
    let cluster = Cluster::without_nodes();
    let owner = url.to_str().unwrap();
    let user = format!("postgres://exporter:secret@{}", owner.split_once('@').unwrap().1);
    let sql = async |flags: &str| {
        let psql = format!("{}/psql -q -v ON_ERROR_STOP=1 -o /dev/null {owner}", bin.display());
        cluster.run(&format!("{psql} {flags}")).await.expect(0, &[]);
    };
    let store = async |url: &str, line: &str| {
        cluster.run(&format!("haulout store {line} --store '{url}?schema=dumped_schema'")).await
    };
    let [old, new] = [1, 2].map(|format| format!("import {FILES}/{format}.jsonl"));
    let grant = "-c 'GRANT USAGE ON SCHEMA dumped_schema TO exporter; GRANT ALL ON ALL TABLES IN SCHEMA dumped_schema TO exporter'";
    sql(&format!("-f {FILES}/../../../tests/store/postgres-1.sql")).await;
    sql(&format!("-c \"CREATE USER exporter PASSWORD 'secret'\" {grant}")).await;
    let of_dump = format!("HAULOUT_CLUSTER=shop haulout store export --store '{user}?schema=dumped_schema'");
    cluster.run(&of_dump).await.expect(0, &[r#""format":4"#, r#""id":"account""#]);
    let advice = ["the database is unchanged", "`haulout store schema dumped_schema`", "TO exporter;"];
    store(&user, &old).await.expect(5, &advice);

    store(owner, &old).await.expect(0, &["states: 1"]);
    store(owner, &new).await.expect(0, &["states: 1, children: 0, messages: 2."]);
    store(&user, "export").await.expect(5, &["nothing was exported", "--without-messages"]);
    store(&user, "export --without-messages").await.expect(0, &[r#""format":4"#, r#""total":41"#]);
    store(&user, &old).await.expect(5, &["lacks rights on the table", "GRANT SELECT, INSERT, UPDATE, DELETE"]);
    sql(grant).await;
    store(&user, &old).await.expect(0, &["Unchanged: 3"]);
    store(&user, "export").await.expect(0, &[r#""format":4"#, r#""cents":30"#]);
    for (line, phrase) in [("retry --overdue", "2 messages will"), ("delete --child account/bob", "Deleted 1 message")]
    {
        let line = format!("haulout messages {line} --scope bank --store '{user}?schema=dumped_schema'");
        cluster.run(&line).await.expect(0, &[phrase]);
    }
}

#[tokio::test]
async fn the_help_says_that_an_export_without_messages_has_no_tasks() {
    Cluster::without_nodes().run("haulout store export --help").await.expect(0, &["alarms, tasks"]);
}
