//! Compares encoded values without their type, for example to find out what reading a saved state has made up.
//!
//! MessagePack does not tell a struct from a map, or a list from a set. So the order of entries never counts, and that of items only
//! where the caller says so. A *path* is the hash of the keys that lead to a value. All items of an array have the path of the array.

use bytes::Bytes;
use twox_hash::XxHash3_64;

use crate::base::message_pack::{EXTENDED, Token, take_token, take_value, to_plain};
use crate::base::ordered::OrdSet;

/// Deeper values are compared as bytes.
const DEPTH_MAX: usize = 128;
const ROOT: u64 = 0;

/// Returns an encoded value from its first token on. Its marks stay.
pub(crate) fn tokens_of(encoded: &[u8]) -> &[u8] {
    encoded.trim_prefix(&EXTENDED)
}

fn hash(seed: u64, bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(seed, bytes)
}

/// Takes a value from the front, and returns its hash.
fn fingerprint(from: &mut &[u8], path: u64, depth: usize, is_ordered: &dyn Fn(u64) -> bool) -> Option<u64> {
    if depth >= DEPTH_MAX {
        return Some(hash(0, take_value(from)?));
    }

    let (token, head) = take_token(from)?;
    let mut sum = hash(0, head);
    match token {
        Token::Map(count) => {
            for _ in 0..count {
                let key = take_value(from)?;
                let value = fingerprint(from, hash(path, key), depth + 1, is_ordered)?;
                sum = sum.wrapping_add(hash(value, key));
            }
        }
        Token::Array(count) => {
            let step = u64::from(is_ordered(path));
            for at in 0..count as u64 {
                let item = fingerprint(from, path, depth + 1, is_ordered)?;
                sum = sum.wrapping_add(hash(at * step, &item.to_le_bytes()));
            }
        }
        Token::Scalar | Token::Mark(_) => {}
    }
    Some(sum)
}

/// Takes a value from the front, and adds the paths of the entries of its maps.
fn add_paths(from: &mut &[u8], parent: u64, depth: usize, paths: &mut OrdSet<u64>) -> Option<()> {
    if depth >= DEPTH_MAX {
        return take_value(from).map(drop);
    }

    let (token, _) = take_token(from)?;
    match token {
        Token::Map(count) => {
            for _ in 0..count {
                let path = hash(parent, take_value(from)?);
                add_paths(from, path, depth + 1, paths)?;
                paths.insert(path);
            }
        }
        Token::Array(count) => {
            for _ in 0..count {
                add_paths(from, parent, depth + 1, paths)?;
            }
        }
        Token::Scalar | Token::Mark(_) => {}
    }
    Some(())
}

fn paths(mut value: &[u8]) -> OrdSet<u64> {
    let mut paths = OrdSet::from_iter([ROOT]);
    add_paths(&mut value, ROOT, 0, &mut paths);
    paths
}

fn are_equal(one: &Bytes, other: &Bytes, is_ordered: &dyn Fn(u64) -> bool) -> bool {
    let of = |value: &Bytes| fingerprint(&mut &to_plain(value.clone())[..], ROOT, 0, is_ordered);
    one == other || of(one) == of(other)
}

/// Whether two values are equal, apart from the order in their maps and arrays.
pub(crate) fn are_alike(one: &Bytes, other: &Bytes) -> bool {
    are_equal(one, other, &|_| false)
}

/// Like [`are_alike`], but a mark counts too, such as that which tells `Some(None)` from `None`.
pub(crate) fn are_identical(one: &Bytes, other: &Bytes) -> bool {
    one.len() == other.len() && are_alike(one, other)
}

/// Returns a hash that is the same for values that [are alike](are_alike). It is stored with the keys of requests, so it never changes.
pub(crate) fn digest(name: &str, value: &Bytes) -> u64 {
    let of_value = fingerprint(&mut &to_plain(value.clone())[..], ROOT, 0, &|_| false);
    hash(of_value.unwrap_or_else(|| hash(0, value)), name.as_bytes())
}

/// Whether two readings of a saved value are equal. The order counts in the arrays that it lacks, which a default may have shuffled.
pub(crate) fn are_read_alike(one: &Bytes, other: &Bytes, saved: Option<&Bytes>) -> bool {
    if one == other {
        return true;
    }
    let known = match saved {
        Some(saved) => paths(&to_plain(saved.clone())),
        None => OrdSet::new(),
    };
    are_equal(one, other, &|path| !known.contains(&path))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn encoded(value: Value) -> Bytes {
        rmp_serde::to_vec_named(&value).unwrap().into()
    }

    #[test]
    fn order_counts_only_in_arrays_that_were_not_saved() {
        let [one, other] = [[1, 2], [2, 1]].map(|items| encoded(json!({"a": items})));
        assert!(are_alike(&one, &other) && are_read_alike(&one, &other, Some(&one)));
        assert!(!are_read_alike(&one, &other, Some(&encoded(json!({})))) && !are_read_alike(&one, &other, None));
        assert!(!are_alike(&encoded(json!({"a": 1, "b": 2})), &encoded(json!({"a": 2, "b": 1}))));
    }
}
