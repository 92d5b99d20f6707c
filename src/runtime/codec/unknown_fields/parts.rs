//! Takes encoded values apart and puts them together, without their type. States are MessagePack, and the values of rows are JSON.
//!
//! Neither encoding tells a struct from a map, or a list from a set. So the order of entries and items never counts in a comparison.

use std::borrow::Cow;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use crate::base::message_pack::{EXTENDED, NIL, Token, put_header, take_token, take_value};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::store::state_mark;
use crate::runtime::codec::json;

/// Deeper values are not taken apart, because each level takes stack.
pub(super) const DEPTH_MAX: usize = 128;

/// The encoding of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    MessagePack,
    Json,
}

/// A field of a struct, or an entry of a map.
#[derive(Clone)]
pub(super) struct Entry<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

/// What a value consists of.
pub(super) enum Parts<'a> {
    Map(Vec<Entry<'a>>),
    List(Vec<&'a [u8]>),
    Leaf,
}

/// The entries that are to be added to maps, by the address of each map.
pub(super) type Additions<'a> = OrdMap<usize, Vec<Entry<'a>>>;

/// Returns what identifies a part within its value.
pub(super) fn address(part: &[u8]) -> usize {
    part.as_ptr().addr()
}

pub(super) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(seed, bytes)
}

/// Returns a hash of the keys of a map, in any order.
pub(super) fn hash_of_keys(entries: &[Entry<'_>]) -> u64 {
    entries.iter().fold(0, |sum, entry| sum.wrapping_add(hash(0, entry.key)))
}

pub(super) fn by_key<'a>(entries: &[Entry<'a>]) -> OrdMap<&'a [u8], &'a [u8]> {
    entries.iter().map(|entry| (entry.key, entry.value)).collect()
}

/// Returns a whole value without the prefix of an extended value. JSON never has that prefix.
pub(super) fn body(value: &[u8]) -> &[u8] {
    value.trim_prefix(&EXTENDED)
}

/// Makes a whole value of a body that has parts of these values.
pub(super) fn whole(body: &[u8], sources: &[&[u8]]) -> Bytes {
    let is_extended = sources.iter().any(|source| source.starts_with(&EXTENDED));
    if is_extended { [&EXTENDED[..], body].concat().into() } else { Bytes::copy_from_slice(body) }
}

impl Format {
    /// Whether a whole value is a struct or a map with entries.
    pub(super) fn is_map(self, value: &[u8]) -> bool {
        match self {
            Format::MessagePack => matches!(take_token(&mut body(value)), Some((Token::Map(1..), _))),
            Format::Json => value.starts_with(b"{\""),
        }
    }

    /// Whether a whole value may have a struct inside. In JSON, a brace in a text counts too.
    pub(super) fn has_nested_map(self, value: &[u8]) -> bool {
        match self {
            Format::MessagePack => {
                let mut rest = body(value);
                let mut tokens = std::iter::from_fn(|| take_token(&mut rest)).skip(1);
                tokens.any(|(token, _)| matches!(token, Token::Map(_)))
            }
            Format::Json => matches!(value, [b'{' | b'[', rest @ ..] if rest.contains(&b'{')),
        }
    }

    /// Returns `None` if the value has no mark. The mark of JSON is a space at its end.
    pub(super) fn without_mark(self, value: &Bytes) -> Option<Bytes> {
        match self {
            Format::MessagePack => state_mark::remove(value),
            Format::Json => value.strip_suffix(b" ").map(|rest| value.slice_ref(rest)),
        }
    }

    pub(super) fn split(self, value: &[u8], depth: usize) -> Parts<'_> {
        if depth >= DEPTH_MAX {
            return Parts::Leaf;
        }
        let (is_map, mut content) = match (self, value) {
            (Format::Json, [b'{', content @ ..]) => (true, content),
            (Format::Json, [b'[', content @ ..]) => (false, content),
            (Format::Json, _) => return Parts::Leaf,
            (Format::MessagePack, mut content) => match take_token(&mut content) {
                Some((Token::Map(_), _)) => (true, content),
                Some((Token::Array(_), _)) => (false, content),
                _ => return Parts::Leaf,
            },
        };

