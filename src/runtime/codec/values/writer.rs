//! The serializer. Without marks it writes the bytes of `rmp_serde::to_vec_named`.

use std::any::type_name;
use std::cell::Cell;
use std::fmt;

use serde::Serialize;
use serde::ser::{
    self, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple, SerializeTupleStruct,
    SerializeTupleVariant, Serializer,
};

use super::{STEPS_MAX, Step, field_name, in_field};
use crate::base::json_forms::RAW_VALUE;
use crate::base::message_pack::{DEPTH_MAX, EXTENDED, MARK, Mark, NIL, take_value};
use crate::base::sort::sort_by;
use crate::runtime::codec::budget::{self, Budget, CHAIN_LEVELS_MAX, OUT_OF_STACK, Purpose, TOO_MANY_LEVELS};
use crate::runtime::codec::type_names;
use crate::runtime::codec::{depth, json_numbers};
use crate::spec::named_form::SET;

/// Most values fit, so that their buffer need not grow.
const FIRST_BYTES: usize = 128;

/// A position in a type at which a value may not arrive as it was written. All elements of a sequence or map share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// A hash of the fields, variants and types that lead there.
    pub(super) path: u64,
    pub(super) risk: Risk,
}

impl Place {
    /// Stands for the type as a whole.
    pub(super) const ROOT: Place = Place { path: 0, risk: Risk::Omitted };
    /// Is reached by every value that is too deep to be written on the stack of the thread.
    pub(super) const DEEP: Place = Place { path: 1, risk: Risk::Omitted };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Risk {
    /// A `Some` whose content is written as nil.
    Nil,
    /// A value that is read in a different form from serde's buffer.
    Form,
    /// An `i128` or `u128`, which serde's buffer can't hold.
    Wide,
    /// A field that is skipped and may have no default, or a `RawValue`, which serde's buffer can't hold. There is no mark for either.
    Omitted,
}

/// Decides whether a place gets its mark, or returns why writing fails there.
pub(super) type Decide<'a> = &'a mut dyn FnMut(Place) -> Result<bool, &'static str>;

/// Encodes a value. The error names the field.
pub(super) fn write<T: Serialize + ?Sized>(value: &T, decide: Decide<'_>) -> Result<Vec<u8>, String> {
    write_root(&|out| out.part(Position::ROOT, 0, value), decide, DEPTH_MAX)?
}

/// Like [`write()`], with the numbers of serde_json in the [form that every build reads](json_numbers).
pub(super) fn write_state<T: Serialize + ?Sized>(value: &T, decide: Decide<'_>) -> Result<Vec<u8>, String> {
    let root = |out: &mut Output<'_>| {
        out.converts_numbers = true;
        out.part(Position::ROOT, 0, value)
    };
    write_root(&root, decide, DEPTH_MAX)?
}

/// Like [`write()`], with each `HashSet` [as a set](crate::spec::named_form), whose items are in the order of their bytes.
pub(super) fn write_sorted<T: Serialize + ?Sized>(value: &T, decide: Decide<'_>) -> Result<Vec<u8>, String> {
    let root = |out: &mut Output<'_>| {
        out.sorts_sets = true;
        out.part(Position::ROOT, 0, value)
    };
    write_root(&root, decide, DEPTH_MAX)?
}

/// The value of a skipped field in the output of [`write_with_skipped`]. It has an extension type, which no value of serde has.
pub(crate) const SKIPPED: &[u8] = &[0xd4, 0x7f, 0x00];

/// Encodes a state with the fields that `skip_serializing_if` leaves out. That shows which fields the type has, and can't be read.
pub(crate) fn write_with_skipped<T: Serialize + ?Sized>(value: &T) -> Option<Vec<u8>> {
    let root = |out: &mut Output<'_>| {
        out.converts_numbers = true;
        out.shows_skipped = true;
        out.part(Position::ROOT, 0, value)
    };
    write_root(&root, &mut |_| Ok(false), DEPTH_MAX).ok()?.ok()
}

/// Whether a value is [deep](depth::is_deep). Fails if it exceeds its budget.
pub(super) fn is_deep<T: Serialize + ?Sized>(value: &T) -> Result<bool, String> {
    // Postcard has no limit on arrays and maps, and the caller may choose that format.
    let written =
        write_root(&|out| out.part(Position::ROOT, 0, value), &mut |place| Ok(place.risk == Risk::Nil), usize::MAX)?;
    // Another format may get beyond the field that has failed in this one.
    Ok(written.map_or(true, |bytes| depth::is_deep(&bytes)))
}

