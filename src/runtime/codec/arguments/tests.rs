#![allow(clippy::disallowed_types, reason = "arguments of users have maps and sets, whose order differs each time")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

use super::*;
use crate::{BoxError, Child, ChildContext};

/// A child with any arguments.
#[derive(Serialize, Deserialize)]
#[serde(bound = "T: Serialize + DeserializeOwned")]
struct With<T>(T);

impl<T: Serialize + DeserializeOwned + Send + 'static> Child for With<T> {
    const KIND: &'static str = "with";

    async fn run(self, _: ChildContext) -> Result<(), BoxError> {
        Ok(())
    }
}

fn spec<T: Serialize + DeserializeOwned + Send + 'static>(value: T) -> Result<ChildSpec, SpecError> {
    ChildSpec::new("child", &With(value))
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Mail { to: String },
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(u32),
}

fn is_zero(number: &u8) -> bool {
    *number == 0
}

/// If `first` is omitted, the second field is read in its place.
#[derive(Serialize, Deserialize)]
struct Skipping {
    #[serde(default, skip_serializing_if = "is_zero")]
    first: u8,
    second: u32,
}

/// Like `Skipping`, with an attribute that always omits the field.
#[allow(dead_code, reason = "only serde uses the field")]
#[derive(Serialize, Deserialize)]
struct Omitting {
    #[serde(skip_serializing)]
    first: u8,
    second: u32,
}

#[derive(Serialize, Deserialize)]
struct Trimmed(#[serde(deserialize_with = "trimmed")] String);

fn trimmed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).map(|text| text.trim().into())
}

#[derive(Serialize, Deserialize)]
enum Plain {
    Unit,
    Newtype(f64),
    Tuple(u8, i128),
    Struct { text: Option<char>, rest: () },
}

/// Returns whether a value has a plain and a named form, and asserts that each decodes to the value.
fn forms<T: Serialize + DeserializeOwned + Send + 'static>(value: T) -> (bool, bool) {
    let digested = digest(&value);
    let spec = spec(value).unwrap();
    let forms = spec.forms();
    for stored in [spec.to_reduced(false), spec.to_desired()] {
        let read: With<T> = read(&stored).unwrap();
        assert!(Digested::is_same(digest(&read.0), digested));
    }
    (forms.plain.is_some(), forms.named.is_some())
}

#[derive(Serialize, Deserialize)]
struct Flat {
    first: u8,
    #[serde(flatten)]
    rest: BTreeMap<String, u32>,
}

#[derive(Serialize, Deserialize)]
struct Skipped {
    name: String,
    #[serde(skip)]
    _desk: Option<std::sync::Arc<u8>>,
}

#[derive(Serialize, Deserialize)]
struct Unit;

/// Postcard writes this as a byte string, and a `Vec<u8>` as numbers.
struct Raw(Vec<u8>);

impl Serialize for Raw {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        bytes::Bytes::deserialize(deserializer).map(|bytes| Raw(bytes.into()))
    }
}

/// Goal: every decodable value is accepted without `PartialEq`, and in both forms where possible. Method: every serde shape; maps and sets,
/// whose order changes when decoded; NaN; a type that normalises.
#[test]
fn every_kind_of_value_comes_back_in_both_forms() {
    let numbers = || 0..100_u32;
    let both = [
        forms((Plain::Unit, Plain::Newtype(f64::NAN), Plain::Tuple(1, -1))),
        forms(Plain::Struct { text: Some('a'), rest: () }),
        forms(numbers().map(|number| (number, number.to_string())).collect::<HashMap<_, _>>()),
        forms(numbers().collect::<HashSet<_>>()),
        forms(BTreeMap::from([(true, vec![Some(1.5_f32), None, Some(f32::NAN)])])),
        forms(BTreeMap::from([((1, 'a'), HashMap::<String, u8>::new())])),
        forms((IpAddr::from([127, 0, 0, 1]), Duration::from_nanos(1))),
        forms((u128::MAX, i128::MIN, u64::MAX, i64::MIN, i8::MIN)),
        forms((Unit, (), [1_u16; 3], Some(Unit))),
        forms(Some(None::<u8>)),
        forms(Raw(vec![0, 200])),
        forms(Skipping { first: 1, second: 300 }),
        forms(Skipped { name: "a".into(), _desk: None }),
    ];
    assert_eq!(both, [(true, true); 13]);
    assert!(spec(Trimmed(" seal ".into())).unwrap().forms().named.is_some());
}

