//! A type has no unknown fields in what it has saved itself, even if it does not read all that it writes.

use super::*;

#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "T: Default"))]
struct Unread<T> {
    q: u32,
    #[serde(skip_deserializing)]
    unread: T,
}

#[track_caller]
fn assert_all_known<T: Serialize + DeserializeOwned>(value: T) {
    let format = Format::MessagePack;
    let holder = Holder { v: BTreeMap::from([("a".to_owned(), value)]), n: 0 };
    let (_, unknown) = load::<Holder<BTreeMap<String, T>>>(format, &saved_by(RUNNING, format, &holder));
    assert!(unknown.is_none());
    let (_, unknown) = load::<T>(format, &saved_by(RUNNING, format, &holder.v.into_values().next().unwrap()));
    assert!(unknown.is_none());
}

fn counts() -> BTreeMap<String, u32> {
    (0..100).map(|n| (n.to_string(), n)).collect()
}

#[test]
fn nothing_inside_a_field_that_is_not_read_is_unknown() {
    #[derive(Default, Serialize)]
    struct Statistics {
        total: u32,
        by_page: BTreeMap<String, u32>,
    }
    #[derive(Serialize)]
    struct WithTotal(BTreeMap<String, u32>);
    impl Default for WithTotal {
        fn default() -> Self {
            WithTotal([("1".into(), 0)].into())
        }
    }
    #[derive(Serialize)]
    enum Phase {
        Idle { since: u32 },
        Busy { job: u32 },
    }
    impl Default for Phase {
        fn default() -> Self {
            Phase::Idle { since: 0 }
        }
    }
    #[derive(Default, Serialize)]
    #[serde(tag = "t")]
    enum TaggedPhase {
        #[default]
        Idle,
        Busy {
            job: u32,
        },
    }

    assert_all_known(Unread { q: 1, unread: counts() });
    assert_all_known(Unread { q: 1, unread: Statistics { total: 3, by_page: counts() } });
    assert_all_known(Unread { q: 1, unread: WithTotal(counts()) });
    assert_all_known(Unread { q: 1, unread: vec![counts()] });
    assert_all_known(Unread { q: 1, unread: Some(counts()) });
    assert_all_known(Unread { q: 1, unread: Phase::Busy { job: 7 } });
    assert_all_known(Unread { q: 1, unread: TaggedPhase::Busy { job: 7 } });
}

#[derive(Serialize, Deserialize)]
struct Sparse {
    q: u32,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    last: Option<String>,
    #[serde(skip_deserializing, skip_serializing_if = "BTreeMap::is_empty")]
    counts: BTreeMap<String, u32>,
}

#[test]
fn a_field_that_is_not_read_and_is_skipped_when_empty_is_known() {
    assert_all_known(Sparse { q: 1, last: Some("a".into()), counts: counts() });
}

#[test]
fn an_unknown_field_beside_those_that_are_not_read_is_still_protected() {
    let format = Format::MessagePack;
    let stored = saved_by(NEWER, format, &holder(json!({"q": 1, "last": "a", "tax": 10})));
    let changed = change_bytes::<Holder<Sparse>>(format, stored, &[&|holder| holder.v.q = 2]);
    assert_eq!(changed, Err(vec!["tax".to_owned()]));

    #[derive(Serialize, Deserialize)]
    struct OnlyUnread {
        #[serde(skip_deserializing)]
        q: u32,
    }
    let saved = holder(json!({"q": 0, "tax": 10}));
    assert_eq!(after::<Holder<OnlyUnread>>(&saved, &[&|holder| holder.v.q = 2]), blocked_by("tax"));
}
