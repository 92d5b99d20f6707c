//! A value loads although a rollback has left one field in it under two names.

use super::*;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Old {
    nick: Option<String>,
    #[serde(default)]
    points: u32,
    visits: u32,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct New {
    #[serde(alias = "nick")]
    nickname: Option<String>,
    #[serde(default, alias = "points")]
    score: u32,
    visits: u32,
}

fn new_user() -> New {
    New { nickname: Some("kept".into()), score: 500, visits: 0 }
}

/// Lets the older release change what the newer one has saved, and returns what the newer one then saves.
fn round_trip<O: Serialize + DeserializeOwned, N: Serialize + DeserializeOwned>(new: &N, change: fn(&mut O)) -> Value {
    let [one, other] = FORMATS.map(|format| {
        let (stored, _) = change_as(RUNNING, format, saved_by(NEWER, format, new), &[&change]).unwrap();
        assert!(read::<N>(format, &stored).is_err());
        let (stored, dropped) = change_as::<N>(NEWER, format, stored, &[&|_| {}]).unwrap();
        assert!(dropped.is_empty() && read::<N>(format, &stored).is_ok());
        read::<Value>(format, &stored).unwrap()
    });
    assert_eq!(one, other);
    one
}

#[test]
fn the_kept_value_wins_over_a_default() {
    let saved = round_trip::<Old, _>(&new_user(), |old| old.visits = 1);
    assert_eq!(saved, json!({"nickname": "kept", "score": 500, "visits": 1}));
}

#[test]
fn what_the_older_release_has_written_is_set_aside() {
    let saved = round_trip::<Old, _>(&new_user(), |old| old.points += 5);
    assert_eq!(saved, json!({"nickname": "kept", "score": 500, "points~": 5, "visits": 0}));
}

#[test]
fn a_kept_field_without_data_gives_way() {
    let saved = round_trip::<Old, _>(&New::default(), |old| old.nick = Some("later".into()));
    assert_eq!(saved, json!({"nickname": "later", "score": 0, "visits": 0}));
}

/// Goal: the alias may be added after a rename that has lacked one.
#[test]
fn the_kept_field_may_have_the_older_name() {
    let stored = br#"{"nickname": null, "score": 0, "visits": 3, "nick": "kept", "points": 500}"#;
    assert_eq!(super::super::read(Format::Json, stored, json::read), Ok(New { visits: 3, ..new_user() }));
}

#[test]
fn the_names_are_found_in_lists_maps_enums_and_trees() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Tagged<T> {
        A { user: T },
    }
    #[derive(Serialize, Deserialize)]
    struct Tree<T> {
        #[serde(flatten)]
        user: T,
        #[serde(default = "Vec::new")]
        children: Vec<Tree<T>>,
    }
    type All<T> = Holder<(Vec<T>, BTreeMap<String, T>, Tagged<T>, Tree<T>)>;

    let tree = Tree { user: new_user(), children: vec![Tree { user: new_user(), children: Vec::new() }] };
    let map = (0..100).map(|key| (key.to_string(), new_user())).collect();
    let all: All<New> = Holder { v: (vec![new_user(), new_user()], map, Tagged::A { user: new_user() }, tree), n: 0 };
    assert_eq!(round_trip::<All<Old>, _>(&all, |_| {}), serde_json::to_value(&all).unwrap());
}

#[test]
fn a_struct_that_has_both_names_as_fields_keeps_them() {
    #[derive(Serialize, Deserialize)]
    struct Contact {
        nick: String,
        nickname: String,
    }
    let both = Holder { v: (Contact { nick: "a".into(), nickname: "b".into() }, new_user()), n: 0 };
    assert_eq!(round_trip::<Holder<(Contact, Old)>, _>(&both, |_| {}), serde_json::to_value(&both).unwrap());
}

#[test]
fn another_error_is_reported_as_it_is() {
    let unreadable = [r#"{"nick":"a","visits":"b"}"#, r#"{"visits":1,"visits":2}"#, r#"{"nick":"a","nickname":"b"}"#];
    for stored in unreadable {
        let error = json::read::<New>(stored.as_bytes()).unwrap_err();
        assert_eq!(super::super::read::<New>(Format::Json, stored.as_bytes(), json::read), Err(error));
    }
}

/// Goal: the names are found although serde's error is the same for all items, as it is inside an enum with a tag.
#[test]
fn the_names_are_found_in_items_that_skip_different_fields() {
    #[derive(Serialize, Deserialize)]
    struct Item<T> {
        #[serde(flatten)]
        user: T,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u32>,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Tagged<T> {
        A { items: Vec<Item<T>> },
    }
    let tagged = Tagged::A { items: Vec::from([None, Some(1)].map(|note| Item { user: new_user(), note })) };
    assert_eq!(round_trip::<Tagged<Old>, _>(&tagged, |_| {}), serde_json::to_value(&tagged).unwrap());
}

#[test]
fn many_other_maps_cost_no_readings() {
    let days = Value::from_iter((0..2_000).map(|day| (day.to_string(), json!({format!("a{day}"): 1, "b": 2}))));
    let stored = format!(r#"{{"days":{days},"nick":null,"visits":1,"nickname":"kept"}}"#);
    let readings = std::cell::Cell::new(0);
    let read = Saved::new(Format::Json, &stored.into()).read(|bytes| {
        readings.update(|count| count + 1);
        json::read::<New>(bytes)
    });
    assert_eq!(read.unwrap().nickname.as_deref(), Some("kept"));
    assert!(readings.get() < 10, "{readings:?}");
}

#[test]
fn both_names_may_be_aliases() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Third {
        #[serde(alias = "nick", alias = "nickname")]
        handle: Option<String>,
    }
    let read = super::super::read(Format::Json, br#"{"nick":null,"visits":1,"nickname":"kept"}"#, json::read);
    assert_eq!(read, Ok(Third { handle: Some("kept".into()) }));
}
