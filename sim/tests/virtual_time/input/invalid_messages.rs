//! Input that no correct node sends is rejected and counted, and nothing is lost.

use std::assert_matches;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;

use haulout::proto::packet::{Binding, CHECKSUM_BYTES, Codec, seal_plaintext};
use haulout::proto::wire::{Hello, Message, Protocol, Purpose, TableEntry, TableState};
use haulout::proto::{HALF_OPEN_MAX, Identity, InstanceId, Reply, Stats, StreamEvent, placement};
use haulout::{Config, Event, RefusalReason, Security, Unavailable};
use haulout_sim::random::Random;
use haulout_sim::{Cluster, Datagram, NodeIdx, Options, Treatment};

use crate::single_node::SingleNode;
use crate::support::*;

fn bytes(random: &mut Random, max: usize) -> Vec<u8> {
    let len = random.between(0, max);
    (0..len).map(|_| random.bits() as u8).collect()
}

pub(crate) fn refused(stats: &Stats) -> u64 {
    let Stats { refused_malformed, refused_corrupt, refused_wire_version, refused_other_cluster, swim_errors, .. } =
        *stats;
    refused_malformed + refused_corrupt + refused_wire_version + refused_other_cluster + swim_errors
}

/// Returns a modified packet with a corrected checksum.
fn with_valid_checksum(changed: &[u8]) -> Vec<u8> {
    let mut packet = changed[..changed.len().saturating_sub(CHECKSUM_BYTES)].to_vec();
    seal_plaintext(&mut packet, 0);
    packet
}

/// Returns a cluster with children, and every datagram of a busy minute.
fn recorded(seed: u64) -> (Cluster, Vec<String>, Vec<Datagram>) {
    let mut cluster = cluster_with(Options { capture: true, ..Options::seeded(seed) }, 3);
    let mut wanted = start_many(&mut cluster, 30);
    for child in wanted.drain(..10) {
        terminate(&mut cluster, B, &child);
    }
    let newcomer = cluster.add_node("d");
    converge_to(&mut cluster, RECOVERY, &wanted);
    let leave = cluster.leave(newcomer);
    cluster.wait(leave);
    converge_to(&mut cluster, RECOVERY, &wanted);
    cluster.run_for(secs(20));
    let captured = cluster.captured().to_vec();
    (cluster, wanted, captured)
}

/// Goal: random datagrams are rejected and counted, and do no harm. Method: 2,000 of them, the longest larger than any valid one.
#[test]
fn random_datagrams_are_refused_and_counted() {
    let mut cluster = cluster(1, 3);
    let all = start_many(&mut cluster, 30);
    let mut random = Random::stream(1, "noise");
    let before = refused(&cluster.stats(A));
    for _ in 0..2_000 {
        let noise = bytes(&mut random, 2_000);
        cluster.inject(B, A, &noise);
    }
    assert_eq!(refused(&cluster.stats(A)) - before, 2_000);
    assert_stays_idle(&mut cluster, secs(20));
    converge_to(&mut cluster, SOON, &all);
}

/// Goal: random bytes after a valid header do no harm either. Method: the cluster's header, then random bytes, with a SWIM part of random
/// length and without one. Any phantom members are declared down, and every child keeps running.
#[test]
fn random_bytes_after_a_valid_header_lose_nothing() {
    let mut cluster = cluster(2, 3);
    let all = start_many(&mut cluster, 30);
    let codec = Codec::plaintext(&cluster.options().config.cluster);
    let mut random = Random::stream(2, "noise");
    for number in 0..3_000 {
        let swim = bytes(&mut random, 60);
        let rest = bytes(&mut random, 200);
        let mut packet = Vec::new();
        codec.begin(&mut packet, if number % 2 == 0 { &swim } else { &[] });
        packet.extend_from_slice(&rest);
        seal_plaintext(&mut packet, 0);
        cluster.inject(B, A, &packet);
    }
    assert!(refused(&cluster.stats(A)) > 2_000);
    let runs = cluster.journal().runs().len();
    cluster.run_for(secs(30));
    converge_to(&mut cluster, RECOVERY, &all);
    assert_eq!(cluster.journal().runs().len(), runs, "nothing restarted");
}

