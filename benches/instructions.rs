//! Repeats one step of the state machine so that valgrind can count its instructions. `benches/instructions.sh` runs it and compares
//! the counts with limits. Usage: `instructions CASE TIMES`.

mod pair;

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use haulout::proto::crdt::replica::Record;
use haulout::proto::crdt::{BucketMap, ChildKey, Desired, Replica};
use haulout::proto::packet::{Binding, Codec, Refused, Sender, TAG_BYTES};
use haulout::proto::placement::{Candidate, beats, owner};
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Dot, InstanceId, Node, Rules, Stats};
use haulout::{ChildId, ChildSpec, Key, Security, Spec};
use pair::{Pair, addr};

fn main() {
    let mut args = std::env::args().skip(1).filter(|arg| arg != "--bench");
    let (Some(case), Some(times)) = (args.next(), args.next().and_then(|times| times.parse().ok())) else {
        // `cargo bench` runs every benchmark, but this one measures nothing without valgrind.
        println!("instructions are counted by benches/instructions.sh");
        return;
    };
    match case.as_str() {
        "place" => place(times),
        "join" => join(times),
        "merge" => merge(times),
        "merge-known" => merge_known(times),
        "encode" => encode(times),
        "decode" => decode(times),
        "datagram" => datagram(times, Security::default()),
        "datagram-keyed" => datagram(times, Security::Keyring { keys: vec![KEY], file: None, env: None }),
        "seal-100" => seal(times, 100),
        "seal-1400" => seal(times, 1_400),
        "open-100" => open(times, 100),
        "open-1400" => open(times, 1_400),
        "refuse-long" => refuse(times, |stats| stats.refused_malformed, |packet, _| packet.resize(1_401, 7)),
        "refuse-noise" => refuse(times, |stats| stats.refused_malformed, |packet, _| packet[0] = 0),
        "refuse-cluster" => refuse(times, |stats| stats.refused_other_cluster, |packet, _| packet[3] ^= 1),
        "refuse-key" => refuse(times, |stats| stats.refused_key, |packet, _| packet[2] ^= 1),
        "refuse-repeated" => refuse(times, |stats| stats.refused_replay, |_, _| {}),
        "refuse-rate" => refuse(times, |stats| stats.refused_rate, |packet, number| set_instance(packet, number)),
        "refuse-forged-100" => refuse_forged(times, 100),
        "refuse-forged-1400" => refuse_forged(times, 1_400),
        other => panic!("there is no case {other}"),
    }
}

fn members(count: usize) -> Vec<Candidate> {
    (0..count).map(|number| Candidate::new(format!("10.0.0.{number}:7946"), 1)).collect()
}

/// Places a child among ten members.
fn place(times: usize) {
    let members = members(10);
    for key in 0..times as u64 {
        black_box(owner(black_box(key << 20), members.iter().zip(0usize..)));
    }
}

/// Compares a joining member with the owner of a child.
fn join(times: usize) {
    let members = members(2);
    for key in 0..times as u64 {
        black_box(beats(black_box(key << 20), &members[0], &members[1]));
    }
}

fn spec() -> Arc<Spec> {
    Arc::new(ChildSpec::raw("x", "kind", vec![7; 32]).expect("a spec").spec().clone())
}

fn record(number: usize, spec: &Arc<Spec>) -> (ChildKey, Record<Desired>) {
    let id = [*b"a child ", (number as u64).to_be_bytes()];
    let key = ChildKey::new(ChildId::new(id.as_flattened()).expect("an id"));
    let dot = Dot { writer: InstanceId::new(7), n: number as u64 + 1 };
    (key, Record { dot, birth: number as u64 + 1, over: None, value: Desired { spec: spec.clone(), run: 0 } })
}

/// Merges a new record.
fn merge(times: usize) {
    let spec = spec();
    let mut replica = Replica::new(InstanceId::new(1), Rules::default());
    let mut store = BucketMap::default();
    for number in 0..times {
        let (key, record) = record(number, &spec);
        black_box(replica.put(&mut store, key, record));
    }
}

/// Merges a known record, which is the usual case in gossip.
fn merge_known(times: usize) {
    let spec = spec();
    let mut replica = Replica::new(InstanceId::new(1), Rules::default());
    let mut store = BucketMap::default();
    let records: Vec<_> = (0..1_000).map(|number| record(number, &spec)).collect();
    for number in 0..times + records.len() {
        let (key, record) = records[number % records.len()].clone();
        black_box(replica.put(&mut store, key, record));
    }
}

fn message() -> Message {
    let (key, record) = record(1_000, &spec());
    Message::Scoped(ScopeMessage::Put(key, record))
}

