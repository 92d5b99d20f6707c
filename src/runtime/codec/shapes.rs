//! Compares and merges encoded values without their type, to find out what reading a saved state has dropped or made up.
//!
//! MessagePack does not tell a struct from a map, or a list from a set. So the order of entries never counts, and that of items only
//! where the caller says so. A *path* is the hash of the keys that lead to a value. All items of an array have the path of the array.

use bytes::Bytes;
use twox_hash::XxHash3_64;

use crate::proto::base::ordered::{OrdMap, OrdSet};
use crate::proto::wire::json_forms::with_plain_numbers;
use crate::proto::wire::values::{EXTENDED, Mark, NIL, Token, take_token, take_value, to_plain};

/// Deeper values are compared as bytes.
const DEPTH_MAX: usize = 128;
const ROOT: u64 = 0;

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

/// An entry of a map.
struct Field<'a> {
    parent: u64,
    path: u64,
    key: &'a [u8],
    value: &'a [u8],
}

/// Takes a value from the front, and visits the entries of its maps, the inner ones first.
fn visit_fields<'a>(from: &mut &'a [u8], parent: u64, depth: usize, visit: &mut dyn FnMut(Field<'a>)) -> Option<()> {
    if depth >= DEPTH_MAX {
        return take_value(from).map(drop);
    }

    let (token, _) = take_token(from)?;
    match token {
        Token::Map(count) => {
            for _ in 0..count {
                let key = take_value(from)?;
                let rest = *from;
                let path = hash(parent, key);
                visit_fields(from, path, depth + 1, visit)?;
                visit(Field { parent, path, key, value: &rest[..rest.len() - from.len()] });
            }
        }
        Token::Array(count) => {
            for _ in 0..count {
                visit_fields(from, parent, depth + 1, visit)?;
            }
        }
        Token::Scalar | Token::Mark(_) => {}
    }
    Some(())
}

fn paths(mut value: &[u8]) -> OrdSet<u64> {
    let mut paths = OrdSet::from_iter([ROOT]);
    visit_fields(&mut value, ROOT, 0, &mut |field| {
        paths.insert(field.path);
    });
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

/// Returns the names of the fields that a saved value has and its reading lacks. Empty and renamed ones are left out.
pub(crate) fn dropped_fields(saved: &Bytes, read: &Bytes) -> OrdSet<String> {
    // The digits of a private number are not a field.
    let plain = |value: &Bytes| to_plain(with_plain_numbers(value).map_or(value.clone(), |plain| plain.bytes.into()));
    let saved = plain(saved);
    let read = plain(read);
    let before = paths(&saved);
    let after = paths(&read);
    let content = |mut field: Field<'_>| (field.parent, fingerprint(&mut field.value, ROOT, 0, &|_| false));

    let mut added = OrdSet::new();
    visit_fields(&mut &read[..], ROOT, 0, &mut |field| {
        if !before.contains(&field.path) && before.contains(&field.parent) {
            added.insert(content(field));
        }
    });

    let mut names = OrdSet::new();
    visit_fields(&mut &saved[..], ROOT, 0, &mut |field| {
        let is_empty = matches!(field.value, [NIL | 0x80 | 0x90 | 0xa0]);
        let is_dropped = !after.contains(&field.path) && after.contains(&field.parent);
        if is_dropped
            && !is_empty
            && let Ok(name) = rmp_serde::from_slice::<&str>(field.key)
            && !added.contains(&content(field))
        {
            names.insert(name.to_owned());
        }
    });
    names
}

/// Returns a saved value, with the fields that only its reading has.
pub(crate) fn with_added_fields(saved: &[u8], read: &[u8]) -> Option<Bytes> {
    let old = saved.strip_prefix(&EXTENDED);
    let new = read.strip_prefix(&EXTENDED);
    let mut to = if old.or(new).is_some() { EXTENDED.to_vec() } else { Vec::new() };
    merge(old.unwrap_or(saved), new.unwrap_or(read), 0, &mut to)?;
    Some(to.into())
}

fn merge(old: &[u8], new: &[u8], depth: usize, to: &mut Vec<u8>) -> Option<()> {
    let mut old_rest = old;
    let mut new_rest = new;
    let (old_token, head) = take_token(&mut old_rest)?;
    let (new_token, _) = take_token(&mut new_rest)?;
    match (old_token, new_token) {
        _ if depth >= DEPTH_MAX || old == new => to.extend_from_slice(old),
        (Token::Map(old_count), Token::Map(new_count)) => {
            let entry = |from: &mut _| Some((take_value(from)?, take_value(from)?));
            let mut added: OrdMap<_, _> = (0..new_count).map(|_| entry(&mut new_rest)).collect::<Option<_>>()?;
            let mut kept = Vec::new();
            for _ in 0..old_count {
                let (key, old) = entry(&mut old_rest)?;
                let new = added.remove(&key);
                kept.push((key, old, new));
            }

            to.push(0xdf);
            to.extend(u32::try_from(kept.len() + added.len()).ok()?.to_be_bytes());
            for (key, old, new) in kept.into_iter().chain(added.iter().map(|(key, new)| (*key, *new, None))) {
                to.extend_from_slice(key);
                merge(old, new.unwrap_or(old), depth + 1, to)?;
            }
        }
        (Token::Array(_) | Token::Mark(Mark::Some | Mark::SomeOption), _) if old_token == new_token => {
            to.extend_from_slice(head);
            for _ in 0..old_token.values()? {
                merge(take_value(&mut old_rest)?, take_value(&mut new_rest)?, depth + 1, to)?;
            }
        }
        _ => to.extend_from_slice(old),
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn encoded(value: Value) -> Bytes {
        rmp_serde::to_vec_named(&value).unwrap().into()
    }

    #[test]
    fn only_fields_with_data_that_has_no_new_name_are_dropped() {
        let saved = json!({"a": 1, "old": [7], "none": null, "lines": [{"b": 1, "tax": 2}], "gone": {"inner": 3}});
        let read = json!({"a": 1, "new": [7], "lines": [{"b": 1}]});
        assert_eq!(Vec::from_iter(dropped_fields(&encoded(saved), &encoded(read))), ["gone", "tax"]);
    }

    #[test]
    fn order_counts_only_in_arrays_that_were_not_saved() {
        let [one, other] = [[1, 2], [2, 1]].map(|items| encoded(json!({"a": items})));
        assert!(are_alike(&one, &other) && are_read_alike(&one, &other, Some(&one)));
        assert!(!are_read_alike(&one, &other, Some(&encoded(json!({})))) && !are_read_alike(&one, &other, None));
        assert!(!are_alike(&encoded(json!({"a": 1, "b": 2})), &encoded(json!({"a": 2, "b": 1}))));
    }

    #[test]
    fn added_fields_join_the_unknown_ones() {
        let saved = encoded(json!({"unknown": 1, "lines": [{"a": 1, "tax": 2}, {"a": 2}]}));
        let read = encoded(json!({"code": 9, "lines": [{"a": 1, "id": 5}, {"a": 2, "id": 6}]}));
        let merged: Value = rmp_serde::from_slice(&with_added_fields(&saved, &read).unwrap()).unwrap();
        assert_eq!(merged, json!({"unknown": 1, "code": 9, "lines": [{"a": 1, "tax": 2, "id": 5}, {"a": 2, "id": 6}]}));
        assert_eq!(with_added_fields(&saved[..9], &read), None);
    }
}
