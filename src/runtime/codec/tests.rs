//! Deep values in every format, and types that hide the errors of the codec. A stack overflow would end the process of these tests.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::arguments::{self, Arguments};
use super::budget::{OUT_OF_STACK, TOO_MANY_LEVELS};
use super::{bodies, dynamic, json, outline, values};
use crate::base::message_pack::EXTENDED;
use crate::proto::store::outside_messages::JSON_PREFIX;
use crate::spec::{ChildSpec, Spec};

#[allow(clippy::disallowed_methods, reason = "the size of a test's own stack depends on the environment")]
fn on_stack_of_tokio(test: fn()) {
    std::thread::Builder::new().stack_size(2 << 20).spawn(test).unwrap().join().unwrap();
}

/// Falls back to the default after an error.
#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(transparent)]
struct Lenient<T>(T);

impl<'de, T: Deserialize<'de> + Default> Deserialize<'de> for Lenient<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Ok(Lenient(T::deserialize(input).unwrap_or_default()))
    }
}

/// Replaces an error with its own.
#[derive(Debug, PartialEq, Serialize)]
#[serde(transparent)]
struct Reworded<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Reworded<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        T::deserialize(input).map(Reworded).map_err(|_| D::Error::custom("it is bad"))
    }
}

/// Panics on an error.
#[derive(Debug, PartialEq)]
struct Trusting<T>(T);

impl<T: Serialize> Serialize for Trusting<T> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        Ok(self.0.serialize(output).unwrap())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Trusting<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Ok(Trusting(T::deserialize(input).unwrap()))
    }
}

/// A list that leaves out the items which fail.
struct Skipping<T>(Vec<T>);

impl<T: Serialize> Serialize for Skipping<T> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        let mut list = output.serialize_seq(None)?;
        for item in &self.0 {
            drop(list.serialize_element(item));
        }
        list.end()
    }
}

/// Makes arguments of any type.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
struct Args<T>(T);

impl<T: Serialize + DeserializeOwned + 'static> Arguments for Args<T> {
    const KIND: &'static str = "test";
}

fn read_raw<T: Serialize + DeserializeOwned + 'static>(plain: &[u8]) -> Result<T, String> {
    let Args(value) =
        arguments::read(&Spec { args: plain.to_vec().into(), ..ChildSpec::raw("id", "kind", "").unwrap().spec })?;
    Ok(value)
}

