//! A token bucket whose burst size equals its rate per second.

use std::time::Duration;

use crate::base::time::Time;

const REFILL: Duration = Duration::from_secs(1);

/// A token bucket.
#[derive(Clone, Debug)]
pub(crate) struct TokenBucket {
    max: usize,
    left: usize,
    filled: Time,
}

impl TokenBucket {
    /// Creates a full bucket that holds `max` tokens and gains `max` per second.
    pub(crate) fn per_second(max: usize, now: Time) -> Self {
        TokenBucket { max, left: max, filled: now }
    }

    /// Returns the number of tokens available now.
    pub(crate) fn left(&mut self, now: Time) -> usize {
        let elapsed = now.since(self.filled).min(REFILL);
        let refilled = self.max * elapsed.as_micros() as usize / REFILL.as_micros() as usize;
        if refilled > 0 {
            self.left = (self.left + refilled).min(self.max);
            self.filled = now;
        }
        self.left
    }

    /// Takes one token. Returns `false` if none is left.
    pub(crate) fn allows(&mut self, now: Time) -> bool {
        if self.left(now) == 0 {
            return false;
        }
        self.take(1);
        true
    }

    /// Takes `count` tokens, or all that are left.
    pub(crate) fn take(&mut self, count: usize) {
        self.left = self.left.saturating_sub(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: both the burst and the sustained rate are limited. Method: take all tokens every millisecond for ten seconds, then wait an
    /// hour.
    #[test]
    fn burst_and_sustained_rate_are_limited() {
        const MAX: usize = 1_024;
        let mut allowance = TokenBucket::per_second(MAX, Time::ZERO);
        allowance.take(MAX);
        assert_eq!(allowance.left(Time::ZERO), 0);
        assert!(!allowance.allows(Time::ZERO));
        let mut done = 0;
        for millis in 0..10_000 {
            let left = allowance.left(Time::ZERO + Duration::from_millis(millis));
            allowance.take(left);
            done += left;
        }
        assert!((9 * MAX..=10 * MAX).contains(&done), "{done}");
        assert_eq!(allowance.left(Time::ZERO + Duration::from_hours(1)), MAX);
    }
}
