//! The scope `diaries` of the service: rows, keys and messages from outside, in `messages send`, exports and deletes.

use haulout::actor::{Actor, ActorContext, Handle, Table};
use haulout::{BoxError, Request};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::cluster::{Cluster, has, until};
use crate::guide::follow;
use crate::lines;

const NOTES: Table<u64, String> = Table::new("notes");
const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/exports/4.jsonl");

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Diary {
    count: u64,
}

/// Adds this text, once or several times, and returns the last three notes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Write {
    text: String,
    times: Option<u64>,
}

impl Request for Write {
    const NAME: &'static str = "write";
    type Reply = Vec<(u64, String)>;
}

impl Actor for Diary {
    const KIND: &'static str = "diary";
    type Requests = (Write,);
}

impl Handle<Write> for Diary {
    async fn handle(&mut self, write: Write, ctx: &mut ActorContext<Self>) -> Result<Vec<(u64, String)>, BoxError> {
        for _ in 0..write.times.unwrap_or(1) {
            self.count += 1;
            ctx.table(NOTES).put(&self.count, &write.text);
        }
        Ok(ctx.table(NOTES).range(..).rev().limit(3).await?)
    }
}

pub(crate) async fn await_notes(cluster: &Cluster, expected: &str) {
    let line = r#"haulout call --json --actor diary/ann write '{"text": "", "times": 0}'"#;
    until("the notes are there", async || has(&cluster.run(line).await.text, expected)).await;
}

