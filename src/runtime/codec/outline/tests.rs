#![allow(clippy::disallowed_types, reason = "the order of hash maps and hash sets must not count")]

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::*;

const REPLY: Bytes = Bytes::from_static(b"\x07");

/// Returns a request as it arrives at a node that reads it as an `R`.
fn arriving<R: Serialize + DeserializeOwned>(sent: &(impl Serialize + DeserializeOwned)) -> KeyedRequest {
    KeyedRequest { name: "pay", body: values::write(sent).unwrap().into(), hash: hash_request::<R> }
}

fn replays(first: &KeyedRequest, second: &KeyedRequest) -> bool {
    let reply = second.reply_from(&first.record().with_reply(REPLY));
    assert!(reply.as_ref().is_none_or(|reply| *reply == REPLY), "{reply:?}");
    reply.is_some()
}

/// Whether the second request gets the reply of the first, if each is read as its own type.
fn is_repeat<A: Serialize + DeserializeOwned, B: Serialize + DeserializeOwned>(first: A, second: B) -> bool {
    replays(&arriving::<A>(&first), &arriving::<B>(&second))
}

/// Checks a change of a type from `Old` to `New` in each combination of callers and nodes that can read each other.
fn assert_survives<Old, New>(old: Value, new: Value, other: Value)
where
    Old: Serialize + DeserializeOwned,
    New: Serialize + DeserializeOwned,
{
    let old: Old = serde_json::from_value(old).unwrap();
    let new: New = serde_json::from_value(new).unwrap();
    let other: New = serde_json::from_value(other).unwrap();
    let mut arrivals = vec![arriving::<Old>(&old), arriving::<New>(&old), arriving::<New>(&new)];
    let on_old_node = arriving::<Old>(&new);
    let is_reversible = on_old_node.value_of(&on_old_node.body).is_some();
    if is_reversible {
        arrivals.push(on_old_node);
    }
    for (from, first) in arrivals.iter().enumerate() {
        for (to, second) in arrivals.iter().enumerate().filter(|(to, _)| is_reversible || *to >= from) {
            assert!(replays(first, second), "arrival {to} does not repeat arrival {from}");
        }
    }
    assert!(!replays(&arrivals[0], &arriving::<New>(&other)), "another request gets the reply");
}

macro_rules! types {
    ($($item:item)*) => {$(
        #[derive(Serialize, Deserialize)]
        $item
    )*};
}

