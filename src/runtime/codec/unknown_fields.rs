//! Keeps the saved fields that the running type does not know, as an SQL update keeps the other columns.
//!
//! A service meets such fields after a rollback, and after it has removed a field. `finding` compares a saved value with what the type
//! writes for it, and `carrying` adds the missing fields to the next value that is saved. `parts` takes both encodings apart for them.
//!
//! The top-level fields are always kept. A nested field describes the value around it, so the field is kept only while that value is
//! unchanged. What a change then does depends on the field's *origin*, which is the release of the service that has written the field.
//! `stamp` records the origins in the saved value. The field of an older release is a *leftover*, and the change drops it. Any other field
//! may be needed again after a rollback, so the change is refused.
//!
//! A kept field may turn out to be another name of a written field, which serde refuses to read. `two_names` makes such a value readable.

mod carrying;
mod finding;
mod parts;
mod stamp;
#[cfg(all(test, feature = "json"))]
mod tests;
mod two_names;

use bytes::Bytes;

use self::carrying::{Carried, Versions};
pub(crate) use self::parts::Format;
use self::stamp::{Origins, Stamp};
use crate::base::ordered::OrdSet;
use crate::base::store_gate::{CAN_HAVE_STORE, store_only};
use crate::proto::store::releases::Release;

/// The most characters of a field's name in a message. The name may be the key of a map, and so any text.
const NAME_CHARS_MAX: usize = 64;

/// Deserializes a value as the running type, and serializes it again.
pub(crate) type Reread<'a> = &'a dyn Fn(&[u8]) -> Result<Bytes, String>;

/// The names of fields, for messages.
pub(crate) type Names = OrdSet<String>;

/// What the running type writes for a saved value that it has read.
pub(crate) struct Written<'a> {
    pub(crate) value: &'a Bytes,
    /// Writes the value [with the fields that it skips](super::values::write_with_skipped), if that can show anything.
    pub(crate) with_skipped: &'a dyn Fn() -> Option<Vec<u8>>,
}

/// The unknown fields of one value.
#[derive(Clone)]
pub(crate) struct UnknownFields {
    format: Format,
    /// The value as the running type writes it.
    known: Bytes,
    /// The same, with the unknown fields at the end of their maps.
    full: Bytes,
    origins: Origins,
    /// A value that was saved without a mark, as long as some of its nested fields are kept.
    unmarked: Option<Bytes>,
    /// Whether the type has read `full` as it reads `known`.
    is_verified: bool,
}

/// A value to save.
pub(crate) struct Merged {
    /// With the mark and the stamp of its format, unless it still has the nested leftovers of an unmarked value.
    pub(crate) bytes: Bytes,
    /// Its unknown fields, for the next save.
    pub(crate) unknown: Option<UnknownFields>,
    /// The leftovers that it no longer has.
    pub(crate) dropped: Names,
}

impl Merged {
    pub(crate) fn without_unknown(format: Format, value: Bytes, release: Release) -> Self {
        let bytes = stamp::add(format, value, release, &Origins::default());
        Merged { bytes, unknown: None, dropped: Names::new() }
    }
}

impl UnknownFields {
    /// Returns the fields of a saved value that its type ignores, if there are any.
    ///
    /// If the type writes what was saved, that costs a comparison. Otherwise the value is read about three times more.
    pub(crate) fn find(saved: &Saved, written: Written<'_>, reread: Reread<'_>) -> Option<Self> {
        store_only!();
        let format = saved.format;
        let known = written.value.clone();
        let full = finding::restore(format, &saved.bytes, written, reread)?;
        let origins = saved.stamp.origins(format, Versions { full: &full, known: &known });
        let unmarked = (!saved.is_marked).then(|| saved.bytes.clone());
        Some(UnknownFields { format, known, full, origins, unmarked, is_verified: false })
    }

    /// Returns the fields with data that no newer release has written.
    pub(crate) fn unexplained(&self, release: Release) -> Names {
        let keys = self.origins.keys().filter(|key| self.origins.of(key) <= release.number);
        self.names(&Vec::from_iter(keys))
    }

