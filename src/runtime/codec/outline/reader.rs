//! Asks the type of a request what serde does not tell: its aliases, and which fields it knows or needs.
//!
//! Each question is answered by decoding an edited copy of the request. That happens only if the request has other fields than its type,
//! or than the first request with its key.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::KeyedRequest;
use super::encoded::{self, Entry};
use super::hasher::{Field, Hashed, Hasher, Numbers, Step, children_of, hash_text, mix};
use crate::base::json_forms::NUMBER;
use crate::base::ordered::{OrdMap, OrdSet};

/// The most copies that are decoded for one call, and the most bytes of them. The actor handles nothing else meanwhile.
const TRIALS_MAX: usize = 1_024;
const TRIAL_BYTES_MAX: usize = 64 << 20;
/// How often a request is decoded to find the lists whose type does not keep their order.
const ORDER_TRIALS: usize = 24;
/// A name that no field or variant has.
const UNKNOWN_NAME: &str = "haulout: unknown";
const NIL: &[u8] = b"\xc0";
const FALSE: &[u8] = b"\xc2";
/// An empty list, map and string.
const EMPTY_VALUES: [&[u8]; 3] = [b"\x90", b"\x80", b"\xa0"];
/// A map from nil to nil. A type accepts this for a field only if it ignores that field.
const MISFIT: &[u8] = b"\x81\xc0\xc0";

/// A request as its type has read it.
pub(super) struct Reader<'a> {
    request: &'a KeyedRequest,
    numbers: Numbers,
    pub(super) hashed: Hashed,
    pub(super) children: Vec<Vec<usize>>,
    /// Where the values of each field are in the request. It may be empty for a field that contains no other.
    parts: Vec<Vec<&'a [u8]>>,
    /// The name under which each field of a struct was sent.
    sent_names: Vec<Option<&'a str>>,
    trials: Cell<usize>,
}

impl<'a> Reader<'a> {
    /// Returns `None` if the request does not deserialize, or does not serialize again.
    pub(super) fn new(request: &'a KeyedRequest, numbers: Numbers) -> Option<Self> {
        let hashed = hash(request, &request.body, numbers).ok()?;
        let count = hashed.fields.len();
        let mut reader = Reader {
            request,
            numbers,
            children: children_of(&hashed.fields),
            hashed,
            parts: vec![Vec::new(); count],
            sent_names: vec![None; count],
            trials: Cell::new(0),
        };

        reader.parts[0].push(encoded::root(&request.body));
        for field in 0..count {
            reader.locate_named_children(field);
            reader.locate_other_children(field);
        }
        Some(reader)
    }

    pub(super) fn field(&self, index: usize) -> &Field {
        &self.hashed.fields[index]
    }

    /// Finds the fields of a struct in the request, and marks those that it lacks.
    fn locate_named_children(&mut self, parent: usize) {
        let mut named = self.children[parent].clone();
        // A number that was sent in the plain form lacks the field for its digits. As a default, they would match any other number.
        named.retain(|child| self.field(*child).name().is_some_and(|name| name != NUMBER));
        if named.is_empty() {
            return;
        }

        let mut sent: BTreeMap<&str, Vec<&[u8]>> = BTreeMap::new();
        let mut has_map = false;
        for entries in self.parts[parent].iter().filter_map(|part| encoded::entries(part)) {
            has_map = true;
            for (key, value) in entries {
                let Some(name) = encoded::text_of(key) else { continue };
                sent.entry(name).or_default().push(value);
            }
        }

        let mut absent = Vec::new();
        for child in named {
            match self.field(child).name().and_then(|name| sent.remove_entry(name)) {
                Some((name, parts)) => self.locate(child, name, parts),
                None => absent.push(child),
            }
        }

        for child in absent {
            if self.field(child).has_skips {
                continue;
            }
            let Some(name) = self.field(child).name() else { continue };
            let alias = sent.keys().copied().find(|unknown| self.are_aliases(parent, unknown, name));
            match alias.and_then(|alias| sent.remove_entry(alias)) {
                Some((alias, parts)) => self.locate(child, alias, parts),
                None => self.hashed.fields[child].is_defaulted = has_map,
            }
        }
    }

    fn locate(&mut self, field: usize, name: &'a str, parts: Vec<&'a [u8]>) {
        self.sent_names[field] = Some(name);
        self.parts[field] = parts;
    }

