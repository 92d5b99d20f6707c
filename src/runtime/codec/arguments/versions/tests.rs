use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Relation::{Different, Equal, OtherVersion};
use super::*;
use crate::runtime::codec::arguments::{Arguments, write};
use crate::spec::{ChildSet, Restart};

#[derive(Serialize, Deserialize)]
#[serde(bound = "T: Serialize + DeserializeOwned")]
struct With<T>(T);

impl<T: Serialize + DeserializeOwned + 'static> Arguments for With<T> {
    const KIND: &'static str = "with";
}

fn child<T: Serialize + DeserializeOwned + 'static>(id: &str, value: T) -> ChildSpec {
    write(id, &With(value)).unwrap()
}

fn spec<T: Serialize + DeserializeOwned + 'static>(value: T) -> ChildSpec {
    child("set/a", value)
}

/// Checks the relation in both directions.
#[track_caller]
fn check(one: &ChildSpec, other: &ChildSpec, expected: Relation) {
    assert_eq!(relation(one, other), expected, "the first is listed");
    assert_eq!(relation(other, one), expected, "the second is listed");
}

#[derive(Serialize, Deserialize)]
struct Old {
    port: u16,
}

#[derive(Serialize, Deserialize)]
struct New {
    #[serde(default)]
    batch: u32,
    port: u16,
}

#[derive(Serialize, Deserialize)]
struct Nested<T> {
    name: String,
    inner: T,
}

#[derive(Serialize, Deserialize)]
struct Flattened<T> {
    name: String,
    #[serde(flatten)]
    inner: T,
}

#[derive(Serialize, Deserialize)]
enum Either<T> {
    Left(T),
    Right(T),
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Left(T),
    Right(T),
}

fn nested<T>(inner: T) -> Nested<T> {
    Nested { name: "seal".into(), inner }
}

fn flattened<T>(inner: T) -> Flattened<T> {
    Flattened { name: "seal".into(), inner }
}

/// Goal: a field that only one type has is ignored, whatever its value and wherever it is, and a field that both have is compared.
#[test]
fn only_shared_fields_are_compared() {
    for (batch, port, expected) in [(0, 80, OtherVersion), (7, 80, OtherVersion), (0, 81, Different)] {
        let old = || Old { port: 80 };
        let new = || New { batch, port };
        check(&spec(old()), &spec(new()), expected);
        check(&spec(nested(old())), &spec(nested(new())), expected);
        check(&spec(nested(Some(old()))), &spec(nested(Some(new()))), expected);
        check(&spec(nested(vec![old(), old()])), &spec(nested(vec![new(), new()])), expected);
        check(&spec(BTreeMap::from([(1, old())])), &spec(BTreeMap::from([(1, new())])), expected);
        check(&spec(flattened(old())), &spec(flattened(new())), expected);
        check(&spec(Either::Left(old())), &spec(Either::Left(new())), expected);
        check(&spec(Tagged::Left(old())), &spec(Tagged::Left(new())), expected);
        // This needs the extended encoding.
        check(&spec((Some(None::<u8>), old())), &spec((Some(None::<u8>), new())), expected);
    }
}

/// Goal: entries of maps, items of lists, variants and policies are not mistaken for fields that a type has gained.
#[test]
fn other_differences_count() {
    let labels = |names: &[&str]| BTreeMap::from_iter(names.iter().map(|name| (name.to_string(), 1)));
    let old = || Old { port: 80 };
    let new = || New { batch: 0, port: 80 };
    check(&spec(nested(labels(&["a"]))), &spec(nested(labels(&["a"]))), Equal);
    check(&spec(nested(labels(&["a"]))), &spec(nested(labels(&["a", "b"]))), Different);
    check(&spec((labels(&[]), old())), &spec((labels(&["a"]), new())), Different);
    check(&spec(serde_json::json!({ "a": 1 })), &spec(serde_json::json!({ "a": 1, "b": 2 })), Different);
    check(&spec(vec![old()]), &spec(vec![new(), new()]), Different);
    check(&spec(nested(None::<Old>)), &spec(nested(Some(new()))), Different);
    check(&spec(Either::Left(old())), &spec(Either::Right(new())), Different);
    check(&spec(Tagged::Left(old())), &spec(Tagged::Right(new())), Different);
    check(&spec(old()), &spec(new()).restart(Restart::Transient), Different);
    check(&ChildSpec::raw("set/a", "with", "a").unwrap(), &ChildSpec::raw("set/a", "with", "ab").unwrap(), Different);
}

/// Goal: a field that is skipped while it is empty belongs to both versions, so setting it is a change.
#[test]
fn a_skipped_field_is_shared() {
    #[derive(Serialize, Deserialize)]
    struct Skipping {
        port: u16,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proxy: Option<u16>,
    }
    check(&spec(Skipping { port: 80, proxy: None }), &spec(Skipping { port: 80, proxy: Some(1) }), Different);
}

/// Goal: the comparison also works for a first field, a renamed field, and a type that can't decode the other's arguments.
#[test]
fn other_changes_of_a_type_are_recognised() {
    #[derive(Serialize, Deserialize)]
    struct Empty {}
    #[derive(Serialize, Deserialize)]
    struct First {
        #[serde(default)]
        batch: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "port")]
        socket: u16,
    }
    #[derive(Serialize, Deserialize)]
    struct Required {
        batch: u32,
        port: u16,
    }
    let old = spec(Old { port: 80 });
    check(&spec(Empty {}), &spec(First { batch: 7 }), OtherVersion);
    check(&old, &spec(Renamed { socket: 80 }), OtherVersion);
    check(&old, &spec(Required { batch: 7, port: 80 }), OtherVersion);
    check(&old, &spec(Required { batch: 7, port: 81 }), Different);
}

/// Goal: a child that the scope no longer holds is rebuilt with exactly the other version's digest. Method: both directions, with a list
/// that is longer than that of the example and needs a long head, and with a map, which has all fields sorted.
#[test]
fn a_missing_child_is_rebuilt_after_its_sibling() {
    fn list<T: Serialize + DeserializeOwned + 'static>(item: impl Fn(u16) -> T) -> Vec<ChildSpec> {
        let value = |items, labels| {
            let labels = BTreeMap::from_iter((0..labels).map(|label: u8| (label, label)));
            nested((Vec::from_iter((0..items).map(&item)), labels))
        };
        vec![child("set/a", value(1, 0)), child("set/b", value(20, 1)), child("set/c", value(0, 3))]
    }
    let revision = |children: &[ChildSpec]| ChildSet::new("set", 1, children.to_vec()).unwrap().revision();
    let old = list(|port| Old { port });
    let new = list(|port| New { batch: 5, port });
    for (listed, held) in [(&old, &new), (&new, &old)] {
        let compared = [
            Compared::new(&listed[0], Some(&held[0])),
            Compared::new(&listed[1], None),
            Compared::new(&listed[2], None),
        ];
        let rebuilt = as_written_before(&compared, false).unwrap();
        assert_eq!(revision(&rebuilt), revision(held));
        assert!(rebuilt[1].is_equivalent_to(&held[1].to_desired()));
    }
}