#[test]
fn a_repeat_survives_added_removed_and_reordered_fields() {
    types! {
        struct Old { to: String, cents: u64, #[serde(default)] note: String }
        struct New { #[serde(default)] memo: Option<String>, cents: u64, to: String }
        struct Empty {}
        struct Grown { #[serde(default)] memo: u8 }
    }
    let old = json!({"to": "bob", "cents": 5, "note": "lunch"});
    let other = json!({"to": "bob", "cents": 6});
    assert_survives::<Old, New>(old.clone(), json!({"to": "bob", "cents": 5}), other.clone());
    assert_survives::<Old, New>(old, json!({"to": "bob", "cents": 5, "memo": "lunch"}), other);
    assert!(is_repeat(Empty {}, Grown { memo: 1 }));
    assert!(!is_repeat(Grown { memo: 0 }, Grown { memo: 1 }));
}

#[test]
fn a_repeat_survives_a_new_field_inside_lists_maps_sets_and_variants() {
    types! {
        #[derive(PartialEq, Eq, PartialOrd, Ord)]
        struct OldLine { count: u8 }
        #[derive(PartialEq, Eq, PartialOrd, Ord)]
        struct NewLine { count: u8, #[serde(default)] tax: u8 }
        enum Payment<L> { Cash, Card { line: L } }
        struct Order<L: Ord> { list: Vec<L>, map: HashMap<String, L>, set: BTreeSet<L>, payment: Payment<L> }
    }
    let order = |[first, second]: [u8; 2], tax: u8| {
        let [first, second] = [first, second].map(|count| json!({"count": count, "tax": tax}));
        json!({"list": [first, second], "map": {"a": first}, "set": [first, second], "payment": {"Card": {"line": first}}})
    };
    assert_survives::<Order<OldLine>, Order<NewLine>>(order([1, 2], 0), order([1, 2], 19), order([2, 1], 19));
}

#[test]
fn a_repeat_survives_renamed_fields_and_variants() {
    types! {
        struct Old { cents: u64 }
        struct New { #[serde(alias = "cents")] amount: u64 }
        enum OldKind { Card { id: u8 }, Bank { id: u8 } }
        enum NewKind { Bank { id: u8 }, #[serde(alias = "Card")] Credit { id: u8 } }
        enum OldSpeed { Fast, Slow }
        enum NewSpeed { #[serde(alias = "Fast")] Express, Slow }
        #[serde(tag = "type")]
        enum OldTagged { Card { id: u8 }, Bank { id: u8 } }
        #[serde(tag = "type")]
        enum NewTagged { #[serde(alias = "Card")] Credit { id: u8 }, Bank { id: u8 } }
    }
    assert_survives::<Old, New>(json!({"cents": 5}), json!({"amount": 5}), json!({"amount": 6}));
    assert!(!replays(&arriving::<Old>(&Old { cents: 5 }), &arriving::<New>(&Old { cents: 6 })));
    let [card, credit, bank] = ["Card", "Credit", "Bank"].map(|name| json!({name: {"id": 1}}));
    assert_survives::<OldKind, NewKind>(card, credit, bank);
    assert_survives::<OldSpeed, NewSpeed>(json!("Fast"), json!("Express"), json!("Slow"));
    let [card, credit, bank] = ["Card", "Credit", "Bank"].map(|name| json!({"type": name, "id": 1}));
    assert_survives::<OldTagged, NewTagged>(card, credit, bank);
}

#[test]
fn a_repeat_survives_a_wider_type() {
    assert_survives::<u16, u64>(json!(5), json!(5), json!(6));
    assert_survives::<u16, Option<u16>>(json!(5), json!(5), json!(null));
    assert_survives::<u16, f64>(json!(5), json!(5), json!(5.5));
    assert_survives::<f32, f64>(json!(0.1), json!(0.1), json!(0.2));
    assert_survives::<char, String>(json!("a"), json!("a"), json!("b"));
    assert_survives::<Vec<u8>, Bytes>(json!([1, 2]), json!([1, 2]), json!([2, 1]));
    assert_survives::<(u8, u8), Vec<u8>>(json!([1, 2]), json!([1, 2]), json!([2, 1]));
    assert!(is_repeat(vec![2, 1], BTreeSet::from([1, 2])));
    assert!(is_repeat(HashMap::from([(1, 2), (3, 4)]), BTreeMap::from([(1, 2), (3, 4)])));
}

#[test]
fn order_counts_in_tuples_lists_and_bytes() {
    assert!(!is_repeat(("ann".to_owned(), "bob".to_owned(), 5), ("bob".to_owned(), "ann".to_owned(), 5)));
    assert!(!is_repeat(vec![1, 2, 3], vec![3, 1, 2]));
    assert!(!is_repeat(vec![vec![1], vec![2, 3]], vec![vec![1, 2], vec![3]]));
    assert!(!is_repeat(Bytes::from("pay 19"), Bytes::from("pay 91")));
    assert!(!is_repeat(Ipv4Addr::new(10, 0, 1, 2), Ipv4Addr::new(10, 0, 2, 1)));
    assert!(!is_repeat(json!({"path": [1, 2]}), json!({"path": [2, 1]})));
    assert!(!is_repeat(HashSet::from([(1, 2), (3, 4)]), HashSet::from([(1, 4), (3, 2)])));
}

#[test]
fn equal_maps_and_sets_replay_in_any_order() {
    /// A set whose type has no known name.
    #[derive(Deserialize)]
    struct Bag(HashSet<u32>);

    impl Serialize for Bag {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            Vec::from_iter(&self.0).serialize(to)
        }
    }

    let set = || HashSet::<u32>::from_iter(0..30);
    let map = || HashMap::<u32, _>::from_iter((0..30).map(|key| (key, vec![set(), set()])));
    assert!(is_repeat((set(), map()), (set(), map())));
    assert!(is_repeat(Bag(set()), Bag(set())));
    assert!(!is_repeat(Bag(set()), Bag(HashSet::from_iter(1..31))));
}

#[test]
fn other_keys_variants_and_options_are_another_request() {
    types! {
        #[serde(untagged)]
        enum Contact { Mail { mail: String }, Phone { phone: String } }
        enum Method { Card(u8), Bank(u8) }
        struct Flat { cents: u8, #[serde(flatten)] method: Method }
        struct Sparse { #[serde(default, skip_serializing_if = "Option::is_none")] memo: Option<u8> }
    }
    let map = |keys: &[&str]| HashMap::<String, u8>::from_iter(keys.iter().map(|key| (key.to_string(), 1)));
    assert!(!is_repeat(map(&["a"]), map(&["b"])));
    assert!(!is_repeat(map(&["a"]), map(&["a", "b"])));
    assert!(!is_repeat(map(&[]), map(&["a"])));
    assert!(!is_repeat(json!({"a": 1}), json!({"a": 1, "b": 1})));
    assert!(!is_repeat(Method::Card(1), Method::Bank(1)));
    assert!(!is_repeat(Contact::Mail { mail: "1".into() }, Contact::Phone { phone: "1".into() }));
    assert!(!is_repeat(Flat { cents: 1, method: Method::Card(1) }, Flat { cents: 1, method: Method::Bank(1) }));
    assert!(!is_repeat(Sparse { memo: None }, Sparse { memo: Some(1) }));
    assert!(!is_repeat(None::<Sparse>, Some(Sparse { memo: None })));
    assert!(!is_repeat(None::<Option<u8>>, Some(None::<u8>)));
    assert!(!replays(&arriving::<u8>(&1), &KeyedRequest { name: "refund", ..arriving::<u8>(&1) }));
}

#[test]
fn a_random_default_is_not_compared() {
    fn random() -> u64 {
        RandomState::new().hash_one(0)
    }
    types! {
        struct Old { tags: HashSet<u8> }
        struct New { tags: HashSet<u8>, #[serde(default = "random")] id: u64 }
    }
    let old = || Old { tags: (0..30).collect() };
    assert!(replays(&arriving::<New>(&old()), &arriving::<New>(&old())));
    assert!(replays(&arriving::<New>(&old()), &arriving::<New>(&New { tags: old().tags, id: 1 })));
}

/// Goal: a node or a caller of 0.1.4 can use what is recorded, and the other way round. Method: they know only the digest, and read the
/// reply with whatever follows it.
#[test]
fn the_digest_and_the_reply_stay_as_released() {
    let request = arriving::<(u8, u8)>(&(1, 2));
    for reply in [None, Some(None), Some(Some(7_u8))] {
        let call = request.record().with_reply(values::write(&reply).unwrap().into());
        assert_eq!(call.digest, Digest::of_typed(shapes::digest("pay", &request.body)));
        assert_eq!(values::read(&call.reply), Ok(reply));
    }
    let released = RecordedCall { digest: request.digest(), reply: REPLY };
    assert_eq!(arriving::<(u8, u8)>(&(2, 1)).reply_from(&released), Some(REPLY));
    assert_eq!(arriving::<(u8, u8)>(&(1, 3)).reply_from(&released), None);

    let largest = Bytes::from(values::write(&"x".repeat(REPLY_BYTES_MAX - 3)).unwrap());
    let call = request.record().with_reply(largest.clone());
    assert_eq!((call.reply.len(), request.reply_from(&call)), (REPLY_BYTES_MAX, Some(largest)));
}

#[test]
fn an_outline_is_small_has_no_values_and_never_changes() {
    types! {
        enum Kind { Card(f64), Cash }
        struct Pay { secret: String, lines: Vec<(u8, Kind)>, tags: BTreeSet<u8>, extra: BTreeMap<String, Option<bool>> }
    }
    let lines = (0..10_000).map(|line| (line as u8, if line % 2 == 0 { Kind::Card(0.5) } else { Kind::Cash }));
    let extra = [("ann@example.com".to_owned(), None)].into();
    let pay = Pay { secret: "hunter2".into(), lines: lines.collect(), tags: [1, 2].into(), extra };
    let stored = arriving::<Pay>(&pay).record().outline;
    let text = String::from_utf8_lossy(&stored);
    assert!(stored.len() < 200 && !text.contains("hunter2") && !text.contains("ann@"), "{text}");
    assert_eq!(twox_hash::XxHash3_64::oneshot(&stored), 17_748_403_146_246_767_095);
}

#[test]
fn the_digest_of_a_message_shows_order_and_ignores_a_new_field() {
    types! {
        struct Old { path: Vec<u8> }
        struct New { path: Vec<u8>, memo: u8 }
    }
    fn digest<R: Serialize + DeserializeOwned>(request: R) -> Digest {
        message_digest(&request, &values::write(&request).unwrap().into())
    }
    let first = digest(Old { path: vec![1, 2] });
    assert!(first.contradicts(digest(Old { path: vec![2, 1] })));
    assert!(!first.contradicts(digest(New { path: vec![1, 2], memo: 1 })));
    let set = || HashSet::<u8>::from_iter(0..30);
    assert!(!digest(set()).contradicts(digest(set())));

    let released = |path| Digest::of_typed(shapes::digest("", &values::write(&Old { path }).unwrap().into()));
    assert!(!released(vec![1, 2]).contradicts(first));
    assert!(released(vec![1, 3]).contradicts(first) && first.contradicts(released(vec![1, 3])));
}
