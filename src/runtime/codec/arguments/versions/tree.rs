//! The named form of arguments as a tree, in which the fields of two values can be compared and changed.

use crate::base::message_pack::{EXTENDED, Mark, Token, put_header, take_token, take_value};
use crate::base::ordered::OrdMap;

/// Deeper values are compared as bytes, which bounds the recursion.
const DEPTH_MAX: usize = 64;

/// The entries of a map or the fields of a struct, by their encoded keys.
type Entries<'a> = OrdMap<&'a [u8], Tree<'a>>;

#[derive(Clone, Debug)]
pub(super) enum Tree<'a> {
    Leaf(&'a [u8]),
    Array(Vec<Tree<'a>>),
    /// A map, a struct, or a variant with its content, and its keys in the order in which they are written.
    Map(Entries<'a>, Vec<&'a [u8]>),
}

impl PartialEq for Tree<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Tree::Leaf(own), Tree::Leaf(other)) => own == other,
            (Tree::Array(own), Tree::Array(other)) => own == other,
            (Tree::Map(own, _), Tree::Map(other, _)) => own.iter().eq(other.iter()),
            _ => false,
        }
    }
}

impl<'a> Tree<'a> {
    pub(super) fn empty_struct() -> Self {
        Tree::Map(Entries::new(), Vec::new())
    }

    /// Returns `None` if the named form is malformed.
    pub(super) fn read(named: &'a [u8]) -> Option<Self> {
        let mut value = named.trim_prefix(&EXTENDED);
        Tree::take(&mut value, 0)
    }

    fn take(from: &mut &'a [u8], depth: usize) -> Option<Self> {
        if depth == DEPTH_MAX {
            return take_value(from).map(Tree::Leaf);
        }
        let all = *from;
        let (token, head) = take_token(from)?;
        match token {
            Token::Scalar => Some(Tree::Leaf(head)),
            Token::Array(count) => {
                let mut items = Vec::new();
                for _ in 0..count {
                    items.push(Tree::take(from, depth + 1)?);
                }
                Some(Tree::Array(items))
            }
            Token::Map(count) => {
                let mut entries = Entries::new();
                let mut order = Vec::new();
                for _ in 0..count {
                    let key = take_value(from)?;
                    order.push(key);
                    entries.insert(key, Tree::take(from, depth + 1)?);
                }
                Some(Tree::Map(entries, order))
            }
            Token::Mark(Mark::TwoForms) => {
                // The second form is the one that a value without marks has.
                take_value(from)?;
                Tree::take(from, depth + 1)
            }
            Token::Mark(Mark::Some | Mark::SomeOption | Mark::Wide) => {
                *from = all;
                take_value(from).map(Tree::Leaf)
            }
        }
    }

    /// Whether this equals `converted`, apart from the fields that got their default when that was converted from `original`.
    pub(super) fn equals_except_in_defaults(&self, converted: &Tree<'a>, original: &Tree<'a>) -> bool {
        match (self, converted, original) {
            (Tree::Map(own, _), Tree::Map(converted, _), Tree::Map(original, _)) => {
                if own.keys().any(|key| !converted.contains_key(key)) {
                    return false;
                }
                converted.iter().all(|(key, converted)| match (own.get(key), original.get(key)) {
                    (_, None) => true,
                    (None, Some(_)) => false,
                    (Some(own), Some(original)) => own.equals_except_in_defaults(converted, original),
                })
            }
            (Tree::Array(own), Tree::Array(converted), Tree::Array(original)) if own.len() == original.len() => {
                let mut items = own.iter().zip(converted).zip(original);
                own.len() == converted.len()
                    && items.all(|((own, converted), original)| own.equals_except_in_defaults(converted, original))
            }
            _ => self == converted,
        }
    }

    /// Whether both have equal values under all keys that they share. This takes every map for a struct, so it is only for arguments that
    /// the listed type can't decode.
    pub(super) fn agrees_in_shared_keys(&self, other: &Tree<'a>) -> bool {
        match (self, other) {
            (Tree::Map(own, _), Tree::Map(other, _)) => {
                // Without a shared key, they are two variants of an enum, or unrelated types.
                let is_related = own.is_empty() || other.is_empty() || own.keys().any(|key| other.contains_key(key));
                let agrees = |key, own: &Tree<'a>| other.get(key).is_none_or(|other| own.agrees_in_shared_keys(other));
                is_related && own.iter().all(|(key, own)| agrees(key, own))
            }
            (Tree::Array(own), Tree::Array(other)) => {
                own.len() == other.len() && own.iter().zip(other).all(|(own, other)| own.agrees_in_shared_keys(other))
            }
            _ => self == other,
        }
    }

    /// Removes and adds the fields in which `to` differs from `from`. An added field gets the value that it has in `to`.
    pub(super) fn change_like(&mut self, from: &Tree<'a>, to: &Tree<'a>) {
        match (self, from, to) {
            (Tree::Map(own, order), Tree::Map(from, _), Tree::Map(to, to_order)) => {
                own.retain(|key, _| to.contains_key(key) || !from.contains_key(key));
                for (key, to) in to {
                    let Some(from) = from.get(key) else {
                        own.insert(key, to.clone());
                        continue;
                    };
                    if let Some(own) = own.get_mut(key) {
                        own.change_like(from, to);
                    }
                }
                // Keys that the example lacks are entries of a map, or fields that it has skipped.
                if own.keys().all(|key| to.contains_key(key)) {
                    order.clone_from(to_order);
                } else {
                    order.extend(to_order.iter().filter(|key| !from.contains_key(*key)));
                }
                order.retain(|key| own.contains_key(key));
            }
            (Tree::Array(own), Tree::Array(from), Tree::Array(to)) => {
                for (index, own) in own.iter_mut().enumerate() {
                    // The items of a list have one type, so the last example also serves for further items.
                    let example = index.min(from.len().saturating_sub(1));
                    if let (Some(from), Some(to)) = (from.get(example), to.get(example)) {
                        own.change_like(from, to);
                    }
                }
            }
            _ => {}
        }
    }

    /// Encodes the tree as a named form.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    fn write(&self, to: &mut Vec<u8>) {
        match self {
            Tree::Leaf(bytes) => to.extend_from_slice(bytes),
            Tree::Array(items) => {
                put_header(to, Token::Array(items.len()));
                for item in items {
                    item.write(to);
                }
            }
            Tree::Map(entries, order) => {
                put_header(to, Token::Map(order.len()));
                for key in order {
                    to.extend_from_slice(key);
                    entries[key].write(to);
                }
            }
        }
    }
}
