//! Sorts the entries of MessagePack maps, because a `HashMap` is written in a different order each time, and restores their original order.
//!
//! Structs are encoded as maps, so their fields are sorted too.
//!
//! The order is stored for each map with more than one entry: for each entry as written, its rank among the sorted entries. A rank takes
//! one byte, or two in a map of more than 256 entries. Arguments are too short for a map of more than 65,536.

use crate::base::message_pack::{DEPTH_MAX, Token, take_token, take_value};
use crate::runtime::codec::{depth, stack};

/// Variants and marks add levels that [`DEPTH_MAX`] doesn't count.
const LEVELS_MAX: usize = 2 * DEPTH_MAX;

/// A value with every map sorted.
pub(super) struct Sorted {
    pub(super) bytes: Vec<u8>,
    /// What [`restored`] needs.
    pub(super) order: Vec<u8>,
}

/// Sorts all maps. Returns `None` if the input is not exactly one well-formed value.
pub(super) fn sorted(mut from: &[u8]) -> Option<Sorted> {
    let mut to = Sorted { bytes: Vec::with_capacity(from.len()), order: Vec::new() };
    stack::with_room(depth::is_deep(from), || sort(&mut from, &mut to, 0))?;
    from.is_empty().then_some(to)
}

/// Restores the original order of the first value in `from`. Returns `None` if `order` does not match it.
pub(super) fn restored(mut from: &[u8], mut order: &[u8]) -> Option<Vec<u8>> {
    let mut to = Vec::with_capacity(from.len());
    stack::with_room(depth::is_deep(from), || restore(&mut from, &mut order, &mut to, 0))?;
    order.is_empty().then_some(to)
}

fn rank_bytes(entries: usize) -> usize {
    if entries <= 256 { 1 } else { 2 }
}

/// An entry of a map, with its offsets in the bytes of all entries.
struct Entry {
    /// Its position before the map is sorted.
    index: usize,
    start: usize,
    key_end: usize,
    end: usize,
}

fn sort(from: &mut &[u8], to: &mut Sorted, level: usize) -> Option<()> {
    if level >= LEVELS_MAX {
        return None;
    }
    let (token, head) = take_token(from)?;
    to.bytes.extend_from_slice(head);
    let Token::Map(count @ 2..) = token else {
        for _ in 0..token.values()? {
            sort(from, to, level + 1)?;
        }
        return Some(());
    };
    if count > from.len() {
        return None;
    }

    let first = to.bytes.len();
    let ranks = to.order.len();
    let width = rank_bytes(count);
    to.order.resize(ranks + count * width, 0);
    let mut entries = Vec::with_capacity(count);
    for index in 0..count {
        let start = to.bytes.len() - first;
        sort(from, to, level + 1)?;
        let key_end = to.bytes.len() - first;
        sort(from, to, level + 1)?;
        entries.push(Entry { index, start, key_end, end: to.bytes.len() - first });
    }

    let unsorted = to.bytes.split_off(first);
    entries.sort_by_key(|entry| &unsorted[entry.start..entry.key_end]);
    for (rank, entry) in entries.into_iter().enumerate() {
        to.bytes.extend_from_slice(&unsorted[entry.start..entry.end]);
        to.order[ranks + entry.index * width..][..width].copy_from_slice(&rank.to_le_bytes()[..width]);
    }
    Some(())
}

fn restore(from: &mut &[u8], order: &mut &[u8], to: &mut Vec<u8>, level: usize) -> Option<()> {
    if level >= LEVELS_MAX {
        return None;
    }
    let (token, head) = take_token(from)?;
    to.extend_from_slice(head);
    let Token::Map(count @ 2..) = token else {
        for _ in 0..token.values()? {
            restore(from, order, to, level + 1)?;
        }
        return Some(());
    };

    let ranks = order.split_off(..count.checked_mul(rank_bytes(count))?)?;
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entries.push(Some([take_value(from)?, take_value(from)?]));
    }

    for rank in ranks.chunks(rank_bytes(count)) {
        let rank = rank.iter().rev().fold(0, |rank, byte| rank << 8 | usize::from(*byte));
        // Each entry is used once, so the result is no longer than the input.
        for mut part in entries.get_mut(rank)?.take()? {
            restore(&mut part, order, to, level + 1)?;
        }
    }
    Some(())
}