    /// Adds the unknown fields to a new value of the type, which this release saves.
    ///
    /// # Errors
    /// Returns the names of the fields whose data the new value has no certain place for, apart from leftovers.
    pub(crate) fn carry_over(&self, new: &Bytes, release: Release, reread: Reread<'_>) -> Result<Merged, Names> {
        store_only!();
        let format = self.format;
        let mut old = Versions { full: &self.full, known: &self.known };
        let mut lost = Vec::new();
        // A value with such leftovers stays unmarked, so that they block nothing after a rollback to 0.2.0. A newer field in that value
        // would have no protection, so the leftovers go then.
        let top_level;
        if self.unmarked.as_ref().is_some_and(|saved| format.has_other_keys(new, saved)) {
            lost = carrying::nested_keys(format, old);
            top_level = carrying::without_nested(format, old);
            old.full = &top_level;
        }

        let Carried { mut full, lost: changed } = carrying::carry(format, old, new, reread);
        lost.extend(changed);
        // With other top-level fields, the value may be another variant of an enum, which gives some kept fields a meaning.
        let is_verified = self.is_verified && format.has_same_top_level(new, &self.known);
        let is_ignored = |value: &[u8]| finding::reads_like(format, value, new, new, reread);
        let unverified = full.take_if(|full| !is_verified && !is_ignored(full));
        if let Some(unverified) = &unverified {
            let ignored = carrying::without_read(format, Versions { full: unverified, known: new }, &is_ignored);
            full = ignored.full;
            lost.extend(ignored.lost);
        }

        let (dropped, blocking): (Vec<_>, Vec<_>) = lost.iter().partition(|key| release.is_after(self.origins.of(key)));
        if !blocking.is_empty() {
            return Err(self.names(&blocking));
        }
        let merged = match full {
            Some(full) => self.merged(full, new, release),
            None => Merged::without_unknown(format, new.clone(), release),
        };
        Ok(Merged { dropped: self.names(&dropped), ..merged })
    }

    /// Returns what to save for a value that still has some of these fields.
    fn merged(&self, full: Bytes, known: &Bytes, release: Release) -> Merged {
        let format = self.format;
        let versions = Versions { full: &full, known };
        let origins = self.origins.remaining_in(format, versions);
        let unmarked = self.unmarked.clone().filter(|_| !carrying::nested_keys(format, versions).is_empty());
        let bytes = if unmarked.is_some() { full.clone() } else { stamp::add(format, full.clone(), release, &origins) };
        let unknown = UnknownFields { format, known: known.clone(), full, origins, unmarked, is_verified: true };
        Merged { bytes, unknown: Some(unknown), dropped: Names::new() }
    }

    fn names(&self, keys: &[&[u8]]) -> Names {
        let keys = OrdSet::from_iter(keys.iter().copied());
        keys.iter().map(|key| self.format.name(key).chars().take(NAME_CHARS_MAX).collect()).collect()
    }
}

/// A value from the store.
pub(crate) struct Saved {
    format: Format,
    /// Without its mark and its stamp.
    pub(crate) bytes: Bytes,
    /// Whether a release of haulout that protects unknown fields has saved it.
    is_marked: bool,
    stamp: Stamp,
}

impl Saved {
    pub(crate) fn new(format: Format, stored: &Bytes) -> Self {
        let (value, stamp) = stamp::split(format, stored);
        match format.without_mark(&value) {
            Some(bytes) => Saved { format, bytes, is_marked: true, stamp },
            None => Saved { format, bytes: value, is_marked: false, stamp },
        }
    }

    /// Deserializes the value. If that fails because the value has a field under two names, this becomes the value with one name.
    ///
    /// # Errors
    /// Returns the error of `read` for the value as it was saved.
    pub(crate) fn read<T>(&mut self, read: impl Fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
        read(&self.bytes).or_else(|error| {
            let merged = two_names::merge(self.format, &self.bytes, &error, &|value| read(value).map(drop));
            self.bytes = merged.ok_or(error)?;
            read(&self.bytes)
        })
    }
}

/// Deserializes a stored value, even if it has a field under two names.
pub(crate) fn read<T>(format: Format, stored: &[u8], read: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
    match read(stored) {
        Err(error) if CAN_HAVE_STORE => {
            let merged = two_names::merge(format, stored, &error, &|value| read(value).map(drop));
            read(&merged.ok_or(error)?)
        }
        result => result,
    }
}
