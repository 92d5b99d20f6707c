//! An export in which a field is edited, and states with a version or that can't be loaded.

use std::collections::BTreeMap;
use std::net::IpAddr;

use base64ct::{Base64, Encoding};
use haulout::actor::{Actor, ActorContext, Handle};
use haulout::{BoxError, Request};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cluster::{Cluster, has, until};
use crate::guide::follow;

/// It has one of each thing that JSON can't keep.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    limit: u32,
    by_day: BTreeMap<u32, f64>,
    by_pair: BTreeMap<(u8, bool), f32>,
    secret: std::ffi::CString,
    nanos: u64,
    wide: u128,
    cleared: Option<Option<u8>>,
    peer: Option<Peer>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Peer {
    Host { ip: IpAddr },
}

/// Fills the ledger if it is true, and returns it as `Debug` shows it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Show(bool);

impl Request for Show {
    const NAME: &'static str = "show";
    type Reply = String;
}

impl Actor for Ledger {
    const KIND: &'static str = "ledger";
    type Requests = (Show,);
}

impl Handle<Show> for Ledger {
    async fn handle(&mut self, Show(fills): Show, _: &mut ActorContext<Self>) -> Result<String, BoxError> {
        if fills {
            *self = Ledger {
                limit: 5,
                by_day: [(9, 2.0), (10, f64::NAN), (11, 1e17)].into(),
                by_pair: [((1, true), 0.1)].into(),
                secret: c"}\"".into(),
                nanos: 1_234_567_890_123_456_789,
                wide: u128::MAX,
                cleared: Some(None),
                peer: Some(Peer::Host { ip: [10, 0, 0, 1].into() }),
            };
        }
        Ok(format!("{self:?}"))
    }
}

async fn bytes(cluster: &Cluster, flags: &str) -> Vec<u8> {
    let raw = cluster.json(&format!("haulout state get ledger/main --raw {flags}")).await;
    Base64::decode_vec(raw["base64"].as_str().unwrap()).unwrap()
}

/// Fills the ledger and exports it to `backup.jsonl`. Returns the bytes that it has with a limit of 7.
async fn exported() -> (Cluster, Vec<u8>) {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "bank").await;
    cluster
        .run("haulout call --actor ledger/main show true && haulout store export > backup.jsonl")
        .await
        .expect(0, &[]);
    let mut expected = bytes(&cluster, "").await;
    let at = expected.windows(6).position(|it| it == b"limit\x05").unwrap();
    expected[at + 5] = 7;
    (cluster, expected)
}

/// Writes `edited.jsonl` as an editor on Windows formats it, with this change to the line of the state.
fn edit(cluster: &Cluster, change: impl Fn(&mut serde_json::Map<String, Value>)) {
    let mut text = String::from("\u{feff}");
    for line in std::fs::read_to_string(cluster.folder.join("backup.jsonl")).unwrap().lines() {
        let mut line: Value = serde_json::from_str(line).unwrap();
        if let Some(fields) = line.as_object_mut()
            && fields.contains_key("value")
        {
            change(fields);
        }
        text += &format!("\n{line:#}").replace('\n', "\r\n");
    }
    std::fs::write(cluster.folder.join("edited.jsonl"), text).unwrap();
}

fn set_limit(line: &mut serde_json::Map<String, Value>) {
    line["value"]["limit"] = json!(7);
    line.remove("base64");
}