#[tokio::test]
async fn a_message_is_sent_without_a_node_and_counts_once() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    cluster.end("node-a", Signal::KILL).await;
    let send = r#"haulout messages send diary/ann write '{"text": "hello"}' --key note-1"#;
    for _ in 0..2 {
        follow(&cluster, send).await.expect(0, &["will reach diary/ann, unless"]);
    }
    for (line, code, phrase) in [
        ("send diary/ann write '{\"text\": \"later\"}' --at '2096-01-31 09:00:00'", 0, "is stored"),
        ("send diary/ann write '{\"text\": \"soon\"}' --at 2h", 0, "is stored"),
        ("send diary/ann write --at 09:14", 2, "use 15m"),
        ("list", 0, "at least 4 from outside"),
        ("list --summary", 0, "at least 4 from outside"),
        ("send ann write", 2, "KIND/KEY"),
        ("send diary/ann write '{'", 2, "not JSON"),
        ("send diary/ann write --key ''", 2, "1 to 255"),
        ("send diary/ann wrote", 5, "check their names"),
        ("send diary/bob write '{\"text\": 7}'", 0, "is stored"),
    ] {
        cluster.run(&format!("haulout messages {line}")).await.expect(code, &[phrase]);
    }
    assert_eq!(cluster.json("haulout messages list --summary").await["outside"]["at_least"], 5);
    assert!(!cluster.run("haulout messages list").await.text.contains("No message"));
    cluster.add("node-b", "diaries").await;
    await_notes(&cluster, r#"[[1,"hello"]]"#).await;
    until("the bad one is reported", async || {
        has(&cluster.run("haulout messages list").await.text, "expected a string")
    })
    .await;
    cluster.run("haulout messages list").await.expect(0, &[r#"write {"text":"later"}"#]);
}

/// Goal: a kept file is imported whole. It has a row, the key of its message, a copy of that message, and another.
#[tokio::test]
async fn rows_keys_and_waiting_messages_are_imported() {
    let mut cluster = Cluster::without_nodes();
    let import =
        async |edit: &str, flags: &str| cluster.run(&format!("{edit} {FILE} | haulout store import - {flags}")).await;
    import("grep -F '\"row\"'", "").await.expect(2, &["rows of diary/ann and not its state"]);
    import(r#"sed 's/"key":"1"/"key":"2"/'"#, "").await.expect(2, &["keys can't be edited"]);
    import("cat", "").await.expect(0, &["states: 1, children: 0, messages: 2, rows: 1, keys: 1."]);
    import("cat", "").await.expect(0, &["Unchanged: 5"]);
    let exported = cluster.run("haulout store export").await;
    exported.expect(0, &[r#""format":4"#]);
    assert!(exported.text.lines().skip(1).eq(std::fs::read_to_string(FILE).unwrap().lines().skip(1)), "{exported:?}");
    import("sed s/first/edited/", "").await.expect(1, &["has other rows"]);
    let without_key = r#"grep -vF '"type":"key"'"#;
    let older = format!(
        "{without_key} {FILE} | sed s/first/older/ | haulout store import - --overwrite --allow-count-mismatch"
    );
    cluster.run(&older).await.expect(0, &["keep idempotency keys which are not in the file: 1, such as diary/ann"]);
    let edited = import("sed s/first/edited/", "--overwrite").await;
    edited.expect(0, &["rows: 1"]);
    assert!(!edited.text.contains("idempotency"), "{edited:?}");
    cluster.add("node-a", "diaries").await;
    await_notes(&cluster, r#"[[2,"second"],[1,"edited"]]"#).await;
}

#[tokio::test]
async fn a_large_table_is_copied_whole_and_goes_with_its_actor() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    for _ in 0..2 {
        cluster
            .run(r#"haulout call --timeout 60s --actor diary/ann write '{"text": "é", "times": 5100}'"#)
            .await
            .expect(0, &[]);
    }
    let copy = "haulout store export > file && haulout store import file --store sqlite:copy.db";
    cluster.run(copy).await.expect(0, &["rows: 10200."]);
    cluster.run("haulout store import file --store sqlite:copy.db").await.expect(0, &["states: 0", "Left out: 0"]);
    let exported = cluster.run("haulout delete diary/ann && haulout store export").await;
    exported.expect(0, &[r#""type":"end""#]);
    assert!(!exported.text.contains(r#""type":"row""#), "{exported:?}");
    await_notes(&cluster, "[]").await;
}

/// Method: a table of more than two pages lies before and between those that are asked for.
#[tokio::test]
async fn rows_are_listed_by_actor_and_table() {
    let cluster = Cluster::without_nodes();
    let long = format!("\"{}\"", "é".repeat(1_000));
    let mut all = vec![lines::line("state", "diary/ann", b"\x80"), lines::line("state", "diary/bob", b"\x80")];
    all.extend((0..2_100).map(|key| lines::row("diary/ann", "log", key, "0")));
    all.extend((0..1_100).map(|key| lines::row("diary/bob", "log", key, "0")));
    all.push(lines::row("diary/ann", "notes", 1, "\"hello\""));
    all.push(lines::row("diary/bob", "notes", 1, "{\"red\":\n\"\u{9b}31m\"}"));
    all.push(lines::row("diary/bob", "notes", 2, &long));
    lines::write_file(&cluster, all);
    cluster.run("haulout store import file").await.expect(0, &[]);

    let one = follow(&cluster, "haulout rows --child diary/ann --table notes").await;
    assert_eq!(one.text, "ACTOR      TABLE  KEY  VALUE\ndiary/ann  notes  1    \"hello\"\n");
    for (flags, phrase) in [
        ("", "diary/ann log 99 0 There are more than 100"),
        ("--table notes", "more bytes: see --json"),
        ("--table notes", r#"{"red":\n"\u{9b}31m"}"#),
        ("--table note", "No row was found"),
        ("--child diary/eve", "No row was found"),
    ] {
        cluster.run(&format!("haulout rows {flags}")).await.expect(0, &[phrase]);
    }
    for (flags, count, has_more) in [
        ("--table notes --limit 3", 3, false),
        ("--table notes --limit 2", 2, true),
        ("--table log --limit 5000", 3_200, false),
        ("--child diary/bob --limit 5000", 1_102, false),
    ] {
        let listed = cluster.json(&format!("haulout rows {flags}")).await;
        assert_eq!((listed["rows"].as_array().unwrap().len(), &listed["more"]), (count, &json!(has_more)), "{flags}");
    }
    let notes = cluster.json("haulout rows --table notes").await;
    let first = json!({"child": "diary/ann", "table": "notes", "key": "1", "json": "\"hello\"", "value": "hello"});
    assert_eq!((&notes["rows"][0], &notes["rows"][2]["json"]), (&first, &json!(long)));
}

#[tokio::test]
async fn a_call_with_a_key_runs_once() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    let call = async |text: &str, key: &str| {
        cluster
            .run(&format!(r#"haulout call --json --actor diary/ann write '{{"text": "{text}"}}' --key '{key}'"#))
            .await
    };
    for _ in 0..2 {
        call("hello", "note-1").await.expect(0, &[r#"[[1,"hello"]]"#]);
    }
    call("other", "note-1").await.expect(5, &["key"]);
    call("other", "").await.expect(2, &["1 to 255 bytes"]);
    call("other", "note-2").await.expect(0, &[r#"[[2,"other"],[1,"hello"]]"#]);
}
