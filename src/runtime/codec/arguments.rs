//! Encodes and decodes the arguments of typed children, in two forms: plain (postcard) and named (with field names).
//!
//! `src/spec/argument_forms.rs` defines how both are joined into one byte string.

mod check;
mod digest;
mod named;
mod plain;
mod sorted;
mod tail;
#[cfg(test)]
mod tests;
pub(crate) mod versions;

use std::cell::Cell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::digest::{Digested, digest};
use self::named::Named;
use super::{depth, stack, values};
use crate::error::SpecError;
use crate::runtime::sync::panic_text;
use crate::spec::argument_forms::plain_hash;
use crate::spec::{ARGS_BYTES_MAX, ChildId, ChildSpec, Forms, Spec};

/// The arguments of a kind of child.
pub(crate) trait Arguments: Serialize + DeserializeOwned + 'static {
    const KIND: &'static str;
}

/// Returns the spec of a child with these arguments.
pub(crate) fn write<I, C>(id: I, child: &C) -> Result<ChildSpec, SpecError>
where
    I: TryInto<ChildId>,
    SpecError: From<I::Error>,
    C: Arguments,
{
    let spec = write_forms(id, child)?;
    Ok(ChildSpec { convert: Some(convert::<C>), ..spec })
}

/// Returns a spec whose arguments are those of `other`, as this type reads and writes them.
fn convert<C: Arguments>(other: &ChildSpec) -> Option<ChildSpec> {
    let child = read::<C>(other.spec()).ok()?;
    write_forms(other.id(), &child).ok()
}

fn write_forms<I, C>(id: I, child: &C) -> Result<ChildSpec, SpecError>
where
    I: TryInto<ChildId>,
    SpecError: From<I::Error>,
    C: Arguments,
{
    let encoded = values::with_room_for(child, |is_deep| encode(child, is_deep)).map_err(named::unwritable::<C>)?;
    let Some(Encoded { plain, named, is_hashed }) = encoded else { return ChildSpec::raw(id, C::KIND, Bytes::new()) };

    let (plain, Named { bytes: mut named, order, .. }) = match (plain, named) {
        // A type that normalises does so in both forms. So postcard was misread, and a set had another order the second time.
        (Some((_, Fidelity::Tidied)), Ok(named)) if named.fidelity == Fidelity::Same => (Vec::new(), named),
        (plain, Ok(named)) => (plain.map(|(plain, _)| plain).unwrap_or_default(), named),
        (Some((plain, _)), Err(_)) => return check::add::<C>(ChildSpec::raw(id, C::KIND, plain)?, None),
        (None, Err(error)) => return Err(error),
    };

    let order = if order.is_empty() { None } else { Some(&order[..]) };
    let both = Forms { plain: Some(&plain), named: Some(&named), order };
    if plain.is_empty() {
        return ChildSpec::raw(id, C::KIND, both.joined());
    }
    let spec = ChildSpec::raw(id, C::KIND, Bytes::copy_from_slice(&plain))?;
    let with_names = |spec: ChildSpec, forms: Forms<'_>| {
        let names = Bytes::copy_from_slice(&forms.joined()[plain.len()..]);
        Ok(ChildSpec { spec: Spec { names, ..spec.spec }, ..spec })
    };
    if both.joined_len() <= ARGS_BYTES_MAX {
        return with_names(spec, both);
    }
    // The plain form preserves the order of maps too.
    let unordered = Forms { order: None, ..both };
    if unordered.joined_len() <= ARGS_BYTES_MAX && !both.is_extended() {
        return with_names(spec, unordered);
    }

    // Only one form can be stored. The hash of a plain form with a random order would make equal arguments differ.
    if !is_hashed {
        named.extend(plain_hash(&plain));
    }
    let only_named = Forms { plain: None, named: Some(&named), order };
    if only_named.joined_len() <= ARGS_BYTES_MAX && plain.len() < ARGS_BYTES_MAX {
        return with_names(spec, Forms { plain: Some(&plain), ..only_named });
    }
    check::add::<C>(spec, Some(&named))
}

/// Arguments in each form that survives the round trip.
struct Encoded {
    plain: Option<(Vec<u8>, Fidelity)>,
    named: Result<Named, SpecError>,
    /// Whether the plain form differs from process to process.
    is_hashed: bool,
}

