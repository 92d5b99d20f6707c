//! Encodes and decodes the values of users: requests, replies, state, and the named form of arguments.
//!
//! The format is MessagePack with field names, [extended by marks](crate::base::message_pack) at the few places where a value would
//! otherwise change:
//!
//! - MessagePack has one nil, for `None`, `Some(None)` and `Some(())`.
//! - serde buffers the content of `tag`, `untagged` and `flatten`, and reads the buffer as human-readable. Types such as `IpAddr` then
//!   expect a different form than they wrote.
//!
//! A serializer can't see how a place will be read. So the first value of a type that reaches such a [`Place`] is read back, which also
//! detects values that can't be encoded at all. The result is cached, and later values are written in one pass.

mod cache;
mod reader;
#[cfg(test)]
pub(crate) mod samples;
mod scalar;
#[cfg(test)]
mod tests;
mod writer;

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::reader::Report;
use self::writer::{Decide, Place, Risk};
pub(crate) use self::writer::{SKIPPED, write_with_skipped};
use super::budget::{Budget, Purpose};
use super::guard::guard;
use super::{depth, json_numbers, stack};
use crate::base::message_pack::{EXTENDED, to_plain};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::runtime::sync::panic_text;

/// Encodes a value. The error names the field that can't be written, or could not be read.
pub(crate) fn write<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    write_cached(&|decide| writer::write(value, decide), Check::of::<T>(), false)
}

/// Like [`write()`] without the cache, and with sorted sets: the bytes depend only on the value, which is read back every time.
pub(crate) fn write_uncached<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    let write: Write<'_> = &|decide| writer::write_sorted(value, decide);
    write_with(write, &choose_marks(write, Check::of::<T>())?)
}

/// Encodes a state, whose type need not implement `Deserialize`. Without a `check`, every place that may need a mark gets one.
pub(crate) fn write_for<T: Serialize + ?Sized>(value: &T, check: Option<Check>) -> Result<Vec<u8>, String> {
    let write: Write<'_> = &|decide| writer::write_state(value, decide);
    match check {
        Some(check) => {
            let is_new = cache::get(check.id(), Place::ROOT).is_none();
            write_cached(write, check, is_new)
        }
        None => write_with(write, &Marks::new()),
    }
}

/// Like [`write_for`] without a check, but omits all human-readable forms.
///
/// A node writes its own replies with this, so that a service links no code to read them. They must not use `tag`, `untagged` or `flatten`.
pub(crate) fn write_compact<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, String> {
    writer::write_state(value, &mut |place| Ok(place.risk == Risk::Nil))
}

/// Decodes a value, which another version of the service may have written. The error names the field.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    json_numbers::read(bytes, read_unconverted)
}

fn read_unconverted<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    if bytes.starts_with(&EXTENDED) || depth::is_deep(bytes) {
        return read_own(bytes);
    }
    // Our own reader takes three times as long as rmp-serde for most values. But rmp-serde doesn't say where it has failed.
    let budget = Budget::in_place(Purpose::Reading);
    let result = T::deserialize(guard(&mut rmp_serde::Deserializer::from_read_ref(bytes), &budget));
    if budget.is_exceeded() {
        return reader::read(bytes);
    }
    result.map_err(|error| reader::read::<T>(bytes).err().unwrap_or(error.to_string()))
}

/// Calls a function that passes a value to serializers without a budget, on a stack that has room for that. Its argument is whether the
/// value is deep. Fails if the value is too deep for any stack.
pub(super) fn with_room_for<T: Serialize + ?Sized, R>(value: &T, mut work: impl FnMut(bool) -> R) -> Result<R, String> {
    let is_deep = writer::is_deep(value)?;
    Ok(stack::with_room(is_deep, || work(is_deep)))
}

/// Like [`read`], but slower and with half the machine code. Every service links the readers of the requests that a node answers itself.
pub(crate) fn read_own<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    reader::read(bytes.trim_prefix(&EXTENDED))
}

/// Whether each place gets its mark.
type Marks = OrdMap<Place, bool>;