/// Goal: a form that loses data is not used. Method: values that survive in only one form, or need no second one.
#[test]
fn a_form_that_does_not_bring_a_value_back_is_not_used() {
    let only_named = [
        forms(serde_json::json!({ "to": ["seal", 1, -1, 0.5, null] })),
        forms(Tagged::Mail { to: "seal".into() }),
        forms(Untagged::Number(7)),
        forms(Skipping { first: 0, second: 3 }),
        forms(Skipping { first: 0, second: 300 }),
        forms(Flat { first: 1, rest: BTreeMap::from([("a".into(), 1)]) }),
    ];
    assert_eq!(only_named, [(false, true); 6]);
    assert_eq!(forms(Unit), (true, false), "there is nothing to name");
    let large = |bytes| forms("a".repeat(bytes));
    assert_eq!((large(30_000), large(40_000)), ((true, true), (true, true)));
    assert_eq!(spec("a".repeat(40_000)).unwrap().to_desired().forms().plain, None, "both would be too long");
}

/// Goal: arguments that no node can decode are rejected at once, with their type and the remedy. Method: a field that is not written and
/// has no default.
#[test]
fn arguments_that_do_not_come_back_are_refused_by_name_of_their_type() {
    let refused = spec(Omitting { first: 0, second: 300 });
    let Err(error @ SpecError::NotReadBack { .. }) = refused else { panic!("{refused:?}") };
    let message = error.to_string();
    assert!(["Omitting", "`first`", "#[serde(default)]"].iter().all(|word| message.contains(word)), "{message}");
}

/// Goal: equal maps give equal specs. Method: copies of nested maps, whose order differs each time, also with a struct in between.
#[test]
fn the_order_of_a_map_does_not_count() {
    #[derive(Serialize, Deserialize)]
    struct Outer {
        zone: u8,
        inner: HashMap<String, HashMap<u32, u32>>,
    }
    let inner = || (0..20).map(|number| (number, number)).collect::<HashMap<_, _>>();
    let outer = || Outer { zone: 1, inner: (0..20).map(|number| (number.to_string(), inner())).collect() };
    let one = spec(outer()).unwrap();
    let other = spec(outer()).unwrap();
    assert_ne!(one.spec.args, other.spec.args);
    assert!(one.is_equivalent_to(&other.to_desired()));
    assert!(!one.is_equivalent_to(&other.to_reduced(false)), "they can't be compared without names");
}

