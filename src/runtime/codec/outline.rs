//! The outline of a request: a hash for each of its fields. It is stored with an idempotency key, to tell a repeat from another request.
//!
//! The encoded bytes can't decide that. They change with the request's type, and they show neither whether an array is a list or a set,
//! nor whether a map is a struct. So an outline is made by serializing the decoded request, and two are compared in the fields that both
//! have. It contains the names of fields and variants, and no other part of the request.

mod hasher;
mod serializer;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::hasher::Hasher;
use self::hasher::{Hashed, hash_text, mix};
use super::{shapes, values};
use crate::proto::base::ordered::{OrdMap, OrdSet};
use crate::proto::store::request_keys::{Digest, REPLY_BYTES_MAX, RecordedCall};
use crate::proto::wire::values::{EXTENDED, take_token, take_value};

/// What precedes an outline, which follows the recorded reply. Nodes and callers of 0.1.4 ignore all bytes after a reply.
const MARKER: &[u8] = b"\xc1o";
/// The most fields of a stored outline, and the most bytes of its names. Only a recursive type has more.
const FIELDS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 4 << 10;
/// The most times that a request is decoded to find the aliases of its type.
const ALIAS_TRIALS_MAX: usize = 64;
/// How often a request is decoded to find out whether its type keeps the order of its items.
const ORDER_TRIALS: usize = 24;
/// A name that no field or variant has.
const UNKNOWN_NAME: &str = "haulout: unknown";

