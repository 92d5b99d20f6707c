//! Clusters with a keyring work like any other, and forged or replayed packets have no effect.

use std::assert_matches;
use std::net::SocketAddr;

use haulout::proto::packet::{Binding, Codec, DATAGRAM_BYTES_MAX, Sender};
use haulout::proto::wire::Message;
use haulout::proto::{Command, Identity, InstanceId, Reply};
use haulout::{Config, Event, Key, RefusalReason, Security, SetKeyringError};
use haulout_sim::{Cluster, Datagram, NodeIdx, Options};

use crate::input::invalid_messages::recorded_frames;
use crate::single_node::SingleNode;
use crate::support::*;

fn keyed(seed: u64) -> Options {
    let security = Security::Keyring { keys: ring(&[7]), file: None, env: None };
    Options { config: Config { security, ..Config::default() }, ..Options::seeded(seed) }
}

/// Returns the recorded datagrams that a node has sent.
fn recorded(cluster: &Cluster, from: NodeIdx) -> Vec<Datagram> {
    cluster.captured().iter().filter(|sent| sent.from == from).cloned().collect()
}

/// Goal: a cluster with a keyring works like any other, and rejects nothing from its own members. Method: children are started, a node
/// crashes and restarts, another is partitioned until it is declared down, and one joins and leaves.
#[test]
fn a_keyed_cluster_lives_through_crash_partition_join_and_leave() {
    for seed in 0..3 {
        let mut cluster = cluster_with(keyed(seed), 4);
        let wanted = start_many(&mut cluster, 30);
        cluster.crash(B);
        cluster.run_for(secs(5));
        cluster.restart(B);
        converge_to(&mut cluster, RECOVERY, &wanted);
        cluster.split(&[C]);
        cluster.run_for(secs(20));
        cluster.heal();
        converge_to(&mut cluster, RECOVERY, &wanted);
        let newcomer = cluster.add_node("newcomer");
        converge_to(&mut cluster, RECOVERY, &wanted);
        let leave = cluster.leave(newcomer);
        cluster.wait(leave);
        converge_to(&mut cluster, RECOVERY, &wanted);
        let stats = cluster.total_stats();
        let refused = (stats.refused_forged, stats.refused_key, stats.refused_replay, stats.refused_malformed);
        assert_eq!(refused, (0, 0, 0, 0), "seed {seed}");
    }
}

/// Goal: a datagram is accepted only once. Method: every datagram of a busy minute is replayed twice. The first replay may deliver a few
/// that originally arrived before their sender was authenticated.
#[test]
fn repeated_datagrams_are_refused_one_by_one() {
    let mut cluster = cluster_with(Options { capture: true, ..keyed(4) }, 3);
    let wanted = start_many(&mut cluster, 30);
    cluster.run_for(secs(20));
    let sent = cluster.captured().to_vec();
    assert!(sent.len() > 200);
    let mut repeat = || {
        let before = cluster.total_stats().refused_replay;
        for datagram in sent.iter() {
            cluster.inject(datagram.from, datagram.to, &datagram.bytes);
        }
        cluster.total_stats().refused_replay - before
    };
    let first = repeat();
    let second = repeat();
    assert!(first + 10 > sent.len() as u64, "{first} of {}", sent.len());
    assert_eq!(second, sent.len() as u64);
    converge_to(&mut cluster, RECOVERY, &wanted);
}

/// Goal: replayed packets of an old instance create no member, even if no node remembers its death. Method: all packets of one node are
/// recorded. That node is stopped and the others restart, and then receive the recording from its address.
#[test]
fn packets_of_an_old_instance_create_no_member_when_nobody_remembers_it() {
    let mut cluster = cluster_with(Options { capture: true, ..keyed(5) }, 3);
    start_many(&mut cluster, 10);
    let old = recorded(&cluster, C);
    assert!(old.len() > 20);
    for node in [A, B, C] {
        cluster.crash(node);
    }
    cluster.run_for(secs(1));
    for node in [A, B] {
        cluster.restart(node);
    }
    cluster.converge(RECOVERY);
    let before = cluster.stats(A);
    for datagram in old.iter().chain(&old) {
        cluster.inject(C, A, &datagram.bytes);
        cluster.run_for(millis(10));
    }
    let stats = cluster.stats(A);
    assert_eq!(stats.members_up, before.members_up);
    // Reachability queries are answered for any sender.
    let answered = stats.examinations - before.examinations;
    assert_eq!(stats.refused_unproven + answered, 2 * old.len() as u64);
    assert!(stats.proofs_requested > 0);
}

