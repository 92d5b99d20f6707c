//! Announces this release's [`Protocol`], finds out that of a peer, and says why a peer of another protocol is refused.

use super::wire::{Message, Protocol};
use super::{Rule, Rules, previous};
use crate::base::releases;

/// The messages that follow the Hello or its answer in the same frame, or that make up the third frame of a connection for calls.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Extras {
    /// See [`Message::CallBack`].
    pub(crate) call_back: Option<u64>,
    /// See [`Message::Settled`].
    pub(crate) is_settled: Option<bool>,
    /// `None` if the messages have no protocol number, as those of 0.1.9 and earlier.
    pub(crate) protocol: Option<Protocol>,
    /// The number of messages that were read.
    pub(crate) count: u64,
}

impl Extras {
    /// Reads messages up to the first unknown one, so that a later release can append more.
    pub(crate) fn read(mut bytes: &[u8]) -> Self {
        let mut extras = Extras::default();
        while let Ok((message, rest)) = postcard::take_from_bytes(bytes) {
            match message {
                Message::CallBack(number) => extras.call_back = Some(number),
                Message::Settled(is_settled) => extras.is_settled = Some(is_settled),
                Message::Protocol(protocol) => extras.protocol = Some(protocol),
                other if previous::is_skipped_in_handshake(&other) => {}
                _ => break,
            }
            extras.count += 1;
            bytes = rest;
        }
        extras
    }

    /// Returns the protocol of the other end. Every accepted release sends its number.
    pub(crate) fn protocol_of_peer(&self) -> Protocol {
        self.protocol.unwrap_or(Protocol::OUTDATED)
    }
}

/// The message that shows this release's protocol at the end of a frame of a handshake.
pub(crate) const ANNOUNCEMENT: Message = Message::Protocol(Protocol::CURRENT);

/// Returns the protocol number for this node's member records.
pub(crate) fn published_number(rules: Rules) -> u16 {
    let protocol = if rules.obeys(Rule::ProtocolIsPublished) { Protocol::CURRENT } else { Protocol::OUTDATED };
    protocol.0
}

/// Says what is wrong with a peer whose protocol is not accepted, and what to do.
pub(crate) fn explain(theirs: Protocol) -> String {
    if theirs.is_outdated() {
        return releases::explain_outdated("it");
    }
    "it runs a haulout that is two or more releases ahead: upgrade through each release in turn, or stop all nodes and upgrade them \
     together"
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::wire;

    fn encoded(messages: &[Message]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for message in messages {
            wire::encode(&mut bytes, message);
        }
        bytes
    }

    /// Goal: each release is recognised in the handshake of a connection for calls. Method: what earlier and later releases send there.
    #[test]
    fn the_protocol_of_a_peer_is_found() {
        let mut with_unknown_message = encoded(&[Message::Protocol(Protocol(4))]);
        with_unknown_message.extend([0x7f, 1, 2]);
        let cases = [
            (Vec::new(), Protocol::OUTDATED),
            (encoded(&[Message::Capabilities(0x3f_ffff)]), Protocol::OUTDATED),
            (encoded(&[Message::Capabilities(0x3f_ffff), Message::Protocol(Protocol(2))]), Protocol::PREVIOUS),
            (encoded(&[ANNOUNCEMENT]), Protocol::CURRENT),
            (with_unknown_message, Protocol(4)),
        ];
        for (bytes, protocol) in cases {
            assert_eq!(Extras::read(&bytes).protocol_of_peer(), protocol, "{bytes:?}");
        }
    }

    #[test]
    fn the_number_follows_the_other_extras() {
        let mut bytes = encoded(&[Message::CallBack(7)]);
        assert_eq!(Extras::read(&bytes), Extras { call_back: Some(7), count: 1, ..Extras::default() });
        bytes.extend(encoded(&[ANNOUNCEMENT]));
        let expected = Extras { call_back: Some(7), is_settled: None, protocol: Some(Protocol::CURRENT), count: 2 };
        assert_eq!(Extras::read(&bytes), expected);
    }
}
