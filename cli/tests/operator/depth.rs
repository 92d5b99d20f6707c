//! Values that are nested as deeply as any release could store them.

use base64ct::{Base64, Encoding};
use haulout::{ChildSpec, Store};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::console;
use crate::lines::{self, Message, SCOPE, TASK_INPUT_DUE, exported, write_file};

fn depths() -> impl Iterator<Item = usize> {
    (120..=130).chain([600, 1_023, 30_000])
}

fn json(depth: usize) -> String {
    format!("{}7{}", "[".repeat(depth), "]".repeat(depth))
}

fn message_pack(depth: usize) -> Vec<u8> {
    let mut bytes = vec![0x91; depth];
    bytes.push(7);
    bytes
}

/// Imports an actor for each depth, which has a value of that depth in every place.
async fn filled() -> Cluster {
    let cluster = Cluster::without_nodes();
    let mut all = Vec::new();
    for depth in depths() {
        let id = format!("diary/{depth}");
        let number = depth as u32 * 10;
        let packed = message_pack(depth);
        let from_sql = [b"\xc1\x00j", json(depth).as_bytes()].concat();
        all.push(lines::line("state", &id, &packed));
        all.push(lines::row(&id, "notes", 1, &json(depth)));
        all.push(lines::outside(&id, &json(depth)));
        all.push(Message::new(number, &id, &packed).line());
        all.push(Message::new(number + 1, &id, &from_sql).line());
        for (at, alarm) in [(2, "haulout:task-input:a"), (3, "haulout:task-progress:a")] {
            let part = Message { alarm: Some(alarm), due: TASK_INPUT_DUE, ..Message::new(number + at, &id, &packed) };
            all.push(part.line());
        }
    }
    write_file(&cluster, all);
    cluster.run("haulout store import file").await.expect(0, &["states: 14, children: 0, messages: 70, rows: 14."]);
    cluster
}

/// Goal: the export is complete, and each of its lines can be read by the parser of earlier releases.
#[tokio::test]
async fn values_of_any_depth_are_exported_and_imported() {
    let cluster = filled().await;
    let entries = exported(&cluster, "sqlite:store.db").await;
    assert_eq!(entries.len(), 14 * 7 + 1);
    for entry in &entries {
        serde_json::from_str::<Value>(entry).unwrap();
    }
    cluster.run("haulout store export | haulout store import - --store sqlite:copy.db").await.expect(0, &[]);
    assert_eq!(exported(&cluster, "sqlite:copy.db").await, entries);
}

#[tokio::test]
async fn deep_arguments_are_exported_and_imported() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "jobs").await;
    let spec = ChildSpec::raw("deep", "echo", message_pack(1_023)).unwrap();
    cluster.client("jobs").await.start_child(spec.clone()).await.unwrap();
    cluster.run("haulout describe deep").await.expect(0, &["arguments 1024 bytes"]);
    cluster.run("haulout store export | haulout store import - --store sqlite:copy.db").await.expect(0, &[]);
    let copy = Store::connect(format!("sqlite:{}/copy.db", cluster.folder.display())).await.unwrap();
    let children = copy.export_children("haulout", "jobs").await.unwrap();
    assert!(children.iter().any(|child| child.spec().as_ref() == Some(&spec)));
}

/// Method: the lines show their values in full, as an export of 0.1.4 has them.
#[tokio::test]
async fn the_deep_lines_of_an_earlier_export_are_imported() {
    let cluster = Cluster::without_nodes();
    let mut text = String::new();
    for depth in depths() {
        let mut line = Message::new(depth as u32, "diary/ann", &message_pack(depth)).line();
        line["message"]["value"] = "VALUE".into();
        text += &format!("{line}\n").replace("\"VALUE\"", &json(depth));
    }
    std::fs::write(cluster.folder.join("file"), text).unwrap();
    cluster.run("haulout store import file").await.expect(0, &["messages: 14."]);
    let deepest = Message::new(30_000, "diary/ann", &message_pack(30_000)).line();
    assert!(exported(&cluster, "sqlite:store.db").await.concat().contains(deepest["base64"].as_str().unwrap()));

    let edited = format!(r#"{{"type": "state", "scope": "{SCOPE}", "id": "a", "value": {}}}"#, json(127));
    std::fs::write(cluster.folder.join("file"), edited).unwrap();
    cluster.run("haulout store import file").await.expect(2, &["nested more than 127 levels deep"]);
}

#[tokio::test]
async fn values_of_any_depth_are_listed() {
    let cluster = filled().await;
    cluster.run("haulout messages list").await.expect(0, &["to diary/30000", "nested too deeply"]);
    cluster.run("haulout messages list --json").await.expect(0, &[&json(127), "diary/30000"]);
    cluster.run("haulout rows").await.expect(0, &["diary/30000 notes"]);
    cluster.run("haulout rows --json").await.expect(0, &[&json(30_000)]);
    cluster.run("haulout tasks").await.expect(0, &["No task is open"]);
    for depth in [125, 128, 129, 600, 1_023] {
        let state = cluster.run(&format!("haulout state get diary/{depth} --json")).await;
        assert_eq!((state.code, state.text.trim()), (0, &*json(depth)));
    }
    cluster.run("haulout state get diary/1023 > /dev/null").await.expect(0, &[]);
    cluster.run("haulout state get diary/30000").await.expect(5, &["add --raw"]);
    let raw = cluster.json("haulout state get diary/30000 --raw").await;
    assert_eq!(raw["base64"], Base64::encode_string(&message_pack(30_000)));
}

#[tokio::test]
async fn the_console_shows_an_actor_with_values_of_any_depth() {
    let mut cluster = filled().await;
    // Nothing is delivered, because this scope has no such actors.
    cluster.run("haulout store export | sed s/diaries/bank/ | haulout store import -").await.expect(0, &[]);
    cluster.add("node-a", "bank").await;
    let (_console, urls) = console::start(&cluster, "--show-state").await;
    for depth in [127, 600, 1_023, 30_000] {
        let response = console::get(&urls, &format!("/api/stored?scope=bank&id=diary/{depth}")).await;
        assert!(response.contains(&format!(r#""bytes":{}"#, depth + 1)), "{response}");
        assert_eq!(response.contains(r#""text":null"#), depth > 128, "{response}");
    }
}
