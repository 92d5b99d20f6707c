//! Reads YAML into the types of a manifest, through JSON.

use granit_parser::{Event, Parser, ScalarStyle};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// Returns every document of a file. Tags and anchors are not supported, since the manifests use none.
///
/// # Panics
///
/// Panics if the file is not valid YAML or uses an unsupported feature.
pub(crate) fn documents(text: &str) -> Vec<Value> {
    let mut events = Parser::new_from_str(text).map(|event| event.unwrap_or_else(|error| panic!("{error}")).0);
    let mut documents = Vec::new();
    while let Some(event) = events.next() {
        if matches!(event, Event::DocumentStart { .. }) {
            let first = events.next().expect("a document has a node");
            documents.push(value(first, &mut events));
        }
    }
    documents
}

pub(crate) fn read<T: DeserializeOwned>(value: &Value) -> T {
    serde_json::from_value(value.clone()).unwrap_or_else(|error| panic!("{error} in {value:#}"))
}

fn value<'a>(first: Event<'a>, events: &mut impl Iterator<Item = Event<'a>>) -> Value {
    match first {
        Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } => plain(&value),
        Event::Scalar { value, .. } => value.into(),
        Event::SequenceStart { .. } => {
            let mut items = Vec::new();
            loop {
                match events.next().expect("a sequence has an end") {
                    Event::SequenceEnd { .. } => return items.into(),
                    item => items.push(value(item, events)),
                }
            }
        }
        Event::MappingStart { .. } => {
            let mut fields = Map::new();
            loop {
                match events.next().expect("a mapping has an end") {
                    Event::MappingEnd { .. } => return fields.into(),
                    Event::Scalar { value: name, .. } => {
                        let first = events.next().expect("a name has a value");
                        let before = fields.insert(name.to_string(), value(first, events));
                        assert!(before.is_none(), "{name} is there twice");
                    }
                    other => panic!("{other:?} is not a key"),
                }
            }
        }
        other => panic!("{other:?} is not a node"),
    }
}

/// Parses an unquoted scalar as Kubernetes does: a number that begins with 0 is octal.
fn plain(text: &str) -> Value {
    let octal = text.strip_prefix('0').and_then(|digits| u64::from_str_radix(digits, 8).ok());
    match text {
        "" | "~" | "null" => Value::Null,
        "true" => true.into(),
        "false" => false.into(),
        _ => octal.or_else(|| text.parse().ok()).map_or_else(|| text.into(), Value::from),
    }
}

/// Goal: manifests are read as Kubernetes reads them. Method: one of each form.
#[test]
fn yaml_is_read_as_it_is_meant() {
    let text = "# none\na: 1\nb: [x, 'true', true]\n---\nc:\n  - d: $(IP):7946 # all of it\n    e: 0440\n";
    let expected = [
        serde_json::json!({"a": 1, "b": ["x", "true", true]}),
        serde_json::json!({"c": [{"d": "$(IP):7946", "e": 0o440}]}),
    ];
    assert_eq!(documents(text), expected);
}
