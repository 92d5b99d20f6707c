//! The protocol number, which is all that nodes and clients of different releases negotiate.
//!
//! Each release has the next number, and works beside the adjacent numbers only. A node sends its number in each frame of a handshake, and
//! publishes it in its member records.

use serde::{Deserialize, Serialize};

/// The number of a release's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Protocol(pub u16);

impl Protocol {
    /// The protocol of this release. Raise it by one after each release.
    pub const CURRENT: Protocol = Protocol(3);
    /// The protocol of the previous release.
    pub const PREVIOUS: Protocol = Protocol(Protocol::CURRENT.0 - 1);
    /// Stands for the releases that have no number. All of them are before the previous one.
    pub const OUTDATED: Protocol = Protocol(0);

    /// Whether this is the protocol of the previous release.
    pub const fn is_previous(self) -> bool {
        self.0 == Protocol::PREVIOUS.0
    }

    /// Whether this is the protocol of a release before the previous one.
    pub const fn is_outdated(self) -> bool {
        self.0 < Protocol::PREVIOUS.0
    }

    /// Whether this release works beside that protocol. The next release adapts to this one, so its protocol is accepted too.
    pub const fn is_accepted(self) -> bool {
        self.0.abs_diff(Protocol::CURRENT.0) <= 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_adjacent_protocols_are_accepted() {
        let Protocol(current) = Protocol::CURRENT;
        let accepted = (0..=u16::MAX).filter(|number| Protocol(*number).is_accepted());
        assert_eq!(Vec::from_iter(accepted), [current - 1, current, current + 1]);

        assert!(Protocol::OUTDATED.is_outdated() && !Protocol::OUTDATED.is_previous());
        assert!(Protocol::PREVIOUS.is_previous() && !Protocol::PREVIOUS.is_outdated());
        assert!(!Protocol::CURRENT.is_previous() && !Protocol::CURRENT.is_outdated());
    }
}
