//! The id of a durable message.
//!
//! - **A4** An acknowledgement names the message's id: the sender's token, the number of its commit, and a position. With only a name, the
//!   acknowledgement could delete a newer alarm of that name.

use std::fmt;
use std::str::FromStr;

use crate::error::MessageError;

/// The id of a durable message. It is the same in every attempt, so it serves as an idempotency key for effects outside the store.
///
/// It is printed and parsed as three numbers with hyphens. The ids of one sender rise with each commit.
///
/// # Example
/// ```
/// let id: haulout::messages::MessageId = "220534567000001-7-0".parse()?;
/// assert_eq!(id.to_string(), "220534567000001-7-0");
/// # Ok::<(), haulout::messages::MessageError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(pub(crate) [u8; 20]);

impl MessageId {
    /// No id is lower.
    pub const MIN: MessageId = MessageId([0; 20]);

    /// This bit of the position marks a message that a child has sent to itself. No commit has that many messages.
    pub(super) const OWN: u32 = 1 << 30;
    /// This bit of the position marks a deferred row that is [only scheduled](Outgoing::is_only_scheduled).
    pub(super) const ONLY_SCHEDULED: u32 = 1 << 29;

    /// Creates an id from the sender's token, the number of its commit, and the position in that (A4). It is public for the simulator.
    #[doc(hidden)]
    pub fn new(token: u64, number: u64, position: u32) -> Self {
        let mut bytes = [0; 20];
        bytes[..8].copy_from_slice(&token.to_be_bytes());
        bytes[8..16].copy_from_slice(&number.to_be_bytes());
        bytes[16..].copy_from_slice(&position.to_be_bytes());
        MessageId(bytes)
    }

    /// The id of a row that is [deferred](Outgoing::deferred_until) (K10). Such ids follow all others, in the order of this second.
    ///
    /// Its first bit is set, which no token has. The second takes 39 bits, the token 56, and the number and the position 32 each.
    pub(crate) fn deferred(second: u64, token: u64, number: u64, position: u32) -> Self {
        let mut id = MessageId::new(0, number, position);
        let marked_second = second | 1 << 39;
        id.0[..5].copy_from_slice(&marked_second.to_be_bytes()[3..]);
        id.0[5..12].copy_from_slice(&token.to_be_bytes()[1..]);
        id
    }

    /// Returns the second since 1970 until which the row with this id is deferred, or `None` for any other id.
    pub(crate) fn deferred_second(self) -> Option<u64> {
        let [first, b, c, d, e, ..] = self.0;
        let is_deferred = first & 0x80 != 0;
        is_deferred.then(|| u64::from_be_bytes([0, 0, 0, first & 0x7f, b, c, d, e]))
    }

    /// Whether the row with this id is [only scheduled](Outgoing::is_only_scheduled), for a later second than this one (K19).
    pub(crate) fn is_scheduled_after(self, second: u64) -> bool {
        self.deferred_second().is_some_and(|own| own > second) && self.position() & Self::ONLY_SCHEDULED != 0
    }

    /// Whether a child has sent this message to itself, so that it goes when that is erased (O11). An id from before 0.1.6 has no mark.
    pub(crate) fn is_own(self) -> bool {
        // A message from outside has the bit above, and a hash in the others.
        self.position() >> 30 == Self::OWN >> 30
    }

    pub(crate) fn position(self) -> u32 {
        let [.., a, b, c, d] = self.0;
        u32::from_be_bytes([a, b, c, d])
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        write!(f, "{}-{}-{}", number(&self.0[..8]), number(&self.0[8..16]), number(&self.0[16..]))
    }
}

impl fmt::Debug for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for MessageId {
    type Err = MessageError;

    fn from_str(text: &str) -> Result<Self, MessageError> {
        let mut parts = text.trim().splitn(3, '-');
        let mut next = || parts.next().and_then(|part| part.parse::<u64>().ok()).ok_or(MessageError::Id);
        let token = next()?;
        let number = next()?;
        let position = u32::try_from(next()?).map_err(|_| MessageError::Id)?;
        Ok(MessageId::new(token, number, position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::store_time::{TIME_MAX, second_of};
    use crate::proto::store::TOKEN_MAX;

    #[test]
    fn deferred_ids_are_unique_and_follow_all_others_in_the_order_of_their_second() {
        let mut ids = vec![MessageId::new(TIME_MAX, u64::MAX, u32::MAX)];
        assert_eq!(ids[0].deferred_second(), None);
        for second in [0, 1, 1_900_000_000, second_of(u64::MAX)] {
            for token in [1, 256, TOKEN_MAX - 1] {
                for (number, position) in [(1, 0), (1, 9_999), (u64::from(u32::MAX), 0)] {
                    let id = MessageId::deferred(second, token, number, position);
                    assert_eq!((id.deferred_second(), id.position()), (Some(second), position));
                    ids.push(id);
                }
            }
        }
        assert!(ids.is_sorted_by(|earlier, later| earlier < later));
    }
}
