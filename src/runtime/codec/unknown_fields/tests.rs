//! An older type changes what a newer type has saved, in both encodings.

#![allow(clippy::disallowed_types, reason = "states of users have maps and sets, whose order differs each time")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

mod origins;
mod two_names;
mod written_fields;

use super::*;
use crate::runtime::codec::{json, values};

const FORMATS: [Format; 2] = [Format::MessagePack, Format::Json];

fn write<T: Serialize + DeserializeOwned>(format: Format, value: &T) -> Bytes {
    let written = if format == Format::Json { json::write(value) } else { values::write(value) };
    written.unwrap().into()
}

fn read<T: DeserializeOwned>(format: Format, bytes: &[u8]) -> Result<T, String> {
    if format == Format::Json { json::read(bytes) } else { values::read(bytes) }
}

/// The release that runs in most tests, and those before and after it.
const RUNNING: Release = release(5);
const OLDER: Release = release(4);
const NEWER: Release = release(6);

const fn release(number: u32) -> Release {
    Release { number, has_version: true }
}

/// Returns a value as a release saves it that knows all its fields.
fn saved_by(release: Release, format: Format, value: &(impl Serialize + DeserializeOwned)) -> Bytes {
    Merged::without_unknown(format, write(format, value), release).bytes
}

fn reread<T: Serialize + DeserializeOwned>(format: Format, bytes: &[u8]) -> Result<Bytes, String> {
    Ok(write(format, &read::<T>(format, bytes)?))
}

fn load<T: Serialize + DeserializeOwned>(format: Format, stored: &Bytes) -> (T, Option<UnknownFields>) {
    let mut saved = Saved::new(format, stored);
    let value = saved.read(|bytes| read::<T>(format, bytes)).unwrap();
    let with_skipped = || values::write_with_skipped(&value).filter(|_| format == Format::MessagePack);
    let written = Written { value: &write(format, &value), with_skipped: &with_skipped };
    let unknown = UnknownFields::find(&saved, written, &|bytes| reread::<T>(format, bytes));
    (value, unknown)
}

/// The bytes that were saved last and the dropped leftovers, or else the fields that block a change.
type Changed = Result<(Bytes, Vec<String>), Vec<String>>;

/// Loads stored bytes as a `T`, and saves the value after each change.
fn change_as<T: Serialize + DeserializeOwned>(
    release: Release,
    format: Format,
    mut stored: Bytes,
    changes: &[&dyn Fn(&mut T)],
) -> Changed {
    let (mut value, mut unknown) = load::<T>(format, &stored);
    let mut dropped = Vec::new();
    for change in changes {
        change(&mut value);
        let new = write(format, &value);
        let merged = match &unknown {
            Some(unknown) => unknown.carry_over(&new, release, &|bytes| reread::<T>(format, bytes)),
            None => Ok(Merged::without_unknown(format, new, release)),
        };
        let merged = merged.map_err(Vec::from_iter)?;
        stored = merged.bytes;
        unknown = merged.unknown;
        dropped.extend(merged.dropped);
    }
    Ok((stored, dropped))
}

fn change_bytes<T: Serialize + DeserializeOwned>(
    format: Format,
    stored: Bytes,
    changes: &[&dyn Fn(&mut T)],
) -> Changed {
    change_as(RUNNING, format, stored, changes)
}

/// Returns what is saved after these changes of a newer release's value, or the fields that block one. Both encodings must agree.
///
/// The same changes must succeed if an older release has saved the value.
#[track_caller]
fn after<T: Serialize + DeserializeOwned>(saved: &Value, changes: &[&dyn Fn(&mut T)]) -> Result<Value, Vec<String>> {
    let [one, other] = FORMATS.map(|format| {
        let (stored, _) = change_bytes(format, saved_by(OLDER, format, saved), changes).unwrap();
        assert!(read::<T>(format, &stored).is_ok());

        let (stored, dropped) = change_bytes(format, saved_by(NEWER, format, saved), changes)?;
        assert!(dropped.is_empty());
        Ok(read::<Value>(format, &stored).unwrap())
    });
    assert_eq!(one, other);
    one
}

fn blocked_by(field: &str) -> Result<Value, Vec<String>> {
    Err(vec![field.to_owned()])
}

#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Line {
    q: u32,
}

