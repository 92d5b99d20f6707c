//! The named form of arguments. Its maps and sets are sorted, so that their order does not make two specs differ. If the order is part of the value,
//! it is stored separately.

use std::any::type_name;

use super::digest::{Digested, digest};
use super::sorted::{Sorted, restored, sorted};
use super::{Arguments, Fidelity, guarded};
use crate::base::message_pack::EXTENDED;
use crate::error::SpecError;
use crate::runtime::codec::values;
use crate::spec::Forms;

/// Encoded arguments, and the result of decoding them.
struct Written<C> {
    bytes: Vec<u8>,
    /// The order of their maps; empty if it is not needed.
    order: Vec<u8>,
    back: Result<C, String>,
    /// The digest of `back`.
    digested: Option<Digested>,
}

/// Encoded arguments that survive the round trip.
pub(super) struct Named {
    pub(super) bytes: Vec<u8>,
    pub(super) order: Vec<u8>,
    pub(super) fidelity: Fidelity,
}

type Write<C> = fn(&C, Option<Digested>) -> Result<Written<C>, SpecError>;

/// Encodes arguments as plain MessagePack, or in the extended encoding if that preserves more of the value.
pub(super) fn write<C: Arguments>(child: &C, digested: Option<Digested>) -> Result<Named, SpecError> {
    let plain = write_plain(child, digested).map_err(|error| {
        // The other writer names the field.
        values::write_for(child, None).err().map_or(error, unwritable::<C>)
    })?;
    let (written, write): (_, Write<C>) = if digested.is_some_and(|digested| digested.has_hash_set) {
        // Only the writer of the extended form sorts sets.
        (write_extended(child, digested)?, write_extended)
    } else if Digested::is_same(plain.digested, digested) {
        (plain, write_plain)
    } else {
        match write_extended(child, digested)? {
            extended if Digested::is_same(extended.digested, plain.digested) => (plain, write_plain),
            extended => (extended, write_extended),
        }
    };

    let back = written.back.as_ref().map_err(|reason| not_read_back::<C>(reason.clone()))?;
    let fidelity = if Digested::is_same(written.digested, digested) {
        Fidelity::Same
    } else if write(back, written.digested)
        .is_ok_and(|again| again.bytes != written.bytes && Digested::is_same(again.digested, written.digested))
    {
        Fidelity::Tidied
    } else {
        return Err(not_read_back::<C>("the decoded value differs from the original".into()));
    };
    Ok(Named { bytes: written.bytes, order: written.order, fidelity })
}

/// Returns the arguments as plain MessagePack, with sorted maps.
fn plain_bytes<C: Arguments>(child: &C, digested: Option<Digested>) -> Result<Sorted, SpecError> {
    let mut bytes = Vec::with_capacity(super::USUAL_BYTES);
    rmp_serde::encode::write_named(&mut bytes, child).map_err(|error| unwritable::<C>(error.to_string()))?;
    if digested.is_some_and(|digested| digested.has_map) {
        // A `Serialize` that declares a wrong length writes malformed bytes, which then fail the round trip.
        return Ok(sorted(&bytes).unwrap_or(Sorted { bytes, order: Vec::new() }));
    }
    Ok(Sorted { bytes, order: Vec::new() })
}

fn write_plain<C: Arguments>(child: &C, digested: Option<Digested>) -> Result<Written<C>, SpecError> {
    let Sorted { bytes, mut order } = plain_bytes(child, digested)?;
    let back = read::<C>(&bytes, None);
    let read_digested = back.as_ref().ok().and_then(digest);
    if read_digested.map(|read| read.order) == digested.map(|digested| digested.order) {
        order.clear();
    }
    Ok(Written { bytes, order, back, digested: read_digested })
}

fn write_extended<C: Arguments>(child: &C, digested: Option<Digested>) -> Result<Written<C>, SpecError> {
    let exact = values::write_uncached(child).map_err(not_read_back::<C>)?;
    let value = exact.trim_prefix(&EXTENDED);
    let Sorted { bytes, mut order } = sorted(value).ok_or_else(|| unwritable::<C>("it is nested too deeply".into()))?;
    // Even the order of fields may count: serde buffers the content of an adjacently tagged enum if it precedes the tag.
    if bytes == value {
        order.clear();
    }

    let is_hashed = digested.is_some_and(Digested::is_hashed);
    let bytes = [&EXTENDED[..], &bytes, &[u8::from(is_hashed)]].concat();
    let needed_order = if order.is_empty() { None } else { Some(&order[..]) };
    let back = read::<C>(&bytes, needed_order);
    Ok(Written { digested: back.as_ref().ok().and_then(digest), bytes, order, back })
}

pub(super) fn unwritable<C>(reason: String) -> SpecError {
    SpecError::Serialize(format!("{reason} (type {})", type_name::<C>()))
}

fn not_read_back<C>(reason: String) -> SpecError {
    SpecError::NotReadBack { type_name: type_name::<C>(), reason }
}

/// Decodes the named form, with its maps in the given order.
pub(super) fn read<C: Arguments>(named: &[u8], order: Option<&[u8]>) -> Result<C, String> {
    guarded::<C, _>(|| {
        let Some(order) = order else { return values::read(named) };
        let prefix_len = if named.starts_with(&EXTENDED) { EXTENDED.len() } else { 0 };
        let (prefix, value) = named.split_at(prefix_len);
        let value = restored(value, order).ok_or("the order of their maps is malformed")?;
        values::read(&[prefix, &value].concat())
    })
}

/// Whether `child` encodes to the named form in `forms`, apart from the order of maps.
pub(super) fn is_of<C: Arguments>(forms: Forms<'_>, child: &C) -> bool {
    let is_equal = |_| plain_bytes(child, digest(child)).is_ok_and(|written| Some(&written.bytes[..]) == forms.named);
    values::with_room_for(child, is_equal) == Ok(true)
}