/// A type of an earlier or later version of a service.
macro_rules! version {
    ($name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)? }) => {
        #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
        struct $name { $($(#[$attribute])* $field: $type),* }
    };
}

version!(Old { host: String, port: u16 });
version!(Last { host: String, port: u16, #[serde(default)] retries: Option<u32>, #[serde(default)] tag: String });
version!(First {
    #[serde(default)]
    zone: String,
    host: String,
    port: u16
});
version!(Renamed {
    #[serde(alias = "host")]
    target: String,
    port: u16
});
version!(Swapped { port: u16, host: String });
version!(Fewer { port: u16 });
version!(More { host: String, port: u16, zone: String });
version!(Nested { name: String, of: Last });
version!(OldNested { name: String, of: Old });
version!(NotLast { of: Last, number: u8 });
version!(OldNotLast { of: Old, number: u8 });

/// Decodes an earlier version's arguments as a later version, with and without names.
fn after<T, U>(old: T) -> (Result<U, String>, Result<U, String>)
where
    T: Serialize + DeserializeOwned + Send + 'static,
    U: Serialize + DeserializeOwned + Send + 'static,
{
    let spec = spec(old).unwrap();
    let read = |stored: Spec| read::<With<U>>(&stored).map(|With(value)| value);
    (read(spec.to_desired()), read(spec.to_reduced(false)))
}

fn old() -> Old {
    Old { host: "db".into(), port: 5 }
}

/// Goal: later versions of haulout decode what this one writes. Method: both forms byte by byte, and the size of a typical child with three
/// fields.
#[test]
fn both_forms_are_what_they_were() {
    let spec_of_old = spec(old()).unwrap();
    let forms = spec_of_old.forms();
    assert_eq!(forms.plain, Some(&b"\x02db\x05"[..]));
    assert_eq!(forms.named, Some(&b"\x82\xa4host\xa2db\xa4port\x05"[..]));

    version!(Usual { target: String, interval_ms: u64, retries: u32 });
    let usual = spec(Usual { target: "db.internal:5432".into(), interval_ms: 10_000, retries: 3 }).unwrap();
    assert_eq!((usual.spec.args.len(), usual.spec.names.len()), (20, 57));
}

/// Goal: a type may change between two versions of a service. Method: each kind of change, with and without names. Without them, only
/// appended fields can be recognised.
#[test]
fn a_type_may_change_in_any_way_that_serde_allows() {
    let host = || "db".to_string();
    let port = 5;
    let last = || Last { host: host(), port, ..Last::default() };
    assert_eq!(after(old()), (Ok(last()), Ok(last())));
    let nested = |of| Nested { name: "n".into(), of };
    assert_eq!(after(OldNested { name: "n".into(), of: old() }), (Ok(nested(last())), Ok(nested(last()))));

    let (named, plain) = after(old());
    assert_eq!(named, Ok(First { zone: String::new(), host: host(), port }));
    assert!(plain.unwrap_err().contains("or_update"));
    let (named, plain) = after(old());
    assert_eq!(named, Ok(Renamed { target: host(), port }));
    assert_eq!(plain, named, "without names, names do not count");
    let (named, plain) = after(old());
    assert_eq!(named, Ok(Swapped { port, host: host() }));
    assert!(plain.is_err());
    let (named, plain) = after(old());
    assert_eq!(named, Ok(Fewer { port }));
    assert!(plain.is_err());
    let (named, plain) = after(OldNotLast { of: old(), number: 7 });
    assert_eq!(named, Ok(NotLast { of: last(), number: 7 }));
    assert!(plain.is_err(), "the number would be taken for a new field: {plain:?}");
    let (named, plain) = after::<_, More>(old());
    assert!(named.unwrap_err().contains("missing field `zone`") && plain.is_err());
}

/// Goal: `deny_unknown_fields` is respected. Method: a field is removed.
#[test]
fn unknown_fields_are_refused_where_the_type_says_so() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {
        host: String,
    }
    let (named, _) = after::<_, Strict>(old());
    assert!(named.unwrap_err().contains("unknown field `port`"));
}

/// Goal: the digest distinguishes values. Method: pairs that differ in one place, or only in the position of a part.
#[test]
fn different_values_have_different_digests() {
    assert_ne!(digest(&(1, 2)), digest(&(2, 1)));
    assert_ne!(digest(&(0, 0)), digest(&(0, 0, 0)));
    assert_ne!(digest(&vec![1, 4]), digest(&vec![2, 3]));
    assert_ne!(digest(&("ab", "c")), digest(&("a", "bc")));
    assert_ne!(digest(&HashMap::from([(1, 2), (3, 4)])), digest(&HashMap::from([(1, 4), (3, 2)])));
    assert_ne!(digest(&Some(0)), digest(&None::<i32>));
    assert_eq!(digest(&vec![1, 2]), digest(&vec![2, 1]), "a set may have another order each time");
}

/// Returns a value as 0.2.0 has stored it, which did not sort sets.
fn with_unsorted_sets<T: Serialize>(value: &T) -> Spec {
    let args = crate::spec::argument_forms::both(
        &postcard::serialize_with_flavor(value, Vec::new()).unwrap(),
        &rmp_serde::to_vec_named(value).unwrap(),
    );
    ChildSpec::raw("child", "with", args).unwrap().desired()
}

#[test]
fn the_order_of_a_set_does_not_count_and_that_of_a_list_does() {
    version!(Topics { zone: u8, names: HashSet<String>, order: Vec<u8>, by_key: BTreeMap<u8, HashSet<(u8, u8)>> });
    let topics = |order: [u8; 2]| Topics {
        zone: 1,
        names: (0..20).map(|number| number.to_string()).collect(),
        order: order.into(),
        by_key: (0..3).map(|key| (key, (0..9).map(|item| (key, item)).collect())).collect(),
    };
    let listed = spec(topics([1, 2])).unwrap();
    assert_eq!(listed.forms().named, spec(topics([1, 2])).unwrap().forms().named);
    assert_eq!(listed.child::<With<Topics>>().unwrap().0, topics([1, 2]));
    assert!(listed.is_equivalent_to(&with_unsorted_sets(&topics([1, 2]))));
    assert!(!listed.is_equivalent_to(&with_unsorted_sets(&topics([2, 1]))));
    assert!(!listed.is_equivalent_to(&spec(topics([2, 1])).unwrap().desired()));
    let of_one = || HashSet::from([7]);
    assert_eq!(spec(of_one()).unwrap().desired(), with_unsorted_sets(&of_one()), "its stored identity stays");
}

#[test]
fn large_arguments_keep_their_names_and_equal_what_was_stored_without_them() {
    let old = || Old { host: "x".repeat(60_000), port: 5 };
    let (named, _) = after(old());
    assert_eq!(named, Ok(Swapped { port: 5, host: old().host }));

    let listed = spec(old()).unwrap();
    let nameless = listed.to_reduced(false);
    assert!(!listed.to_desired().is_too_large() && listed.spec().adds_to(&nameless));
    assert!(listed.is_equivalent_to(&nameless) && listed.to_desired().is_same(&nameless));
    let saved = serde_json::to_string(listed.spec()).unwrap();
    assert_eq!(ChildSpec::from_parts("child", serde_json::from_str(&saved).unwrap()), Ok(listed));
}

version!(Edge { source_node: u8, target_node: u8 });
version!(Reversed { target_node: u8, source_node: u8 });
version!(Graph { edges: Vec<Edge> });
version!(ReversedGraph { edges: Vec<Reversed> });
version!(NamedGraph { edges: Vec<Edge>, #[serde(default)] name: String });

/// Returns a graph whose names don't fit. Each node is as often a source as a target.
fn ring() -> Graph {
    let edge = |number: u32| Edge { source_node: (number % 100) as u8, target_node: ((number + 1) % 100) as u8 };
    Graph { edges: (0..3_500).map(edge).collect() }
}

#[test]
fn arguments_whose_names_do_not_fit_are_read_rightly_or_refused() {
    let listed = spec(ring()).unwrap();
    assert_eq!((listed.to_desired().args.len(), listed.forms().named), (7_002, None));
    assert_eq!(after(ring()).0, Ok(ring()));
    assert_eq!(after(ring()).0, Ok(NamedGraph { edges: ring().edges, name: String::new() }));
    assert!(after::<_, ReversedGraph>(ring()).0.unwrap_err().contains("the type has changed"));

    let reverse = |edge: Edge| Reversed { target_node: edge.source_node, source_node: edge.target_node };
    let reversed = spec(ReversedGraph { edges: ring().edges.into_iter().map(reverse).collect() }).unwrap();
    assert_eq!(reversed.spec().args, listed.spec().args);
    assert!(!reversed.is_equivalent_to(&listed.to_desired()));
    assert!(listed.is_equivalent_to(&listed.spec().without_names_check()), "as 0.2.0 has stored them");
}

#[test]
fn the_order_of_a_set_does_not_count_without_names_either() {
    let edges =
        || ring().edges.iter().enumerate().map(|(key, edge)| (key, Edge { ..*edge })).collect::<HashMap<_, _>>();
    let [one, other] = [(); 2].map(|()| spec((edges(), (0..99).collect::<HashSet<u8>>())).unwrap());
    assert!(one.spec().names_check().is_some() && one.is_equivalent_to(&other.to_desired()));
}

/// Goal: later versions of haulout compute the same check.
#[test]
fn the_check_of_names_is_what_it_was() {
    assert_eq!(
        spec(ring()).unwrap().spec().node_selector[0].1.as_ref(),
        "names:1b59:f4a42c6d074ec2c6:40f71621bbc42f5f"
    );
}