/// Goal: a packet that was corrupted in transit is always rejected. Method: every kind of datagram and frame of a busy minute, with each
/// bit flipped, with some bytes randomised, and truncated to every length. Nodes count the rejections.
#[test]
fn packets_with_any_flipped_bit_or_cut_to_any_length_are_refused() {
    let (mut cluster, wanted, captured) = recorded(13);
    let codec = Codec::plaintext(&cluster.options().config.cluster);
    let opens = |packet: &[u8]| codec.open(packet, Binding::Datagram, &mut Vec::new()).is_ok();
    let mut packets: Vec<Vec<u8>> = captured.into_iter().map(|sent| sent.bytes).collect();
    packets.extend(recorded_frames(Options::seeded(13)));
    packets.sort_by_key(Vec::len);
    packets.dedup_by_key(|packet| packet.len());
    assert!(packets.len() > 20);
    let mut random = Random::stream(13, "damage");
    for packet in &packets {
        assert!(opens(packet));
        let mut damaged = packet.clone();
        for bit in (0..packet.len() * 8).step_by(1 + packet.len() / 2_000) {
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(!opens(&damaged), "bit {bit} of {}", packet.len());
            damaged[bit / 8] ^= 1 << (bit % 8);
        }
        for _ in 0..20 {
            let at = random.below(packet.len());
            let noise = bytes(&mut random, 8);
            let end = (at + noise.len()).min(packet.len());
            damaged[at..end].copy_from_slice(&noise[..end - at]);
            assert!(damaged == *packet || !opens(&damaged));
            damaged.clone_from(packet);
        }
        for len in (0..packet.len()).step_by(1 + packet.len() / 2_000) {
            assert!(!opens(&packet[..len]), "{len} of {}", packet.len());
        }
    }
    let before = cluster.stats(A).refused_corrupt;
    for mut damaged in packets.iter().filter(|packet| packet.len() <= 1_400).cloned() {
        let last = damaged.len() - 1;
        damaged[last] ^= 1;
        cluster.inject(B, A, &damaged);
    }
    assert!(cluster.stats(A).refused_corrupt - before > 20);
    converge_to(&mut cluster, SOON, &wanted);
}

/// Goal: a truncated packet with a valid checksum is rejected or read as far as it goes. Method: the datagrams of a busy minute are
/// truncated to every length, given a valid checksum, and delivered to their original receivers.
#[test]
fn datagrams_cut_off_at_every_length_lose_nothing() {
    let (mut cluster, wanted, captured) = recorded(3);
    let mut by_len: Vec<&Datagram> = captured.iter().filter(|sent| sent.from.0 < 3 && sent.to.0 < 3).collect();
    by_len.sort_by_key(|sent| sent.bytes.len());
    by_len.dedup_by_key(|sent| sent.bytes.len());
    assert!(by_len.len() > 20);
    for sent in by_len {
        for len in 0..sent.bytes.len() {
            cluster.inject(sent.from, sent.to, &with_valid_checksum(&sent.bytes[..len]));
        }
    }
    assert!(cluster.up().iter().any(|&node| refused(&cluster.stats(node)) > 100));
    assert_stays_idle(&mut cluster, secs(30));
    converge_to(&mut cluster, RECOVERY, &wanted);
}

/// Goal: old packets revive no child, stop none and add no member. Method: every datagram of a busy minute is delivered again, in random
/// order.
#[test]
fn a_replay_of_every_datagram_changes_nothing() {
    for seed in 4..7 {
        let (mut cluster, wanted, mut captured) = recorded(seed);
        let mut random = Random::stream(seed, "replay");
        for place in (1..captured.len()).rev() {
            captured.swap(place, random.below(place + 1));
        }
        for sent in captured.iter().filter(|sent| sent.to.0 < 3) {
            cluster.inject(sent.from, sent.to, &sent.bytes);
        }
        assert_stays_idle(&mut cluster, secs(30));
        converge_to(&mut cluster, RECOVERY, &wanted);
    }
}