    fn locate_other_children(&mut self, parent: usize) {
        for &child in &self.children[parent] {
            let field = &self.hashed.fields[child];
            if field.name().is_some() || self.children[child].is_empty() {
                continue;
            }
            let parts = self.parts[parent].iter().flat_map(|part| parts_in(part, field));
            self.parts[child] = parts.collect();
        }
    }

    /// Whether a question had to be answered without a trial.
    pub(super) fn is_exhausted(&self) -> bool {
        let trials = self.trials.get();
        trials > TRIALS_MAX || trials.saturating_sub(ORDER_TRIALS) * self.request.body.len() > TRIAL_BYTES_MAX
    }

    fn try_body(&self, body: &[u8]) -> Result<Hashed, String> {
        self.trials.set(self.trials.get() + 1);
        if self.is_exhausted() { Err(String::new()) } else { hash(self.request, body, self.numbers) }
    }

    /// Decodes the request after an edit of the entries of a struct.
    fn try_edit<'e>(&self, parent: usize, edit: &dyn Fn(&mut Vec<Entry<'e>>)) -> Result<Hashed, String>
    where
        'a: 'e,
    {
        self.try_body(&encoded::edit_maps(&self.request.body, &self.parts[parent], edit))
    }

    /// Whether a name that was sent and another one mean the same field of a struct: it reads either, but not both.
    fn are_aliases(&self, parent: usize, sent: &str, other: &str) -> bool {
        let other = encoded::string(other);
        let position = |entries: &[Entry<'_>]| entries.iter().position(|(key, _)| encoded::text_of(key) == Some(sent));
        let both = self.try_edit(parent, &|entries| {
            if let Some(at) = position(entries) {
                let (_, value) = entries[at];
                entries.push((&other, value));
            }
        });
        if both.is_ok() {
            return false;
        }

        let renamed = self.try_edit(parent, &|entries| {
            if let Some(at) = position(entries) {
                let (_, value) = entries[at];
                entries[at] = (&other, value);
            }
        });
        renamed.is_ok()
    }

    /// Whether a field of a struct can also be sent under this name.
    pub(super) fn has_alias(&self, field: usize, name: &str) -> bool {
        self.sent_names[field]
            .is_some_and(|sent| sent == name || self.are_aliases(self.field(field).parent, sent, name))
    }

    /// Whether a struct reads a field with this name, which the request does not have.
    pub(super) fn knows(&self, parent: usize, name: &str) -> bool {
        let accepts = |name: &str| {
            let key = encoded::string(name);
            self.try_edit(parent, &|entries| entries.insert(0, (&key, MISFIT))).is_ok()
        };
        // With `deny_unknown_fields`, the struct accepts no other name at all.
        !accepts(name) && accepts(UNKNOWN_NAME)
    }

    /// Whether the value of a field, sent under another name, becomes a field with that name. A flattened `Option` takes a misfit for
    /// `None`, so [`knows`](Self::knows) can't find its fields.
    pub(super) fn keeps_under(&self, field: usize, name: &str) -> bool {
        let Some(sent) = self.sent_names[field] else { return false };
        let parent = self.field(field).parent;
        let key = encoded::string(name);
        let renamed = self.try_edit(parent, &|entries| {
            for entry in entries.iter_mut().filter(|(own, _)| encoded::text_of(own) == Some(sent)) {
                entry.0 = &key;
            }
        });
        let path = mix(self.field(parent).path, hash_text(name));
        renamed.is_ok_and(|hashed| hashed.field_at(path).is_some())
    }

    /// Whether the type has a field even if the request lacks it. So only an earlier type can have been without it.
    pub(super) fn has_default(&self, field: usize) -> bool {
        let Field { parent, path, .. } = *self.field(field);
        let Some(sent) = self.sent_names[field] else { return true };
        let without = self.try_edit(parent, &|entries| entries.retain(|(key, _)| encoded::text_of(key) != Some(sent)));
        without.is_ok_and(|hashed| hashed.field_at(path).is_some())
    }

    /// Whether a struct is in an `untagged` enum, whose other variants may have any fields.
    pub(super) fn is_untagged(&self, parent: usize) -> bool {
        self.error_for_key(parent, NIL).is_some_and(|why| why.contains("untagged enum"))
    }

    /// Whether the error of a struct does not say what is wrong with it. That shows an `untagged` enum with its own `expecting` text.
    pub(super) fn hides_errors(&self, parent: usize) -> bool {
        let error = self.error_for_key(parent, NIL);
        error.is_some() && error == self.error_for_key(parent, FALSE)
    }

    fn error_for_key(&self, parent: usize, key: &'static [u8]) -> Option<String> {
        self.try_edit(parent, &|entries| entries.insert(0, (key, NIL))).err()
    }

    /// Whether two names of a tag belong to different fields of a struct, as opposed to one field that was renamed.
    pub(super) fn are_different_tags(&self, parent: usize, earlier: &str, own: &str) -> bool {
        let is_renamed = || self.are_aliases(parent, own, earlier) || self.are_aliases(parent, earlier, own);
        self.knows(parent, earlier) && !is_renamed()
    }

    /// Whether the type skips a field if it has its default, and does not if it is empty. Those are then different values.
    pub(super) fn tells_default_from_empty(&self, field: usize) -> bool {
        let Field { parent, path, .. } = *self.field(field);
        let Some(name) = self.sent_names[field].or(self.field(field).name()) else { return false };
        let key = encoded::string(name);
        let is_skipped_with = |value: Option<&'static [u8]>| {
            let hashed = self.try_edit(parent, &|entries| {
                entries.retain(|(key, _)| encoded::text_of(key) != Some(name));
                entries.extend(value.map(|value| (&key[..], value)));
            });
            Some(hashed.ok()?.field_at(path)?.has_skips)
        };
        is_skipped_with(None) == Some(true)
            && EMPTY_VALUES.into_iter().any(|empty| is_skipped_with(Some(empty)) == Some(false))
    }

    /// Whether a variant can also be sent under the name with this hash.
    pub(super) fn has_variant_alias(&self, field: usize, hash: u32) -> bool {
        let Some(variant) = &self.field(field).variant else { return false };
        let body = &self.request.body;
        // The other name is in the request, or among those that serde lists in its error.
        let error = self.try_body(&encoded::replace_text(body, &variant.name, UNKNOWN_NAME)).err().unwrap_or_default();
        let mut names = error.split('`').chain(encoded::texts(body));
        let Some(other) = names.find(|name| hash_text(name) as u32 == hash) else { return false };

        let with_own = self.try_body(&encoded::replace_text(body, other, &variant.name));
        let with_other = self.try_body(&encoded::replace_text(body, &variant.name, other));
        let hash_of_enum = |hashed: Hashed| Some(hashed.field_at(self.field(self.field(field).parent).path)?.hash);
        let own = with_own.ok().and_then(hash_of_enum);
        own.is_some() && own == with_other.ok().and_then(hash_of_enum)
    }

    /// Returns the paths of the fields that differ each time the same bytes are read, such as the items of a set with an unknown type.
    pub(super) fn unstable_paths(&self) -> OrdSet<u64> {
        let mut paths = OrdSet::new();
        for _ in 1..ORDER_TRIALS {
            let Ok(again) = self.try_body(&self.request.body) else { break };
            let hashes: OrdMap<u64, u32> = again.fields.iter().map(|field| (field.path, field.hash)).collect();
            let changed = self.hashed.fields.iter().filter(|field| hashes.get(&field.path) != Some(&field.hash));
            paths.extend(changed.map(|field| field.path));
        }
        paths
    }
}