        let take = if self == Format::Json { json::take_value } else { take_value };
        let parts = Vec::from_iter(std::iter::from_fn(|| take(&mut content)));
        if !is_map {
            return Parts::List(parts);
        }
        let (pairs, _) = parts.as_chunks();
        Parts::Map(pairs.iter().map(|&[key, value]| Entry { key, value }).collect())
    }

    pub(super) fn join_map(self, entries: &[(&[u8], Cow<'_, [u8]>)]) -> Vec<u8> {
        let colon: &[u8] = if self == Format::Json { b":" } else { b"" };
        self.join(Token::Map(entries.len()), &mut entries.iter().map(|(key, value)| [*key, colon, value]))
    }

    pub(super) fn join_list(self, items: &[Cow<'_, [u8]>]) -> Vec<u8> {
        self.join(Token::Array(items.len()), &mut items.iter().map(|item| [&[][..], &[], item]))
    }

    fn join(self, token: Token, parts: &mut dyn Iterator<Item = [&[u8]; 3]>) -> Vec<u8> {
        let [open, close] = if matches!(token, Token::Map(_)) { *b"{}" } else { *b"[]" };
        let mut to = Vec::new();
        match self {
            Format::MessagePack => put_header(&mut to, token),
            Format::Json => to.push(open),
        }
        for (index, pieces) in parts.enumerate() {
            if self == Format::Json && index > 0 {
                to.push(b',');
            }
            for piece in pieces {
                to.extend_from_slice(piece);
            }
        }
        if self == Format::Json {
            to.push(close);
        }
        to
    }

    /// Returns a value with further entries at the end of some of its maps.
    pub(super) fn with_additions<'a>(self, value: &'a [u8], additions: &Additions<'_>, depth: usize) -> Cow<'a, [u8]> {
        let start = address(value);
        if additions.range(start..start + value.len()).next().is_none() {
            return value.into();
        }
        let extend = |part| self.with_additions(part, additions, depth + 1);
        match self.split(value, depth) {
            Parts::Map(entries) => {
                let mut all = Vec::from_iter(entries.iter().map(|entry| (entry.key, extend(entry.value))));
                all.extend(additions.get(&start).into_iter().flatten().map(|entry| (entry.key, entry.value.into())));
                self.join_map(&all).into()
            }
            Parts::List(items) => self.join_list(&Vec::from_iter(items.into_iter().map(extend))).into(),
            Parts::Leaf => value.into(),
        }
    }

    pub(super) fn is_null(self, value: &[u8]) -> bool {
        if self == Format::Json { value == b"null" } else { value == [NIL] }
    }

    /// Whether a value is anything but null, or an empty string, list or map.
    pub(super) fn is_data(self, value: &[u8]) -> bool {
        match self {
            Format::MessagePack => !matches!(value, [NIL | 0x80 | 0x90 | 0xa0] | [0xc4, 0]),
            Format::Json => !matches!(value, b"null" | b"{}" | b"[]" | b"\"\""),
        }
    }

    /// Whether a value is empty, zero or false, as the default of most types is.
    pub(super) fn is_zero(self, value: &[u8]) -> bool {
        let is_zero = match self {
            Format::MessagePack => matches!(value, [0 | 0xc2] | [0xca, 0, 0, 0, 0] | [0xcb, 0, 0, 0, 0, 0, 0, 0, 0]),
            Format::Json => matches!(value, b"0" | b"0.0" | b"false"),
        };
        is_zero || !self.is_data(value)
    }

    /// Returns a value that hardly any type accepts.
    pub(super) fn odd_value(self) -> &'static [u8] {
        if self == Format::Json { br#"[{"":[]}]"# } else { b"\x91\x81\xa0\x90" }
    }

    /// Returns the text of a key.
    pub(super) fn name(self, key: &[u8]) -> String {
        let name = if self == Format::Json { json::read(key).ok() } else { rmp_serde::from_slice(key).ok() };
        name.unwrap_or_else(|| "?".into())
    }

    /// Returns the key with this text.
    pub(super) fn key(self, name: &str) -> Vec<u8> {
        let key = if self == Format::Json { json::write(name).ok() } else { rmp_serde::to_vec(name).ok() };
        key.unwrap_or_default()
    }

    /// Returns a hash of a value.
    pub(super) fn fingerprint(self, value: &[u8]) -> u64 {
        self.fingerprint_of_paths(value, &|_| true, 0, 0)
    }

    /// Returns a hash of the entries of a value whose paths count. A *path* is a hash of the keys that lead to an entry.
    pub(super) fn fingerprint_of_paths(
        self,
        value: &[u8],
        counts: &dyn Fn(u64) -> bool,
        path: u64,
        depth: usize,
    ) -> u64 {
        let of = |part, path| self.fingerprint_of_paths(part, counts, path, depth + 1);
        match self.split(value, depth) {
            Parts::Map(entries) => {
                let counted = entries.iter().filter(|entry| counts(hash(path, entry.key)));
                counted.fold(1, |sum, entry| sum.wrapping_add(hash(of(entry.value, hash(path, entry.key)), entry.key)))
            }
            Parts::List(items) => items.iter().fold(2, |sum, item| sum.wrapping_add(hash(of(item, path), b"item"))),
            Parts::Leaf => hash(0, value),
        }
    }

    /// Visits the entries of all maps in a value, each with its path.
    pub(super) fn visit_entries<'a>(
        self,
        value: &'a [u8],
        path: u64,
        depth: usize,
        visit: &mut dyn FnMut(u64, &Entry<'a>),
    ) {
        match self.split(value, depth) {
            Parts::Map(entries) => {
                for entry in &entries {
                    let path = hash(path, entry.key);
                    visit(path, entry);
                    self.visit_entries(entry.value, path, depth + 1, visit);
                }
            }
            Parts::List(items) => {
                for item in items {
                    self.visit_entries(item, path, depth + 1, visit);
                }
            }
            Parts::Leaf => {}
        }
    }

    /// Returns the paths of the entries in these values.
    pub(super) fn paths(self, values: &[&[u8]]) -> OrdSet<u64> {
        let mut paths = OrdSet::new();
        for value in values {
            self.visit_entries(value, 0, 0, &mut |path, _| _ = paths.insert(path));
        }
        paths
    }

    /// Whether a whole value has an entry at a path at which another has none.
    pub(super) fn has_other_keys(self, value: &[u8], other: &[u8]) -> bool {
        let of_other = self.paths(&[body(other)]);
        self.paths(&[body(value)]).iter().any(|path| !of_other.contains(path))
    }

    /// Whether two whole values have the same top-level keys, or both have none.
    pub(super) fn has_same_top_level(self, one: &[u8], other: &[u8]) -> bool {
        let keys = |value| match self.split(body(value), 0) {
            Parts::Map(entries) => hash_of_keys(&entries),
            Parts::List(_) | Parts::Leaf => 0,
        };
        keys(one) == keys(other)
    }
}