/// Goal: packets of another wire version are rejected and counted. Method: valid datagrams with another version byte.
#[test]
fn packets_of_another_version_are_refused_and_counted() {
    let (mut cluster, wanted, captured) = recorded(7);
    let before = cluster.stats(A).refused_wire_version;
    let to_a: Vec<_> = captured.iter().filter(|sent| sent.to == A).collect();
    for sent in &to_a {
        let mut other = sent.bytes.clone();
        other[1] = other[1].wrapping_add(1);
        cluster.inject(sent.from, A, &other);
    }
    assert_eq!(cluster.stats(A).refused_wire_version - before, to_a.len() as u64);
    assert_stays_idle(&mut cluster, secs(20));
    converge_to(&mut cluster, SOON, &wanted);
}

/// Goal: two clusters that share seeds by mistake stay apart, and the operator is notified. Method: a node of another cluster dials these
/// seeds for a minute.
#[test]
fn a_node_of_another_cluster_is_refused_with_a_reason_and_disturbs_nobody() {
    let mut cluster = cluster(8, 3);
    let all = start_many(&mut cluster, 20);
    let mut options = cluster.node_options();
    options.config.cluster = "other".into();
    let stranger = cluster.add_node_with("stranger", options);
    assert_stays_idle(&mut cluster, secs(60));
    for node in [A, B, C] {
        assert!(cluster.members(node).iter().all(|member| &*member.name != "stranger"));
    }
    assert_eq!(cluster.members(stranger).len(), 1);
    assert!(cluster.stats(A).refused_other_cluster > 0);
    let reported = cluster.events(stranger).iter().find_map(|(.., event)| match event {
        Event::JoinRefused { reason, .. } => Some(reason.clone()),
        _ => None,
    });
    let reason = reported.expect("it is reported");
    assert!(reason.contains("other") && reason.contains(&cluster.options().config.cluster), "{reason}");
    let call = cluster.start(stranger, spec("child-000"));
    cluster.run_for(secs(1));
    assert_matches!(cluster.reply(call), Some(Reply::Unavailable(Unavailable::Refused)), "{:?}", cluster.reply(call));
    assert!(cluster.journal().runs().iter().all(|run| run.node != stranger), "it was never admitted");
    cluster.crash(stranger);
    converge_to(&mut cluster, SOON, &all);
}

/// Whether a frame is the Hello of a join.
fn is_join(frame: &[u8]) -> bool {
    let mut opened = Vec::new();
    let packet = Codec::plaintext("haulout").open(frame, Binding::Hello, &mut opened).ok();
    let message = packet.and_then(|packet| postcard::take_from_bytes(packet.messages).ok().map(|(message, _)| message));
    matches!(message, Some(Message::Hello(hello)) if hello.purpose == Purpose::Join)
}

/// Returns every frame that nodes sent each other in a busy minute.
pub(crate) fn recorded_frames(options: Options) -> Vec<Vec<u8>> {
    let frames = Rc::new(RefCell::new(Vec::new()));
    let mut cluster = Cluster::new(options);
    let kept = Rc::clone(&frames);
    cluster.on_packet(move |packet| {
        if packet.is_stream {
            kept.borrow_mut().push(packet.bytes.to_vec());
        }
        Treatment::Pass
    });
    for number in 0..3 {
        cluster.add_node(&name(number));
    }
    cluster.run_for(secs(3));
    // Large arguments are sent over TCP.
    for (number, child) in ids(12).iter().enumerate() {
        let large = haulout::ChildSpec::raw(child.as_str(), "kind", vec![number as u8; 3_000]).expect("a spec");
        start(&mut cluster, NodeIdx(number % 3), large);
    }
    cluster.add_node("d");
    cluster.run_for(secs(10));
    cluster.split(&[A]);
    cluster.run_for(secs(20));
    cluster.heal();
    cluster.run_for(secs(20));
    drop(cluster);
    let frames = frames.borrow().clone();
    assert!(frames.len() > 50, "{}", frames.len());
    frames
}