/// Decodes a request, and passes it to the hasher. It hides the request's type.
pub(crate) type HashRequest = fn(&[u8], &mut Hasher<'_>) -> Result<(), String>;

pub(crate) fn hash_request<R: Serialize + DeserializeOwned>(
    body: &[u8],
    hasher: &mut Hasher<'_>,
) -> Result<(), String> {
    let request: R = values::read(body)?;
    hasher.add(&request)
}

/// Returns the digest of a message from outside, whose request has these encoded bytes.
pub(crate) fn message_digest<R: Serialize>(request: &R, body: &Bytes) -> Digest {
    let unordered = shapes::digest("", body);
    let mut hasher = Hasher::default();
    if hasher.add(request).is_err() {
        return Digest::of_typed(unordered);
    }
    let hashed = hasher.finish();
    Digest::of_message(unordered, hashed.outer_names(), hashed.whole)
}

/// Whether two values are equal in everything that their type keeps, including the order of ordered maps and the sign of a zero.
#[cfg(feature = "json")]
pub(crate) fn are_exactly_equal<T: Serialize>(one: &T, other: &T) -> bool {
    let whole = |value: &T| {
        let mut hasher = Hasher::exact();
        hasher.add(value).ok()?;
        Some(hasher.finish().whole)
    };
    whole(one).is_some_and(|hash| whole(other) == Some(hash))
}

/// The stored form. It never changes: a later one gets another [`MARKER`].
#[derive(Serialize, Deserialize)]
struct Outline {
    /// The hash of the request's name and its encoded bytes.
    bytes: u64,
    /// The hash of the paths of all fields.
    layout: u64,
    /// The hash of the whole request. Unlike those of the fields, it shows which values belong to the same item of a set.
    whole: u64,
    /// The path and the hash of each field.
    fields: Vec<(u32, u32)>,
    /// The names of the fields and variants, with which a later type is asked for its aliases.
    names: Vec<String>,
}

impl Outline {
    fn new(bytes: u64, hashed: &Hashed) -> Outline {
        let fields = hashed.fields().into_iter().take(FIELDS_MAX).collect();
        let mut names = Vec::new();
        let mut name_bytes = 0;
        for name in &hashed.names {
            name_bytes += name.len();
            if name_bytes > NAME_BYTES_MAX {
                break;
            }
            names.push(name.clone());
        }
        Outline { bytes, layout: hashed.layout(), whole: hashed.whole, fields, names }
    }

    fn has_name(&self, name: &str) -> bool {
        self.names.iter().any(|known| known == name)
    }

    /// Whether a request is equal in all fields that both have.
    fn agrees_with(&self, hashed: &Hashed) -> bool {
        if self.layout == hashed.layout() {
            return self.whole == hashed.whole;
        }
        let fields = hashed.fields();
        self.fields.iter().all(|(path, hash)| fields.get(path).is_none_or(|other| other == hash))
    }
}

/// The request of a call with a key. Its methods run the `Serialize` and `Deserialize` of the user's type, which may panic.
pub(crate) struct KeyedRequest {
    pub(crate) name: &'static str,
    pub(crate) body: Bytes,
    pub(crate) hash: HashRequest,
}

/// What is recorded of a request.
pub(crate) struct RequestRecord {
    digest: Digest,
    /// The encoded outline, or nothing if the request does not serialize.
    outline: Vec<u8>,
}

impl RequestRecord {
    /// Returns the call to store. The outline is left out if the reply leaves no room for it, because 0.1.4 could not import the key.
    pub(crate) fn with_reply(self, reply: Bytes) -> RecordedCall {
        if reply.len() + self.outline.len() > REPLY_BYTES_MAX {
            return RecordedCall { digest: self.digest, reply };
        }
        RecordedCall { digest: self.digest, reply: [&reply[..], &self.outline].concat().into() }
    }
}

/// Returns the reply of a recorded call, and what follows it.
fn split(call: &RecordedCall) -> (Bytes, &[u8]) {
    let mut rest = call.reply.strip_prefix(&EXTENDED).unwrap_or(&call.reply);
    if take_value(&mut rest).is_none() {
        return (call.reply.clone(), &[]);
    }
    (call.reply.slice(..call.reply.len() - rest.len()), rest)
}

impl KeyedRequest {
    /// Returns what to record of it.
    pub(crate) fn record(&self) -> RequestRecord {
        let outline = self.hashed(&[]).and_then(|hashed| {
            let outline = Outline::new(self.hash_of_bytes(), &hashed);
            postcard::to_extend(&outline, MARKER.to_vec()).ok()
        });
        RequestRecord { digest: self.digest(), outline: outline.unwrap_or_default() }
    }

    /// Returns the reply of a recorded call, if this request is a repeat of it.
    pub(crate) fn reply_from(&self, call: &RecordedCall) -> Option<Bytes> {
        let (reply, rest) = split(call);
        let outline = rest.strip_prefix(MARKER).and_then(|encoded| postcard::from_bytes::<Outline>(encoded).ok());
        let has_same_digest = call.digest == self.digest();
        let is_repeat = match outline {
            Some(first) => self.fits(&first) || has_same_digest && self.varies(),
            None => has_same_digest,
        };
        is_repeat.then_some(reply)
    }

    /// The digest ignores all order, and changes with the type. A node of 0.1.4 compares nothing else.
    fn digest(&self) -> Digest {
        Digest::of_typed(shapes::digest(self.name, &self.body))
    }

    fn hash_of_bytes(&self) -> u64 {
        mix(hash_text(self.name), twox_hash::XxHash3_64::oneshot(&self.body))
    }

    fn fits(&self, first: &Outline) -> bool {
        if first.bytes == self.hash_of_bytes() {
            return true;
        }
        let aliases = self.find_aliases(first);
        let Some(hashed) = self.hashed(&aliases) else { return false };
        first.agrees_with(&hashed) && !self.has_other_variant(first, &hashed)
    }

    /// Hashes the request. Each of `aliases` is a name in its type, and the name to use in place of that.
    fn hashed(&self, aliases: &[(String, String)]) -> Option<Hashed> {
        let sent = texts_in(&self.body);
        let mut hasher = Hasher::of_request(self.name, &sent, aliases);
        (self.hash)(&self.body, &mut hasher).ok()?;
        Some(hasher.finish())
    }

    /// Returns the hash of the value that the type reads from these bytes, or `None` if it refuses them.
    fn value_of(&self, body: &[u8]) -> Option<u64> {
        let mut hasher = Hasher::default();
        (self.hash)(body, &mut hasher).ok()?;
        Some(hasher.finish().whole)
    }

    /// Whether the same bytes are read as different values: as a set of an unknown type, or with a random default.
    fn varies(&self) -> bool {
        let first = self.value_of(&self.body);
        (1..ORDER_TRIALS).any(|_| self.value_of(&self.body) != first)
    }

    /// Returns the fields and variants that were renamed since the first request, each with its new and its old name.
    ///
    /// serde does not list aliases. But the type reads the same value after an alias and its name are swapped in the request.
    fn find_aliases(&self, first: &Outline) -> Vec<(String, String)> {
        let Some(hashed) = self.hashed(&[]) else { return Vec::new() };
        let mut pairs = Vec::new();
        for new in hashed.names.iter().filter(|name| !first.has_name(name)) {
            for old in first.names.iter().filter(|name| !hashed.names.contains(*name)) {
                pairs.push((new.clone(), old.clone()));
            }
        }
        if pairs.is_empty() {
            return pairs;
        }
        let value = self.value_of(&self.body);
        pairs.truncate(ALIAS_TRIALS_MAX);
        pairs.retain(|(new, old)| {
            let swapped = replace_texts(&self.body, &[(new, old), (old, new)]);
            // A field that has its default would pass that test with any name.
            let unknown = replace_texts(&self.body, &[(new, UNKNOWN_NAME), (old, UNKNOWN_NAME)]);
            self.value_of(&swapped) == value && self.value_of(&unknown) != value
        });
        pairs
    }

    /// Whether the request has another variant of an enum with `untagged` or `flatten`.
    ///
    /// That looks like one field removed and another added. But a field that a later version adds has a default.
    fn has_other_variant(&self, first: &Outline, hashed: &Hashed) -> bool {
        let has_lost_name = first.names.iter().any(|name| !hashed.names.contains(name));
        if !has_lost_name {
            return false;
        }
        let known: OrdMap<u32, u32> = first.fields.iter().copied().collect();
        let added = hashed.names_added_to(&known).filter(|name| !first.has_name(name));
        added.take(ALIAS_TRIALS_MAX).any(|name| {
            let without = replace_texts(&self.body, &[(name, UNKNOWN_NAME)]);
            self.value_of(&without).is_none()
        })
    }
}

/// Returns the text of a token, if it is a string.
fn text_of(token: &[u8]) -> Option<&str> {
    let head = match token.first()? {
        0xa0..=0xbf => 1,
        0xd9 => 2,
        // No name needs a longer head.
        _ => return None,
    };
    std::str::from_utf8(token.get(head..)?).ok()
}

/// Returns the hashes of the strings in an encoded value. They include the names of all its fields.
fn texts_in(body: &[u8]) -> OrdSet<u64> {
    let mut rest = body.strip_prefix(&EXTENDED).unwrap_or(body);
    let mut texts = OrdSet::new();
    while let Some((_, token)) = take_token(&mut rest) {
        if let Some(text) = text_of(token) {
            texts.insert(hash_text(text));
        }
    }
    texts
}

/// Returns an encoded value in which the first string of each pair is replaced by the second.
fn replace_texts(body: &[u8], replacements: &[(&str, &str)]) -> Vec<u8> {
    let mut rest = body.strip_prefix(&EXTENDED).unwrap_or(body);
    let mut replaced = body[..body.len() - rest.len()].to_vec();
    while let Some((_, token)) = take_token(&mut rest) {
        let text = text_of(token);
        match replacements.iter().find(|(from, _)| text == Some(from)) {
            Some((_, to)) => {
                replaced.push(0xdb);
                replaced.extend((to.len() as u32).to_be_bytes());
                replaced.extend(to.as_bytes());
            }
            None => replaced.extend(token),
        }
    }
    replaced
}
