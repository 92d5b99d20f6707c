//! Tells a dialler why its connection was refused when it can't read a normal packet: it has another wire version, no key or a wrong key.
//!
//! All versions can read the five bytes: `h`, a 0 in place of the version, the reason, and the range of supported versions. A sixth byte
//! says whether the refusing node has settled. Hints are not authenticated, so they cause only a log line and an
//! event.

use super::Refused;
use crate::proto::wire::{WIRE_VERSION, WIRE_VERSION_MIN};

const LEAD: [u8; 2] = [b'h', 0];

/// What is wrong, as far as the refusing node can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// The wire versions are incompatible.
    WireVersion,
    /// The dialler encrypts, and the refusing node has no keyring.
    Sealed,
    /// The dialler does not encrypt, and the refusing node has a keyring.
    Plaintext,
    /// The dialler's key is not in the refusing node's keyring.
    UnknownKey,
    /// The cluster tags differ.
    OtherCluster,
}

/// The reason for a refusal, in a form that every version can read without a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RefusalHint {
    reason: Reason,
    /// The lowest and highest wire version that the refusing node supports.
    versions: [u8; 2],
    /// Whether the refusing node has settled in a scope. `None` if the frame has only five bytes.
    pub(crate) is_settled: Option<bool>,
}

impl RefusalHint {
    /// Returns the hint for a dialler whose first frame was refused, or `None` if the reason is not a configuration mismatch.
    pub(crate) fn about(refused: Refused, is_settled: bool) -> Option<Self> {
        let reason = match refused {
            Refused::WireVersion(_) => Reason::WireVersion,
            Refused::Sealed => Reason::Sealed,
            Refused::Plaintext => Reason::Plaintext,
            // Two keys may have the same id.
            Refused::UnknownKey | Refused::Forged => Reason::UnknownKey,
            Refused::OtherCluster => Reason::OtherCluster,
            Refused::Malformed
            | Refused::Corrupt
            | Refused::Replayed
            | Refused::Unproven
            | Refused::Source
            | Refused::Rate => {
                return None;
            }
        };
        Some(RefusalHint { reason, versions: [WIRE_VERSION_MIN, WIRE_VERSION], is_settled: Some(is_settled) })
    }

    pub(crate) fn to_frame(self) -> Vec<u8> {
        let settled = self.is_settled.map(|is_settled| 1 + u8::from(is_settled));
        [&LEAD[..], &[self.reason as u8 + 1], &self.versions, settled.as_slice()].concat()
    }

    /// Parses a hint, ignoring any bytes that later versions append.
    pub(crate) fn from_frame(frame: &[u8]) -> Option<Self> {
        let [h, zero, reason, low, high, ref more @ ..] = *frame else { return None };
        let reason = match reason {
            1 => Reason::WireVersion,
            2 => Reason::Sealed,
            3 => Reason::Plaintext,
            4 => Reason::UnknownKey,
            5 => Reason::OtherCluster,
            _ => return None,
        };
        let is_settled = more.first().map(|settled| *settled == 2);
        ([h, zero] == LEAD).then_some(RefusalHint { reason, versions: [low, high], is_settled })
    }

    /// Whether the keys or the names of the clusters differ.
    #[cfg(feature = "runtime")]
    pub(crate) fn is_mismatch(self) -> bool {
        self.reason != Reason::WireVersion
    }

    /// Describes the problem and its remedy.
    pub(crate) fn explain(self) -> String {
        let [low, high] = self.versions;
        match self.reason {
            Reason::WireVersion => format!(
                "it speaks versions {low} to {high} of the protocol, this node {WIRE_VERSION_MIN} to {WIRE_VERSION}: \
                 deploy versions of this library that have one in common"
            ),
            Reason::Sealed => "it has no keyring and this node has one: give both the same, under security".into(),
            Reason::Plaintext => "it has a keyring and this node has none: give both the same, under security".into(),
            Reason::UnknownKey => {
                "the keys differ (it does not have the first key of this node): give both the same, under security"
                    .into()
            }
            Reason::OtherCluster => "it belongs to another cluster: compare cluster and seeds".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: every hint survives a round trip, whatever follows it, and is never mistaken for a packet.
    #[test]
    fn every_version_reads_hints_and_none_takes_them_for_packets() {
        let refusals =
            [Refused::WireVersion(9), Refused::Sealed, Refused::Plaintext, Refused::UnknownKey, Refused::OtherCluster];
        for refused in refusals {
            let hint = RefusalHint::about(refused, true).expect("it is one of ours");
            let mut frame = hint.to_frame();
            assert_eq!(RefusalHint::from_frame(&frame), Some(hint));
            frame.push(7);
            assert_eq!(RefusalHint::from_frame(&frame), Some(hint), "a later version says more");
            assert_eq!(frame[1], 0, "no packet has this version");
            assert!((0..5).all(|len| RefusalHint::from_frame(&frame[..len]).is_none()));
        }
        assert_eq!(RefusalHint::about(Refused::Malformed, true), None);
        assert_eq!(RefusalHint::from_frame(&[b'h', 0, 6, 2, 2]), None);
    }
}