/// Encodes the start of a child into a reused buffer.
fn encode(times: usize) {
    let message = message();
    let mut buffer = Vec::with_capacity(1_400);
    for _ in 0..times {
        buffer.clear();
        postcard::to_extend(black_box(&message), &mut buffer).expect("it can be encoded");
        black_box(&buffer);
    }
}

/// Decodes the start of a child.
fn decode(times: usize) {
    let bytes = postcard::to_vec(&message()).expect("it can be encoded");
    for _ in 0..times {
        black_box(postcard::from_bytes::<Message>(black_box(&bytes)).expect("it was just encoded"));
    }
}

/// Exchanges datagrams between two idle nodes: probes and their answers, with piggybacked messages.
fn datagram(times: usize, security: Security) {
    let mut pair = Pair::with_security(security);
    pair.run_until(|pair| pair.nodes.iter().all(|node| node.is_quiet() && node.active().len() == 1));
    let until = pair.datagrams + times;
    pair.run_until(|pair| pair.datagrams >= until);
}

const KEY: Key = Key::new([7; 32]);

fn codec() -> Codec {
    Codec::keyed("bench", &[KEY], Sender { instance: InstanceId::new(1), salt: [1; 8] })
}

/// Builds a packet of `bytes` bytes, ready to be encrypted.
fn begin(codec: &Codec, packet: &mut Vec<u8>, bytes: usize) {
    codec.begin(packet, &[]);
    packet.resize(bytes - TAG_BYTES, 7);
}

/// Encrypts a packet of `bytes` bytes.
fn seal(times: usize, bytes: usize) {
    let mut codec = codec();
    let mut packet = Vec::with_capacity(bytes);
    for _ in 0..times {
        begin(&codec, &mut packet, bytes);
        codec.seal(black_box(&mut packet), 0, Binding::Datagram);
    }
}

/// Decrypts a packet of `bytes` bytes. Its payload is malformed, so that only decryption is counted.
fn open(times: usize, bytes: usize) {
    let mut codec = codec();
    let mut packet = Vec::new();
    let mut opened = Vec::new();
    begin(&codec, &mut packet, bytes);
    codec.seal(&mut packet, 0, Binding::Datagram);
    for _ in 0..times {
        let read = codec.open(black_box(&packet), Binding::Datagram, &mut opened);
        assert!(matches!(black_box(read), Err(Refused::Malformed)), "the packet was decrypted");
    }
}

/// Repeatedly sends a keyed node a datagram that it has already received, modified by `change`. The node must refuse each one for the
/// reason that `counter` counts.
fn refuse(times: usize, counter: fn(&Stats) -> u64, change: impl Fn(&mut Vec<u8>, u64)) {
    let mut pair = Pair::with_security(Security::Keyring { keys: vec![KEY], file: None, env: None });
    pair.run_until(|pair| pair.nodes.iter().all(|node| node.is_quiet() && node.active().len() == 1));
    let now = pair.now;
    let sender = addr(1 - pair.receiver);
    let mut packet = pair.packet.clone();
    let receiver = &mut pair.nodes[pair.receiver];
    let mut send = |receiver: &mut Node, numbers: Range<u64>| {
        for number in numbers {
            packet.clone_from(&pair.packet);
            change(&mut packet, number);
            receiver.handle_datagram(now, sender, black_box(&packet));
        }
    };
    // Use up the source's rate limit for decrypting packets from unknown instances.
    send(receiver, 0..DECRYPT_BURST);
    let before = counter(receiver.stats());
    send(receiver, DECRYPT_BURST..DECRYPT_BURST + times as u64);
    assert_eq!(counter(receiver.stats()) - before, times as u64, "each is refused for this reason");
}

/// At least the burst of packets that a node decrypts for one source.
const DECRYPT_BURST: u64 = 1_000;

/// Sends forged packets of `bytes` bytes that name a known instance and a counter that it has not reached.
fn refuse_forged(times: usize, bytes: usize) {
    let forge = |packet: &mut Vec<u8>, number| {
        packet.resize(bytes, 7);
        set_counter(packet, number);
    };
    refuse(times, |stats| stats.refused_forged, forge);
}

/// Sets an unknown instance. The instance is the first part of the nonce, which follows the 11-byte header.
fn set_instance(packet: &mut [u8], number: u64) {
    packet[11..19].copy_from_slice(&(u64::MAX - number).to_be_bytes());
}

/// Sets a counter that the instance has not used yet. The counter is the last part of the nonce.
fn set_counter(packet: &mut [u8], number: u64) {
    packet[27..35].copy_from_slice(&(u64::MAX - number).to_be_bytes());
}
