//! Lines of an export that are made from bytes, for data that a service can't or need not write.

use base64ct::{Base64, Encoding};
use haulout::messages::OutsideMessage;
use serde_json::{Value, json};

use crate::cluster::Cluster;

pub(crate) const SCOPE: &str = "diaries";
/// The due time of a task's input, in microseconds.
pub(crate) const TASK_INPUT_DUE: u64 = 253_402_300_797_000_000;

pub(crate) fn line(kind: &str, id: &str, bytes: &[u8]) -> Value {
    json!({"type": kind, "scope": SCOPE, "id": id, "base64": Base64::encode_string(bytes)})
}

/// A message that does not start its receiver.
pub(crate) struct Message<'a> {
    pub(crate) number: u32,
    pub(crate) to: &'a str,
    pub(crate) alarm: Option<&'a str>,
    pub(crate) body: &'a [u8],
    pub(crate) due: u64,
    pub(crate) error: Option<&'a str>,
}

impl<'a> Message<'a> {
    pub(crate) fn new(number: u32, to: &'a str, body: &'a [u8]) -> Self {
        Message { number, to, alarm: None, body, due: 1, error: None }
    }

    pub(crate) fn line(&self) -> Value {
        let mut id = [0_u8; 20];
        id[16..].copy_from_slice(&self.number.to_be_bytes());
        let fields = (1_u8, id, self.alarm, "write", self.body, self.due, self.due, 0_u32, self.error, None::<()>);
        line("message", self.to, &postcard::to_vec(&fields).unwrap())
    }
}

/// A message from outside without a key, to an actor of the kind `diary`.
pub(crate) fn outside(to: &str, json: &str) -> Value {
    let body = [b"\xc1\x00j", json.as_bytes()].concat();
    let none = None::<()>;
    let fields = (1_u8, none, "write", &body[..], none, none, 1_u64, none, Some(1_u64));
    let bytes = postcard::to_vec(&fields).unwrap();
    assert!(OutsideMessage::from_bytes(haulout::ChildId::new(to).unwrap(), &bytes).is_some());
    line("outside_message", to, &bytes)
}

pub(crate) fn row(id: &str, table: &str, key: u32, json: &str) -> Value {
    let mut sort_key = Vec::new();
    haulout::proto::store::row_keys::write_unsigned(&mut sort_key, key.into());
    let sort_key = Base64::encode_string(&sort_key);
    json!({"type": "row", "scope": SCOPE, "id": id, "kind": "diary", "table": table, "sort_key": sort_key, "json": json})
}

/// Writes the lines to `file` in the cluster's folder.
pub(crate) fn write_file(cluster: &Cluster, lines: impl IntoIterator<Item = Value>) {
    let text: String = lines.into_iter().map(|line| format!("{line}\n")).collect();
    std::fs::write(cluster.folder.join("file"), text).unwrap();
}

/// Returns the entries of a store's export.
pub(crate) async fn exported(cluster: &Cluster, url: &str) -> Vec<String> {
    let export = cluster.run(&format!("haulout store export --store '{url}'")).await;
    export.expect(0, &[]);
    export.text.lines().skip(1).map(str::to_owned).collect()
}
