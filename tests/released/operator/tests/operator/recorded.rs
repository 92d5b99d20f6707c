//! Compares JSON with what a release has answered. Later revisions may only add to it.

use serde_json::Value;

/// The fields whose values scripts compare. Of all others, only the type must stay.
const EXACT: [&str; 12] = [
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
];

/// Returns the records of a file that has one on each line.
pub(crate) fn records(text: &str) -> impl Iterator<Item = Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap())
}

#[track_caller]
pub(crate) fn assert_extends(record: &Value, answer: &Value) {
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