macro_rules! post {
    ($($field:ident)*) => {
        /// A struct with 31 fields, whose levels take much stack.
        #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
        struct Post {
            $(#[serde(default, skip_serializing_if = "Option::is_none")] $field: Option<String>,)*
            quote: Option<Box<Post>>,
        }
    };
}
post!(a0 a1 a2 a3 a4 a5 a6 a7 a8 a9 b0 b1 b2 b3 b4 b5 b6 b7 b8 b9 c0 c1 c2 c3 c4 c5 c6 c7 c8 c9);

fn posts(levels: usize) -> Post {
    (1..levels).fold(Post::default(), |quote, _| Post { quote: Some(quote.into()), ..Post::default() })
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
enum Filter {
    #[default]
    All,
    Not(Box<Filter>),
}

fn filter(levels: usize) -> Filter {
    (0..levels).fold(Filter::All, |inner, _| Filter::Not(inner.into()))
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Options(Option<Box<Options>>);

fn lists(levels: usize) -> Value {
    (0..levels).fold(json!(7), |inner, _| Value::Array(vec![inner]))
}

fn assert_refused<T>(result: Result<T, String>, reason: &str) {
    let error = result.err().expect("it is refused");
    assert!(error.contains(reason), "{error}");
}

/// Checks a value as a state or a call, as a row, as arguments, and as an operator sees it.
fn assert_whole_in_every_format<T: Serialize + DeserializeOwned + PartialEq + 'static>(value: T) {
    let is_equal = |read: Result<T, String>| read.unwrap() == value;
    assert!(is_equal(values::read(&values::write(&value).unwrap())));
    assert!(is_equal(json::read(&json::write_exact(&value).unwrap())));
    assert!(is_equal(dynamic::read(&dynamic::write(&value).unwrap())));
    assert!(outline::are_exactly_equal(&value, &value));

    let child = Args(value);
    let spec = arguments::write("id", &child).unwrap();
    assert!(arguments::read::<Args<T>>(spec.spec()).unwrap() == child);
}

#[test]
fn a_type_sees_no_error_for_a_value_within_the_limits() {
    on_stack_of_tokio(|| {
        for levels in [1, 16, 17, 18, 60] {
            assert_whole_in_every_format(Lenient(posts(levels)));
            assert_whole_in_every_format(Reworded(posts(levels)));
            assert_whole_in_every_format(Trusting(filter(levels)));
        }
    });
}

/// Goal: what 0.1.5 has stored is read, and written again with the same bytes. Method: those are the bytes of rmp-serde.
#[test]
fn all_levels_of_a_large_struct_are_read_and_written_again() {
    on_stack_of_tokio(|| {
        for levels in [200, 300, 1_023] {
            let stored = [b"\x81\xa5quote".repeat(levels), vec![0xc0]].concat();
            let read: Trusting<Post> = values::read(&stored).unwrap();
            assert!(read.0 == posts(levels));
            assert_eq!(values::write(&read).unwrap(), stored);
            assert_eq!(values::write_for(&read, None).unwrap(), stored);
            let keyed =
                outline::KeyedRequest { name: "post", body: stored.into(), hash: outline::hash_request::<Post> };
            assert_eq!(keyed.check(), Ok(()));
        }
    });
}

/// Goal: serde reads a tagged enum from a buffer of its own, where no budget is checked. The value is also not `Send`.
#[test]
fn a_deep_value_is_read_from_the_buffer_of_serde() {
    #[derive(Default, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    #[allow(clippy::large_enum_variant, reason = "the test needs a large frame for each level")]
    enum Tagged {
        #[default]
        End,
        More {
            texts: [String; 32],
            next: Rc<Tagged>,
        },
    }
    on_stack_of_tokio(|| {
        let more = |next| Tagged::More { texts: Default::default(), next: Rc::new(next) };
        let value = Lenient((0..200).fold(Tagged::End, |next, _| more(next)));
        let bytes = values::write(&value).unwrap();
        assert!(values::read::<Lenient<Tagged>>(&bytes).unwrap() == value);
    });
}

#[test]
fn a_limit_fails_the_whole_read_although_the_type_hides_the_error() {
    on_stack_of_tokio(|| {
        for levels in [1_024, 100_000] {
            let bytes = [vec![0x91; levels], vec![0x07]].concat();
            assert_refused(values::read::<Lenient<Value>>(&bytes), TOO_MANY_LEVELS);
            assert_refused(values::read::<Reworded<Value>>(&bytes), TOO_MANY_LEVELS);
        }
        let variants = [b"\x81\xa3Not".repeat(1_000_000), b"\xa3All".to_vec()].concat();
        assert_refused(values::read::<Lenient<Filter>>(&variants), OUT_OF_STACK);
        // Without its marks, this is a `None`.
        let somes = [EXTENDED.to_vec(), b"\xc1\x01".repeat(100_000), vec![0xc0]].concat();
        assert_refused(values::read::<Options>(&somes), OUT_OF_STACK);
        assert_refused(read_raw::<Lenient<Filter>>(&[vec![1; 60_000], vec![0]].concat()), OUT_OF_STACK);
    });
}

#[test]
fn a_type_that_recurses_without_taking_bytes_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct Endless(Box<Endless>);
    on_stack_of_tokio(|| {
        assert_refused(values::read::<Lenient<Options>>(&[7]), OUT_OF_STACK);
        assert_refused(json::read::<Lenient<Options>>(b"7"), OUT_OF_STACK);
        assert_refused(dynamic::read::<Lenient<Options>>(&[7]), OUT_OF_STACK);
        assert_refused(values::read::<Endless>(&[]), OUT_OF_STACK);
        assert_refused(read_raw::<Endless>(&[]), OUT_OF_STACK);
    });
}

#[test]
fn a_deep_field_that_the_type_lacks_is_skipped() {
    on_stack_of_tokio(|| {
        let bytes = [b"\x81\xa1x".to_vec(), vec![0x91; 100_000], vec![0x07]].concat();
        assert_eq!(values::read(&bytes), Ok(Post::default()));
        let text = format!(r#"{{"x":{}{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(json::read(text.as_bytes()), Ok(Post::default()));
    });
}

/// Method: lists, variants and options, which each recurse in another place.
#[test]
fn a_value_is_written_only_if_it_can_be_read() {
    fn try_depths<T: Serialize + DeserializeOwned>(levels_max: usize, make: fn(usize) -> T) {
        for levels in [100, 1_023, 1_024, 2_000, 6_000, 20_000, 100_000] {
            let value = make(levels);
            match values::write(&value) {
                Ok(bytes) => assert!(values::read::<T>(&bytes).is_ok() && levels < 100_000, "{levels}"),
                Err(why) => assert!(levels > levels_max, "{levels}: {why}"),
            }
            // Dropping it recurses too.
            std::mem::forget(value);
        }
    }
    on_stack_of_tokio(|| {
        try_depths(1_023, lists);
        try_depths(4_000, filter);
        try_depths(2_000, |levels| (0..levels).fold(Options(None), |inner, _| Options(Some(inner.into()))));
    });
}

#[test]
fn a_cycle_is_refused_by_every_writer() {
    /// Contains itself twice.
    struct Cycle;
    impl Serialize for Cycle {
        fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
            Skipping(vec![Cycle, Cycle]).serialize(output)
        }
    }
    on_stack_of_tokio(|| {
        assert_refused(values::write_for(&Cycle, None), "nested");
        assert_refused(dynamic::write(&Cycle), OUT_OF_STACK);
    });
}

#[test]
fn a_failed_part_fails_the_whole_write_although_the_type_hides_the_error() {
    struct Unwritable;
    impl Serialize for Unwritable {
        fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
            Err(serde::ser::Error::custom("it has no encoding"))
        }
    }
    on_stack_of_tokio(|| {
        assert_refused(values::write_for(&Skipping(vec![Unwritable]), None), "it has no encoding");
        assert_refused(values::write_for(&Skipping(vec![lists(1_023)]), None), TOO_MANY_LEVELS);
    });
}