fn taxed(q: u32) -> Value {
    json!({"q": q, "tax": q * 10})
}

#[derive(Serialize, Deserialize)]
struct Holder<T> {
    v: T,
    n: u32,
}

type List = Holder<Vec<Line>>;

fn holder(v: Value) -> Value {
    json!({"v": v, "n": 0})
}

fn four_lines() -> Value {
    holder(Value::from_iter((1..=4).map(taxed)))
}

#[test]
fn top_level_fields_outlast_every_change() {
    let saved = json!({"q": 1, "credit": 500, "nothing": null, "inner": {"a": [1]}});
    let expected = json!({"q": 0, "credit": 500, "nothing": null, "inner": {"a": [1]}});
    assert_eq!(after::<Line>(&saved, &[&|line| line.q = 2, &|line| *line = Line::default()]), Ok(expected));
}

#[test]
fn a_value_without_unknown_fields_has_nothing_to_keep_and_is_not_probed() {
    for format in FORMATS {
        let saved = Saved::new(format, &write(format, &json!({"v": [{"q": 1}]})));
        let read = write(format, &json!({"v": [{"q": 1, "added": 0}], "n": 0}));
        let written = Written { value: &read, with_skipped: &|| panic!("it was written again") };
        assert!(UnknownFields::find(&saved, written, &|_| panic!("it was probed")).is_none());
    }
}

#[test]
fn adding_removing_and_reordering_items_keeps_the_fields_of_the_others() {
    let changes: [&dyn Fn(&mut List); 4] =
        [&|list| list.n += 1, &|list| list.v.push(Line { q: 9 }), &|list| _ = list.v.remove(1), &|list| {
            list.v.reverse()
        }];
    let expected = json!({"v": [{"q": 9}, taxed(4), taxed(3), taxed(1)], "n": 1});
    assert_eq!(after(&four_lines(), &changes), Ok(expected));

    let rotate = |list: &mut List| {
        list.v.remove(0);
        list.v.push(Line { q: list.v[2].q + 10 });
    };
    let expected = holder(json!([taxed(3), taxed(4), {"q": 14}, {"q": 24}]));
    assert_eq!(after(&four_lines(), &[&rotate, &rotate]), Ok(expected));
    assert_eq!(after::<List>(&four_lines(), &[&|list| list.v.clear()]), Ok(holder(json!([]))));
}

#[test]
fn a_new_item_that_equals_an_old_one_does_not_get_its_fields() {
    let saved = holder(json!([taxed(1), taxed(2)]));
    let expected = holder(json!([{"q": 2}, taxed(1), taxed(2)]));
    assert_eq!(after::<List>(&saved, &[&|list| list.v.insert(0, Line { q: 2 })]), Ok(expected));
}

#[test]
fn a_changed_item_is_refused() {
    assert_eq!(after::<List>(&four_lines(), &[&|list| list.v[0].q += 10]), blocked_by("tax"));
    let change_and_push = |list: &mut List| {
        list.v[3].q += 10;
        list.v.push(Line { q: 7 });
    };
    assert_eq!(after(&four_lines(), &[&change_and_push]), blocked_by("tax"));
}

#[test]
fn a_changed_item_that_moves_is_recognised_by_its_id() {
    let saved = holder(json!([{"v": "a", "n": 1, "tax": 5}, {"v": "b", "n": 2, "tax": 6}]));
    let promote = |list: &mut Holder<Vec<Holder<String>>>| {
        list.v[0].n = 3;
        list.v.sort_by_key(|item| item.n);
    };
    assert_eq!(after(&saved, &[&promote]), blocked_by("tax"));
}

#[test]
fn one_of_two_items_that_look_the_same_can_only_go_if_they_are_the_same() {
    let pop = |list: &mut List| _ = list.v.pop();
    assert_eq!(after(&holder(json!([taxed(1), {"q": 1, "tax": 11}])), &[&pop]), blocked_by("tax"));
    assert_eq!(after(&holder(json!([taxed(1), {"q": 1}])), &[&pop]), blocked_by("tax"));
    assert_eq!(after(&holder(json!([taxed(1), taxed(1)])), &[&pop]), Ok(holder(json!([taxed(1)]))));
}

