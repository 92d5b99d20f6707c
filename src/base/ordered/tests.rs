use std::collections::BTreeMap;

use super::*;
use crate::base::hash::fmix64;

fn check_chunks<K, V>(map: &OrdMap<K, V>, chunk_len_max: usize) {
    assert_eq!(map.chunks.iter().map(Vec::len).sum::<usize>(), map.len());
    assert!(map.chunks.len() == 1 || map.chunks.iter().all(|chunk| (1..=chunk_len_max).contains(&chunk.len())));
    assert!(map.chunks.len() <= 1 + map.len() / 4, "{} chunks for {} entries", map.chunks.len(), map.len());
}

/// Goal: every operation gives the result of a `BTreeMap`. Method: random operations while the map grows and shrinks in turn.
#[test]
fn a_map_behaves_like_a_b_tree() {
    let mut map = OrdMap::new();
    let mut model = BTreeMap::new();
    for step in 0..40_000u64 {
        let [choice, key, other] = [0, 1, 2].map(|part| fmix64(3 * step + part) % 1_000);
        match (choice, step / 2_000 % 2 == 0) {
            (0, _) => {
                map.retain(|at, _| at % 7 < key % 7 || *at > other);
                model.retain(|at, _| at % 7 < key % 7 || *at > other);
            }
            (..400, true) => assert_eq!(map.insert(key, step), model.insert(key, step)),
            (..800, true) => assert_eq!(map.entry(key).or_insert(step), model.entry(key).or_insert(step)),
            (..200, false) => assert_eq!(map.pop_first(), model.pop_first()),
            _ => assert_eq!(map.remove(&key), model.remove(&key)),
        }
        assert_eq!(map.get_mut(&other), model.get_mut(&other));
        assert_eq!((map.first_key_value(), map.last_key_value()), (model.first_key_value(), model.last_key_value()));
        check_chunks(&map, CHUNK_LEN);
        if step % 16 == 0 && key < other {
            let bounds = |key| [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded];
            let range = (bounds(key)[choice as usize % 3], bounds(other)[choice as usize / 3 % 3]);
            assert!(map.range(range).eq(model.range(range)) && map.range(range).rev().eq(model.range(range).rev()));
            assert!(map.iter().eq(&model) && map.iter_mut().eq(&mut model) && map.range(other..key).next().is_none());
        }
    }
}

/// Goal: no order of keys makes changes slow or wastes memory. Method: the lengths of chunks after ascending, descending and random
/// inserts, and after most entries are removed in the same order.
#[test]
fn chunks_stay_short_and_few() {
    for key in [|number| number, |number: u64| !number, fmix64] {
        let mut map: OrdMap<u64, ()> = (0..100_000).map(|number| (key(number), ())).collect();
        assert!(map.chunks.len() < 4_000, "{} chunks", map.chunks.len());
        check_chunks(&map, 100);
        for number in (0..100_000).filter(|number| number % 50 != 0) {
            map.remove(&key(number)).unwrap();
        }
        check_chunks(&map, 100);
    }
}
