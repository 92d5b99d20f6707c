//! Records in a saved value which releases of the service have written its fields.
//!
//! The *stamp* has the number of the release that has saved the value, which is the origin of all fields that the release knows. The stamp
//! also lists the fields that the release has only kept, each with its own origin. One number would not do: while two releases take turns
//! with an actor, its state has a leftover of the older release beside a new field of the newer release.
//!
//! Readers of haulout 0.2.0 and the user's SQL must not notice the stamp. So it follows the value: as bytes that no reader of MessagePack
//! gets to, or as white space after JSON.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::carrying::Versions;
use super::parts::{Format, hash};
use crate::base::ordered::OrdMap;
use crate::proto::store::releases::Release;
use crate::proto::store::state_mark;

/// The most kept fields that a stamp lists by name. They may be the keys of a large map.
const LISTED_MAX: usize = 64;
/// The white space for the bits 0 and 1. A line break would show in the output of SQL tools.
const BITS: [u8; 2] = *b" \t";

/// The stamp of a saved value. The default is for a value without a stamp, which is older than every release.
#[derive(Default)]
pub(super) struct Stamp {
    /// The origin of the fields that are not listed.
    writer: u32,
    listed: Vec<ListedField>,
    /// All further kept fields as one, with the newest of their origins and without a name.
    rest: Option<ListedField>,
}

#[derive(Serialize, Deserialize)]
struct ListedField {
    name: [u8; 4],
    places: [u8; 4],
    origin: u32,
}

/// The unknown fields of a value that hold data, by their keys.
#[derive(Clone, Default)]
pub(super) struct Origins(Option<Arc<OrdMap<Box<[u8]>, Field>>>);

/// All unknown fields of a value that have one name.
#[derive(Default)]
struct Field {
    origin: u32,
    /// The sum of the hashes of their paths.
    places: u64,
}

fn short(hash: u64) -> [u8; 4] {
    (hash as u32).to_le_bytes()
}

/// Returns the unknown fields of a value that hold data, without their origins.
fn fields_of(format: Format, value: Versions<'_>) -> OrdMap<Box<[u8]>, Field> {
    let mut fields = OrdMap::<&[u8], Field>::new();
    value.body().visit_unknown(format, &mut |unknown| {
        if format.is_data(unknown.entry.value) {
            let field = fields.entry(unknown.entry.key).or_default();
            field.places = field.places.wrapping_add(unknown.path);
        }
    });
    fields.into_iter().map(|(key, field)| (key.into(), field)).collect()
}

fn sum_of_places<'a>(fields: impl Iterator<Item = &'a Field>) -> [u8; 4] {
    short(fields.fold(0, |sum, field| sum.wrapping_add(field.places)))
}

impl Origins {
    /// Returns the origins of those fields that a changed value still has.
    pub(super) fn remaining_in(&self, format: Format, value: Versions<'_>) -> Self {
        let mut fields = fields_of(format, value);
        for (key, field) in fields.iter_mut() {
            field.origin = self.of(key);
        }
        Origins(Some(Arc::new(fields)))
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &Field)> {
        self.0.iter().flat_map(|fields| fields.iter()).map(|(key, field)| (&**key, field))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the origin of a field. A field without data counts as a leftover, because nothing is lost with it.
    pub(super) fn of(&self, key: &[u8]) -> u32 {
        let field = self.0.as_ref().and_then(|fields| fields.get(key));
        field.map_or(Release::UNSTAMPED, |field| field.origin)
    }
}

impl Stamp {
    /// Returns the origins of the fields that a reader of the stamped value does not know.
    pub(super) fn origins(&self, format: Format, value: Versions<'_>) -> Origins {
        let mut fields = fields_of(format, value);
        let mut unlisted = Vec::new();
        for (key, field) in fields.iter_mut() {
            let name = short(hash(0, key));
            match self.listed.iter().find(|listed| listed.name == name) {
                Some(listed) => field.origin = self.origin_of(listed, short(field.places)),
                None => unlisted.push(field),
            }
        }
        let places = sum_of_places(unlisted.iter().map(|field| &**field));
        let origin = self.rest.as_ref().map_or(self.writer, |rest| self.origin_of(rest, places));
        for field in unlisted {
            field.origin = origin;
        }
        Origins(Some(Arc::new(fields)))
    }

