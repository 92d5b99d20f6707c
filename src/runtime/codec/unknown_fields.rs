//! Keeps the saved fields that the running type does not know, as an SQL update keeps the other columns.
//!
//! After a rollback, a service reads what a newer version has saved. `finding` compares such a value with what the type writes for it, and
//! `carrying` adds the missing fields to the next value that is saved. `parts` takes both encodings apart for them.
//!
//! The top-level fields are always kept. A nested field describes the value around it, so the field is kept only while that value is
//! unchanged. Otherwise the change is refused. A value that 0.1.9 or earlier has saved is the exception, because its unknown fields are
//! most probably leftovers of an older version of the service. There the change drops the field.

mod carrying;
mod finding;
mod parts;
#[cfg(all(test, feature = "json"))]
mod tests;

use bytes::Bytes;

use self::carrying::{Carried, Versions};
pub(crate) use self::parts::Format;
use crate::base::ordered::OrdSet;
use crate::base::store_gate::store_only;

/// The most characters of a field's name in a message. The name may be the key of a map, and so any text.
const NAME_CHARS_MAX: usize = 64;

/// Deserializes a value as the running type, and serializes it again. Returns `None` if either fails.
pub(crate) type Reread<'a> = &'a dyn Fn(&[u8]) -> Option<Bytes>;

/// The names of fields, for messages.
pub(crate) type Names = OrdSet<String>;

/// The unknown fields of one value.
#[derive(Clone)]
pub(crate) struct UnknownFields {
    format: Format,
    /// The value as the running type writes it.
    known: Bytes,
    /// The same, with the unknown fields at the end of their maps.
    full: Bytes,
    /// What 0.1.9 or earlier has saved, as long as some of its nested fields are kept.
    unmarked: Option<Bytes>,
    /// Whether the type has read `full` as it reads `known`.
    is_verified: bool,
}

/// A value to save.
pub(crate) struct Merged {
    /// With the mark of its format, unless it still has nested leftovers.
    pub(crate) bytes: Bytes,
    /// Its unknown fields, for the next save.
    pub(crate) unknown: Option<UnknownFields>,
    /// The leftovers that it no longer has.
    pub(crate) dropped: Names,
}

impl Merged {
    pub(crate) fn without_unknown(format: Format, value: Bytes) -> Self {
        Merged { bytes: format.mark(value), unknown: None, dropped: Names::new() }
    }
}

impl UnknownFields {
    /// Returns the fields of a saved value that its type ignores, if there are any. `read` is what the type writes for that value.
    ///
    /// If the two are equal, that costs a comparison. Otherwise the value is read about twice more.
    pub(crate) fn find(format: Format, saved: &Saved, read: &Bytes, reread: Reread<'_>) -> Option<Self> {
        store_only!();
        let full = finding::restore(format, &saved.bytes, read, reread)?;
        let unmarked = (!saved.is_marked).then(|| saved.bytes.clone());
        Some(UnknownFields { format, known: read.clone(), full, unmarked, is_verified: false })
    }

    /// Adds the unknown fields to a new value of the type.
    ///
    /// # Errors
    /// Returns the names of the fields whose data the new value has no certain place for.
    pub(crate) fn carry_over(&self, new: &Bytes, reread: Reread<'_>) -> Result<Merged, Names> {
        store_only!();
        let format = self.format;
        let mut old = Versions { full: &self.full, known: &self.known };
        let mut dropped = Names::new();
        // A value with leftovers stays unmarked, so a newer version's field in it would have no protection. The leftovers go then.
        let top_level;
        if self.unmarked.as_ref().is_some_and(|saved| format.has_other_keys(new, saved)) {
            dropped = self.names(&carrying::nested_keys(format, old));
            top_level = carrying::without_nested(format, old);
            old.full = &top_level;
        }

        let Carried { full, lost } = carrying::carry(format, old, new, reread);
        let lost = self.names(&lost);
        if self.unmarked.is_none() && !lost.is_empty() {
            return Err(lost);
        }
        dropped.extend(lost.iter().cloned());
        let Some(full) = full else { return Ok(Merged { dropped, ..Merged::without_unknown(format, new.clone()) }) };

        // With other top-level fields, the value may be another variant of an enum, which gives the kept fields a meaning.
        let is_verified = self.is_verified && format.has_same_top_level(new, &self.known);
        let merged = Versions { full: &full, known: new };
        if !is_verified && !finding::reads_like(format, &full, new, new, reread) {
            return Err(self.names(&carrying::all_keys(format, merged)));
        }

        let unmarked = self.unmarked.clone().filter(|_| !carrying::nested_keys(format, merged).is_empty());
        let bytes = if unmarked.is_some() { full.clone() } else { format.mark(full.clone()) };
        let unknown = UnknownFields { format, known: new.clone(), full, unmarked, is_verified: true };
        Ok(Merged { bytes, unknown: Some(unknown), dropped })
    }

    fn names(&self, keys: &[&[u8]]) -> Names {
        let keys = OrdSet::from_iter(keys.iter().copied());
        keys.iter().map(|key| self.format.name(key).chars().take(NAME_CHARS_MAX).collect()).collect()
    }
}

/// A value from the store.
pub(crate) struct Saved {
    /// Without its mark.
    pub(crate) bytes: Bytes,
    /// Whether a release that protects unknown fields has saved it.
    pub(crate) is_marked: bool,
}

impl Saved {
    pub(crate) fn new(format: Format, bytes: Bytes) -> Self {
        match format.without_mark(&bytes) {
            Some(bytes) => Saved { bytes, is_marked: true },
            None => Saved { bytes, is_marked: false },
        }
    }
}