/// Writes the whole value. It hides the type, so that its callers are compiled only once.
type Root<'a> = &'a dyn Fn(&mut Output<'_>) -> Written;

/// The outer error is for a value that exceeds its budget.
fn write_root(root: Root<'_>, decide: Decide<'_>, depth_max: usize) -> Result<Result<Vec<u8>, String>, &'static str> {
    let budget = Budget::in_place(Purpose::Writing);
    let mut written = attempt(root, decide, depth_max, &budget);
    if !budget.is_exceeded() {
        return Ok(written);
    }

    decide(Place::DEEP)?;
    budget::run(Purpose::Writing, true, &mut |budget| written = attempt(root, decide, depth_max, budget))?;
    if written.as_ref().is_ok_and(|bytes| depth::exceeds(bytes, CHAIN_LEVELS_MAX)) {
        return Err(OUT_OF_STACK);
    }
    Ok(written)
}

fn attempt(root: Root<'_>, decide: Decide<'_>, depth_max: usize, budget: &Budget) -> Result<Vec<u8>, String> {
    let mut out = Output {
        bytes: Vec::with_capacity(FIRST_BYTES),
        decide,
        decided: None,
        is_extended: false,
        is_readable: false,
        converts_numbers: false,
        shows_skipped: false,
        sorts_sets: false,
        depth_max,
        depth_allowed: depth_max,
        budget,
        failure: None,
        has_readable_failed: false,
    };
    root(&mut out).map_err(|error| error.to_string())?;
    if let Some(failure) = out.failure {
        return Err(failure);
    }
    if out.is_extended {
        out.bytes.splice(..0, EXTENDED);
    }
    Ok(out.bytes)
}

#[derive(Debug, thiserror::Error)]
#[error("{}", in_field(&field_name(&self.0.steps), &self.0.reason))]
struct Error(Box<ErrorDetails>);

#[derive(Debug)]
struct ErrorDetails {
    reason: String,
    /// The steps to the field, outermost first.
    steps: Vec<Step>,
}

impl Error {
    #[cold]
    fn under(mut self, step: Step) -> Self {
        // One more step than is shown, so that the path is shown as truncated.
        if self.0.steps.len() <= STEPS_MAX {
            self.0.steps.insert(0, step);
        }
        self
    }

    #[cold]
    fn named(self, name: &str) -> Self {
        self.under(Step::Name(name.into()))
    }
}

impl ser::Error for Error {
    #[cold]
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Error(Box::new(ErrorDetails { reason: reason.to_string(), steps: Vec::new() }))
    }
}

type Written = Result<(), Error>;

#[derive(Clone, Copy)]
struct Position {
    path: u64,
    /// The nesting depth, in arrays and maps.
    depth: usize,
}

impl Position {
    const ROOT: Position = Position { path: 0, depth: 0 };

    #[inline]
    fn then(self, step: u64) -> Self {
        Position { path: (self.path.rotate_left(23) ^ step).wrapping_mul(0x9e37_79b9_7f4a_7c15), ..self }
    }
}