/// Returns a keyring with one key for each number.
pub(crate) fn ring(keys: &[u8]) -> Vec<Key> {
    keys.iter().map(|&n| Key::new([n; 32])).collect()
}

/// Returns the reason of each refusal that a node reported.
fn refusals(cluster: &Cluster, node: NodeIdx) -> Vec<String> {
    let reported = |event: &Event| match event {
        Event::JoinRefused { reason, .. } => Some(reason.to_string()),
        _ => None,
    };
    cluster.events(node).iter().filter_map(|(.., event)| reported(event)).collect()
}

/// Goal: each seed sends a misconfigured node one reason that says what to change, counts the refusal and is otherwise unaffected. Method:
/// a plaintext node, one with another key, and one with the key but another cluster name dial the seeds for a minute.
#[test]
fn a_misconfigured_node_gets_the_reason_and_disturbs_nobody() {
    let plaintext = Security::Plaintext { allow_beyond_loopback: true };
    let other_key = Security::Keyring { keys: ring(&[9]), file: None, env: None };
    let cases = [
        ("reef", plaintext, "it has a keyring and this node has none", "refused_plaintext"),
        ("reef", other_key, "does not have the first key of this node", "refused_key"),
        ("staging", keyed(6).config.security, "it belongs to cluster \"reef\"", "refused_other_cluster"),
    ];
    let mut options = keyed(6);
    options.config.cluster = "reef".into();
    let mut cluster = cluster_with(options, 3);
    let wanted = start_many(&mut cluster, 20);
    for (name, security, expected, counter) in cases {
        let mut options = cluster.node_options();
        options.config.cluster = name.into();
        options.config.security = security;
        let stranger = cluster.add_node_with(counter, options);
        assert_stays_idle(&mut cluster, secs(60));
        let reported = refusals(&cluster, stranger);
        assert_eq!(reported.len(), 2, "{reported:?}");
        assert!(reported.iter().all(|reason| reason.contains(expected)), "{reported:?}");
        let counted = cluster.stats(A).counters().find(|(name, _)| *name == counter).expect("there is such a counter");
        assert!(counted.1 > 0, "{counter}");
        cluster.crash(stranger);
        cluster.run_for(secs(1));
    }
    assert!([A, B, C].iter().all(|&node| cluster.members(node).len() == 3));
    converge_to(&mut cluster, RECOVERY, &wanted);
}

/// Goal: a key can be rotated without downtime, and the old key is then rejected. Method: three keyrings are given to each node in turn,
/// seconds apart, while children are started and terminated. No packet of a member is rejected. Then a node with only the old key tries to
/// join.
#[test]
fn a_node_with_the_old_key_is_refused_with_the_reason() {
    let mut cluster = cluster_with(keyed(7), 3);
    let mut wanted = start_many(&mut cluster, 12);
    for (round, keys) in [ring(&[7, 8]), ring(&[8, 7]), ring(&[8])].into_iter().enumerate() {
        cluster.set_keyring_of_newcomers(&keys);
        for node in [A, B, C] {
            let set = cluster.set_keyring(node, &keys);
            assert_matches!(cluster.wait(set), Reply::KeyringSet(Ok(())));
            let child = format!("of-{round}-{node}");
            start(&mut cluster, node, spec(&child));
            wanted.push(child);
            terminate(&mut cluster, node, &wanted.remove(0));
            cluster.run_for(secs(3));
        }
        converge_to(&mut cluster, RECOVERY, &wanted);
    }
    assert_no_overlap(&cluster);
    let stats = cluster.total_stats();
    assert_eq!((stats.refused_key, stats.refused_forged, stats.members_down), (0, 0, 0));

    let mut options = cluster.node_options();
    options.config.security = keyed(7).config.security;
    let late = cluster.add_node_with("late", options);
    cluster.run_for(secs(10));
    assert!(refusals(&cluster, late).iter().all(|reason| reason.contains("does not have the first key")));
    assert!(!refusals(&cluster, late).is_empty() && cluster.total_stats().refused_key > 0);
    let set = cluster.set_keyring(late, &ring(&[8]));
    cluster.wait(set);
    converge_to(&mut cluster, RECOVERY, &wanted);
    assert_eq!(cluster.members(late).len(), 4, "with the new key it is a member");
}

