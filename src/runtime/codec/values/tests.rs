use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serializer};

use super::samples::{Ordered, Patch, Sample, Value, present, sample};
use super::*;
use crate::base::message_pack::take_value;
use crate::proto::ScopeId;
use crate::proto::crdt::EntryName;
use crate::runtime::child::state::state_codec::{self, StateType};
use crate::spec::{ChildSet, ChildSpec, Forms};
use crate::{BoxError, Child, ChildContext};

const SEEDS: u64 = 600;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound = "T: Serialize + DeserializeOwned")]
struct Job<T> {
    value: T,
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Child for Job<T> {
    const KIND: &'static str = "job";

    async fn run(self, _: ChildContext) -> Result<(), BoxError> {
        Ok(())
    }
}

fn spec<T: Serialize + DeserializeOwned + Send + 'static>(value: T) -> Result<ChildSpec, String> {
    ChildSpec::new("set/job", &Job { value }).map_err(|error| error.to_string())
}

/// Returns the spec as a store may have it: without the order of maps, and without names unless `has_names` is set.
fn replicated(spec: &ChildSpec, has_names: bool) -> ChildSpec {
    ChildSpec::of_desired(spec.id().clone(), &spec.to_reduced(has_names))
}

/// Returns the spec's identity as a start-up child and in a set.
fn identity(spec: &ChildSpec) -> (EntryName, u64) {
    (EntryName::of(ScopeId::of("s"), spec), ChildSet::new("set", 1, [spec.clone()]).unwrap().revision().digest)
}

fn state<T: Serialize + DeserializeOwned>(value: &T, is_checked: bool) -> Result<Bytes, String> {
    state_codec::write(value, is_checked.then(StateType::of::<T>), usize::MAX).map_err(|error| error.to_string())
}

/// Returns what arrives of a value as a request or reply, as state and as arguments. Each is written twice, because only the first time is
/// checked.
fn arrivals<T: Clone + Serialize + DeserializeOwned + Send + 'static>(value: &T) -> Vec<Result<T, String>> {
    let once = |_| {
        let arguments = |spec: ChildSpec| {
            let replicated = ChildSpec::of_desired(spec.id().clone(), &spec.to_desired());
            replicated.child::<Job<T>>().unwrap().value
        };
        [
            write(value).map(|bytes| read(&bytes).unwrap()),
            state(value, true).map(|bytes| state_codec::read(&bytes).unwrap()),
            spec(value.clone()).map(arguments),
        ]
    };
    (0..2).flat_map(once).collect()
}

#[track_caller]
fn assert_arrives<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static>(value: T) {
    assert_eq!(arrivals(&value), vec![Ok(value); 6]);
}

#[track_caller]
fn assert_refused<T: Clone + Debug + Serialize + DeserializeOwned + Send + 'static>(value: T, field: &str) {
    for arrival in arrivals(&value) {
        assert!(arrival.as_ref().is_err_and(|error| error.contains(field)), "{arrival:?}");
    }
}

/// Goal: every value arrives as it was written, or the sender gets an error that names the field. Method: generated values, in every use.
#[test]
fn generated_values_arrive_or_are_refused_by_field() {
    let mut refused = 0;
    for seed in 0..SEEDS {
        let Sample { value, can_travel, .. } = sample(seed);
        for (way, arrival) in arrivals(&value).into_iter().enumerate() {
            match arrival {
                Ok(arrived) => assert_eq!(arrived, value, "seed {seed}, way {way}"),
                Err(error) => {
                    assert!(!can_travel && error.contains("Wide.unsigned`"), "seed {seed}, way {way}: {error}")
                }
            }
        }
        if can_travel {
            assert_eq!(state_codec::read(&state(&value, false).unwrap()), Ok(value), "seed {seed}");
        }
        refused += u64::from(!can_travel);
    }
    assert!((SEEDS / 100..SEEDS / 5).contains(&refused), "{refused}");
}

