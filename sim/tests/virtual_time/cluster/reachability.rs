//! Any holder of the key can check whether a node is reachable, without becoming a member.

use std::net::SocketAddr;

use haulout::proto::packet::{Binding, Codec, DATAGRAM_BYTES_MAX, Sender};
use haulout::proto::wire::{Hello, Message, Protocol, Purpose, Welcome};
use haulout::proto::{Identity, InstanceId, Output, ScopeId, StreamEvent, placement};
use haulout::{Key, Security};

use crate::single_node::SingleNode;

/// An operator's diagnostic tool, which has the keys but is not a member.
struct Visitor {
    me: Identity,
    codec: Codec,
}

impl Visitor {
    fn new(keys: &[Key]) -> Self {
        let addr = SocketAddr::from(([10, 0, 0, 1], 40_000));
        let me = Identity { addr, bump: 0, instance: InstanceId::new(u64::MAX) };
        Visitor { me, codec: Codec::keyed("haulout", keys, Sender { instance: me.instance, salt: [3; 8] }) }
    }

    fn packet(&mut self, messages: &[Message], bytes: usize, place: Binding) -> Vec<u8> {
        let mut packet = Vec::new();
        self.codec.begin(&mut packet, &[]);
        postcard::to_extend(&self.me, &mut packet).expect("an identity can be written");
        for message in messages {
            postcard::to_extend(message, &mut packet).expect("a message can be written");
        }
        let end = if self.codec.is_keyed() { 16 } else { 4 };
        packet.resize(packet.len().max(bytes.saturating_sub(end)), 0);
        self.codec.seal(&mut packet, 0, place);
        packet
    }

    fn read(&self, packet: &[u8], place: Binding) -> Message {
        let mut opened = Vec::new();
        let packet = self.codec.open(packet, place, &mut opened).expect("it is for this one");
        postcard::take_from_bytes(packet.messages).expect("a message").0
    }
}

/// Returns a node and a visitor, once in plaintext and once with a keyring.
fn both() -> [(SingleNode, Visitor); 2] {
    let key = Key::new([5; 32]);
    let ring = Security::Keyring { keys: vec![key.clone()], file: None, env: None };
    [(SingleNode::new(), Visitor::new(&[])), (SingleNode::secured_by(ring), Visitor::new(&[key]))]
}

/// Returns the node's state and its next timeout, for comparison.
fn view(single: &SingleNode) -> impl PartialEq + std::fmt::Debug + use<> {
    (single.node.active(), single.node.root(ScopeId::of("scope")), single.node.sizes(), single.node.poll_timeout())
}

/// Goal: a query of any size gets an answer of the same size with the node's clock, and leaves no state. Method: every size up to the
/// maximum, in plaintext and encrypted. A query that is shorter than the smallest answer gets none.
#[test]
fn a_query_is_answered_in_as_many_bytes_and_changes_nothing() {
    for (mut single, mut visitor) in both() {
        let before = view(&single);
        let mut answered = 0;
        for bytes in 0..=DATAGRAM_BYTES_MAX {
            // Advance the clock to stay within the rate limit.
            single.now = single.now + std::time::Duration::from_millis(if bytes % 100 == 99 { 1_000 } else { 0 });
            let question = visitor.packet(&[Message::Examine(bytes as u64)], bytes, Binding::Datagram);
            single.node.handle_datagram(single.now, visitor.me.addr, &question);
            let Some(answer) = single.node.poll_transmit(single.now) else { continue };
            answered += 1;
            assert_eq!((answer.to, answer.bytes.len()), (visitor.me.addr, question.len()));
            let wall_ms = single.now.as_nanos() / 1_000_000;
            assert_eq!(visitor.read(answer.bytes, Binding::Datagram), Message::Examined(bytes as u64, wall_ms));
            assert!(single.node.poll_transmit(single.now).is_none());
        }
        assert_eq!(view(&single), before);
        let stats = single.node.stats();
        assert_eq!((stats.examinations, stats.examinations + stats.refused_malformed), (answered, 1_401));
        assert!(answered > 1_300);
        single.assert_works();
    }
}

/// Goal: answers to queries are rate limited. Method: 5,000 queries at once, and one a second later.
#[test]
fn queries_beyond_the_limit_are_counted_and_not_answered() {
    for (is_keyed, (mut single, mut visitor)) in [false, true].into_iter().zip(both()) {
        let mut ask = |single: &mut SingleNode| {
            let question = visitor.packet(&[Message::Examine(1)], 100, Binding::Datagram);
            single.node.handle_datagram(single.now, visitor.me.addr, &question);
            single.drain();
        };
        for _ in 0..5_000 {
            ask(&mut single);
        }
        let stats = single.node.stats();
        let answered = if is_keyed { 256 } else { 4_096 };
        // Encrypted queries come from an unknown sender, so those beyond the rate limit for unknown senders are not even decrypted.
        assert_eq!((stats.examinations, stats.refused_limit + stats.refused_rate), (answered, 5_000 - answered));
        single.run_for(1);
        ask(&mut single);
        assert_eq!(single.node.stats().examinations, answered + 1);
    }
}

/// Goal: a diagnostic connection gets the node's identity or the reason for a refusal, and leaves no state. Method: a valid Hello, one from
/// another cluster and one with the node's own name, in plaintext and encrypted.
#[test]
fn a_diagnostic_connection_is_answered_and_closed() {
    for (mut single, mut visitor) in both() {
        let before = view(&single);
        let fitting = single.node.name().to_owned();
        for (cluster, name) in [("haulout", "visitor"), ("other", "visitor"), ("haulout", fitting.as_str())] {
            let hello = Message::Hello(Hello {
                cluster: cluster.into(),
                placement: placement::fingerprint(),
                name: name.into(),
                purpose: Purpose::Examine,
                nonce: [9; 16],
            });
            let frame = visitor.packet(&[hello, Message::Protocol(Protocol::CURRENT)], 0, Binding::Hello);
            let conn = single.accepted_from(1);
            single.node.handle_stream(single.now, conn, StreamEvent::Frame(&frame));
            let outputs: Vec<_> = std::iter::from_fn(|| single.node.poll_output()).collect();
            let [Output::Frame { bytes, .. }, Output::Close { conn: closed }] = &outputs[outputs.len() - 2..] else {
                panic!("{outputs:?}");
            };
            assert_eq!(*closed, conn);
            let answer = visitor.read(bytes, Binding::Welcome([9; 16]));
            match (&answer, cluster, name) {
                (Message::Welcome(Welcome { name, table, .. }), "haulout", "visitor") => {
                    assert_eq!((name.as_str(), table.len()), (single.node.name(), 1));
                }
                (Message::Refuse(_), ..) if (cluster, name) != ("haulout", "visitor") => {}
                _ => panic!("{answer:?} to {name} of {cluster}"),
            }
        }
        assert_eq!(view(&single), before);
        single.assert_works();
    }
}
