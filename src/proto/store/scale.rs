//! Makes requests smaller after a timeout.
//!
//! A request that works through a backlog takes as much as its limits allow. If that is too much for the database's `statement_timeout`,
//! or for a slow server, the same request would fail for ever. So all limits of the next request shrink together, because nobody knows
//! which of them was too high.
//!
//! - **T6** After a timeout, the next request of that sort has a quarter of each limit on its work, down to 1/4,096. Each success adds
//!   half, up to the whole. Without this rule, a backlog never shrinks under a statement timeout.

use crate::error::StoreError;

/// How many parts the whole has. With one part, a request has a single load or save, and a move has three messages.
const PARTS: u32 = 4_096;

/// The share of its usual limits that a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scale(u32);

impl Default for Scale {
    fn default() -> Self {
        Scale::WHOLE
    }
}

impl Scale {
    /// The usual limits.
    pub const WHOLE: Scale = Scale(PARTS);

    /// Returns this share of a limit. It is 0 only for a limit of 0.
    pub fn of(self, limit: usize) -> usize {
        let parts = limit as u64 * u64::from(self.0);
        parts.div_ceil(u64::from(PARTS)) as usize
    }

    /// Whether a further timeout would leave the limits as they are.
    pub fn is_smallest(self) -> bool {
        self.0 == 1
    }

    /// Returns the scale for the request after one with this result.
    ///
    /// An outage causes timeouts too, so the limits grow back within a few requests. Other errors say nothing about the size.
    #[must_use]
    pub fn after<T>(self, result: &Result<T, StoreError>) -> Scale {
        match result {
            Ok(_) => Scale((self.0 + self.0.div_ceil(2)).min(PARTS)),
            Err(StoreError::Timeout) => Scale(self.0.div_ceil(4)),
            Err(_) => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_all(results: impl IntoIterator<Item = Result<(), StoreError>>) -> Scale {
        results.into_iter().fold(Scale::WHOLE, |scale, result| scale.after(&result))
    }

    #[test]
    fn timeouts_shrink_a_limit_to_one_and_never_to_nothing() {
        let limits = (0..8).map(|timeouts| after_all(vec![Err(StoreError::Timeout); timeouts]).of(1_024));
        assert_eq!(Vec::from_iter(limits), [1_024, 256, 64, 16, 4, 1, 1, 1]);
        assert_eq!(after_all([Err(StoreError::Timeout)]).of(0), 0);
    }

    #[test]
    fn the_whole_limit_is_back_twenty_successes_after_the_longest_outage() {
        let outage = vec![Err(StoreError::Timeout); 100];
        assert_eq!(after_all(outage.into_iter().chain(vec![Ok(()); 20])), Scale::WHOLE);
    }

    #[test]
    fn other_errors_change_nothing() {
        assert_eq!(after_all([Err(StoreError::Timeout), Err(StoreError::Replaced)]).of(1_024), 256);
    }
}
