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
use self::hasher::{Detail, Field, Hashed, Numbers, hash_text, mix};
use self::reader::Reader;
use super::{depth, shapes, stack, values};
use crate::base::json_forms::{NUMBER, with_plain_numbers};
use crate::base::message_pack::take_value;
use crate::base::store_gate::store_only;
use crate::proto::store::request_keys::{Digest, REPLY_BYTES_MAX, RecordedCall};

/// What precedes an outline, which follows the recorded reply. A key that 0.1.4 has recorded has no outline.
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

/// What follows an outline, unless 0.1.5 has stored the outline. It tells requests apart whose outlines are equal.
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

/// What follows the details if the request has private numbers: its hashes in a build without `arbitrary_precision`. Such a build can't
/// compute the other hashes for `19.90`, because it has only `19.9`. A key that was recorded before 0.1.8 lacks these hashes.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct PlainHashes {
    whole: u64,
    details: u64,
}

/// What follows a recorded reply.
struct Recorded {
    /// Its fields have their details.
    outline: Outline,
    /// The hash of all details.
    details: Option<u64>,
    plain: Option<PlainHashes>,
}

fn read_outline(bytes: &[u8]) -> Option<Recorded> {
    let (mut outline, rest) = postcard::take_from_bytes::<Outline>(bytes.strip_prefix(MARKER)?).ok()?;
    let Ok((details, rest)) = postcard::take_from_bytes::<Details>(rest) else {
        return Some(Recorded { outline, details: None, plain: None });
    };
    for (index, detail) in details.fields {
        outline.fields.get_mut(index)?.detail = detail;
    }
    Some(Recorded { outline, details: Some(details.whole), plain: postcard::from_bytes(rest).ok() })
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
    plain: Option<PlainHashes>,
}

impl RequestRecord {
    /// Returns the call to store. It has only as much of the outline as the reply leaves room for, because an import refuses a longer one.
    pub(crate) fn with_reply(self, reply: Bytes) -> RecordedCall {
        let digest = self.digest;
        let Some((mut outline, mut details)) = self.outline else { return RecordedCall { digest, reply } };
        let append = |outline: &Outline, details: &Details| {
            let mut all = postcard::serialize_with_flavor(&(outline, details), [&reply, MARKER].concat()).ok()?;
            if let Some(plain) = &self.plain {
                postcard::to_extend(plain, &mut all).ok()?;
            }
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
        let digest = self.digest();
        let Some(Reader { hashed, .. }) = Reader::new(self, Numbers::Own) else {
            return RequestRecord { digest, outline: None, plain: None };
        };
        let plain = if has_private_numbers(&hashed.fields) { self.plain_hashes() } else { None };
        let details = Details::of(&hashed);
        let outline = Outline { bytes: self.hash_of_bytes(), whole: hashed.whole, fields: hashed.fields };
        RequestRecord { digest, outline: Some((outline, details)), plain }
    }

    fn plain_hashes(&self) -> Option<PlainHashes> {
        let Hashed { whole, details, .. } = reader::hash(self, &self.body, Numbers::Plain).ok()?;
        Some(PlainHashes { whole, details })
    }

    /// Fails unless this node can read the request.
    pub(crate) fn check(&self) -> Result<(), String> {
        (self.hash)(&self.body, &mut Hasher::new(self.name))
    }

    /// Returns the reply of a recorded call, if this request is a repeat of it.
    pub(crate) fn reply_from(&self, call: &RecordedCall) -> Option<Bytes> {
        store_only!();
        let (reply, rest) = split(call);
        let has_same_digest = call.digest == self.digest() || Some(call.digest) == self.plain_digest();
        let is_repeat = match read_outline(rest) {
            Some(first) => self.repeats(&first, has_same_digest),
            None => has_same_digest,
        };
        is_repeat.then_some(reply)
    }

    /// The digest ignores all order, and changes with the type. A key that 0.1.4 has recorded has nothing else.
    fn digest(&self) -> Digest {
        Digest::of_typed(shapes::digest(self.name, &self.body))
    }

    /// Returns the digest from a caller without `arbitrary_precision`, if that is another one.
    fn plain_digest(&self) -> Option<Digest> {
        let plain = with_plain_numbers(&self.body)?;
        Some(Digest::of_typed(shapes::digest(self.name, &plain.bytes.into())))
    }

    fn hash_of_bytes(&self) -> u64 {
        mix(hash_text(self.name), twox_hash::XxHash3_64::oneshot(&self.body))
    }

    fn repeats(&self, first: &Recorded, has_same_digest: bool) -> bool {
        let Recorded { outline, details, plain } = first;
        if outline.bytes == self.hash_of_bytes() || plain.is_some() && *plain == self.plain_hashes() {
            return true;
        }

        // The outline has its numbers in the form of the build that has recorded it. Without its fields, that form is unknown.
        let forms: &[Numbers] = if outline.fields.is_empty() {
            &[Numbers::Plain, Numbers::Private]
        } else if has_private_numbers(&outline.fields) {
            &[Numbers::Private]
        } else {
            &[Numbers::Plain]
        };
        forms.iter().filter_map(|numbers| Reader::new(self, *numbers)).any(|reader| {
            let is_equal =
                outline.whole == reader.hashed.whole && details.is_none_or(|details| details == reader.hashed.details);
            let is_explained =
                || comparison::is_explained(&outline.fields, &reader, has_same_digest, details.is_some());
            is_equal || stack::with_room(depth::is_deep(&self.body), is_explained)
        })
    }
}

fn has_private_numbers(fields: &[Field]) -> bool {
    fields.iter().any(|field| field.name() == Some(NUMBER))
}
