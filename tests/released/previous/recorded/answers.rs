//! Compares JSON with what a release has answered. Later revisions may only add to it.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use serde_json::Value;

use crate::lines;

/// The fields whose values scripts compare. Of all others, only the type must stay.
const EXACT: [&str; 13] = [
    "condition",
    "event",
    "exit_code",
    "format",
    "id",
    "kind",
    "restart",
    "result",
    "scope",
    "total",
    "type",
    "verdict",
    "wait",
];

/// Returns the records of a file that has one on each line.
pub(crate) fn records(file: &str) -> Vec<Value> {
    lines(file).iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Compares an answer and its exit code or status with a record.
///
/// A record without an answer is completed instead, and appended to the file of the same name in the directory `HAULOUT_RECORD`.
#[track_caller]
pub(crate) fn assert_extends(file: &str, record: &Value, name: &str, code: Value, answer: &Value) {
    if record.get("answer").is_none() {
        let directory = std::env::var("HAULOUT_RECORD").unwrap_or_else(|_| panic!("{record} has no answer"));
        let path = Path::new(&directory).join(file);
        let mut record = record.clone();
        record[name] = code;
        record["answer"] = answer.clone();
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        writeln!(OpenOptions::new().create(true).append(true).open(path).unwrap(), "{record}").unwrap();
        return;
    }
    assert_eq!(code, record[name], "recorded: {record}\nanswered: {answer}");
    assert!(extends(answer, &record["answer"]), "recorded: {record}\nanswered: {answer}");
}

/// Whether `today` has every field of `released`. Each element of a list may be anywhere in it.
fn extends(today: &Value, released: &Value) -> bool {
    match (today, released) {
        (_, Value::Null) => true,
        (Value::Array(today), Value::Array(released)) => {
            released.iter().all(|released| today.iter().any(|today| extends(today, released)))
        }
        (Value::Object(today), Value::Object(released)) => released.iter().all(|(name, released)| {
            let is_exact = EXACT.contains(&name.as_str()) && !released.is_null();
            today.get(name).is_some_and(|today| if is_exact { today == released } else { extends(today, released) })
        }),
        _ => std::mem::discriminant(today) == std::mem::discriminant(released),
    }
}

#[test]
fn only_additions_are_accepted() {
    use serde_json::json;
    let released = json!({"list": [{"id": "a", "count": 1}], "since": null});
    assert!(extends(&json!({"list": [0, {"id": "a", "count": 2, "new": 0}], "since": "now"}), &released));
    for changed in [
        json!({"list": [{"id": "a", "count": 1}]}),
        json!({"list": [{"id": "a", "count": "1"}], "since": null}),
        json!({"list": [{"id": "b", "count": 1}], "since": null}),
        json!({"list": [], "since": null}),
    ] {
        assert!(!extends(&changed, &released), "{changed}");
    }
}
