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
    let is_reversible = Reader::new(&on_old_node, Numbers::Own).is_some();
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
fn renamed_fields_are_found_by_their_place() {
    types! {
        struct Item { id: u8 }
        struct Old { id: u8, item: Item, unit: String, limit: Option<u8> }
        struct New { #[serde(alias = "id")] account: u8, item: Item, unit: String, #[serde(alias = "limit")] max: Option<u8> }
    }
    let old = |id, limit: Option<u8>| json!({"id": id, "item": {"id": 7}, "unit": "id", "limit": limit});
    let new = |id, limit: Option<u8>| json!({"account": id, "item": {"id": 7}, "unit": "id", "max": limit});
    assert_survives::<Old, New>(old(1, Some(5)), new(1, Some(5)), new(2, Some(5)));
    assert_survives::<Old, New>(old(1, Some(5)), new(1, Some(5)), new(1, None));
    assert_survives::<Old, New>(old(1, None), new(1, None), new(1, Some(5)));
    let from_old_caller = arriving::<New>(&old(1, None));
    assert!(!replays(&from_old_caller, &arriving::<New>(&new(2, None))));
    assert!(!replays(&from_old_caller, &arriving::<New>(&new(1, Some(5)))));
}

#[test]
fn a_repeat_survives_many_renames_and_their_rollback() {
    macro_rules! both {
        ($($old:ident $text:literal $new:ident),*) => {
            types! {
                struct Old { $($old: u8,)* inner: Vec<OldInner> }
                #[serde(deny_unknown_fields)]
                struct New { $(#[serde(alias = $text)] $new: u8,)* #[serde(alias = "inner")] lines: Vec<NewInner> }
                struct OldInner { count: u8 }
                struct NewInner { #[serde(alias = "count")] number: u8 }
            }
            let old = Old { $($old: $text.as_bytes()[0],)* inner: vec![OldInner { count: 1 }] };
            let new = |number| New { $($new: $text.as_bytes()[0],)* lines: vec![NewInner { number }] };
            let [first, second, other] = [json!(old), json!(new(1)), json!(new(2))];
            assert_survives::<Old, New>(first, second, other);
            assert!(replays(&arriving::<New>(&new(1)), &arriving::<Old>(&old)));
            assert!(!replays(&arriving::<New>(&new(2)), &arriving::<Old>(&old)));
        };
    }
    both!(a "a" a2, b "b" b2, c "c" c2, d "d" d2, e "e" e2, f "f" f2, g "g" g2, h "h" h2, i "i" i2, j "j" j2);
}

#[test]
fn a_repeat_survives_changes_beside_flatten_tags_and_skips() {
    types! {
        struct OldLine { count: u8 }
        struct NewLine { count: u8, #[serde(default)] note: String }
        struct Order<L> { note: String, line: L }
        struct OldFlat { #[serde(default)] gone: u8, #[serde(flatten)] line: OldLine }
        struct NewFlat { #[serde(flatten)] line: NewLine }
        #[serde(tag = "type")]
        enum Tagged<L> { One(L) }
        #[serde(untagged)]
        enum Untagged<L> { One(L), Other(u8) }
        struct Full { #[serde(default)] tags: Vec<u8> }
        struct Sparse { #[serde(default, skip_serializing_if = "Vec::is_empty")] tags: Vec<u8> }
    }
    let line = |count| json!({"type": "One", "count": count, "note": "new", "gone": 3});
    let order = |count| json!({"note": "old", "line": line(count)});
    assert_survives::<Order<OldLine>, Order<NewLine>>(order(1), order(1), order(2));
    assert_survives::<OldFlat, NewFlat>(line(1), line(1), line(2));
    assert_survives::<Tagged<OldLine>, Tagged<NewLine>>(line(1), line(1), line(2));
    let untagged = arriving::<Untagged<OldLine>>(&line(1));
    assert!(replays(&untagged, &arriving::<Untagged<NewLine>>(&line(1))));
    assert!(!replays(&untagged, &arriving::<Untagged<NewLine>>(&line(2))));
    assert_survives::<Full, Sparse>(json!({}), json!({}), json!({"tags": [1]}));
}

/// Goal: the fields of these types depend on their values, which must not look like a change of the type.
#[test]
fn other_fields_of_the_same_type_are_another_request() {
    types! {
        #[serde(untagged)]
        enum Refund { Partial { order: u8, cents: u8 }, Full { order: u8 } }
        #[serde(untagged)]
        enum Party { Bank { iban: u8 }, Card { card: u8 } }
        struct Transfer { from: Party, to: Party }
        struct Options { #[serde(skip_serializing_if = "Option::is_none")] dry: Option<bool> }
        struct Flat { #[serde(skip_serializing_if = "Option::is_none")] cents: Option<u8>, #[serde(flatten)] options: Options }
    }
    fn assert_differ<R: Serialize + DeserializeOwned>(one: Value, other: Value) {
        let [one, other] = [one, other].map(|value| arriving::<R>(&value));
        assert!(!replays(&one, &other) && !replays(&other, &one), "{:?}", one.body);
    }
    assert_differ::<Refund>(json!({"order": 1}), json!({"order": 1, "cents": 0}));
    let [bank, card] = ["iban", "card"].map(|name| json!({name: 1}));
    assert_differ::<Transfer>(json!({"from": bank, "to": card}), json!({"from": card, "to": bank}));
    assert_differ::<Vec<Party>>(json!([bank, card]), json!([card, bank]));
    assert_differ::<Flat>(json!({"cents": 5}), json!({}));
    assert_differ::<Flat>(json!({"dry": true}), json!({}));
    assert_differ::<Options>(json!({"dry": false}), json!({}));
}

#[test]
fn a_string_that_is_serialized_by_hand_is_compared_and_not_stored() {
    #[derive(Deserialize)]
    struct Invite {
        email: String,
    }

    impl Serialize for Invite {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            use serde::ser::SerializeStruct;
            let mut fields = to.serialize_struct("Invite", 1)?;
            fields.serialize_field("email", self.email.as_str())?;
            fields.end()
        }
    }

    let invite = |email: &str| Invite { email: email.into() };
    assert!(!is_repeat(invite("ann@example.com"), invite("bob@example.com")));
    let stored = arriving::<Invite>(&invite("ann@example.com")).record().with_reply(REPLY).reply;
    assert!(!String::from_utf8_lossy(&stored).contains("ann@"));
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
    types! {
        enum Speed { Fast, Slow }
    }
    assert_survives::<String, Speed>(json!("Fast"), json!("Fast"), json!("Slow"));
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
    types! {
        struct Transfer { path: (u8, u8), bag: Bag }
    }
    assert!(!is_repeat(Transfer { path: (1, 2), bag: Bag(set()) }, Transfer { path: (2, 1), bag: Bag(set()) }));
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

/// Goal: a key that 0.1.4 has recorded is recognised, and an outline does not disturb the reply. Method: such a key has only the digest
/// and the reply. The reply is read with whatever follows it.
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
    let stored = arriving::<Pay>(&pay).record().with_reply(REPLY).reply;
    let text = String::from_utf8_lossy(&stored);
    assert!(stored.len() < 270 && ["hunter2", "ann@", "Cash"].iter().all(|value| !text.contains(value)), "{text}");
    let (released, details) = stored.split_at(as_released(&stored).len());
    assert_eq!(twox_hash::XxHash3_64::oneshot(released), 9_519_411_652_422_540_934);
    assert_eq!(twox_hash::XxHash3_64::oneshot(details), 8_171_870_242_662_069_176);
}

/// Returns the part of a stored reply that 0.1.5 has stored.
fn as_released(stored: &Bytes) -> Bytes {
    let (_, details) = postcard::take_from_bytes::<Outline>(&stored[REPLY.len() + MARKER.len()..]).unwrap();
    stored.slice(..stored.len() - details.len())
}

/// Goal: requests with equal outlines are told apart by their details, unless 0.1.5 has recorded the first one.
#[test]
fn details_tell_requests_apart() {
    fn everyone() -> Vec<String> {
        vec!["everyone".into()]
    }
    fn is_everyone(readers: &[String]) -> bool {
        readers == everyone()
    }
    types! {
        struct Amount { amount: f64, weight: f32 }
        #[serde(tag = "from")]
        enum Source { Checking, Savings }
        #[serde(tag = "to")]
        enum Target { Checking, Savings }
        struct Tags { #[serde(flatten)] from: Source, #[serde(flatten)] to: Target }
        #[serde(untagged, expecting = "a credit or a debit")]
        enum Booking { Credit { credit: u64 }, Debit { debit: u64 } }
        enum Movement { Deposit(u64), Withdraw(u64) }
        struct Maybe<T> { #[serde(flatten)] content: Option<T> }
        struct Share { #[serde(default = "everyone", skip_serializing_if = "is_everyone")] readers: Vec<String> }
    }
    #[derive(Deserialize)]
    struct ByHand {
        from: Option<String>,
        to: Option<String>,
    }

    impl Serialize for ByHand {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            use serde::ser::SerializeStruct;
            let given = [("from", &self.from), ("to", &self.to)].map(|(name, value)| Some((name, value.as_deref()?)));
            let mut fields = to.serialize_struct("ByHand", given.iter().flatten().count())?;
            for (name, value) in given.into_iter().flatten() {
                fields.serialize_field(name, value)?;
            }
            fields.end()
        }
    }

    fn assert_differ<R: Serialize + DeserializeOwned>(one: Value, other: Value) {
        let [one, other] = [one, other].map(|value| arriving::<R>(&serde_json::from_value::<R>(value).unwrap()));
        assert!(!replays(&one, &other) && !replays(&other, &one), "{:?}", one.body);
        let call = one.record().with_reply(REPLY);
        let released = RecordedCall { reply: as_released(&call.reply), ..call };
        assert_eq!(other.reply_from(&released), Some(REPLY), "{:?}", one.body);
    }
    let [quarter, tenths] = [1_500_000.25, 1_500_000.30].map(|amount| json!({"amount": amount, "weight": 0.1}));
    assert_differ::<Amount>(quarter.clone(), tenths.clone());
    assert_differ::<Vec<Amount>>(json!([quarter, tenths]), json!([tenths, quarter]));
    assert_differ::<Tags>(json!({"from": "Checking", "to": "Savings"}), json!({"from": "Savings", "to": "Checking"}));
    assert_differ::<ByHand>(json!({"from": "ann", "to": "bob"}), json!({"from": "bob", "to": "ann"}));
    assert_differ::<ByHand>(json!({"from": "ann"}), json!({"to": "ann"}));
    assert_differ::<Booking>(json!({"credit": 5}), json!({"debit": 5}));
    assert_differ::<Maybe<Booking>>(json!({"credit": 5}), json!({"debit": 5}));
    assert_differ::<Maybe<Movement>>(json!({"Deposit": 5}), json!({"Withdraw": 5}));
    assert_differ::<Share>(json!({}), json!({"readers": []}));
}

#[test]
fn a_repeat_with_details_survives_changes_of_its_type() {
    types! {
        struct Old { amount: f32, lines: Vec<f64> }
        struct New { amount: f64, lines: Vec<f64>, #[serde(default)] tax: f64 }
        #[serde(tag = "type")]
        enum OldTag { Card { id: u8 } }
        #[serde(tag = "kind")]
        enum NewTag { Card { id: u8 } }
    }
    let order = |amount, line| json!({"amount": amount, "lines": [0.1, line], "tax": 0.19});
    for amount in [0.1, 1_500_000.25] {
        assert_survives::<Old, New>(
            order(amount, 1_400_000.25),
            order(amount, 1_400_000.25),
            order(amount, 1_400_000.3),
        );
    }
    assert!(is_repeat(OldTag::Card { id: 1 }, NewTag::Card { id: 1 }));
    assert!(!is_repeat(OldTag::Card { id: 1 }, NewTag::Card { id: 2 }));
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
