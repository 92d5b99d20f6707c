//! Decides whether two named forms of arguments are the same value, although their bytes differ.
//!
//! The order of fields, of the entries of a map and of the items of a set means nothing. MessagePack has no sets, so the writer gives a
//! `HashSet` the longest header of an array, which no list in arguments is long enough to need. Stored arguments may have a set without
//! that header, in any order. So the sets of the later value say which arrays of the earlier value are sets.
//!
//! The forms may come from the network, and are compared in the protocol loop, so nothing here recurses.

use twox_hash::XxHash3_64;

use crate::base::hash::fmix64;
use crate::base::message_pack::{EXTENDED, Token, take_token};
use crate::base::ordered::OrdSet;

/// The first byte of the header of a set. The number of items follows in four bytes.
pub(crate) const SET: u8 = 0xdd;

/// The places in a value that hold a set, each as a hash of the way there.
type Sets = OrdSet<u64>;

/// Whether both forms are the same value. Bytes after the values are ignored.
pub(super) fn is_same_value(later: &[u8], earlier: &[u8]) -> bool {
    let mut sets = Sets::new();
    let own = hash_with(later, &mut sets, true);
    own.is_some() && own == hash_with(earlier, &mut sets, false)
}

/// Returns a hash that is equal for equal values, or `None` if the form is malformed.
#[cfg(feature = "runtime")]
pub(crate) fn hash(named: &[u8]) -> Option<u64> {
    hash_with(named, &mut Sets::new(), true)
}

#[derive(Clone, Copy)]
enum Order {
    List = 1,
    Set = 2,
    Map = 3,
}

/// An array, a map or a mark whose content is being read.
struct Open {
    order: Order,
    /// How many values it has, and how many of them are read.
    len: usize,
    read: usize,
    place: u64,
    /// The hash of the last key of a map.
    key: u64,
    hash: u64,
}

fn combine(one: u64, other: u64) -> u64 {
    fmix64(fmix64(one).rotate_left(17) ^ other)
}

impl Open {
    fn is_at_key(&self) -> bool {
        matches!(self.order, Order::Map) && self.read.is_multiple_of(2)
    }

    fn next_place(&self) -> u64 {
        let step = match self.order {
            Order::List => self.read as u64 + 1,
            Order::Map if !self.is_at_key() => self.key,
            Order::Map | Order::Set => 0,
        };
        combine(self.place, step)
    }

    fn add(&mut self, value: u64) {
        match self.order {
            Order::List => self.hash = combine(self.hash, value),
            Order::Set => self.hash = self.hash.wrapping_add(fmix64(value)),
            Order::Map if self.is_at_key() => self.key = value,
            Order::Map => self.hash = self.hash.wrapping_add(combine(self.key, value)),
        }
        self.read += 1;
    }
}

/// Hashes the first value of a form. With `finds_sets`, its sets are added to `sets`.
fn hash_with(named: &[u8], sets: &mut Sets, finds_sets: bool) -> Option<u64> {
    let mut rest = named.trim_prefix(&EXTENDED);
    let mut stack = Vec::<Open>::new();
    loop {
        let place = stack.last().map_or(1, Open::next_place);
        let (token, head) = take_token(&mut rest)?;
        if finds_sets && head.first() == Some(&SET) {
            sets.insert(place);
        }
        let (order, hash) = match token {
            Token::Map(_) => (Order::Map, Order::Map as u64),
            Token::Array(_) if sets.contains(&place) => (Order::Set, Order::Set as u64),
            Token::Array(_) => (Order::List, Order::List as u64),
            Token::Scalar | Token::Mark(_) => (Order::List, XxHash3_64::oneshot(head)),
        };
        stack.push(Open { order, len: token.values()?, read: 0, place, key: 0, hash });

        while let Some(complete) = stack.pop_if(|open| open.read == open.len) {
            let value = combine(complete.hash, complete.len as u64);
            match stack.last_mut() {
                Some(outer) => outer.add(value),
                None => return Some(value),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &[u8] = b"\x92\x01\x02";
    const REVERSED: &[u8] = b"\x92\x02\x01";
    const AS_SET: &[u8] = b"\xdd\x00\x00\x00\x02\x01\x02";

    /// Returns a struct with the fields `a` and `b`.
    fn fields(a: &[u8], b: &[u8]) -> Vec<u8> {
        [b"\x82\xa1a", a, b"\xa1b", b].concat()
    }

    #[test]
    fn the_order_of_fields_does_not_count_and_their_names_do() {
        assert!(is_same_value(&fields(b"\x01", b"\x02"), b"\x82\xa1b\x02\xa1a\x01"));
        assert!(is_same_value(&[&EXTENDED, &fields(LIST, LIST)[..], b"\x01"].concat(), &fields(LIST, LIST)));
        assert!(!is_same_value(&fields(b"\x01", b"\x02"), &fields(b"\x02", b"\x01")));
        assert!(!is_same_value(b"\x80", b"\x90") && !is_same_value(b"\x91\x90", b"\x90"));
    }

    #[test]
    fn only_the_sets_of_the_later_value_have_no_order() {
        assert!(is_same_value(&fields(AS_SET, LIST), &fields(REVERSED, LIST)));
        assert!(!is_same_value(&fields(AS_SET, LIST), &fields(REVERSED, REVERSED)));
        assert!(!is_same_value(&[b"\x92", AS_SET, LIST].concat(), &[b"\x92", LIST, REVERSED].concat()));
        assert!(!is_same_value(AS_SET, b"\x92\x01\x03"));
        // The type has changed from a set to a list, whose order counts from now on.
        assert!(!is_same_value(REVERSED, AS_SET) && is_same_value(LIST, AS_SET));
    }

    #[test]
    fn malformed_and_deep_forms_do_no_harm() {
        assert!(!is_same_value(b"\xdd\xff\xff\xff\xff", b"\xdd\xff\xff\xff\xff"));
        let deep = [vec![0x91; 65_000], vec![0]].concat();
        assert!(is_same_value(&deep, &deep) && !is_same_value(&deep, &deep[1..]));
    }
}