#[test]
fn an_item_that_moves_to_another_list_is_refused() {
    let saved = holder(json!([[taxed(1), taxed(2)], []]));
    let order = |lists: &mut Holder<(Vec<Line>, Vec<Line>)>| lists.v.1.extend(lists.v.0.pop());
    assert_eq!(after(&saved, &[&order]), blocked_by("tax"));
}

#[test]
fn an_item_that_changes_while_it_moves_elsewhere_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct Board {
        open: BTreeMap<String, Line>,
        current: Option<Line>,
        done: Vec<Line>,
    }
    let saved = json!({"open": {"a": taxed(1)}, "current": taxed(2), "done": []});
    let finish_open = |board: &mut Board| board.done.extend(board.open.remove("a").map(|line| Line { q: line.q + 10 }));
    assert_eq!(after(&saved, &[&finish_open]), blocked_by("tax"));
    let finish_current =
        |board: &mut Board| board.done.extend(board.current.take().map(|line| Line { q: line.q + 10 }));
    assert_eq!(after(&saved, &[&finish_current]), blocked_by("tax"));

    let replace_by_two =
        |board: &mut Board| board.open = [("b".into(), Line { q: 5 }), ("c".into(), Line { q: 6 })].into();
    assert!(after(&saved, &[&replace_by_two]).is_ok());
}

#[test]
fn a_change_around_an_unchanged_value_keeps_its_fields() {
    let saved = holder(json!({"order": {"v": [taxed(1)], "n": 0}}));
    let expected = holder(json!({"order": {"v": [taxed(1), {"q": 2}], "n": 1}}));
    let change = |orders: &mut Holder<BTreeMap<String, List>>| {
        let order = orders.v.get_mut("order").unwrap();
        order.n = 1;
        order.v.push(Line { q: 2 });
    };
    assert_eq!(after(&saved, &[&change]), Ok(expected));

    let in_tuple = |pair: &mut Holder<(Vec<Line>, u32)>| pair.v.0.push(Line { q: 2 });
    assert_eq!(after(&holder(json!([[taxed(1)], 0])), &[&in_tuple]), Ok(holder(json!([[taxed(1), {"q": 2}], 0]))));
}

/// Goal: an item in the place of another does not get the fields deep inside that other item.
#[test]
fn a_replaced_item_with_an_equal_part_is_refused() {
    let saved = holder(json!([{"v": taxed(1), "n": 1}]));
    assert_eq!(after::<Holder<Vec<Holder<Line>>>>(&saved, &[&|list| list.v[0].n = 2]), blocked_by("tax"));
}

#[test]
fn a_value_that_many_items_have_is_not_taken_for_an_id() {
    let entry = |id: u32, amount: u32| json!({"v": id, "n": amount, "tax": id});
    let rotate = |list: &mut Holder<Vec<Holder<u32>>>| {
        list.v.remove(0);
        list.v.push(Holder { v: 4, n: 5 });
    };
    let expected = holder(json!([entry(2, 7), entry(3, 7), {"v": 4, "n": 5}]));
    assert_eq!(after(&holder(json!([entry(1, 5), entry(2, 7), entry(3, 7)])), &[&rotate]), Ok(expected));
}

/// Goal: a field that one type drops does not decide for another type with the same keys, or for the fields of many sparse structs.
#[test]
fn a_dropped_field_takes_no_unknown_field_along() {
    #[derive(Serialize, Deserialize)]
    struct Dropping<T> {
        #[serde(flatten)]
        rest: T,
        #[serde(default, skip_serializing, rename = "phone")]
        _phone: IgnoredAny,
    }
    #[derive(Serialize, Deserialize)]
    struct Addresses {
        bill: Dropping<Line>,
        ship: Line,
    }
    let saved = json!({"bill": {"q": 1, "phone": 5}, "ship": {"q": 1, "phone": 6}});
    assert_eq!(after::<Addresses>(&saved, &[&|_| {}]), Ok(json!({"bill": {"q": 1}, "ship": {"q": 1, "phone": 6}})));

    #[derive(Serialize, Deserialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        a: Option<u8>,
        #[serde(skip_serializing_if = "Option::is_none")]
        b: Option<u8>,
    }
    let items = |phone: &[&str]| {
        let keys = [&[][..], &["a"], &["b"], &["a", "b"]].map(|keys| [keys, phone, &["tax"]].concat());
        let item = |n: usize| (n.to_string(), Value::from_iter(keys[n % 4].iter().map(|key| (*key, 1))));
        holder(Value::from_iter((0..200).map(item)))
    };
    assert_eq!(after::<Holder<BTreeMap<String, Dropping<Sparse>>>>(&items(&["phone"]), &[&|_| {}]), Ok(items(&[])));
}

