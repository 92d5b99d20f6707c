//! Arbitrary bytes on every input: errors are counted, nothing panics, and the node's own child keeps running.

use std::net::SocketAddr;

use haulout::proto::packet::{Codec, seal_plaintext};
use haulout::proto::wire::{Hello, Message, Protocol, Purpose};
use haulout::proto::{ConnId, Identity, InstanceId, Output, ScopeId, StreamEvent, placement};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::single_node::SingleNode;

fn peer() -> Identity {
    Identity { addr: SocketAddr::from(([10, 0, 0, 1], 7946)), bump: 0, instance: InstanceId::new(5) }
}

/// Returns a valid packet from the peer, with an optional message followed by arbitrary bytes.
fn packet(swim: &[u8], message: Option<Message>, rest: &[u8]) -> Vec<u8> {
    let mut packet = Vec::new();
    Codec::plaintext("haulout").begin(&mut packet, swim);
    postcard::to_extend(&peer(), &mut packet).expect("an identity can be written");
    if let Some(message) = message {
        postcard::to_extend(&message, &mut packet).expect("a message can be written");
    }
    packet.extend_from_slice(rest);
    seal_plaintext(&mut packet, 0);
    packet
}

fn hello(purpose: Purpose) -> Vec<u8> {
    let cluster = "haulout".into();
    let placement = placement::fingerprint();
    let hello = Hello { cluster, placement, name: "anybody".into(), purpose, nonce: [0; 16] };
    let protocol = postcard::to_vec(&Message::Protocol(Protocol::CURRENT)).expect("a number can be written");
    packet(&[], Some(Message::Hello(hello)), &protocol)
}

/// Generates frames of arbitrary bytes, either raw or inside a valid packet.
fn frames() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let scoped = || Some(Message::Scope(ScopeId::of("scope")));
    let frame = vec(any::<u8>(), 0..300).prop_flat_map(move |bytes| {
        let passing = [packet(&[], None, &bytes), packet(&[], scoped(), &bytes)];
        prop_oneof![Just(bytes), proptest::sample::select(passing.to_vec())]
    });
    vec(frame, 1..6)
}

/// Returns an outgoing connection that has not been established yet.
fn dialled(single: &mut SingleNode) -> ConnId {
    single.node.handle_seeds(single.now, &[peer().addr]);
    loop {
        match single.node.poll_output() {
            Some(Output::Connect { conn, .. }) => return conn,
            Some(_) => {}
            None => panic!("a seed is dialled"),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(200) })]

    /// Goal: a datagram may contain any bytes. Method: raw, and in each part of a valid packet.
    #[test]
    fn any_bytes_may_come_as_a_datagram(bytes in vec(any::<u8>(), 0..1_500), parted in 0..100usize) {
        let mut single = SingleNode::new();
        let (swim, messages) = bytes.split_at(parted.min(bytes.len()));
        let scope = Message::Scope(ScopeId::of("scope"));
        for packet in [bytes.clone(), packet(swim, None, messages), packet(&[], Some(scope), &bytes)] {
            single.node.handle_datagram(single.now, peer().addr, &packet);
            single.drain();
        }
        single.assert_works();
    }

    /// Goal: an incoming connection may begin with any bytes.
    #[test]
    fn any_bytes_may_come_first_on_an_accepted_connection(frames in frames()) {
        let mut single = SingleNode::new();
        single.dialled_with(&frames.iter().map(Vec::as_slice).collect::<Vec<_>>());
        single.assert_works();
    }

    /// Goal: any bytes may follow a valid Hello. Method: for each purpose of a connection.
    #[test]
    fn any_bytes_may_follow_a_hello(frames in frames()) {
        let mut single = SingleNode::new();
        for purpose in [Purpose::Messages, Purpose::Join, Purpose::Watch, Purpose::Examine] {
            let hello = hello(purpose);
            let all: Vec<&[u8]> = [hello.as_slice()].into_iter().chain(frames.iter().map(Vec::as_slice)).collect();
            single.dialled_with(&all);
        }
        single.assert_works();
    }

    /// Goal: any bytes may arrive on an outgoing connection. Method: before and after it is open.
    #[test]
    fn any_bytes_may_arrive_on_an_outgoing_connection(frames in frames()) {
        let mut single = SingleNode::new();
        let conn = dialled(&mut single);
        for frame in &frames {
            single.node.handle_stream(single.now, conn, StreamEvent::Frame(frame));
        }
        single.node.handle_stream(single.now, conn, StreamEvent::Connected);
        for frame in &frames {
            single.node.handle_stream(single.now, conn, StreamEvent::Frame(frame));
            single.drain();
        }
        single.assert_works();
    }
}