/// Goal: a connection that sends random bytes is closed. Method: 500 connections whose first frame is random, with and without a valid
/// header, and one frame of a megabyte.
#[test]
fn connections_with_random_frames_are_closed_and_counted() {
    let mut single = SingleNode::new();
    let codec = Codec::plaintext("haulout");
    for number in 0..500 {
        let noise = bytes(&mut single.random, 600);
        let mut frame = Vec::new();
        if number % 2 == 0 {
            codec.begin(&mut frame, &[]);
        }
        frame.extend_from_slice(&noise);
        if number % 4 == 0 {
            seal_plaintext(&mut frame, 0);
        }
        single.dialled_with(&[&frame]);
    }
    single.dialled_with(&[&vec![0; 1 << 20]]);
    assert_eq!(single.closed, 501);
    assert!(refused(single.node.stats()) >= 501);
    single.assert_works();
}

/// Returns the first frame of a plaintext connection.
fn hello_of(dialler: Identity, purpose: Purpose) -> Vec<u8> {
    let mut frame = Vec::new();
    Codec::plaintext("haulout").begin(&mut frame, &[]);
    let cluster = "haulout".into();
    let placement = placement::fingerprint();
    let message = Message::Hello(Hello { cluster, placement, name: "anybody".into(), purpose, nonce: [0; 16] });
    postcard::to_extend(&dialler, &mut frame).expect("an identity can be written");
    postcard::to_extend(&message, &mut frame).expect("a Hello can be written");
    postcard::to_extend(&Message::Protocol(Protocol::CURRENT), &mut frame).expect("a number can be written");
    seal_plaintext(&mut frame, 0);
    frame
}

/// Goal: persistent connections can't exhaust a node's connections. Method: a member opens 100 of them, and one is kept. Once the member is
/// declared down, none is kept or accepted.
#[test]
fn one_persistent_connection_is_kept_per_member_and_none_for_others() {
    let watched = Identity { addr: SocketAddr::from(([10, 0, 0, 1], 7946)), bump: 0, instance: InstanceId::new(5) };
    let hello = hello_of(watched, Purpose::Watch);
    let mut single = SingleNode::new();
    for _ in 0..100 {
        single.held_with(&[&hello]);
    }
    assert_eq!((single.node.active().len(), single.persistent_connections(), single.closed), (1, 1, 99));
    single.run_for(60);
    assert_eq!((single.node.active().len(), single.persistent_connections()), (0, 0));
    let refused = single.node.stats().watches_refused;
    single.held_with(&[&hello]);
    assert_eq!((single.persistent_connections(), single.node.stats().watches_refused), (0, refused + 1));
    single.assert_works();
}

/// Goal: silent connections do not lock members out. Method: 100 hosts open ten connections each and send nothing. A Hello on a later
/// connection is still answered. The silent connections never exceed their limit, and are closed after a while.
#[test]
fn silent_connections_keep_no_member_from_dialling_in() {
    let member = Identity { addr: SocketAddr::from(([10, 0, 0, 1], 7946)), bump: 0, instance: InstanceId::new(5) };
    let mut single = SingleNode::new();
    for number in 0..1_000 {
        single.accepted_from(2 + number as u8 % 100);
        assert!(single.size("half-open streams") <= HALF_OPEN_MAX);
    }
    single.drain();
    assert_eq!(single.node.stats().half_open_evicted as usize, 1_000 - HALF_OPEN_MAX);
    assert_eq!(single.refusals(), [(RefusalReason::HalfOpenStreams, 1)], "reported once");
    let conn = single.held_with(&[&hello_of(member, Purpose::Messages)]);
    assert!(single.node.has_shaken_hands(conn));
    for _ in 0..1_000 {
        single.accepted_from(200);
    }
    assert!(single.node.has_shaken_hands(conn), "established connections are not evicted");
    single.run_for(11);
    assert_eq!(single.size("half-open streams"), 0);
    single.assert_works();
}

