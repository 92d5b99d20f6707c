//! The outline of a request: a hash for each of its fields. It is stored with an idempotency key, to tell a repeat from another request.
//!
//! The encoded bytes can't decide that. They change with the request's type, and they show neither whether an array is a list or a set,
//! nor whether a map is a struct. So an outline is made by serializing the decoded request, and two are compared in the fields that both
//! have. It contains the names of fields, and no other part of the request.

mod comparison;
mod encoded;
mod hasher;
mod reader;
mod serializer;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::hasher::Hasher;
use self::hasher::{Detail, Field, Hashed, hash_text, mix};
use self::reader::Reader;
use super::{depth, shapes, stack, values};
use crate::proto::base::store_gate::store_only;
use crate::proto::store::request_keys::{Digest, REPLY_BYTES_MAX, RecordedCall};
use crate::proto::wire::values::take_value;

/// What precedes an outline, which follows the recorded reply. Nodes and callers of 0.1.4 ignore all bytes after a reply.
const MARKER: &[u8] = b"\xc1o";
/// The most fields of a stored outline. Only a recursive type has more.
const FIELDS_MAX: usize = 1_024;

/// Decodes a request, and passes it to the hasher. It hides the request's type.
pub(crate) type HashRequest = fn(&[u8], &mut Hasher) -> Result<(), String>;

pub(crate) fn hash_request<R: Serialize + DeserializeOwned>(body: &[u8], hasher: &mut Hasher) -> Result<(), String> {
    let request: R = values::read(body)?;
    stack::with_room(depth::is_deep(body), || hasher.add(&request))
}

/// Returns the digest of a message from outside, whose request has these encoded bytes.
pub(crate) fn message_digest<R: Serialize>(request: &R, body: &Bytes) -> Digest {
    let unordered = shapes::digest("", body);
    let mut hasher = Hasher::new("");
    let added = stack::with_room(depth::is_deep(body), || hasher.add(request));
    if added.is_err() {
        return Digest::of_typed(unordered);
    }
    let hashed = hasher.finish();
    Digest::of_message(unordered, hashed.outer_names(), hashed.whole)
}

/// Whether two values are equal in everything that their type keeps, including the order of ordered maps and the sign of a zero.
pub(crate) fn are_exactly_equal<T: Serialize>(one: &T, other: &T) -> bool {
    let hashes = |value: &T| {
        let mut hasher = Hasher::exact();
        values::with_room_for(value, |_| hasher.add(value)).ok()?.ok()?;
        let hashed = hasher.finish();
        Some((hashed.whole, hashed.details))
    };
    hashes(one).is_some_and(|first| hashes(other) == Some(first))
}

/// The stored form. It never changes: what a later release needs is appended, as [`Details`] are.
#[derive(Serialize, Deserialize)]
struct Outline {
    /// The hash of the request's name and its encoded bytes.
    bytes: u64,
    /// The hash of the whole decoded request.
    whole: u64,
    /// Empty if there was no room for them.
    fields: Vec<Field>,
}

/// What follows an outline since 0.1.6. It tells requests apart whose outlines are equal.
#[derive(Serialize, Deserialize)]
struct Details {
    /// The hash of the details of the whole decoded request.
    whole: u64,
    /// The fields that have details, by their index in the outline.
    fields: Vec<(usize, Detail)>,
}

impl Details {
    fn of(hashed: &Hashed) -> Self {
        let all = hashed.fields.iter().map(|field| field.detail.clone()).enumerate();
        let fields = all.filter(|(_, detail)| *detail != Detail::default()).collect();
        Details { whole: hashed.details, fields }
    }
}

/// Reads what follows a reply. Returns the outline with the details of its fields, and the hash of all details if it has them.
fn read_outline(bytes: &[u8]) -> Option<(Outline, Option<u64>)> {
    let (mut outline, rest) = postcard::take_from_bytes::<Outline>(bytes.strip_prefix(MARKER)?).ok()?;
    let Ok(details) = postcard::from_bytes::<Details>(rest) else { return Some((outline, None)) };
    for (index, detail) in details.fields {
        outline.fields.get_mut(index)?.detail = detail;
    }
    Some((outline, Some(details.whole)))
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
    /// `None` if the request does not serialize.
    outline: Option<(Outline, Details)>,
}

impl RequestRecord {
    /// Returns the call to store. It has only as much of the outline as the reply leaves room for, because 0.1.4 could not import more.
    pub(crate) fn with_reply(self, reply: Bytes) -> RecordedCall {
        let digest = self.digest;
        let Some((mut outline, mut details)) = self.outline else { return RecordedCall { digest, reply } };
        let append = |outline: &Outline, details: &Details| {
            let all = postcard::to_extend(&(outline, details), [&reply, MARKER].concat()).ok()?;
            let fits = all.len() <= REPLY_BYTES_MAX && outline.fields.len() <= FIELDS_MAX;
            fits.then(|| Bytes::from(all))
        };
        let mut extended = append(&outline, &details);
        if extended.is_none() {
            outline.fields.clear();
            details.fields.clear();
            extended = append(&outline, &details);
        }
        RecordedCall { digest, reply: extended.unwrap_or(reply) }
    }
}

/// Returns the reply of a recorded call, and what follows it.
fn split(call: &RecordedCall) -> (Bytes, &[u8]) {
    let mut rest = encoded::root(&call.reply);
    if take_value(&mut rest).is_none() {
        return (call.reply.clone(), &[]);
    }
    (call.reply.slice(..call.reply.len() - rest.len()), rest)
}

impl KeyedRequest {
    /// Returns what to record of this request.
    pub(crate) fn record(&self) -> RequestRecord {
        store_only!();
        let outline = Reader::new(self).map(|Reader { hashed, .. }| {
            let details = Details::of(&hashed);
            (Outline { bytes: self.hash_of_bytes(), whole: hashed.whole, fields: hashed.fields }, details)
        });
        RequestRecord { digest: self.digest(), outline }
    }

    /// Fails unless this node can read the request.
    pub(crate) fn check(&self) -> Result<(), String> {
        (self.hash)(&self.body, &mut Hasher::new(self.name))
    }

    /// Returns the reply of a recorded call, if this request is a repeat of it.
    pub(crate) fn reply_from(&self, call: &RecordedCall) -> Option<Bytes> {
        store_only!();
        let (reply, rest) = split(call);
        let has_same_digest = call.digest == self.digest();
        let is_repeat = match read_outline(rest) {
            Some((first, details)) => self.repeats(&first, details, has_same_digest),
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

    fn repeats(&self, first: &Outline, details: Option<u64>, has_same_digest: bool) -> bool {
        if first.bytes == self.hash_of_bytes() {
            return true;
        }
        let Some(reader) = Reader::new(self) else { return false };
        let is_equal =
            first.whole == reader.hashed.whole && details.is_none_or(|details| details == reader.hashed.details);
        let is_explained = || comparison::is_explained(&first.fields, &reader, has_same_digest, details.is_some());
        is_equal || stack::with_room(depth::is_deep(&self.body), is_explained)
    }
}