pub(super) fn hash(request: &KeyedRequest, body: &[u8], numbers: Numbers) -> Result<Hashed, String> {
    let mut hasher = Hasher::new(request.name);
    hasher.numbers = numbers;
    hasher.sent_as_f32 = encoded::narrow_floats(body).map(|number| f64::from(number).to_bits()).collect();
    (request.hash)(body, &mut hasher)?;
    Ok(hasher.finish())
}

/// Returns the values of a field that is not that of a struct, within one value of the field that contains it.
fn parts_in<'a>(part: &'a [u8], field: &Field) -> Vec<&'a [u8]> {
    let entries = encoded::entries(part).unwrap_or_default().into_iter();
    match (&field.step, &field.variant) {
        (_, Some(variant)) if variant.is_tagged => {
            let has_tag = entries.into_iter().any(|(_, value)| encoded::text_of(value) == Some(&variant.name));
            if has_tag { vec![part] } else { Vec::new() }
        }
        (_, Some(variant)) => {
            entries.filter(|(key, _)| encoded::text_of(key) == Some(&variant.name)).map(|(_, value)| value).collect()
        }
        (Step::MapKeys, _) => entries.map(|(key, _)| key).collect(),
        (Step::MapValues, _) => entries.map(|(_, value)| value).collect(),
        _ => encoded::items(part),
    }
}