/// Returns `None` for arguments that take no bytes.
fn encode<C: Arguments>(child: &C, is_deep: bool) -> Option<Encoded> {
    let digested = digest(child);
    let plain = write_plain(child, digested, is_deep);
    if plain.as_ref().is_some_and(|(plain, _)| plain.is_empty()) {
        return None;
    }
    let is_hashed = digested.is_some_and(Digested::is_hashed);
    Some(Encoded { plain, named: named::write(child, digested), is_hashed })
}

/// Enough for most arguments in one form, so that the buffer need not grow.
const USUAL_BYTES: usize = 128;

/// The result of a round trip.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fidelity {
    Same,
    /// The type normalises what it decodes, for example by trimming a string. The decoded value then encodes to different bytes, and
    /// survives a second round trip. In contrast, if a field was omitted and the following ones were read in its place, the same bytes are
    /// written again or decoding fails.
    Tidied,
}

/// Encodes the arguments in postcard, if they survive the round trip. This form is short, and is what a closure receives. It has neither
/// names nor types, so the decoded value has to be compared.
fn write_plain<C: Arguments>(child: &C, digested: Option<Digested>, is_deep: bool) -> Option<(Vec<u8>, Fidelity)> {
    let write = |child: &C| postcard::serialize_with_flavor(child, Vec::with_capacity(USUAL_BYTES)).ok();
    let written = write(child)?;
    let back = read_plain::<C>(&written, is_deep).ok()?;
    let back_digested = digest(&back);
    if Digested::is_same(digested, back_digested) {
        return Some((written, Fidelity::Same));
    }

    let again = write(&back)?;
    if again == written {
        return None;
    }
    let again_digested = digest(&read_plain::<C>(&again, is_deep).ok()?);
    Digested::is_same(back_digested, again_digested).then_some((written, Fidelity::Tidied))
}

fn read_plain<C: Arguments>(bytes: &[u8], is_deep: bool) -> Result<C, String> {
    guarded::<C, _>(|| plain::read(bytes, is_deep, &Cell::new(false)))
}

/// Decodes a plain form, also if fields were appended to its type since it was written.
fn read_grown<C: Arguments>(bytes: &[u8]) -> Result<C, String> {
    let is_deep = depth::may_be_deep_postcard(bytes);
    let has_ended_early = Cell::new(false);
    let whole = guarded::<C, _>(|| plain::read(bytes, is_deep, &has_ended_early));
    if whole.is_ok() && !has_ended_early.get() {
        return whole;
    }

    // If `whole` is a value, its type has replaced a part that ended early with a default. A reading without any error has lost less.
    let has_failed = Cell::new(false);
    let grown = guarded::<C, _>(|| tail::read(bytes, is_deep, &has_failed));
    let is_better = grown.is_ok() && (whole.is_err() || !has_failed.get());
    if is_better { grown } else { whole }
}

/// Treats a panic in the user's `Deserialize` as an error.
fn guarded<C: Arguments, E: Display>(read: impl FnOnce() -> Result<C, E>) -> Result<C, String> {
    let failed = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(child)) => return Ok(child),
        Ok(Err(error)) => format!("do not decode: {error}"),
        Err(panic) => format!("can't be decoded, because decoding panicked: {}", panic_text(&*panic)),
    };
    Err(format!("arguments of kind {:?} {failed}", C::KIND))
}

/// Decodes arguments, which another version of the service may have written. Uses the named form if there is one.
pub(crate) fn read<C: Arguments>(spec: &Spec) -> Result<C, String> {
    let forms = spec.forms();
    let read = match (forms.named, forms.plain) {
        (Some(named), _) => named::read(named, forms.order).map(|child| in_plain_order(forms, &child).unwrap_or(child)),
        (None, plain) => read_grown(plain.unwrap_or_default()).and_then(|child| check::verify(spec, child)),
    };
    read.map_err(|error| format!("{error}; give new fields #[serde(default)], or replace the child with or_update"))
}

/// Returns the same child with its maps in the order of the plain form. Arguments that are stored without a separate order have their order
/// only there, and that form decodes as long as the type has not changed.
fn in_plain_order<C: Arguments>(forms: Forms<'_>, sorted: &C) -> Option<C> {
    if forms.order.is_some() {
        return None;
    }
    let plain = forms.plain?;
    let is_deep = depth::is_deep(forms.named?);
    let read = || {
        if stack::with_room(is_deep, || digest(sorted))?.order == 0 {
            return None;
        }
        read_plain(plain, is_deep).ok().filter(|child| named::is_of(forms, child))
    };
    catch_unwind(AssertUnwindSafe(read)).ok().flatten()
}
