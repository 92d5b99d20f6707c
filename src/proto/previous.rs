//! Everything that exists only because nodes and clients of the previous release, 0.1.9, may be in the cluster.
//!
//! After each release, empty this module and raise [`Protocol::CURRENT`]. The compiler then finds each use. Code that has to act
//! differently beside the previous release asks [`Protocol::is_previous`] or `Roster::has_previous`, and keeps its decision here.

use std::marker::PhantomData;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::crdt::MemberRecord;
use super::wire::{Message, Protocol};

/// The previous release, for messages.
pub(crate) const RELEASE: &str = "0.1.9";
/// The releases that are refused, for messages.
pub(crate) const OUTDATED_RELEASES: &str = "0.1.8 or earlier";
/// The other cause for which a member is refused. 0.1.9 leaves its capabilities out of a record that has no room for them.
pub(crate) const LABELS_ADVICE: &str = "If that member runs 0.1.9, give it at most 11 labels, and shorten them";

/// 0.1.9 has no protocol number. It announces 22 capabilities as bits, and uses a feature only with peers that announce its bit.
const CAPABILITIES: u32 = (1 << 22) - 1;
/// The last capability. It is the only dependable difference between 0.1.9 and 0.1.8.
const LAST_CAPABILITY: u32 = 1 << 21;
/// A member record has the first two capabilities as values of the label `haulout:can`, and the others as its flags.
const LABELLED_CAPABILITIES: [&str; 2] = ["named-arguments", "followed-lists"];

/// The flags of a member record that announce all capabilities.
pub(crate) const RECORD_FLAGS: u32 = CAPABILITIES >> LABELLED_CAPABILITIES.len();

/// Announces all capabilities in the handshake of a connection for calls. 0.1.9 reads it only before the protocol number.
pub(crate) const CALL_CAPABILITIES: Message = Message::Capabilities(CAPABILITIES);

/// Follows the Hello of a join. 0.1.9 ignores its value, but without it checks the joining node's UDP once more before the Welcome.
pub(crate) const HAS_VISITED: Message = Message::Settled(false);

/// The label of a member in the scope of a shared rate, without which 0.1.9 refuses to end a hold.
#[cfg(feature = "runtime")]
pub(crate) const KNOWS_HOLDS: &str = "knows-holds";

/// Adds the labels without which 0.1.9 would take the member for one of its own predecessors, and rewrite the arguments of children.
pub(crate) fn add_capability_labels(record: &mut MemberRecord) {
    for capability in LABELLED_CAPABILITIES {
        record.labels.push(("haulout:can".into(), capability.into()));
    }
}

/// Returns the protocol of a member whose record has no number.
pub(crate) fn protocol_of_record(record: &MemberRecord) -> Protocol {
    protocol_of_capabilities(record.flags() << LABELLED_CAPABILITIES.len())
}

/// Returns the protocol of a peer that has announced these capabilities, and no number.
pub(crate) fn protocol_of_capabilities(capabilities: u32) -> Protocol {
    if capabilities & LAST_CAPABILITY == 0 { Protocol::OUTDATED } else { Protocol::PREVIOUS }
}

/// Whether a member understands `FindSession`. 0.1.9 does not, so a new node waits until it sees that member renew its session.
pub(crate) fn looks_for_sessions(protocol: Protocol) -> bool {
    !protocol.is_previous() && !protocol.is_outdated()
}

/// Whether a member goes on committing when it finds others on another database server. 0.1.9 does, so its server has to win.
pub(crate) fn commits_on_any_server(protocol: Protocol) -> bool {
    protocol.is_previous()
}

/// Returns why a manual run of a periodic job is refused while this member could run the job. It would drop the request from the job's state.
#[cfg(feature = "runtime")]
pub(crate) fn refusal_of_manual_run(member: &str) -> String {
    format!(
        "{member} runs haulout {RELEASE}, and would lose the request if the job moved there: finish the upgrade first"
    )
}

/// Returns the arguments that a client of 0.1.9 has sent in two parts: as many bytes of `reduced` as `shared` says, and then `rest`.
#[cfg(feature = "runtime")]
pub(crate) fn join_arguments(reduced: &[u8], shared: usize, rest: &[u8]) -> Vec<u8> {
    let prefix = reduced.get(..shared).unwrap_or(reduced);
    [prefix, rest].concat()
}

/// A field that only 0.1.9 reads. It is written as `true`, and may have any value or be missing when it is read.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime has such fields"))]
pub(crate) struct True;

/// Like [`True`], for a number or a duration of type `T` that 0.1.9 requires. It is written as zero.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime has such fields"))]
pub(crate) struct Zero<T>(PhantomData<T>);

impl Serialize for True {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bool(true)
    }
}

impl<T: Default + Serialize> Serialize for Zero<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        T::default().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for True {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        skip_field(deserializer)?;
        Ok(True)
    }
}

impl<'de, T> Deserialize<'de> for Zero<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        skip_field(deserializer)?;
        Ok(Zero(PhantomData))
    }
}

/// Reads the field as an `Option`, because serde lets only those be missing. The next release will not send the field.
#[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime has such fields"))]
fn skip_field<'de, D: Deserializer<'de>>(deserializer: D) -> Result<(), D::Error> {
    Option::<IgnoredAny>::deserialize(deserializer)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member_record;

    /// Goal: 0.1.9 is told from its predecessors. Method: the flags that releases have published, and a record without room for flags.
    #[test]
    fn only_the_last_capability_shows_the_previous_release() {
        let cases = [
            (Some("fffff"), Protocol::PREVIOUS),
            (Some("types=,00ff7ff"), Protocol::PREVIOUS),
            (Some("store=00000000000000bf+,007ffff"), Protocol::OUTDATED),
            (Some("7f"), Protocol::OUTDATED),
            (None, Protocol::OUTDATED),
        ];
        for (features, protocol) in cases {
            let labels = Vec::from_iter(features.map(|features| ("haulout:features".into(), features.into())));
            assert_eq!(protocol_of_record(&MemberRecord { labels, ..member_record() }), protocol, "{features:?}");
        }
    }

    /// Goal: the fields work with 0.1.9, which reads them, and with the next release, which will not send them.
    #[test]
    #[cfg(feature = "runtime")]
    fn fields_for_the_previous_release_are_sent_and_may_be_missing() {
        use crate::runtime::codec::values;

        #[derive(Serialize, Deserialize)]
        struct Current {
            flag: True,
            number: Zero<u64>,
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Previous {
            flag: Option<bool>,
            number: u64,
        }
        #[derive(Serialize, Deserialize)]
        struct Next {}

        let sent = values::write(&Current { flag: True, number: Zero::default() }).unwrap();
        assert_eq!(values::read::<Previous>(&sent), Ok(Previous { flag: Some(true), number: 0 }));
        let from_previous = values::write(&Previous { flag: Some(true), number: 7 }).unwrap();
        for received in [sent, from_previous, values::write(&Next {}).unwrap()] {
            assert!(values::read::<Current>(&received).is_ok());
        }
    }
}