#[test]
fn a_field_without_data_blocks_nothing() {
    let saved = holder(json!({"q": 1, "a": null, "b": "", "c": [], "d": {}}));
    assert_eq!(after::<Holder<Line>>(&saved, &[&|holder| holder.v.q = 2]), Ok(holder(json!({"q": 2}))));
    for data in [json!(0), json!(false), json!([null])] {
        let saved = holder(json!({"q": 1, "a": data}));
        assert_eq!(after::<Holder<Line>>(&saved, &[&|holder| holder.v.q = 2]), blocked_by("a"));
    }
}

#[test]
fn each_entry_of_a_map_is_a_value_of_its_own() {
    type Map = Holder<HashMap<String, Line>>;
    let saved = holder(json!({"a": taxed(1), "b": taxed(2), "c": taxed(3)}));
    let changes: [&dyn Fn(&mut Map); 2] =
        [&|map| _ = map.v.remove("a"), &|map| _ = map.v.insert("a".into(), Line { q: 9 })];
    assert_eq!(after(&saved, &changes), Ok(holder(json!({"a": {"q": 9}, "b": taxed(2), "c": taxed(3)}))));
    assert_eq!(after::<Map>(&saved, &[&|map| _ = map.v.insert("b".into(), Line { q: 5 })]), blocked_by("tax"));

    let replace = |map: &mut Map| map.v = [("b".into(), Line { q: 5 })].into();
    assert_eq!(after(&holder(json!({"a": taxed(1)})), &[&replace]), Ok(holder(json!({"b": {"q": 5}}))));
}

#[test]
fn the_items_of_a_set_keep_their_own_fields_in_any_order() {
    let saved = holder(Value::from_iter((1..=50).map(taxed)));
    let rebuild = |set: &mut Holder<HashSet<Line>>| set.v = set.v.iter().filter(|line| line.q != 2).cloned().collect();
    for format in FORMATS {
        let (stored, _) = change_bytes(format, saved_by(NEWER, format, &saved), &[&rebuild]).unwrap();
        let mut lines = read::<Holder<Vec<Value>>>(format, &stored).unwrap().v;
        lines.sort_by_key(|line| line["q"].as_u64());
        assert_eq!(lines, Vec::from_iter((1..=50).filter(|q| *q != 2).map(taxed)));
    }
}

#[test]
fn an_option_may_become_none_but_not_another_value() {
    type Optional = Holder<Option<Line>>;
    let saved = holder(taxed(1));
    assert_eq!(after::<Optional>(&saved, &[&|holder| holder.v = None]), Ok(holder(Value::Null)));
    assert_eq!(after::<Optional>(&saved, &[&|holder| holder.v = Some(Line { q: 50 })]), blocked_by("tax"));
}

#[test]
fn no_variant_gets_the_field_of_another() {
    #[derive(Clone, Serialize, Deserialize)]
    enum External {
        None,
        A { q: u32 },
        B { q: u32 },
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Tagged {
        A { q: u32 },
        B { q: u32 },
    }

    let saved = holder(json!({"A": {"q": 1, "why": 7}}));
    for other in [External::None, External::A { q: 2 }, External::B { q: 1 }, External::B { q: 2 }] {
        assert_eq!(after::<Holder<External>>(&saved, &[&|holder| holder.v = other.clone()]), blocked_by("why"));
    }
    assert_eq!(after::<External>(&saved["v"], &[&|_| {}]), Ok(saved["v"].clone()));

    let saved = holder(json!({"t": "A", "q": 1, "why": 7}));
    assert_eq!(after::<Holder<Tagged>>(&saved, &[&|holder| holder.v = Tagged::B { q: 1 }]), blocked_by("why"));
    assert_eq!(after::<Holder<Tagged>>(&saved, &[&|holder| holder.n = 1]).unwrap()["v"], saved["v"]);
}

#[test]
fn an_alias_is_not_unknown_and_keeps_the_fields_inside_it() {
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "qty")]
        quantity: u32,
        #[serde(alias = "lines")]
        items: Vec<Line>,
    }
    // The name `qty` is an alias in one struct, and unknown in another.
    let saved = json!({"qty": 3, "x": 7, "lines": [{"q": 1, "qty": 5}]});
    let expected = json!({"quantity": 4, "x": 7, "items": [{"q": 1, "qty": 5}]});
    assert_eq!(after::<Renamed>(&saved, &[&|renamed| renamed.quantity += 1]), Ok(expected));
}