/// Goal: the plain form of a value is ordinary MessagePack, and ordinary MessagePack decodes as usual. Method: generated values, compared
/// with rmp-serde.
#[test]
fn the_plain_form_is_what_rmp_serde_writes_and_reads() {
    for seed in 0..SEEDS {
        let value = sample(seed).value;
        let released = rmp_serde::to_vec_named(&value).unwrap();
        let written = [write(&value).map(Bytes::from), state(&value, true), state(&value, false)];
        for bytes in written.into_iter().flatten() {
            assert_eq!(to_plain(bytes), released, "seed {seed}");
        }
        let expected = rmp_serde::from_slice::<Value>(&released).ok();
        assert_eq!(read::<Value>(&released).ok(), expected, "seed {seed}");
        assert_eq!(reader::read::<Value>(&released).ok(), expected, "seed {seed}");
    }
}

/// Goal: the order of a map does not change a spec. An older node holds a spec that equals ours, has the same identity, and decodes to the
/// same value or not at all. Method: generated values, their reversed copies, and each encoding.
#[test]
fn generated_specs_are_equal_in_any_order_and_encoding() {
    for seed in 0..SEEDS {
        let Sample { value, reversed, has_set: false, .. } = sample(seed) else { continue };
        let (Ok(one), Ok(other)) = (spec(value.clone()), spec(reversed)) else { continue };
        assert!(one.is_equivalent_to(&other.to_desired()), "seed {seed}");
        let forms = one.forms();
        let released = replicated(&one, true);
        assert!(one.is_equivalent_to(&released.to_desired()) && one == released, "seed {seed}");
        assert_eq!(identity(&one).0.plain, identity(&released).0.plain, "seed {seed}");
        assert!(identity(&one).0.is_same(identity(&released).0), "seed {seed}");
        if !forms.is_extended() || Some(forms.digested()) == forms.plain {
            assert_eq!(identity(&one).1, identity(&released).1, "seed {seed}");
        }
        if forms.named.is_some() {
            assert_eq!(identity(&one).0.hash(), identity(&other).0.hash(), "seed {seed}");
        }
        if let Some(named) = released.forms().named {
            let read = rmp_serde::from_slice::<Job<Value>>(named);
            assert_eq!(read.is_err(), forms.is_extended(), "seed {seed}");
            assert!(read.into_iter().all(|read| spec(read.value).unwrap().forms().named == Some(named)), "seed {seed}");
        }
        for has_names in [true, false].into_iter().filter(|_| forms.plain.is_some()) {
            assert_eq!(replicated(&one, has_names).child::<Job<Value>>().unwrap().value, value, "seed {seed}");
        }
    }
}

/// Goal: different values are different specs, although MessagePack writes them alike.
#[test]
fn some_none_and_none_are_different_specs() {
    let [cleared, left] = [Some(None), None].map(|derived| spec(Patch { derived, by_hand: None }).unwrap());
    assert!(!cleared.is_equivalent_to(&left.to_desired()));
}

/// Goal: the plain bytes and the extensions stay as they are. Method: an ordered map and a `Some(None)`, byte by byte.
#[test]
fn the_encodings_are_what_they_were() {
    let steps = spec(Ordered(vec![("unpack".into(), 1_u8), ("run".into(), 2)])).unwrap();
    let plain = Some(&b"\x02\x06unpack\x01\x03run\x02"[..]);
    let named = Some(&b"\x81\xa5value\x82\xa3run\x02\xa6unpack\x01"[..]);
    assert_eq!(steps.forms(), Forms { plain, named, order: Some(&[1, 0]) });
    assert_eq!(replicated(&steps, true).forms(), Forms { plain, named, order: None });
    let cleared = spec(Some(None::<u8>)).unwrap();
    assert_eq!(cleared.forms().named, Some(&b"\xc1\xff\x68\x6c\x9d\xe4\x17\x01\x81\xa5value\xc1\x04\xc0\x00"[..]));
    assert_eq!(cleared.to_reduced(true).args, b"\x01\x00"[..]);
}

