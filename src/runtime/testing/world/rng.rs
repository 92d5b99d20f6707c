//! Seeded random numbers. Each purpose has its own sequence, so that one more packet does not change the faults of a seed.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use twox_hash::XxHash3_64;

pub(crate) struct Rng {
    key: u64,
    drawn: AtomicU64,
}

impl Rng {
    pub(crate) fn new(seed: u64, purpose: &str) -> Self {
        Rng { key: XxHash3_64::oneshot_with_seed(seed, purpose.as_bytes()), drawn: AtomicU64::new(0) }
    }

    pub(crate) fn next(&self) -> u64 {
        let drawn = self.drawn.fetch_add(1, Ordering::Relaxed);
        XxHash3_64::oneshot_with_seed(self.key, &drawn.to_le_bytes())
    }

    pub(crate) fn within(&self, range: Range<u64>) -> u64 {
        range.start + self.next() % (range.end - range.start)
    }

    pub(crate) fn pick<'a, T>(&self, all: &'a [T]) -> &'a T {
        &all[self.within(0..all.len() as u64) as usize]
    }
}