/// Hashes a name by its length and both ends. For a constant, this happens at compile time.
#[inline]
fn fingerprint(name: &[u8]) -> u64 {
    let ends = match (name.first_chunk(), name.last_chunk()) {
        (Some(first), Some(last)) => {
            u64::from_le_bytes(*first).wrapping_mul(0xff51_afd7_ed55_8ccd) ^ u64::from_le_bytes(*last)
        }
        _ => name.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    ends.wrapping_mul(0xc4ce_b9fe_1a85_ec53) ^ name.len() as u64
}

/// The markers of a kind of value for lengths of up to 8, 16 and 32 bits, and the one that contains a length below `short_max`.
struct Heads {
    short: u8,
    short_max: usize,
    sized: [Option<u8>; 3],
}

const STR: Heads = Heads { short: 0xa0, short_max: 32, sized: [Some(0xd9), Some(0xda), Some(0xdb)] };
const BIN: Heads = Heads { short: 0, short_max: 0, sized: [Some(0xc4), Some(0xc5), Some(0xc6)] };
const ARRAY: Heads = Heads { short: 0x90, short_max: 16, sized: [None, Some(0xdc), Some(0xdd)] };
const MAP: Heads = Heads { short: 0x80, short_max: 16, sized: [None, Some(0xde), Some(0xdf)] };

impl Heads {
    #[inline]
    fn put(&self, bytes: &mut Vec<u8>, len: usize) {
        if len < self.short_max { bytes.push(self.short | len as u8) } else { self.put_sized(bytes, len) }
    }

    fn put_sized(&self, bytes: &mut Vec<u8>, len: usize) {
        match self.sized {
            [Some(marker), ..] if len <= 0xff => put(bytes, marker, [len as u8]),
            [_, Some(marker), _] if len <= 0xffff => put(bytes, marker, (len as u16).to_be_bytes()),
            [.., marker] => put(bytes, marker.unwrap_or_default(), (len as u32).to_be_bytes()),
        }
    }
}

#[inline]
fn put<const N: usize>(bytes: &mut Vec<u8>, marker: u8, data: [u8; N]) {
    bytes.push(marker);
    bytes.extend_from_slice(&data);
}

/// Whether an `Option` could take this value for `None`.
fn is_nil(value: &[u8]) -> bool {
    match value {
        [NIL, ..] => true,
        [MARK, mark, ..] if *mark == Mark::Some as u8 || *mark == Mark::SomeOption as u8 => true,
        [MARK, mark, forms @ ..] if *mark == Mark::TwoForms as u8 => {
            let mut compact = forms;
            take_value(&mut compact).is_some_and(is_nil) || is_nil(compact)
        }
        _ => false,
    }
}

struct Output<'d> {
    bytes: Vec<u8>,
    decide: Decide<'d>,
    /// The last decision. The elements of a sequence share a place, so it is usually the next one too.
    decided: Option<(Place, bool)>,
    /// Whether there is a mark in the bytes.
    is_extended: bool,
    /// Whether the human-readable form of a value is being written.
    is_readable: bool,
    /// Whether the private numbers of serde_json are made plain.
    converts_numbers: bool,
    /// Whether a skipped field is written as [`SKIPPED`].
    shows_skipped: bool,
    sorts_sets: bool,
    /// The nesting depth that arrays and maps must stay below.
    depth_max: usize,
    /// Equal to `depth_max` until a part has reached that depth, and 0 from then on.
    depth_allowed: usize,
    budget: &'d Budget,
    /// Why the first part has failed. A `Serialize` may ignore that error and go on, but the bytes then lack a part that they announce.
    failure: Option<String>,
    /// Whether a part of the human-readable form that is being written has failed.
    has_readable_failed: bool,
}

impl Output<'_> {
    /// Writes a part of a value: in two forms, if it has two and its place needs that.
    #[inline]
    fn part<T: Serialize + ?Sized>(&mut self, outer: Position, step: u64, value: &T) -> Written {
        if !self.budget.has_room() {
            // These bytes will be discarded. An error could make the type log or panic, although the next attempt succeeds.
            return Ok(());
        }
        let at = outer.then(step ^ fingerprint(type_name::<T>().as_bytes()).rotate_left(32));
        let start = self.bytes.len();
        let has_two_forms = Cell::new(false);
        if let Err(error) = value.serialize(Writer { out: self, at, has_two_forms: &has_two_forms }) {
            return Err(self.note_failure(error));
        }
        if self.converts_numbers && type_names::is_json_type(type_name::<T>()) {
            json_numbers::make_plain(&mut self.bytes, start);
        }
        if has_two_forms.get() && !self.is_readable && self.wants_mark(at, Risk::Form)? {
            self.prepend_readable(at, start, value);
        }
        Ok(())
    }

    #[cold]
    fn note_failure(&mut self, error: Error) -> Error {
        if self.is_readable {
            self.has_readable_failed = true;
        } else if self.failure.is_none() {
            self.failure = Some(error.to_string());
        }
        error
    }

    fn prepend_readable<T: Serialize + ?Sized>(&mut self, at: Position, start: usize, value: &T) {
        let end = self.begin_readable();
        let written = value.serialize(Writer { out: self, at: at.then(1), has_two_forms: &Cell::new(false) });
        self.end_readable(start, end, written);
    }

    /// Returns the end of the compact form. This and the next function are separate, so that they are not compiled for each type.
    fn begin_readable(&mut self) -> usize {
        let end = self.bytes.len();
        self.bytes.extend_from_slice(&[MARK, Mark::TwoForms as u8]);
        self.is_readable = true;
        self.has_readable_failed = false;
        end
    }

    /// Moves the human-readable form before the compact one, which is at `start..end`.
    fn end_readable(&mut self, start: usize, end: usize, written: Written) {
        self.is_readable = false;
        if written.is_ok() && !self.has_readable_failed {
            self.bytes[start..].rotate_left(end - start);
            self.is_extended = true;
        } else {
            // Some values have only a compact form, which is enough outside serde's buffer.
            self.bytes.truncate(end);
            self.depth_allowed = self.depth_max;
        }
    }

    #[inline]
    fn wants_mark(&mut self, at: Position, risk: Risk) -> Result<bool, Error> {
        let place = Place { path: at.path, risk };
        match self.decided {
            Some((last, is_marked)) if last == place => Ok(is_marked),
            _ => self.decide_on(place),
        }
    }

    fn decide_on(&mut self, place: Place) -> Result<bool, Error> {
        let is_marked = (self.decide)(place).map_err(<Error as ser::Error>::custom)?;
        self.decided = Some((place, is_marked));
        Ok(is_marked)
    }

    fn insert_mark(&mut self, start: usize, mark: Mark) {
        self.bytes.splice(start..start, [MARK, mark as u8]);
        self.is_extended = true;
    }

    #[inline]
    fn text(&mut self, text: &str) {
        STR.put(&mut self.bytes, text.len());
        self.bytes.extend_from_slice(text.as_bytes());
    }
}

