//! Whether a nested unknown field blocks a change depends on the release that has written the field.

use super::*;
use crate::proto::store::state_mark;

const WITHOUT_VERSION: Release = Release { number: 5, has_version: false };

fn raise(holder: &mut Holder<Line>) {
    holder.v.q += 1;
}

fn touch<T>(holder: &mut Holder<T>) {
    holder.n += 1;
}

/// Returns the dropped fields, or the blocking fields.
fn outcome(changed: Changed) -> Result<Vec<String>, Vec<String>> {
    changed.map(|(_, dropped)| dropped)
}

fn unexplained<T: Serialize + DeserializeOwned>(release: Release, format: Format, stored: &Bytes) -> Vec<String> {
    let (_, unknown) = load::<T>(format, stored);
    unknown.into_iter().flat_map(|unknown| unknown.unexplained(release)).collect()
}

#[test]
fn only_a_release_that_is_known_to_be_newer_drops_a_field() {
    let cases = [
        (OLDER, RUNNING, true),
        (RUNNING, RUNNING, false),
        (NEWER, RUNNING, false),
        (OLDER, WITHOUT_VERSION, false),
        (WITHOUT_VERSION, WITHOUT_VERSION, false),
        (WITHOUT_VERSION, RUNNING, false),
        (WITHOUT_VERSION, NEWER, true),
    ];
    for format in FORMATS {
        for (writer, reader, drops) in cases {
            let changed = change_as(reader, format, saved_by(writer, format, &holder(taxed(1))), &[&raise]);
            let tax = vec!["tax".to_owned()];
            assert_eq!(outcome(changed), if drops { Ok(tax) } else { Err(tax) }, "{writer:?} {reader:?}");
        }
    }
}

#[test]
fn what_0_2_0_has_saved_is_older_than_every_release() {
    let value = holder(taxed(1));
    let states = state_mark::add(write(Format::MessagePack, &value));
    let rows = Bytes::from([&write(Format::Json, &value), &b" "[..]].concat());
    for (format, stored) in FORMATS.into_iter().zip([states, rows]) {
        for reader in [RUNNING, Release::WITHOUT_VERSIONS] {
            // The field stays a leftover through a save that keeps it.
            let (kept, _) = change_as::<Holder<Line>>(reader, format, stored.clone(), &[&touch]).unwrap();
            assert_eq!(read::<Value>(format, &kept).unwrap()["v"], taxed(1));
            assert_eq!(outcome(change_as(reader, format, kept, &[&raise])), Ok(vec!["tax".to_owned()]));
        }
    }
}

/// Goal: the stored forms are fixed.
#[test]
fn a_stamp_follows_the_value() {
    let value = json!({"a": 1});
    assert_eq!(saved_by(RUNNING, Format::MessagePack, &value), b"\xde\x00\x01\xa1a\x01\xc1\x00r\x05"[..]);
    assert_eq!(saved_by(RUNNING, Format::Json, &value), "{\"a\":1}     \t \t ");

    let stored = saved_by(NEWER, Format::MessagePack, &json!({"q": 1, "x": 7}));
    let (stored, _) = change_bytes::<Line>(Format::MessagePack, stored, &[&|_| {}]).unwrap();
    let name = (parts::hash(0, b"\xa1x") as u32).to_le_bytes();
    assert_eq!(state_mark::split_stamp(&stored).1, Some(&[&[5], &name[..], &name, &[6]].concat()[..]));
}

#[test]
fn a_value_without_fields_has_no_stamp_and_neither_has_a_flat_value_without_a_version() {
    for value in [json!(7), json!("{a}"), json!([1, 2]), json!({})] {
        assert_eq!(saved_by(RUNNING, Format::Json, &value), write(Format::Json, &value));
        assert_eq!(state_mark::split_stamp(&saved_by(RUNNING, Format::MessagePack, &value)).1, None);
    }
    let flat = json!({"a": 1});
    assert_eq!(saved_by(WITHOUT_VERSION, Format::Json, &flat), write(Format::Json, &flat));
    assert_eq!(saved_by(WITHOUT_VERSION, Format::MessagePack, &flat), b"\xde\x00\x01\xa1a\x01"[..]);
}

/// Goal: each field keeps its own origin. Method: the newer release replaces `old` by `new`, and both releases take turns.
#[test]
fn a_leftover_beside_a_new_field_blocks_nothing_and_costs_no_protection() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        #[serde(default)]
        old: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        new: u32,
    }
    for format in FORMATS {
        let mut stored = saved_by(OLDER, format, &holder(json!({"old": 0})));
        (stored, _) = change_as::<Holder<New>>(RUNNING, format, stored, &[&touch]).unwrap();
        for _ in 0..2 {
            (stored, _) = change_as::<Holder<Old>>(OLDER, format, stored, &[&touch]).unwrap();
            let changed = change_as::<Holder<Old>>(OLDER, format, stored.clone(), &[&|holder| holder.v.old = 1]);
            assert_eq!(outcome(changed), Err(vec!["new".to_owned()]));
            assert!(unexplained::<Holder<Old>>(OLDER, format, &stored).is_empty());

            (stored, _) = change_as::<Holder<New>>(RUNNING, format, stored, &[&touch]).unwrap();
            let changed = change_as::<Holder<New>>(RUNNING, format, stored.clone(), &[&|holder| holder.v.new = 1]);
            assert_eq!(outcome(changed), Ok(vec!["old".to_owned()]));
            assert_eq!(unexplained::<Holder<New>>(RUNNING, format, &stored), ["old"]);
        }
    }
}

