use crate::proto::ScopeId;
use crate::proto::crdt::ChildKey;
use crate::proto::testing::Nodes;
use crate::proto::transport::packet::seal_plaintext;
use crate::proto::wire::{Ask, Message, ScopeMessage, Sequel, encode};
use crate::spec::ChildId;

/// Goal: each sequel is taken once, also where its scope is unknown; one that follows nothing suitable or is cut off is refused and
/// counted. Method: datagrams of a member; the permissions that they bring about, and the refusals.
#[test]
fn sequels_are_taken_or_refused() {
    let mut nodes = Nodes::settled(2);
    let from = nodes.nodes[1].identity();
    let key = ChildKey::new(ChildId::new("id").unwrap());
    let life = crate::proto::Dot { writer: from.instance, n: 1 };
    let ask = Ask { key: key.clone(), life, birth: 1, over: None, spec: None, round: 1, attempt: 1, run: 0 };
    let (scope, ask) = (Message::Scope(ScopeId::of("other")), Message::Scoped(ScopeMessage::Ask(ask)));
    let sequel = Message::Sequel(Sequel { key, steps: None, args: None });
    let mut take = |messages: &[&Message], cut: usize| {
        let mut packet = nodes.nodes[1].cx.frame();
        messages.iter().for_each(|message| encode(&mut packet, message));
        packet.truncate(packet.len() - cut);
        seal_plaintext(&mut packet, 0);
        nodes.nodes[0].handle_datagram(nodes.now, from.addr, &packet);
        let stats = std::mem::take(&mut nodes.nodes[0].cx.stats);
        (stats.answers_free, stats.refused_malformed)
    };
    assert_eq!(take(&[&[&scope, &ask][..], &[&sequel; 60], &[&ask]].concat(), 0), (62, 0));
    assert_eq!(take(&[&scope, &sequel], 0), (0, 1));
    assert_eq!(take(&[&scope, &ask, &scope, &sequel], 0), (1, 1));
    assert_eq!(take(&[&scope, &Message::Scoped(ScopeMessage::Succeed), &sequel], 0), (0, 1));
    assert_eq!(take(&[&scope, &ask, &sequel], 1), (1, 1));
}