/// Writes one value, with the marks that its argument selects. It hides the type, so that its callers are compiled only once.
type Write<'a> = &'a dyn Fn(Decide<'_>) -> Result<Vec<u8>, String>;

fn write_cached(write: Write<'_>, check: Check, mut is_new: bool) -> Result<Vec<u8>, String> {
    let bytes = write(&mut |place| {
        // Reading takes more stack than writing, so each value of that depth has to show that it can be read.
        let known = if place == Place::DEEP { None } else { cache::get(check.id(), place) };
        is_new |= known.is_none();
        Ok(known == Some(true))
    })?;
    if !is_new {
        return Ok(bytes);
    }

    let marks = choose_marks(write, check)?;
    cache::insert(check.id(), Place::ROOT, false);
    for (place, is_marked) in &marks {
        cache::insert(check.id(), *place, *is_marked);
    }
    write_with(write, &marks)
}

fn write_with(write: Write<'_>, marks: &Marks) -> Result<Vec<u8>, String> {
    let by_default = |place: Place| matches!(place.risk, Risk::Nil | Risk::Form);
    write(&mut |place| Ok(marks.get(&place).copied().unwrap_or(by_default(place))))
}

/// Reads bytes back as one type.
#[derive(Clone, Copy)]
pub(crate) struct Check {
    read: fn(&[u8]) -> ReadBack,
    /// Whether the type can be serialized again, so that [`ReadBack::places`] shows what was lost.
    finds_places: bool,
}

struct ReadBack {
    /// The places of the value that was read.
    places: Result<OrdSet<Place>, String>,
    report: Report,
}

impl Check {
    fn of<T: Serialize + DeserializeOwned>() -> Self {
        let read = |bytes: &[u8]| {
            read_back(bytes, &|bytes| {
                let (value, report) = reader::read_with_report::<T>(bytes);
                let places = value.and_then(|value| places_of(&|decide| writer::write(&value, decide)));
                ReadBack { places, report }
            })
        };
        Check { read, finds_places: true }
    }

    /// Returns the check for a type that is only known to implement `Deserialize`.
    pub(crate) fn of_reader<T: DeserializeOwned>() -> Self {
        let read = |bytes: &[u8]| {
            read_back(bytes, &|bytes| {
                let (value, report) = reader::read_with_report::<T>(bytes);
                ReadBack { places: value.map(|_| OrdSet::new()), report }
            })
        };
        Check { read, finds_places: false }
    }

    /// Identifies the type in the cache. Two types share an address only if they are read by the same code.
    fn id(self) -> u64 {
        self.read as usize as u64
    }
}

fn read_back(bytes: &[u8], read: &dyn Fn(&[u8]) -> ReadBack) -> ReadBack {
    let read = catch_unwind(AssertUnwindSafe(|| read(bytes.trim_prefix(&EXTENDED))));
    read.unwrap_or_else(|panic| ReadBack {
        places: Err(format!("reading it panicked: {}", panic_text(&*panic))),
        report: Report::default(),
    })
}

fn places_of(write: Write<'_>) -> Result<OrdSet<Place>, String> {
    trial(write, &|_| true).map(|(_, places)| places)
}

/// Writes a value with all marks, except for a `Some` where `marks_some` says no. Also returns its places.
fn trial(write: Write<'_>, marks_some: &dyn Fn(Place) -> bool) -> Result<(Vec<u8>, OrdSet<Place>), String> {
    let mut places = OrdSet::new();
    let bytes = write(&mut |place| {
        places.insert(place);
        Ok(place.risk != Risk::Nil || marks_some(place))
    })?;
    Ok((bytes, places))
}

/// Finds the marks that a value needs by reading it back.
fn choose_marks(write: Write<'_>, check: Check) -> Result<Marks, String> {
    // A `Some` is tried without its mark first: a field with `deserialize_with` may turn a plain nil into `Some(None)` by itself.
    let (bytes, places) = trial(write, &|_| false)?;
    let mut back = (check.read)(&bytes);
    let is_lost = |back: &ReadBack, place: &Place| !back.places.as_ref().is_ok_and(|back| back.contains(place));
    let somes: OrdSet<Place> =
        places.iter().copied().filter(|place| place.risk == Risk::Nil && is_lost(&back, place)).collect();
    if !somes.is_empty() {
        let (marked, _) = trial(write, &|place| somes.contains(&place))?;
        back = (check.read)(&marked);
    }

    let lost = |risk: Risk| places.iter().find(|place| place.risk == risk && is_lost(&back, place));
    if let Some(field) = &back.report.buffered_wide
        && lost(Risk::Wide).is_some()
    {
        let reason = "serde can't read an i128 or u128 under `tag`, `untagged` or `flatten`: write it as a string";
        return Err(in_field(field, reason));
    }
    if let Err(why) = &back.places {
        return Err(why.clone());
    }
    if check.finds_places
        && let Some(lost) = lost(Risk::Nil)
    {
        // The writer names the field in which it fails.
        write(&mut |place| if place == *lost { Err("its type does not read this `Some` back") } else { Ok(true) })?;
    }

    let is_marked = |place: &Place| match place.risk {
        Risk::Nil => somes.contains(place),
        Risk::Form => back.report.took_readable,
        Risk::Wide | Risk::Omitted => false,
    };
    Ok(places.iter().map(|place| (*place, is_marked(place))).collect())
}

/// One step from a value to a part of it, for error messages.
#[derive(Debug)]
enum Step {
    Name(String),
    Index(usize),
}

impl Step {
    /// Returns the step to the value of an encoded map key.
    fn of_key(key: &[u8]) -> Self {
        /// Keys are user data, and may have any length.
        const CHARS_MAX: usize = 64;
        let key = to_plain([&EXTENDED, key].concat().into());
        let name = rmp_serde::from_slice::<&str>(&key).map(|name| name.chars().take(CHARS_MAX).collect());
        let number = || rmp_serde::from_slice::<i128>(&key).map(|number| number.to_string());
        Step::Name(name.or_else(|_| number()).unwrap_or_else(|_| "?".into()))
    }
}

/// The most steps that an error names.
const STEPS_MAX: usize = 16;

/// Formats a path such as `steps[2].timeout`. A long one is truncated at the front.
fn field_name(steps: &[Step]) -> String {
    let mut name = String::from(if steps.len() > STEPS_MAX { ".." } else { "" });
    for step in &steps[steps.len().saturating_sub(STEPS_MAX)..] {
        match step {
            Step::Name(step) if name.is_empty() => name += step,
            Step::Name(step) => name += &format!(".{step}"),
            Step::Index(index) => name += &format!("[{index}]"),
        }
    }
    name
}

fn in_field(field: &str, reason: impl Display) -> String {
    if field.is_empty() { reason.to_string() } else { format!("field `{field}`: {reason}") }
}