#[tokio::test]
async fn an_edit_changes_only_the_bytes_of_its_field() {
    let (cluster, expected) = exported().await;
    let import = "haulout store import edited.jsonl";
    edit(&cluster, |line| line["value"]["limit"] = json!(7));
    cluster.run(import).await.expect(2, &["remove base64"]);
    edit(&cluster, set_limit);
    cluster.run(&format!("{import} --store sqlite:copy.db")).await.expect(0, &["states: 1"]);
    assert_eq!(bytes(&cluster, "--store sqlite:copy.db").await, expected);

    // Earlier releases wrote no `original`.
    edit(&cluster, |line| {
        set_limit(line);
        line.remove("original");
    });
    cluster
        .run(&format!("{import} --store sqlite:other.db"))
        .await
        .expect(0, &[r#"value.by_day has the key "10" as text"#]);
    cluster.run(&format!("{import} --overwrite")).await.expect(0, &["states: 1"]);
    assert_eq!(bytes(&cluster, "").await, expected);
}

#[tokio::test]
#[ignore = "needs jq"]
async fn the_edit_of_the_guide_changes_only_the_bytes_of_its_field() {
    let (cluster, expected) = exported().await;
    let jq = r#"jq 'if .id == "ledger/main" and .value then .value.limit = 7 | del(.base64) else . end' backup.jsonl > edited.jsonl"#;
    follow(&cluster, jq).await.expect(0, &[]);
    follow(&cluster, "haulout store import edited.jsonl --overwrite").await.expect(0, &["states: 1"]);
    assert_eq!(bytes(&cluster, "").await, expected);
    let unedited = "jq -cSa . backup.jsonl | haulout store import - --store sqlite:copy.db";
    cluster.run(unedited).await.expect(0, &["states: 1"]);
}

/// Method: the kept export has `{"cents": 100, "by_day": {1: 2}}` with version 2.
#[tokio::test]
async fn a_version_is_shown_and_survives_an_edit() {
    let cluster = Cluster::without_nodes();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/exports/3.jsonl");
    cluster.run(&format!("haulout store import {file} && haulout store export > backup.jsonl")).await.expect(0, &[]);
    let [kept, exported] =
        [file.into(), cluster.folder.join("backup.jsonl")].map(|it| std::fs::read_to_string(it).unwrap());
    assert!(exported.contains(r#""format":4"#) && exported.lines().skip(1).eq(kept.lines().skip(1)), "{exported}");
    cluster.run("haulout state get ledger/main").await.expect(0, &[r#""cents": 100"#, "The state has version 2."]);

    let import = "haulout store import edited.jsonl --overwrite";
    edit(&cluster, |line| line["version"] = json!(3));
    cluster.run(import).await.expect(2, &["a version that differs"]);
    for (cents, removed) in [(1, &["base64"][..]), (2, &["base64", "version"]), (3, &["base64", "original"])] {
        edit(&cluster, |line| {
            line["value"]["cents"] = json!(cents);
            line.retain(|name, _| !removed.contains(&name.as_str()));
        });
        cluster.run(import).await.expect(0, &["states: 1", "is restarted within"]);
        let expected = [&b"\xc1\x00v\x00\x00\x00\x02\x82\xa5cents"[..], &[cents], b"\xa6by_day\x81\x01\x02"];
        assert_eq!(bytes(&cluster, "").await, expected.concat());
    }
    edit(&cluster, |line| line.retain(|name, _| !["base64", "original", "version"].contains(&name.as_str())));
    cluster.run(import).await.expect(2, &["has no version"]);
    let bare =
        r#"echo '{"type":"state","scope":"bank","id":"ledger/main","value":{}}' | haulout store import - --overwrite"#;
    cluster.run(bare).await.expect(1, &["the stored state has a version"]);
}

#[tokio::test]
async fn a_state_that_cannot_be_loaded_is_described_although_nothing_runs() {
    let mut cluster = Cluster::without_nodes();
    let line = r#"{"type":"state","scope":"bank","id":"account/carol","value":{"cents":"many"}}"#;
    cluster.run(&format!("echo '{line}' | haulout store import -")).await.expect(0, &[]);
    cluster.add("node-a", "bank").await;
    let phrases = ["account/carol is not running, and can't load its saved state", "load error", "cents"];
    cluster.run("haulout describe account/carol").await.expect(0, &phrases);
    assert!(cluster.json("haulout describe account/carol").await["load_error"].is_string());
    cluster.run("haulout call --actor account/carol open 0 --timeout 1s").await;
    until("it is a problem", async || has(&cluster.run("haulout status").await.text, "- account/carol")).await;
}