#[test]
fn a_field_that_is_read_and_not_written_is_dropped() {
    #[derive(Serialize, Deserialize)]
    struct Dropping {
        q: u32,
        #[serde(default, skip_serializing, rename = "card")]
        _card: IgnoredAny,
        #[serde(default, skip_serializing, rename = "address")]
        _address: Value,
        #[serde(default, skip_serializing, rename = "line")]
        _line: Line,
    }
    let old = json!({"q": 1, "card": {"a": 0, "b": 1}, "address": {"a": 0, "b": 1}, "line": taxed(1)});
    assert_eq!(after::<Dropping>(&old, &[&|value| value.q = 2]), Ok(json!({"q": 2})));
    assert_eq!(after::<Holder<Dropping>>(&holder(old), &[&|holder| holder.v.q = 2]), Ok(holder(json!({"q": 2}))));
}

#[test]
fn a_field_that_is_skipped_when_empty_does_not_come_back() {
    #[derive(Serialize, Deserialize)]
    struct Sparse {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        o: Option<u32>,
        #[serde(default, skip_serializing_if = "is_zero")]
        line: Line,
    }
    fn is_zero(line: &Line) -> bool {
        line.q == 0
    }
    let saved = json!({"o": 1, "x": 7, "line": {"q": 0, "tax": 7}});
    let expected = json!({"x": 7, "line": {"q": 0, "tax": 7}});
    assert_eq!(after::<Sparse>(&saved, &[&|sparse| sparse.o = None]), Ok(expected));
    assert_eq!(after::<Sparse>(&saved, &[&|sparse| sparse.line.q = 1]), blocked_by("line"));
}

#[test]
fn a_flattened_struct_ignores_fields_and_a_flattened_map_knows_all() {
    #[derive(Serialize, Deserialize)]
    struct Flat<T> {
        n: u32,
        #[serde(flatten)]
        rest: T,
    }
    let saved = json!({"n": 0, "q": 1, "tax": 10});
    assert_eq!(after::<Flat<Line>>(&saved, &[&|flat| flat.rest.q = 2]), Ok(json!({"n": 0, "q": 2, "tax": 10})));
    let remove = |flat: &mut Flat<BTreeMap<String, Value>>| _ = flat.rest.remove("tax");
    assert_eq!(after(&saved, &[&remove]), Ok(json!({"n": 0, "q": 1})));
}

#[test]
fn fields_with_marks_are_kept() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Inner {
        ip: IpAddr,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Newer {
        q: u32,
        twice: Option<Option<u8>>,
        #[serde(flatten)]
        inner: Inner,
    }
    let newer = |q| Newer { q, twice: Some(None), inner: Inner { ip: [10, 0, 0, 1].into() } };
    let format = Format::MessagePack;
    let (stored, _) = change_bytes::<Line>(format, saved_by(NEWER, format, &newer(1)), &[&|line| line.q = 2]).unwrap();
    assert_eq!(read(format, &stored), Ok(newer(2)));
}

/// Goal: a type that converts an older form when it is read does not get that form back, where it would hide later changes.
#[test]
fn the_fields_of_an_older_form_are_not_unknown() {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Forms {
        Old { dozens: u32 },
        New { pieces: u32 },
    }
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Forms")]
    struct Stock {
        pieces: u32,
    }
    impl From<Forms> for Stock {
        fn from(forms: Forms) -> Self {
            match forms {
                Forms::Old { dozens } => Stock { pieces: dozens * 12 },
                Forms::New { pieces } => Stock { pieces },
            }
        }
    }
    assert_eq!(after::<Stock>(&json!({"dozens": 2}), &[&|stock| stock.pieces += 1]), Ok(json!({"pieces": 25})));
}

