//! One stable sort for all lists whose speed is not critical. The standard library's compiles to about 10 kB wherever it is used.

use std::cmp::Ordering;

/// Like `slice::sort_by`.
pub(crate) fn sort_by<T>(list: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    for (one, other) in swaps(list.len(), &|one, other| compare(&list[one], &list[other])) {
        list.swap(one, other);
    }
}

/// Returns the swaps that sort a list.
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut sources = Vec::from_iter(0..len);
    let mut swaps = Vec::new();
    sources.sort_by(|one, other| compare(*one, *other));
    for start in 0..len {
        let mut to = start;
        loop {
            let from = std::mem::replace(&mut sources[to], to);
            if from == start {
                break;
            }
            swaps.push((to, from));
            to = from;
        }
    }
    swaps
}

#[cfg(test)]
mod tests {
    use crate::base::hash::fmix64;

    #[test]
    fn equal_items_keep_their_order() {
        for len in 0..100 {
            let mut list: Vec<_> = (0..len).map(|index| (fmix64(len << 8 | index) % 10, index)).collect();
            super::sort_by(&mut list, |one, other| one.0.cmp(&other.0));
            assert!(list.is_sorted(), "{list:?}");
        }
    }
}