/// Writes one value.
struct Writer<'a, 'd> {
    out: &'a mut Output<'d>,
    at: Position,
    /// Set if the value depends on `is_human_readable`.
    has_two_forms: &'a Cell<bool>,
}

impl<'a, 'd> Writer<'a, 'd> {
    #[inline]
    fn begin(self, heads: &'static Heads, len: usize) -> Result<Parts<'a, 'd>, Error> {
        let Writer { out, at, .. } = self;
        if at.depth + 1 >= out.depth_allowed {
            // A type that ignores this error would go on to its other parts, and in a cycle those never end.
            out.depth_allowed = 0;
            return Err(ser::Error::custom(TOO_MANY_LEVELS));
        }
        let start = out.bytes.len();
        heads.put(&mut out.bytes, len);
        let head = start..out.bytes.len();
        let at = Position { depth: at.depth + 1, ..at };
        Ok(Parts { out, at, heads, head, declared: len, count: 0, variant: None, key_start: 0, key_step: 0 })
    }

    /// A variant with content is a map from its name to that content.
    #[inline]
    fn variant(self, name: &str) -> Self {
        MAP.put(&mut self.out.bytes, 1);
        self.out.text(name);
        Writer { at: self.at.then(fingerprint(name.as_bytes())), ..self }
    }

    fn wide(self, bytes: [u8; 16]) -> Written {
        if self.out.wants_mark(self.at, Risk::Wide)? {
            self.out.insert_mark(self.out.bytes.len(), Mark::Wide);
        }
        self.serialize_bytes(&bytes)
    }
}

macro_rules! widened {
    ($($method:ident: $narrow:ty => $wide:ident),*) => {
        $(#[inline]
        fn $method(self, value: $narrow) -> Written {
            self.$wide(value.into())
        })*
    };
}