#[test]
fn a_random_default_does_not_hide_an_unknown_field() {
    fn draw() -> u64 {
        static LAST: AtomicU64 = AtomicU64::new(0);
        LAST.fetch_add(1, Ordering::Relaxed)
    }
    #[derive(Serialize, Deserialize)]
    struct Coded {
        #[serde(default = "draw")]
        code: u64,
    }
    assert_eq!(after::<Coded>(&json!({"x": 7}), &[&|coded| coded.code = 1]), Ok(json!({"code": 1, "x": 7})));
}

#[test]
fn many_unknown_fields_beside_an_alias_are_all_kept() {
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "a")]
        b: u32,
    }
    let with = |name: &str| Value::from_iter((0..200).map(|n| (format!("x{n}"), 1)).chain([(name.to_owned(), 1)]));
    assert_eq!(after::<Renamed>(&with("a"), &[&|_| {}]), Ok(with("b")));
}

/// Goal: the leftovers in an unmarked value block nothing, also after saves that have kept them.
#[test]
fn a_change_drops_the_nested_fields_that_an_earlier_release_has_saved() {
    let saved = json!({"v": [taxed(1), taxed(2)], "n": 0, "x": 7});
    for format in FORMATS {
        let (stored, dropped) = change_bytes::<List>(format, write(format, &saved), &[&|list| list.n = 1]).unwrap();
        assert!(dropped.is_empty());

        let (stored, dropped) = change_bytes::<List>(format, stored, &[&|list| list.v[0].q = 5]).unwrap();
        assert_eq!(read(format, &stored), Ok(json!({"v": [{"q": 5}, taxed(2)], "n": 1, "x": 7})));
        assert_eq!(dropped, ["tax"]);

        let (stored, _) = change_bytes::<List>(format, stored, &[&|list| list.v[1].q = 6]).unwrap();
        assert!(Saved::new(format, &stored).is_marked);
    }
}

/// Goal: leftovers don't cost a newer version's field its protection.
#[test]
fn leftovers_go_when_the_value_gains_a_field() {
    #[derive(Serialize, Deserialize)]
    struct Newer {
        q: u32,
        #[serde(default)]
        note: u32,
    }
    for format in FORMATS {
        let saved = write(format, &json!({"v": [taxed(1)], "n": 0, "x": 7}));
        let (stored, dropped) =
            change_bytes::<Holder<Vec<Newer>>>(format, saved, &[&|list| list.v[0].note = 3]).unwrap();
        assert_eq!(read(format, &stored), Ok(json!({"v": [{"q": 1, "note": 3}], "n": 0, "x": 7})));
        assert_eq!(dropped, ["tax"]);
        assert_eq!(change_as::<List>(OLDER, format, stored, &[&|list| list.v[0].q = 2]), Err(vec!["note".to_owned()]));
    }
}

/// Goal: no change of a list loses the field of an item that it keeps, or gives an item the field of another. Method: all sequences of
/// three steps in one handler, on items with ids.
#[test]
fn no_item_loses_its_field_or_gets_that_of_another() {
    type Items = Holder<Vec<Holder<u32>>>;
    const STEPS: [fn(&mut Items); 6] = [
        |items| _ = items.v.pop(),
        |items| _ = items.v.remove(0),
        |items| items.v.reverse(),
        |items| items.v[0].n += 1,
        |items| items.v.push(Holder { v: 100 + items.n, n: 0 }),
        |items| items.v.insert(1, Holder { v: 100 + items.n, n: 0 }),
    ];
    let saved = holder(Value::from_iter((1..=4).map(|id| json!({"v": id, "n": 0, "tax": id}))));
    let mut accepted = 0;
    for plan in 0..STEPS.len().pow(3) {
        let handler = |items: &mut Items| {
            for step in [plan % 6, plan / 6 % 6, plan / 36] {
                items.n += 1;
                STEPS[step](items);
            }
        };
        let Ok(result) = after(&saved, &[&handler]) else { continue };
        accepted += 1;
        for item in result["v"].as_array().unwrap() {
            let tax = item["v"].as_u64().filter(|id| *id < 100);
            assert_eq!(item["tax"].as_u64(), tax, "plan {plan}: {result}");
        }
    }
    assert!(accepted > 80, "{accepted}");
}