/// Goal: exact arguments may still change their type. Method: a field is added in front of a large ordered map and a `Some(None)`.
#[test]
fn exact_arguments_are_read_by_a_later_type() {
    #[derive(Serialize, Deserialize)]
    struct Before {
        steps: Ordered<u16>,
        limit: Option<Option<u8>>,
    }
    #[derive(Serialize, Deserialize)]
    struct After {
        #[serde(default)]
        zone: String,
        steps: Ordered<u16>,
        limit: Option<Option<u8>>,
    }
    let steps = Ordered((0..300).rev().map(|step| (step.to_string(), step)).collect());
    for limit in [None, Some(None)] {
        let after = spec(Before { steps: steps.clone(), limit }).unwrap().child::<Job<After>>().unwrap().value;
        assert_eq!((&after.steps, after.limit), (&steps, limit));
    }
}

/// Goal: an ordinary value has the bytes of rmp-serde, and is read back once for its type. Method: an address and a 128-bit number outside
/// of serde's buffer, beside a field that counts how often it is written and read.
#[test]
fn ordinary_values_are_written_once_and_not_read_back() {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    fn written<S: Serializer>((): &(), to: S) -> Result<S::Ok, S::Error> {
        COUNT.fetch_add(1, Relaxed);
        to.serialize_unit()
    }
    fn counted<'de, D: Deserializer<'de>>(from: D) -> Result<(), D::Error> {
        COUNT.fetch_add(1, Relaxed);
        <()>::deserialize(from)
    }
    #[derive(Serialize, Deserialize)]
    struct Visit(Vec<IpAddr>, u128, #[serde(serialize_with = "written", deserialize_with = "counted")] ());

    let visit = |host| Visit(vec![IpAddr::from([10, 0, 0, host]); host.into()], 7, ());
    assert_eq!(write(&visit(1)).unwrap(), rmp_serde::to_vec_named(&visit(1)).unwrap());
    COUNT.store(0, Relaxed);
    let bytes = write(&visit(9)).unwrap();
    assert_eq!(COUNT.load(Relaxed), 1);
    assert_eq!(bytes, rmp_serde::to_vec_named(&visit(9)).unwrap());
}

/// Goal: the cached result for one field is not applied to another of the same type. Method: an address beside a flattened one, each alone;
/// a flattened `Option`, which hides every error as `None`.
#[test]
fn a_flattened_field_is_distinguished_from_its_neighbour() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Inner<T> {
        inner: T,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Outer<T> {
        outer: Option<T>,
        #[serde(flatten)]
        flat: Option<Inner<Option<T>>>,
    }
    let ip = Some(Ipv4Addr::LOCALHOST);
    let nothing = Some(Inner { inner: None });
    assert_arrives(Outer { outer: ip, flat: nothing });
    assert_arrives(Outer { outer: None, flat: Some(Inner { inner: ip }) });
    assert_arrives(Outer { outer: Some(u128::MAX), flat: Some(Inner { inner: None }) });
    assert_refused(Outer { outer: None, flat: Some(Inner { inner: Some(1_u128) }) }, "inner`");
}

/// Goal: a field that turns nil into `Some(None)` by itself keeps working, even if its content could be nil.
#[test]
fn a_mark_is_not_written_where_the_type_needs_none() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Update {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        extra: Option<Option<serde_json::Value>>,
    }
    for extra in [None, Some(None), Some(Some(serde_json::Value::Null))] {
        let update = Update { extra };
        assert_eq!(read(&write(&update).unwrap()), Ok(update));
    }
}