/// Goal: a member can hold only a bounded number of connections. Method: it opens a hundred, sends a Hello on each and keeps them open.
/// Only the newest remain.
#[test]
fn one_member_has_a_bounded_number_of_connections() {
    let member = Identity { addr: SocketAddr::from(([10, 0, 0, 1], 7946)), bump: 0, instance: InstanceId::new(5) };
    let mut single = SingleNode::new();
    let hello = hello_of(member, Purpose::Messages);
    let streams: Vec<_> = (0..100).map(|_| single.held_with(&[&hello])).collect();
    let (old, new) = streams.split_at(92);
    assert!(old.iter().all(|conn| !single.node.has_shaken_hands(*conn)));
    assert!(new.iter().all(|conn| single.node.has_shaken_hands(*conn)));
    assert_eq!(single.node.stats().streams_crowded_out, 92);
    assert_eq!(single.refusals(), [(RefusalReason::PeerStreams, 1)]);
    single.assert_works();
}

/// Goal and method: with `check_source`, a Hello is accepted only from the host that its sender advertises, on any port.
#[test]
fn with_check_source_connections_count_only_from_their_senders_host() {
    let mut single = SingleNode::of(Config {
        check_source: true,
        security: Security::Plaintext { allow_beyond_loopback: true },
        ..Config::default()
    });
    for (host, is_believed) in [(2, false), (1, true)] {
        let member = Identity { addr: SocketAddr::from(([10, 0, 0, 1], 7946)), bump: 0, instance: InstanceId::new(5) };
        let conn = single.accepted_from(host);
        let hello = hello_of(member, Purpose::Messages);
        single.node.handle_stream(single.now, conn, StreamEvent::Frame(&hello));
        assert_eq!(single.node.has_shaken_hands(conn), is_believed);
    }
    assert_eq!(single.node.stats().refused_source, 1);
    single.assert_works();
}

/// Goal: a node relays nothing longer than a correct member would send. Method: a relay request with the maximum length of a message about
/// a child, and one twice as long.
#[test]
fn relayed_messages_have_a_bounded_length() {
    let identity = |host: u8| Identity {
        addr: SocketAddr::from(([10, 0, 0, host], 7946)),
        bump: 0,
        instance: InstanceId::new(host.into()),
    };
    let mut single = SingleNode::new();
    let greet = |single: &mut SingleNode, host| single.held_with(&[&hello_of(identity(host), Purpose::Messages)]);
    let conn = greet(&mut single, 1);
    let say = |single: &mut SingleNode, message: &Message| {
        let mut frame = Vec::new();
        Codec::plaintext("haulout").begin(&mut frame, &[]);
        postcard::to_extend(&identity(1), &mut frame).expect("an identity can be written");
        postcard::to_extend(message, &mut frame).expect("a message can be written");
        seal_plaintext(&mut frame, 0);
        single.node.handle_stream(single.now, conn, StreamEvent::Frame(&frame));
        single.drain();
    };
    let other = TableEntry { identity: identity(2), incarnation: 0, state: TableState::Alive };
    say(&mut single, &Message::Table(vec![other]));
    for (bytes, refused) in [(70_000, 0), (140_000, 1)] {
        say(&mut single, &Message::Relay(identity(2), vec![0; bytes]));
        assert_eq!(single.node.stats().refused_limit, refused, "{bytes}");
    }
    single.assert_works();
}

/// Goal: a flood fills neither the log nor the event queue. Method: 100 invalid packets a second for three minutes. They are reported at
/// once and then once a minute, and the counts are complete.
#[test]
fn rejected_input_is_reported_once_a_minute() {
    let mut single = SingleNode::new();
    let from = SocketAddr::from(([10, 0, 0, 1], 7946));
    for _ in 0..3 * 60 {
        for _ in 0..100 {
            single.node.handle_datagram(single.now, from, b"noise that is no packet");
        }
        single.drain();
        single.run_for(1);
    }
    let reported: Vec<u64> = single.refusals().into_iter().map(|(_, count)| count).collect();
    assert_eq!(reported, [1, 6_000, 6_000]);
    assert_eq!(single.node.stats().refused_malformed, 18_000);
}