/// Goal: an invalid keyring leaves the previous one in place.
#[test]
fn a_keyring_without_keys_or_with_too_many_is_refused() {
    let mut cluster = cluster_with(keyed(8), 2);
    for count in [0, 17] {
        let request = cluster.send(A, Command::SetKeyring { keys: vec![Key::new([1; 32]); count] });
        let refused = cluster.wait(request);
        assert_matches!(&refused, Reply::KeyringSet(Err(SetKeyringError::KeyCount { count: n })) if *n == count);
    }
    assert_stays_idle(&mut cluster, secs(20));
    assert_eq!(cluster.total_stats().refused_key, 0);
    let mut plain = cluster_with(Options::seeded(8), 1);
    let request = plain.send(A, Command::SetKeyring { keys: ring(&[1]) });
    assert_matches!(plain.wait(request), Reply::KeyringSet(Err(SetKeyringError::Plaintext)));
}

/// Goal: replayed frames create no member and keep no connection open. Method: a node with the key receives each first frame of a busy
/// minute, alone and with all frames that may follow it.
#[test]
fn a_replayed_hello_keeps_no_connection_open() {
    let frames = recorded_frames(keyed(9));
    let mut single = SingleNode::secured_by(keyed(9).config.security);
    for frame in &frames {
        single.held_with(&[frame]);
        single.dialled_with(&[frame, frame]);
    }
    for [last, next] in frames.array_windows() {
        single.dialled_with(&[last, next]);
    }
    assert!(single.node.active().is_empty() && single.persistent_connections() == 0);
    assert!(single.node.stats().refused_forged as usize > frames.len());
    assert_eq!(single.node.stats().watches_opened, 0);
    single.run_for(11);
    let open = single.node.sizes().into_iter().find(|size| size.name == "accepted streams").expect("it is counted");
    assert_eq!(open.len, 0, "they are closed");
    single.assert_works();
}

/// A sender of encrypted datagrams, with the cluster's key or another one.
struct Peer {
    me: Identity,
    codec: Codec,
}

impl Peer {
    fn new(instance: u64, host: u8, key: &Key) -> Self {
        let addr = SocketAddr::from(([10, 0, 0, host], 7946));
        let me = Identity { addr, bump: 0, instance: InstanceId::new(instance) };
        let sender = Sender { instance: me.instance, salt: [3; 8] };
        Peer { me, codec: Codec::keyed("haulout", std::slice::from_ref(key), sender) }
    }

    fn datagram_with(&mut self, message: &Message) -> Vec<u8> {
        let mut packet = Vec::new();
        self.codec.begin(&mut packet, &[]);
        postcard::to_extend(&self.me, &mut packet).expect("an identity can be written");
        postcard::to_extend(message, &mut packet).expect("a message can be written");
        self.codec.seal(&mut packet, 0, Binding::Datagram);
        packet
    }

    /// Sends a datagram. Returns the number of the challenge, if the node sends one.
    fn send(&mut self, single: &mut SingleNode, message: &Message) -> Option<u64> {
        let packet = self.datagram_with(message);
        single.node.handle_datagram(single.now, self.me.addr, &packet);
        let mut asked = None;
        while let Some(transmit) = single.node.poll_transmit(single.now).filter(|transmit| transmit.to == self.me.addr)
        {
            let mut opened = Vec::new();
            let packet =
                self.codec.open(transmit.bytes, Binding::Datagram, &mut opened).expect("it is encrypted with this key");
            if let Ok((Message::Challenge(number), _)) = postcard::take_from_bytes(packet.messages) {
                asked = Some(number);
            }
        }
        asked
    }
}