/// Goal: errors name the field. Method: a value that does not serialize, a skipped field without a default, a changed type.
#[test]
fn errors_name_the_field() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Line {
        at: std::time::SystemTime,
        #[serde(skip_serializing_if = "String::is_empty")]
        note: String,
    }
    let epoch = std::time::UNIX_EPOCH;
    let second = std::time::Duration::from_secs(1);
    let lines = |at, note: &str| BTreeMap::from([(7, vec![Line { at, note: note.into() }])]);
    assert_refused(lines(epoch - second, "early"), "7[0].at`");
    assert_refused(lines(epoch, ""), "7[0]`: missing field `note`");
    let error = read::<Job<Vec<u8>>>(&write(&Job { value: vec![1, 300] }).unwrap()).unwrap_err();
    assert!(error.starts_with("field `value[1]`: "), "{error}");
}

/// Goal: a handwritten `Serialize` that miscounts its fields, which JSON forgives, loses none.
#[test]
fn a_wrong_length_is_corrected() {
    #[derive(Clone, Debug, PartialEq, Deserialize)]
    struct Miscounted {
        one: u8,
        two: Option<u8>,
    }
    impl Serialize for Miscounted {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let mut fields = to.serialize_struct("Miscounted", 1)?;
            fields.serialize_field("one", &self.one)?;
            fields.serialize_field("two", &self.two)?;
            fields.end()
        }
    }
    assert_arrives(vec![Miscounted { one: 1, two: Some(2) }; 2]);
}

/// Goal: invalid bytes cause an error, never a panic. Method: generated values and their arguments, truncated and with a byte changed.
#[test]
fn damaged_values_do_not_panic() {
    for seed in 0..SEEDS / 4 {
        let value = sample(seed).value;
        let bytes = state(&value, false).unwrap();
        for place in (0..bytes.len()).skip(seed as usize % 8).step_by(bytes.len() / 8 + 1) {
            assert!(read::<Value>(&bytes[..place]).is_err(), "seed {seed}");
            let mut damaged = bytes.to_vec();
            damaged[place] = [0xc1, 0xdf, 0xdd, 0x01, 0x02][seed as usize % 5];
            drop(read::<Value>(&damaged));
        }
        let Ok(spec) = spec(value) else { continue };
        let Some(order) = spec.forms().order else { continue };
        for order in [&order[1..], &vec![0; order.len()], &vec![0xff; order.len()]] {
            let damaged = ChildSpec::raw("job", "job", Forms { order: Some(order), ..spec.forms() }.joined()).unwrap();
            let error = damaged.child::<Job<Value>>().unwrap_err().to_string();
            assert!(error.contains("malformed"), "seed {seed}: {error}");
        }
    }
}

/// Goal: the reader accepts the same scalars as rmp-serde, with the same errors. Method: every marker that begins a scalar, before
/// lengths of each width and invalid UTF-8, read as several types.
#[test]
fn scalars_are_read_as_rmp_serde_reads_them() {
    fn check<T: DeserializeOwned + Debug>(bytes: &[u8]) {
        let own = read_own::<T>(bytes);
        let theirs = rmp_serde::from_slice::<T>(bytes).map_err(|error| error.to_string());
        assert_eq!(format!("{own:?}"), format!("{theirs:?}"), "{bytes:x?}");
    }
    for marker in (0..=0x7f).chain(0xa0..=0xc0).chain(0xc2..=0xdb).chain(0xe0..=0xff) {
        for rest in
            [&b""[..], b"\x02ab", b"\0\x02ab", b"\0\0\0\x02ab", b"\x01\xff", b"\xf1234567890", b"brutal", b"timeout"]
        {
            let bytes = [&[marker], rest].concat();
            if take_value(&mut &bytes[..]).is_none() {
                assert!(read_own::<String>(&bytes).is_err());
                continue;
            }
            check::<String>(&bytes);
            check::<Bytes>(&bytes);
            check::<Vec<u8>>(&bytes);
            check::<crate::Shutdown>(&bytes);
        }
    }
}