/// Goal: a node accepts invented members no faster than it can probe them, and still accepts the rest of the packet. Method: a member
/// gossips about fifty others in each of a hundred packets, all at once. Only the burst limit is accepted, and the sender stays a member.
#[test]
fn a_flood_of_invented_members_is_accepted_at_a_bounded_rate() {
    let me = SocketAddr::from(([10, 9, 9, 9], 7946));
    let identity = |number: u64| {
        let [.., high, low] = number.to_be_bytes();
        Identity {
            addr: SocketAddr::from(([10, 1, high, low], 7946)),
            bump: 0,
            instance: InstanceId::new(1_000 + number),
        }
    };
    let mut single = SingleNode::new();
    let dst = Identity { addr: me, bump: 0, instance: InstanceId::new(99) };
    for number in 0..100 {
        let header = foca::Header { src: identity(0), src_incarnation: number, dst, message: foca::Message::Gossip };
        let mut swim = postcard::to_vec(&header).expect("a header can be written");
        swim.extend(50_u16.to_be_bytes());
        for made_up in 1..=50 {
            let update = foca::Member::alive(identity(u64::from(number) * 50 + made_up));
            postcard::to_extend(&update, &mut swim).expect("an update can be written");
        }
        let mut packet = Vec::new();
        Codec::plaintext("haulout").begin(&mut packet, &swim);
        seal_plaintext(&mut packet, 0);
        single.node.handle_datagram(single.now, identity(0).addr, &packet);
        single.drain();
    }
    let active = single.node.active();
    assert!((950..=1_024).contains(&active.len()), "{}", active.len());
    assert!(active.contains(&identity(0)));
    assert!(single.node.stats().refused_newcomers > 70);
}

/// Goal: truncated or modified frames cause no panic. Method: every kind of frame of a busy minute, truncated to many lengths, with bits
/// flipped, repeated and out of order, with and without a valid Hello before it.
#[test]
fn frames_cut_off_changed_and_out_of_order_crash_nothing() {
    let frames = recorded_frames(Options::seeded(10));
    // The first connections only check whether their sender would be admitted, and close after the answer.
    let hello = frames.iter().find(|frame| is_join(frame)).expect("a node joined").clone();
    let mut single = SingleNode::new();
    for (number, frame) in frames.iter().take(300).enumerate() {
        single.dialled_with(&[&hello, frame, frame]);
        single.dialled_with(&[frame, &hello]);
        let step = 1 + frame.len() / 40;
        for len in (0..frame.len()).step_by(step) {
            single.dialled_with(&[&hello, &with_valid_checksum(&frame[..len])]);
        }
        for _ in 0..10 {
            let mut changed = frame.clone();
            let bit = single.random.below(changed.len() * 8);
            changed[bit / 8] ^= 1 << (bit % 8);
            single.dialled_with(&[&hello, &with_valid_checksum(&changed)]);
        }
        if number % 20 == 0 {
            single.run_for(1);
        }
    }
    assert!(refused(single.node.stats()) > 300);
    single.assert_works();
}

/// Goal: modified datagrams cause no panic. Method: a single node receives every datagram of a busy minute with a few bits flipped.
#[test]
fn datagrams_with_changed_bits_crash_nothing() {
    let (_, _, captured) = recorded(11);
    let mut single = SingleNode::new();
    let from = SocketAddr::from(([10, 0, 0, 1], 7946));
    for (number, sent) in captured.iter().take(3_000).enumerate() {
        let mut changed = sent.bytes.clone();
        for _ in 0..1 + number % 3 {
            // Skip the header, where a flipped bit would only get the packet rejected.
            let bit = 88 + single.random.below((changed.len() - 11) * 8);
            changed[bit / 8] ^= 1 << (bit % 8);
        }
        single.node.handle_datagram(single.now, from, &with_valid_checksum(&changed));
        single.drain();
        if number % 50 == 0 {
            single.run_for(1);
        }
    }
    single.assert_works();
}