/// Goal: a field that moves to another struct is not taken for the leftover that it leaves behind.
#[test]
fn a_new_field_with_the_name_of_a_leftover_is_protected() {
    #[derive(Default, Serialize, Deserialize)]
    struct Taxed {
        q: u32,
        #[serde(default)]
        tax: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Both<A, B> {
        a: A,
        b: B,
    }
    for format in FORMATS {
        let stored = saved_by(OLDER, format, &json!({"a": taxed(1), "b": {"q": 1}}));
        let (stored, _) = change_as::<Both<Line, Taxed>>(NEWER, format, stored, &[&|both| both.b.tax = 3]).unwrap();
        let rolled_back = change_bytes::<Both<Taxed, Line>>(format, stored.clone(), &[&|both| both.b.q = 2]);
        assert_eq!(outcome(rolled_back), Err(vec!["tax".to_owned()]));
        let forward = change_as::<Both<Line, Taxed>>(NEWER, format, stored, &[&|both| both.a.q = 2]);
        assert_eq!(outcome(forward), Ok(vec!["tax".to_owned()]));
    }
}

#[test]
fn more_kept_fields_than_a_stamp_lists_keep_their_origin() {
    let inner = Value::from_iter((0..100).map(|n| (format!("x{n}"), 1)).chain([("q".into(), 1)]));
    for format in FORMATS {
        let stored = saved_by(NEWER, format, &holder(inner.clone()));
        let (stored, _) = change_as::<Holder<Line>>(OLDER, format, stored, &[&touch]).unwrap();
        assert_eq!(change_bytes(format, stored, &[&raise]).unwrap_err().len(), 100);

        let stored = saved_by(OLDER, format, &holder(inner.clone()));
        let (stored, _) = change_bytes::<Holder<Line>>(format, stored, &[&touch]).unwrap();
        assert_eq!(outcome(change_bytes(format, stored, &[&raise])).unwrap().len(), 100);
    }
}

#[test]
fn a_leftover_in_each_entry_of_a_large_map_blocks_nothing() {
    type Map = Holder<BTreeMap<String, Line>>;
    let value = holder(Value::from_iter((1..=200).map(|q| (q.to_string(), taxed(q)))));
    for format in FORMATS {
        let mut stored = saved_by(OLDER, format, &value);
        for key in ["1", "2", "200"] {
            (stored, _) = change_bytes::<Map>(format, stored, &[&|map| map.v.get_mut(key).unwrap().q = 0]).unwrap();
        }
        let lines = read::<Value>(format, &stored).unwrap()["v"].take();
        assert_eq!([&lines["2"], &lines["3"]], [&json!({"q": 0}), &taxed(3)]);
    }
}

#[test]
fn a_top_level_field_is_unexplained_unless_it_is_newer_or_has_no_data() {
    let value = json!({"q": 1, "phone": "555", "empty": ""});
    for format in FORMATS {
        assert_eq!(unexplained::<Line>(RUNNING, format, &saved_by(OLDER, format, &value)), ["phone"]);
        assert_eq!(unexplained::<Line>(RUNNING, format, &saved_by(RUNNING, format, &value)), ["phone"]);
        let (stored, _) = change_bytes::<Line>(format, saved_by(NEWER, format, &value), &[&|line| line.q = 2]).unwrap();
        assert!(unexplained::<Line>(RUNNING, format, &stored).is_empty());
    }
}

/// Goal: a leftover that another variant would read blocks nothing, and the other top-level fields stay.
#[test]
fn a_leftover_goes_when_another_variant_would_read_it() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Tagged {
        A {},
        B {
            #[serde(default, skip_serializing_if = "Option::is_none")]
            why: Option<u32>,
        },
    }
    let saved = json!({"t": "A", "why": 7, "x": 1});
    let to_b = |tagged: &mut Tagged| *tagged = Tagged::B { why: None };
    assert_eq!(after(&saved, &[&to_b]), blocked_by("why"));
    for format in FORMATS {
        let (stored, dropped) = change_bytes(format, saved_by(OLDER, format, &saved), &[&to_b]).unwrap();
        assert_eq!((read(format, &stored), dropped), (Ok(json!({"t": "B", "x": 1})), vec!["why".to_owned()]));
    }
    let with_own_value = |tagged: &mut Tagged| *tagged = Tagged::B { why: Some(1) };
    assert_eq!(after(&saved, &[&with_own_value]), Ok(json!({"t": "B", "why": 1, "x": 1})));
}