impl<'a, 'd> Serializer for Writer<'a, 'd> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'a, 'd>;
    type SerializeTuple = Parts<'a, 'd>;
    type SerializeTupleStruct = Parts<'a, 'd>;
    type SerializeTupleVariant = Parts<'a, 'd>;
    type SerializeMap = Parts<'a, 'd>;
    type SerializeStruct = Parts<'a, 'd>;
    type SerializeStructVariant = Parts<'a, 'd>;

    widened!(
        serialize_i8: i8 => serialize_i64, serialize_i16: i16 => serialize_i64, serialize_i32: i32 => serialize_i64,
        serialize_u8: u8 => serialize_u64, serialize_u16: u16 => serialize_u64, serialize_u32: u32 => serialize_u64
    );

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.has_two_forms.set(true);
        self.out.is_readable
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Written {
        self.out.bytes.push(0xc2 | u8::from(value));
        Ok(())
    }

    #[inline]
    fn serialize_u64(self, value: u64) -> Written {
        let bytes = &mut self.out.bytes;
        match value {
            0..=0x7f => bytes.push(value as u8),
            0x80..=0xff => put(bytes, 0xcc, [value as u8]),
            0x100..=0xffff => put(bytes, 0xcd, (value as u16).to_be_bytes()),
            0x1_0000..=0xffff_ffff => put(bytes, 0xce, (value as u32).to_be_bytes()),
            _ => put(bytes, 0xcf, value.to_be_bytes()),
        }
        Ok(())
    }

    #[inline]
    fn serialize_i64(self, value: i64) -> Written {
        let bytes = &mut self.out.bytes;
        match value {
            0.. => return self.serialize_u64(value as u64),
            -0x20.. => bytes.push(value as u8),
            -0x80.. => put(bytes, 0xd0, [value as u8]),
            -0x8000.. => put(bytes, 0xd1, (value as i16).to_be_bytes()),
            -0x8000_0000.. => put(bytes, 0xd2, (value as i32).to_be_bytes()),
            _ => put(bytes, 0xd3, value.to_be_bytes()),
        }
        Ok(())
    }

    fn serialize_u128(self, value: u128) -> Written {
        self.wide(value.to_be_bytes())
    }

    fn serialize_i128(self, value: i128) -> Written {
        self.wide(value.to_be_bytes())
    }

    #[inline]
    fn serialize_f32(self, value: f32) -> Written {
        put(&mut self.out.bytes, 0xca, value.to_be_bytes());
        Ok(())
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Written {
        put(&mut self.out.bytes, 0xcb, value.to_be_bytes());
        Ok(())
    }

    fn serialize_char(self, value: char) -> Written {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Written {
        self.out.text(value);
        Ok(())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Written {
        BIN.put(&mut self.out.bytes, value.len());
        self.out.bytes.extend_from_slice(value);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        let start = self.out.bytes.len();
        self.out.part(self.at, 0, value)?;
        let content = &self.out.bytes[start..];
        if matches!(content, [NIL | MARK, ..]) && is_nil(content) && self.out.wants_mark(self.at, Risk::Nil)? {
            let is_option = type_names::is_option(type_name::<T>());
            self.out.insert_mark(start, if is_option { Mark::SomeOption } else { Mark::Some });
        }
        Ok(())
    }

    #[inline]
    fn serialize_unit(self) -> Written {
        self.out.bytes.push(NIL);
        Ok(())
    }

    /// rmp-serde writes an empty array, but serde's buffer expects nil.
    #[inline]
    fn serialize_unit_struct(self, _: &str) -> Written {
        let marker = if self.is_human_readable() { NIL } else { ARRAY.short };
        self.out.bytes.push(marker);
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, _: &str, _: u32, variant: &'static str) -> Written {
        self.serialize_str(variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Written {
        if name == rmp_serde::MSGPACK_EXT_STRUCT_NAME {
            let written = rmp_serde::Serializer::new(&mut self.out.bytes).serialize_newtype_struct(name, value);
            return written.map_err(ser::Error::custom);
        }
        self.out.part(self.at, 0, value)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, _: u32, variant: &str, value: &T) -> Written {
        let Writer { out, at, .. } = self.variant(variant);
        out.part(at, 0, value).map_err(|error| error.named(variant))
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Parts<'a, 'd>, Error> {
        self.begin(&ARRAY, len.unwrap_or(0))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Written {
        let items = items.into_iter();
        let is_set = self.out.sorts_sets && type_names::is_hash_set(type_name::<I>());
        let mut parts = self.begin(&ARRAY, items.size_hint().0)?;
        for item in items {
            parts.element(0, &item)?;
        }
        if is_set && parts.count > 1 {
            sort_set(&mut parts.out.bytes, parts.head.clone());
            return Ok(());
        }
        parts.finish()
    }

    #[inline]
    fn serialize_tuple(self, len: usize) -> Result<Parts<'a, 'd>, Error> {
        self.begin(&ARRAY, len)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &str, len: usize) -> Result<Parts<'a, 'd>, Error> {
        self.begin(&ARRAY, len)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Parts<'a, 'd>, Error> {
        Ok(Parts { variant: Some(variant), ..self.variant(variant).begin(&ARRAY, len)? })
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Parts<'a, 'd>, Error> {
        self.begin(&MAP, len.unwrap_or(0))
    }

    #[inline]
    fn serialize_struct(self, name: &str, len: usize) -> Result<Parts<'a, 'd>, Error> {
        if name == RAW_VALUE {
            self.out.wants_mark(self.at, Risk::Omitted)?;
        }
        self.begin(&MAP, len)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Parts<'a, 'd>, Error> {
        Ok(Parts { variant: Some(variant), ..self.variant(variant).begin(&MAP, len)? })
    }
}

/// Writes the elements of an array or the entries of a map.
struct Parts<'a, 'd> {
    out: &'a mut Output<'d>,
    at: Position,
    heads: &'static Heads,
    /// Where the length is written.
    head: std::ops::Range<usize>,
    declared: usize,
    count: usize,
    /// The variant that these are the fields of.
    variant: Option<&'static str>,
    /// Where the last key of a map begins, and the step to its value.
    key_start: usize,
    key_step: u64,
}

impl Parts<'_, '_> {
    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, step: u64, value: &T) -> Written {
        let index = self.count;
        let variant = self.variant;
        self.count += 1;
        self.out.part(self.at, step, value).map_err(|error| in_variant(variant, error.under(Step::Index(index))))
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
        let variant = self.variant;
        self.count += 1;
        self.out.text(name);
        self.out
            .part(self.at, fingerprint(name.as_bytes()), value)
            .map_err(|error| in_variant(variant, error.named(name)))
    }

    #[inline]
    fn skip(&mut self, name: &'static str) -> Written {
        if self.out.shows_skipped {
            self.show_skipped(name);
        }
        self.out.wants_mark(self.at.then(fingerprint(name.as_bytes())), Risk::Omitted).map(drop)
    }

    #[cold]
    fn show_skipped(&mut self, name: &'static str) {
        self.count += 1;
        self.out.text(name);
        self.out.bytes.extend_from_slice(SKIPPED);
    }

    /// Corrects the length, if it was unknown or a handwritten `Serialize` declared a wrong one.
    #[inline]
    fn finish(&mut self) -> Written {
        if self.count != self.declared {
            replace_head(&mut self.out.bytes, self.head.clone(), self.heads, self.count);
        }
        Ok(())
    }
}

/// Turns the array at the end of the bytes into a set.
fn sort_set(bytes: &mut Vec<u8>, head: std::ops::Range<usize>) {
    let content = bytes.split_off(head.end);
    let mut rest = &content[..];
    let mut items = Vec::from_iter(std::iter::from_fn(|| take_value(&mut rest)));
    sort_by(&mut items, Ord::cmp);
    bytes.truncate(head.start);
    bytes.push(SET);
    bytes.extend((items.len() as u32).to_be_bytes());
    bytes.extend(items.concat());
}

fn replace_head(bytes: &mut Vec<u8>, old: std::ops::Range<usize>, heads: &Heads, len: usize) {
    if old.len() == 1 && len < heads.short_max {
        bytes[old.start] = heads.short | len as u8;
    } else {
        let mut head = Vec::new();
        heads.put(&mut head, len);
        bytes.splice(old, head);
    }
}

#[cold]
fn in_variant(variant: Option<&str>, error: Error) -> Error {
    match variant {
        Some(variant) => error.named(variant),
        None => error,
    }
}

impl SerializeSeq for Parts<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.element(0, value)
    }

    #[inline]
    fn end(mut self) -> Written {
        self.finish()
    }
}

impl SerializeMap for Parts<'_, '_> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        self.count += 1;
        self.key_start = self.out.bytes.len();
        self.out.part(self.at, 1, key)?;
        // A struct with `flatten` is written as a map with keys of this type, and only some of its fields are buffered.
        let is_field = type_names::is_str(type_name::<T>());
        self.key_step = if is_field { fingerprint(&self.out.bytes[self.key_start..]) } else { 0 };
        Ok(())
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        let key = self.key_start..self.out.bytes.len();
        self.out.part(self.at, self.key_step, value).map_err(|error| error.under(Step::of_key(&self.out.bytes[key])))
    }

    #[inline]
    fn end(mut self) -> Written {
        self.finish()?;
        if self.count == 1 {
            json_numbers::escape_map(&mut self.out.bytes, self.head.start);
        }
        Ok(())
    }
}

macro_rules! tuples {
    ($($kind:ident::$method:ident),*) => {
        $(impl $kind for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                self.element(self.count as u64, value)
            }

            #[inline]
            fn end(mut self) -> Written {
                self.finish()
            }
        })*
    };
}

tuples!(
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

macro_rules! structs {
    ($($kind:ident),*) => {
        $(impl $kind for Parts<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
                self.field(name, value)
            }

            #[inline]
            fn skip_field(&mut self, name: &'static str) -> Written {
                self.skip(name)
            }

            #[inline]
            fn end(mut self) -> Written {
                self.finish()
            }
        })*
    };
}

structs!(SerializeStruct, SerializeStructVariant);
