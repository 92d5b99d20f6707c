//! The workload's own random numbers.

use twox_hash::XxHash3_64;

/// Derives each number from a seed and a name. So a number depends neither on what the library does, nor on which others are drawn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    /// Returns independent numbers for one of many things, such as a child.
    pub(crate) fn of(self, name: &str, number: u64) -> Random {
        Random(XxHash3_64::oneshot_with_seed(self.below(name, u64::MAX), &number.to_le_bytes()))
    }

    pub(crate) fn below(self, name: &str, end: u64) -> u64 {
        XxHash3_64::oneshot_with_seed(self.0, name.as_bytes()) % end
    }

    pub(crate) fn chance(self, name: &str, percent: u64) -> bool {
        self.below(name, 100) < percent
    }

    pub(crate) fn pick<T: Copy, const N: usize>(self, name: &str, choices: [T; N]) -> T {
        choices[self.below(name, N as u64) as usize]
    }
}