/// Goal: forged datagrams cost a bounded number of decryptions, and do not silence the member whose address they use. Method: thousands of
/// datagrams arrive within a second from the address of an authenticated member, with the cluster's key id and unknown instances. All but a
/// few are rejected without decryption, and so are those of a new instance at that address. The known member is still accepted, and the new
/// instance a second later.
#[test]
fn unknown_instances_are_decrypted_at_a_bounded_rate_and_known_ones_always() {
    const FORGED: u64 = 5_000;
    let key = Key::new([7; 32]);
    let other = Key::new([8; 32]);
    let mut single = SingleNode::secured_by(keyed(10).config.security);
    let mut known = Peer::new(5, 1, &key);
    let asked = known.send(&mut single, &Message::Probe(1)).expect("its instance is not known yet");
    known.send(&mut single, &Message::Proof(asked));
    assert!(single.node.active().contains(&known.me));

    let key_name = known.datagram_with(&Message::Probe(2))[2];
    for number in 0..FORGED {
        let mut forged = Peer::new(1_000 + number, 1, &other).datagram_with(&Message::Probe(3));
        forged[2] = key_name;
        single.node.handle_datagram(single.now, known.me.addr, &forged);
    }
    let refused = |single: &SingleNode| (single.node.stats().refused_forged, single.node.stats().refused_rate);
    let (forged, rate) = refused(&single);
    assert_eq!(forged + rate, FORGED);
    assert!((100..=1_000).contains(&forged), "{forged}");
    let mut newcomer = Peer::new(6, 1, &key);
    assert_eq!(newcomer.send(&mut single, &Message::Probe(4)), None);
    assert_eq!(refused(&single), (forged, rate + 1));

    let heard = single.node.stats().liveness_messages_received;
    known.send(&mut single, &Message::Probe(5));
    assert_eq!(single.node.stats().liveness_messages_received, heard + 1, "a known instance is always accepted");
    single.drain();
    assert!(single.refusals().contains(&(RefusalReason::Rate, 1)), "{:?}", single.refusals());
    single.run_for(1);
    assert!(newcomer.send(&mut single, &Message::Probe(6)).is_some());
}

/// Goal and method: a datagram that is longer than any member sends is rejected for its length alone.
#[test]
fn an_oversized_datagram_is_rejected_unread() {
    let mut single = SingleNode::secured_by(keyed(11).config.security);
    let mut peer = Peer::new(5, 1, &Key::new([7; 32]));
    let identity = peer.me;
    let mut relay = |bytes: usize| peer.datagram_with(&Message::Relay(identity, vec![0; bytes]));
    let room = DATAGRAM_BYTES_MAX - (relay(1_000).len() - 1_000);
    for (bytes, refused) in [(room, 0), (room + 1, 1)] {
        single.node.handle_datagram(single.now, identity.addr, &relay(bytes));
        assert_eq!(single.node.stats().refused_malformed, refused, "{bytes}");
    }
}

/// Goal: with `check_source`, a datagram is accepted only from its sender's own address. Method: a cluster with that setting forms and
/// works. Then one node restarts and receives a third node's datagrams from another member's address.
#[test]
fn with_check_source_datagrams_count_only_from_their_senders_address() {
    let mut options = Options { capture: true, ..keyed(12) };
    options.config.check_source = true;
    let mut cluster = cluster_with(options, 3);
    let wanted = start_many(&mut cluster, 10);
    assert_eq!(cluster.total_stats().refused_source, 0);
    let sent: Vec<_> = recorded(&cluster, C).into_iter().take(100).collect();
    cluster.crash(A);
    cluster.restart(A);
    let before = cluster.stats(A);
    for datagram in sent.iter() {
        cluster.inject(B, A, &datagram.bytes);
    }
    let after = cluster.stats(A);
    assert_eq!(after.refused_source - before.refused_source, sent.len() as u64);
    assert_eq!(after.refused_replay, before.refused_replay, "they do not affect the replay window");
    converge_to(&mut cluster, RECOVERY, &wanted);
}