#[test]
fn json_from_sql_is_read_up_to_its_limit() {
    on_stack_of_tokio(|| {
        let body = |levels| [JSON_PREFIX, &br#"{"quote":"#.repeat(levels), b"null", &b"}".repeat(levels)].concat();
        for levels in [30, 80, 127] {
            assert!(bodies::read::<Lenient<Post>>(&body(levels)).unwrap().0 == posts(levels));
        }
        for levels in [128, 12_700] {
            assert_refused(bodies::read::<Lenient<Post>>(&body(levels)), "127 levels");
        }
    });
}

/// Goal: whatever is read can also be dropped on this stack, which takes most for a map.
#[test]
fn raw_arguments_are_read_or_refused() {
    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Maps(BTreeMap<(), Maps>);
    #[derive(Serialize, Deserialize)]
    enum Query {
        All,
        Not(Box<Query>),
        And(Box<Query>, Box<Query>),
        Or(Vec<Query>),
        Named(BTreeMap<String, Query>),
    }
    fn try_depths<T: Serialize + DeserializeOwned + 'static>(levels_max: usize) {
        for levels in [1_000, 2_000, 4_000, 8_000, 12_000, 16_000, 23_000, 60_000] {
            match read_raw::<T>(&[vec![1; levels], vec![0]].concat()) {
                Ok(_) => assert!(levels < 60_000),
                Err(why) => assert!(levels > levels_max && why.contains(OUT_OF_STACK), "{levels}: {why}"),
            }
        }
    }
    on_stack_of_tokio(|| {
        try_depths::<Filter>(4_000);
        try_depths::<Query>(4_000);
        try_depths::<Options>(2_000);
        try_depths::<Maps>(1_000);
    });
}

/// Goal: postcard has no limit on structs in each other, so 0.1.5 has stored such arguments in their plain form alone.
#[test]
fn arguments_with_more_levels_than_the_named_form_has_are_written() {
    #[derive(PartialEq, Serialize, Deserialize)]
    struct Link {
        next: Option<Box<Link>>,
    }
    on_stack_of_tokio(|| {
        let child = Args((0..1_100).fold(Link { next: None }, |next, _| Link { next: Some(next.into()) }));
        let spec = arguments::write("id", &child).unwrap();
        assert!(arguments::read::<Args<Link>>(spec.spec()).unwrap() == child);
    });
}

#[test]
fn plain_arguments_that_end_early_keep_their_fields_although_the_type_hides_the_error() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct WithDefault {
        old: u8,
        #[serde(default)]
        new: u8,
    }
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct WithFallback {
        old: u8,
        new: Lenient<u8>,
    }
    assert_eq!(read_raw(&[7]), Ok(Lenient(WithDefault { old: 7, new: 0 })));
    assert_eq!(read_raw(&[7]), Ok(Lenient(WithFallback { old: 7, new: Lenient(0) })));
}

#[test]
fn a_misspelt_field_of_an_operator_is_refused_although_the_type_hides_the_error() {
    let bytes = dynamic::write(&json!([{"a0": "kept", "qoute": null}])).unwrap();
    assert_refused(dynamic::read::<Vec<Lenient<Post>>>(&bytes), "unknown field `qoute`");
}

#[test]
fn a_panic_in_a_deep_value_reaches_the_caller() {
    let bytes = [b"\x81\xa3Not".repeat(100), b"\xa3Odd".to_vec()].concat();
    assert!(std::panic::catch_unwind(|| values::read::<Trusting<Filter>>(&bytes)).is_err());
    assert_eq!(values::read(&values::write(&filter(100)).unwrap()), Ok(filter(100)));
}
