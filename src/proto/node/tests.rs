use std::assert_matches;
use std::time::Duration;

use crate::proto::crdt::ChildKey;
use crate::proto::packet::{Binding, seal_plaintext};
use crate::proto::testing::{Nodes, setup};
use crate::proto::wire::{Ask, Delta, Hello, Message, Protocol, Purpose, Refusal, ScopeMessage, encode};
use crate::proto::{Command, ConnId, Output, ScopeId, StreamEvent, placement};
use crate::spec::ChildId;
use crate::status::Event;

/// Goal: nodes that share a seed form one cluster. Method: three nodes with the first as their seed.
#[test]
fn nodes_find_each_other_by_a_seed() {
    let nodes = Nodes::settled(3);
    for node in &nodes.nodes {
        assert_eq!(node.active().len(), 2);
    }
}

/// Goal: a node of another cluster is refused, and its users learn why. Method: its seed is a node of the first cluster.
#[test]
fn a_node_of_another_cluster_learns_why_it_is_refused() {
    let mut nodes = Nodes::settled(1);
    nodes.nodes.push(Nodes::node(1, "another", nodes.now));
    nodes.carry_all();
    nodes.run_for(Duration::from_secs(5));
    assert!(nodes.nodes.iter().all(|node| node.active().is_empty()));
    let is_why = |event: &Event| matches!(event, Event::JoinRefused { reason, .. } if reason.contains("another"));
    assert!(nodes.events.iter().any(|(node, event)| *node == 1 && is_why(event)));

    // The refusal is not reported again for a minute, so a scope that is joined now is told at once.
    nodes.events.clear();
    nodes.call(1, Command::JoinScope(setup("later")));
    assert!(nodes.events.iter().any(|(node, event)| *node == 1 && is_why(event)));
}

/// Goal: a Hello is refused unless its protocol number is adjacent. A release without a number gets a refusal that it can decode.
#[test]
fn a_hello_of_a_distant_release_is_refused() {
    let mut nodes = Nodes::settled(2);
    let Protocol(current) = Protocol::CURRENT;
    let too_distant = Some(Refusal::Protocol(Protocol::CURRENT));
    let cases = [
        (None, Some(Refusal::Placement)),
        (Some(current - 2), too_distant.clone()),
        (Some(current - 1), None),
        (Some(current), None),
        (Some(current + 1), None),
        (Some(current + 2), too_distant),
    ];
    for (conn, (number, refusal)) in (1_000_000..).map(ConnId::accepted).zip(cases) {
        let hello = Hello {
            cluster: "haulout".into(),
            placement: placement::fingerprint(),
            name: "other".into(),
            purpose: Purpose::Examine,
            nonce: [0; 16],
        };
        let mut frame = nodes.nodes[1].cx.frame();
        encode(&mut frame, &Message::Hello(hello));
        if let Some(number) = number {
            encode(&mut frame, &Message::Protocol(Protocol(number)));
        }
        seal_plaintext(&mut frame, 0);

        let from = nodes.nodes[1].identity().addr;
        let node = &mut nodes.nodes[0];
        node.handle_stream(nodes.now, conn, StreamEvent::Accepted { from });
        node.handle_stream(nodes.now, conn, StreamEvent::Frame(&frame));
        let answer = std::iter::from_fn(|| node.poll_output()).find_map(|output| match output {
            Output::Frame { bytes, .. } => Some(bytes),
            _ => None,
        });
        let answer = answer.expect("the node answers");
        let mut opened = Vec::new();
        let packet = node.cx.codec().open(&answer, Binding::Welcome([0; 16]), &mut opened).unwrap();
        let (message, after) = postcard::take_from_bytes::<Message>(packet.messages).unwrap();
        if let Some(refusal) = refusal {
            assert_eq!(message, Message::Refuse(refusal), "{number:?}");
        } else {
            assert_matches!(message, Message::Welcome(_), "{number:?}: {message:?}");
            assert_eq!(postcard::from_bytes(after), Ok(Message::Protocol(Protocol::CURRENT)));
        }
    }
}

/// Goal: a member that is cut off is declared down, and rejoins as the same instance with a new identity. Method: a partition of half a
/// minute.
#[test]
fn a_member_that_was_declared_down_comes_back() {
    let mut nodes = Nodes::settled(3);
    let before = nodes.nodes[2].identity();
    nodes.cut_off.insert(2);
    nodes.run_for(Duration::from_secs(30));
    assert_eq!(nodes.nodes[0].active().len(), 1);
    nodes.cut_off.clear();
    nodes.run_until(|nodes| nodes.nodes.iter().all(|node| node.active().len() == 2));
    let after = nodes.nodes[2].identity();
    assert_eq!(after.instance, before.instance);
    assert!(after.bump > before.bump);
}

/// Goal: each delta is handled once, even if its scope is unknown. One that follows no suitable message or is truncated is refused and
/// counted. Method: datagrams from a member; the permissions and refusals that they cause.
#[test]
fn deltas_are_handled_or_refused() {
    let mut nodes = Nodes::settled(2);
    let from = nodes.nodes[1].identity();
    let key = ChildKey::new(ChildId::new("id").unwrap());
    let version = crate::proto::Dot { writer: from.instance, n: 1 };
    let ask = Ask { key: key.clone(), version, birth: 1, over: None, spec: None, round: 1, attempt: 1, run: 0 };
    let scope = Message::Scope(ScopeId::of("other"));
    let ask = Message::Scoped(ScopeMessage::Ask(ask));
    let delta = Message::Delta(Delta { key, steps: None, args: None });
    let mut take = |messages: &[&Message], cut: usize| {
        let mut packet = nodes.nodes[1].cx.frame();
        for message in messages.iter() {
            encode(&mut packet, message);
        }
        packet.truncate(packet.len() - cut);
        seal_plaintext(&mut packet, 0);
        nodes.nodes[0].handle_datagram(nodes.now, from.addr, &packet);
        let stats = std::mem::take(nodes.nodes[0].cx.count());
        (stats.answers_free, stats.refused_malformed)
    };
    assert_eq!(take(&[&[&scope, &ask][..], &[&delta; 60], &[&ask]].concat(), 0), (62, 0));
    assert_eq!(take(&[&scope, &delta], 0), (0, 1));
    assert_eq!(take(&[&scope, &ask, &scope, &delta], 0), (1, 1));
    assert_eq!(take(&[&scope, &Message::Scoped(ScopeMessage::Succeed), &delta], 0), (0, 1));
    assert_eq!(take(&[&scope, &ask, &delta], 1), (1, 1));
}
