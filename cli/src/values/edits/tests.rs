//! Each case edits the JSON of a value, and expects the bytes that its Rust type writes after the same change.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::net::IpAddr;

use haulout::proto::message_pack::EXTENDED;
use serde::Serialize;
use serde_json::json;

use super::*;

#[derive(Clone, Serialize)]
struct Item {
    id: u64,
    weight: f32,
    lots: BTreeMap<u16, f64>,
}

#[derive(Clone, Serialize)]
struct State {
    name: String,
    cents: i64,
    rate: f64,
    by_day: BTreeMap<u32, Item>,
    by_flag: BTreeMap<bool, f64>,
    by_pair: BTreeMap<(u8, String), u8>,
    by_text: BTreeMap<String, u8>,
    empty: BTreeMap<u8, u8>,
    bytes: CString,
    wide: u128,
    host: IpAddr,
    items: Vec<Item>,
    floats: Vec<f64>,
    extremes: (u64, i64),
}

fn item(n: u16) -> Item {
    Item { id: 1_234_567_890_123_456_789 + 1_000 * u64::from(n), weight: 0.1, lots: [(n, 2.0)].into() }
}

fn state() -> State {
    State {
        name: "a".into(),
        cents: 5,
        rate: 0.5,
        by_day: [(9, item(1)), (10, item(2))].into(),
        by_flag: [(true, 1.0)].into(),
        by_pair: [((1, "x".into()), 2)].into(),
        by_text: [("7".into(), 7)].into(),
        empty: BTreeMap::new(),
        bytes: c"ab".into(),
        wide: u128::MAX - 1,
        host: [10, 0, 0, 1].into(),
        items: (3..7).map(item).collect(),
        floats: vec![f64::NAN, f64::NEG_INFINITY, -0.0, 1e300, 5e-324, 0.1 + 0.2, 1e17, 123_456_789.123_456_78],
        extremes: (u64::MAX, i64::MIN + 1),
    }
}

/// Prints each number as JavaScript does.
fn through_f64(value: &Value) -> Value {
    match value {
        Value::Number(number) => {
            let number = number.as_f64().unwrap();
            let text = if (1e-7..1e21).contains(&number.abs()) { number.to_string() } else { format!("{number:e}") };
            serde_json::from_str(&text).unwrap()
        }
        Value::Array(list) => list.iter().map(through_f64).collect(),
        Value::Object(map) => map.iter().map(|(key, value)| (key.clone(), through_f64(value))).collect(),
        other => other.clone(),
    }
}

#[track_caller]
fn check(edit: fn(&mut Value), change: fn(&mut State)) {
    let original = rmp_serde::to_vec_named(&state()).unwrap();
    let mut changed = state();
    change(&mut changed);
    let saved: Value = serde_json::from_str(&show(&original).unwrap().to_string()).unwrap();
    for mut value in [through_f64(&saved), saved] {
        edit(&mut value);
        let Encoded { bytes, doubt } = encode(&value, &original);
        let expected = rmp_serde::to_vec_named(&changed).unwrap();
        assert_eq!((bytes.escape_ascii().to_string(), doubt), (expected.escape_ascii().to_string(), None));
    }
}

fn list<'a>(value: &'a mut Value, name: &str) -> &'a mut Vec<Value> {
    value[name].as_array_mut().unwrap()
}

#[test]
fn untouched_values_keep_their_bytes() {
    check(|_| {}, |_| {});
    check(|it| it["name"] = json!("é"), |it| it.name = "é".into());
    check(
        |it| it["by_day"]["9"]["lots"]["1"] = json!(3),
        |it| {
            it.by_day.get_mut(&9).unwrap().lots = [(1, 3.0)].into();
        },
    );
}

#[test]
fn a_changed_value_keeps_its_type() {
    check(|it| it["rate"] = json!(2), |it| it.rate = 2.0);
    check(|it| it["rate"] = json!("inf"), |it| it.rate = f64::INFINITY);
    check(|it| it["cents"] = json!(-1e18), |it| it.cents = -1_000_000_000_000_000_000);
    check(|it| it["items"][0]["weight"] = json!(0.3), |it| it.items[0].weight = 0.3);
    check(|it| it["bytes"] = json!(vec![99; 300]), |it| it.bytes = CString::new([99; 300]).unwrap());
    check(|it| it["extremes"][0] = json!(u64::MAX - 1), |it| it.extremes.0 -= 1);
    check(|it| it["items"][0]["id"] = json!(item(3).id + 1), |it| it.items[0].id += 1);
}

