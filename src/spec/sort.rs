//! Sorts long lists of large items by child id, without copying the list.

use super::ChildId;

/// A sort key is a `u128`: this many bytes of the id, followed by the item's index in the remaining bits.
const KEY_BYTES: usize = 12;
const INDEX_BITS: usize = 128 - 8 * KEY_BYTES;
/// Roughly the number of memory reads that a processor can have in flight.
const SWAPS_AT_ONCE: usize = 24;

/// Returns the indices of a list sorted by id, and separately the indices of items whose id occurs again later in the list.
pub(super) fn order_by_id<T>(list: &[T], id: impl Fn(&T) -> &ChildId) -> (Vec<u32>, Vec<u32>) {
    let Some(first) = list.first().map(|first| id(first).as_bytes()) else { return Default::default() };
    let shared = list.iter().fold(first.len(), |shared, one| {
        first[..shared].iter().zip(id(one).as_bytes()).take_while(|(one, other)| one == other).count()
    });

    // The bytes after the common prefix almost always decide the order. As contiguous integers, they sort quickly.
    let key = |one: &T| {
        let bytes = id(one).as_bytes()[shared..].iter().take(KEY_BYTES).zip((0..16).rev());
        bytes.fold(0, |key, (byte, at)| key | u128::from(*byte) << (8 * at))
    };
    let mut order: Vec<u128> = list.iter().zip(0..).map(|(one, index)| key(one) | index).collect();
    order.sort_unstable();

    let id_of = |entry: &u128| id(&list[*entry as u32 as usize]);
    let mut indices = Vec::with_capacity(list.len());
    let mut repeated = Vec::new();
    for tied in order.chunk_by_mut(|one, other| one >> INDEX_BITS == other >> INDEX_BITS) {
        tied.sort_unstable_by(|one, other| id_of(one).cmp(id_of(other)).then(other.cmp(one)));
        for equal in tied.chunk_by(|one, other| id_of(one) == id_of(other)) {
            indices.push(equal[0] as u32);
            repeated.extend(equal[1..].iter().map(|entry| *entry as u32));
        }
    }
    (indices, repeated)
}

/// Sorts by id. Of items with the same id, the last one is kept.
pub(crate) fn sort_by_id<T>(list: &mut Vec<T>, id: impl Fn(&T) -> &ChildId) {
    let (mut indices, repeated) = order_by_id(list, &id);
    let len = indices.len();
    indices.extend(repeated);

    let mut swaps = Vec::new();
    for start in 0..list.len() {
        let mut to = start;
        loop {
            let from = indices[to] as usize;
            indices[to] = to as u32;
            if from == start {
                break;
            }
            swaps.push((to, from));
            to = from;
            if swaps.len() == SWAPS_AT_ONCE {
                swap_all(list, &mut swaps, &id);
            }
        }
    }
    swap_all(list, &mut swaps, &id);
    list.truncate(len);
}

/// Performs the swaps. All items are read first, so that their cache misses overlap.
fn swap_all<T>(list: &mut [T], swaps: &mut Vec<(usize, usize)>, id: impl Fn(&T) -> &ChildId) {
    for (_, from) in swaps.iter() {
        std::hint::black_box(id(&list[*from]).as_bytes().len());
    }
    for (to, from) in swaps.drain(..) {
        list.swap(to, from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::hash::fmix64;

    /// Goal: the order is that of a plain sort. Method: ids made of the bytes 0 and 1, so that many are equal, match for longer than a sort
    /// key or differ only in length, after common prefixes of varying length.
    #[test]
    fn the_order_is_that_of_a_plain_sort() {
        for len in 0..200 {
            let id = |number: u64| {
                let bits = fmix64(len << 32 | number);
                let own = (0..=bits % 16).map(|at| u8::from((bits >> (8 + 3 * at)).is_multiple_of(8)));
                ChildId::new((0..len as u8 % 30).chain(own).collect::<Vec<_>>()).unwrap()
            };
            let mut list: Vec<_> = (0..len).map(|number| (id(number), std::cmp::Reverse(number))).collect();
            let mut expected = list.clone();
            expected.sort();
            expected.dedup_by_key(|(id, _)| id.clone());
            sort_by_id(&mut list, |(id, _)| id);
            assert_eq!(list, expected);
        }
    }
}
