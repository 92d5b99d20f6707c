//! A process-wide cache of which places in which types need a mark: a fixed, lock-free table of 32 kB.
//!
//! An entry that was evicted costs one more read-back.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::writer::Place;
use crate::base::hash::fmix64;

/// Several entries for one hash, so that two frequent places don't evict each other.
const WAYS: usize = 8;
const SETS: usize = 512;

/// An entry is a key with the answer in its lowest bit; 0 is free.
static ENTRIES: [[AtomicU64; WAYS]; SETS] = [const { [const { AtomicU64::new(0) }; WAYS] }; SETS];

fn locate(type_id: u64, place: Place) -> (u64, &'static [AtomicU64; WAYS]) {
    let hash = fmix64(fmix64(type_id ^ ((place.risk as u64) << 60)) ^ place.path);
    let key = (hash | 2) & !1;
    let set = &ENTRIES[(hash >> 32) as usize % SETS];
    (key, set)
}

/// Whether a place needs its mark; `None` if no value with it was read back yet.
pub(super) fn get(type_id: u64, place: Place) -> Option<bool> {
    let (key, set) = locate(type_id, place);
    set.iter().map(|entry| entry.load(Relaxed)).find(|entry| entry & !1 == key).map(|entry| entry & 1 == 1)
}

pub(super) fn insert(type_id: u64, place: Place, is_marked: bool) {
    let (key, set) = locate(type_id, place);
    let own_or_free = set.iter().find(|entry| [key, 0].contains(&(entry.load(Relaxed) & !1)));
    let entry = own_or_free.unwrap_or(&set[(key >> 8) as usize % WAYS]);
    entry.store(key | u64::from(is_marked), Relaxed);
}