    /// If the reader finds a field at other places than the writer has kept it, the writer may have known it there. A field that looks
    /// newer than it is may block a change, but is never lost.
    fn origin_of(&self, listed: &ListedField, places: [u8; 4]) -> u32 {
        if listed.places == places { listed.origin } else { listed.origin.max(self.writer) }
    }

    fn new(release: Release, kept: &Origins) -> Self {
        let fields = Vec::from_iter(kept.iter().filter(|(_, field)| field.origin != release.number));
        let (named, further) = fields.split_at(fields.len().min(LISTED_MAX));
        let mut listed = Vec::new();
        for (key, field) in named {
            listed.push(ListedField { name: short(hash(0, key)), places: short(field.places), origin: field.origin });
        }
        let further = further.iter().map(|(_, field)| *field);
        let newest = further.clone().map(|field| field.origin).max();
        let rest = newest.map(|origin| ListedField { name: [0; 4], places: sum_of_places(further), origin });
        Stamp { writer: release.number, listed, rest }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = postcard::to_vec(&self.writer).unwrap_or_default();
        for field in self.listed.iter().chain(&self.rest) {
            bytes.extend(postcard::to_vec(field).unwrap_or_default());
        }
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (writer, mut unread) = postcard::take_from_bytes(bytes).ok()?;
        let mut stamp = Stamp { writer, ..Stamp::default() };
        while !unread.is_empty() && stamp.rest.is_none() {
            let (field, after) = postcard::take_from_bytes(unread).ok()?;
            if stamp.listed.len() < LISTED_MAX {
                stamp.listed.push(field);
            } else {
                stamp.rest = Some(field);
            }
            unread = after;
        }
        Some(stamp)
    }
}

/// Returns a value with its mark, and with a stamp unless no reader could learn anything from that.
pub(super) fn add(format: Format, value: Bytes, release: Release, kept: &Origins) -> Bytes {
    let stamp = Stamp::new(release, kept);
    // The origin of a top-level field only decides whether the status names the field, which it always does without a version.
    let has_origins = release.has_version || !stamp.listed.is_empty();
    let is_needed = has_origins && format.is_map(&value) || format.has_nested_map(&value);
    match format {
        Format::MessagePack if is_needed => state_mark::add_stamp(&state_mark::add(value), &stamp.to_bytes()),
        Format::MessagePack => state_mark::add(value),
        Format::Json if !is_needed => value,
        Format::Json => {
            let mut text = Vec::from(value);
            for byte in stamp.to_bytes() {
                text.extend((0..8).rev().map(|bit| BITS[usize::from(byte >> bit & 1)]));
            }
            // This is the mark.
            text.push(b' ');
            text.into()
        }
    }
}

/// Reverses [`add`], but leaves the mark.
pub(super) fn split(format: Format, stored: &Bytes) -> (Bytes, Stamp) {
    match format {
        Format::MessagePack => {
            let (value, stamp) = state_mark::split_stamp(stored);
            (stored.slice_ref(value), stamp.and_then(Stamp::from_bytes).unwrap_or_default())
        }
        Format::Json => {
            let value = stored.trim_ascii_end();
            let Some(bits @ [_, ..]) = stored[value.len()..].strip_suffix(b" ") else {
                return (stored.clone(), Stamp::default());
            };
            let marked = Bytes::from([value, b" "].concat());
            (marked, bytes_of(bits).and_then(|bytes| Stamp::from_bytes(&bytes)).unwrap_or_default())
        }
    }
}

/// Returns `None` for other white space, which an edited row may have.
fn bytes_of(white_space: &[u8]) -> Option<Vec<u8>> {
    let (groups, []) = white_space.as_chunks::<8>() else { return None };
    let mut bytes = Vec::new();
    for group in groups {
        let mut byte = 0;
        for character in group {
            let bit = BITS.iter().position(|bit| bit == character)?;
            byte = byte << 1 | bit as u8;
        }
        bytes.push(byte);
    }
    Some(bytes)
}