#[test]
fn a_new_key_is_encoded_like_its_neighbours() {
    check(|it| it["by_pair"][r#"[2,"y"]"#] = json!(3), |it| _ = it.by_pair.insert((2, "y".into()), 3));
    check(|it| it["by_text"]["8"] = json!(8), |it| _ = it.by_text.insert("8".into(), 8));
    check(|it| it["by_flag"] = json!({"false": 1}), |it| it.by_flag = [(false, 1.0)].into());
    let rename = |it: &mut Value| it["by_day"]["11"] = it["by_day"].as_object_mut().unwrap().remove("10").unwrap();
    check(rename, |it| it.by_day = [(9, item(1)), (11, item(2))].into());
    // {1: {2: 3}}
    let added = encode(&json!({"1": {"2": 3}, "4": {"5": 6}}), b"\x81\x01\x81\x02\x03");
    assert_eq!((added.bytes, added.doubt), (b"\x82\x01\x81\x02\x03\x04\x81\x05\x06".into(), None));
}

#[test]
fn elements_keep_their_bytes_when_they_move() {
    check(|it| list(it, "items").reverse(), |it| it.items.reverse());
    check(|it| _ = list(it, "floats").remove(0), |it| _ = it.floats.remove(0));
    check(|it| list(it, "floats").extend(vec![json!(0.5); 20]), |it| it.floats.extend([0.5; 20]));
    let edit = |it: &mut Value| {
        list(it, "items").remove(0);
        it["items"][0]["weight"] = json!(7);
    };
    check(edit, |it| {
        it.items.remove(0);
        it.items[0].weight = 7.0;
    });
}

/// Method: `[Some(None), an address in two forms, {1: 1, "1": 2}, 5]`.
#[test]
fn marks_and_keys_with_the_same_text_are_kept() {
    let state = |first: &[u8], second: &[u8], last: u8| {
        [&EXTENDED[..], b"\x94", first, second, b"\x82\x01\x01\xa11\x02", &[last]].concat()
    };
    let some = b"\xc1\x01\xc0";
    let forms = b"\xc1\x02\xa1a\x91\x07";
    let original = state(some, forms, 5);
    assert_eq!(show(&original), Some(json!([null, "a", {"1": 2}, 5])));
    assert_eq!(encode(&json!([null, "a", {"1": 2}, 6]), &original).bytes, state(some, forms, 6));
    let Encoded { bytes, doubt } = encode(&json!([3, "b", {"1": 2}, 5]), &original);
    assert_eq!(bytes, state(b"\x03", b"\xc1\x02\xa1b\xa1b", 5));
    assert!(doubt.unwrap().starts_with("value[1] is stored in a readable and a compact form"));
}

#[test]
fn a_key_whose_type_is_unknown_is_reported() {
    let original = rmp_serde::to_vec_named(&state()).unwrap();
    for (field, key) in [("empty", "1"), ("by_flag", "yes")] {
        let mut value = show(&original).unwrap();
        value[field][key] = json!(1);
        let doubt = encode(&value, &original).doubt.unwrap();
        assert!(doubt.starts_with(&format!("value.{field} has the key \"{key}\" as text")), "{doubt}");
    }
}

#[test]
fn a_malformed_or_deep_value_is_not_shown_and_is_no_model() {
    let nested = |byte, depth, end: &[u8]| [&vec![byte; depth][..], end].concat();
    let keys = nested(0x81, 100, &[0xa0; 101]);
    for bytes in [&b""[..], b"\x01\x01", b"\xdd\xff\xff\xff\xff", b"\xc1\x09", &nested(0x91, 100_000, b"\x01"), &keys] {
        assert_eq!((show(bytes), encode(&json!([1]), bytes).bytes), (None, b"\x91\x01".into()));
    }
    let line = json!({"value": show(&nested(0x91, 125, b"\xc4\x01\x07")).unwrap()});
    assert_eq!(serde_json::from_str::<Value>(&line.to_string()).unwrap(), line);
}

#[test]
fn the_private_forms_of_serde_json_are_shown_as_their_content_and_survive_an_edit() {
    use haulout::proto::json_forms::{NUMBER, RAW_VALUE};
    let private = |cents: &str, wei: &str, raw: &str| json!({"cents": {NUMBER: cents}, "price": {NUMBER: "19.90"}, "wei": {NUMBER: wei}, "raw": {RAW_VALUE: raw}});
    let stored = private("1250", "100000000000000000001", "[1]");
    let bytes = to_message_pack(&stored);
    let shown = json!({"cents": 1250, "price": 19.9, "wei": "100000000000000000001", "raw": "[1]"});
    assert_eq!(show(&bytes).as_ref(), Some(&shown));
    assert_eq!(crate::values::from_message_pack(&bytes).as_ref(), Ok(&shown));
    assert!(is_untouched(&shown, &stored), "an export of 0.1.7 counts as edited");

    let edited = json!({"cents": 7, "price": 19.9, "wei": "100000000000000000002", "raw": "[2]"});
    assert_eq!(encode(&edited, &bytes).bytes, to_message_pack(&private("7", "100000000000000000002", "[2]")));
}
