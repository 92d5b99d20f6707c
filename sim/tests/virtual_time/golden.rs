//! Golden files with the bytes of every message. A released format must stay readable, or be rejected by its version.

mod calls;
mod samples;
mod variants;

use std::fmt::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;

use haulout::proto::Output;
use haulout::proto::crdt::{ClaimState, Owned};
use haulout::proto::packet::{Binding, Codec, Sender, seal_plaintext};
use haulout::proto::wire::{
    Exchange, Fate, Message, Purpose, Refusal, ScopeMessage, Status, TableState, Verdict, WIRE_VERSION,
};
use haulout::{Event, Key, Restart, Security, Shutdown};
use haulout_sim::random::Random;
use samples::{Sample, identity, samples, scope};
use variants::variants;

use crate::determinism::{UPDATE, is_set};
use crate::input::invalid_messages::refused;
use crate::single_node::SingleNode;

/// The numbers of the variants of `ScopeMessage` that no node sends. The samples of the later variants show that they stay reserved.
const UNUSED_SCOPE_MESSAGES: Range<usize> = 14..16;

fn golden(version: u8, file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/v{version}/{file}.txt"))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string cannot fail");
        text
    })
}

fn bytes_of(hex: &str) -> Vec<u8> {
    let byte = |place| u8::from_str_radix(&hex[place..place + 2], 16).expect("two hexadecimal digits");
    (0..hex.len()).step_by(2).map(byte).collect()
}

/// Compares lines with a golden file, or regenerates the file on request. Returns its entries.
#[track_caller]
fn compared(file: &str, lines: &str) -> Vec<(String, Vec<u8>)> {
    let path = golden(WIRE_VERSION, file);
    if is_set(UPDATE) {
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("a directory can be made");
        std::fs::write(&path, lines).expect("a golden file can be written");
    }
    let kept = std::fs::read_to_string(&path).unwrap_or_default();
    let differing = kept.lines().zip(lines.lines()).find(|(kept, written)| kept != written);
    assert!(
        kept == lines,
        "{}: what travels has changed (first: {differing:?}). Nodes of a release with wire version {WIRE_VERSION} would \
         misread it: raise WIRE_VERSION, unless there is no such release, and write the file with {UPDATE}=1",
        path.display()
    );
    let parted = kept.lines().map(|line| line.split_once(' ').expect("a name and bytes"));
    parted.map(|(name, hex)| (name.to_owned(), bytes_of(hex))).collect()
}

fn encoded(message: &Message) -> Vec<u8> {
    postcard::to_vec(message).expect("a message can be written")
}

fn packet_of(messages: &[u8]) -> Vec<u8> {
    let mut packet = Vec::new();
    Codec::plaintext("haulout").begin(&mut packet, &[]);
    postcard::to_extend(&identity(2), &mut packet).expect("an identity can be written");
    packet.extend_from_slice(messages);
    seal_plaintext(&mut packet, 0);
    packet
}

/// Delivers a message to a node, preceded by the name of its scope if it has one.
fn deliver(single: &mut SingleNode, message: &[u8]) {
    let mut messages = encoded(&Message::Scope(scope()));
    messages.extend_from_slice(message);
    let from = SocketAddr::from(([10, 0, 0, 2], 7946));
    single.node.handle_datagram(single.now, from, &packet_of(&messages));
    single.drain();
}

/// Goal: every message variant has a sample. Method: each enum's `Deserialize` implementation lists its variants, and each needs a sample
/// with its name.
#[test]
fn every_wire_variant_has_a_golden_message() {
    let samples = samples();
    let mut of_scopes = variants::<ScopeMessage>().to_vec();
    of_scopes.drain(UNUSED_SCOPE_MESSAGES);
    let enums = [
        ("Message", variants::<Message>()),
        ("ScopeMessage", &of_scopes[..]),
        ("Exchange", variants::<Exchange>()),
        ("Purpose", variants::<Purpose>()),
        ("Refusal", variants::<Refusal>()),
        ("TableState", variants::<TableState>()),
        ("Verdict", variants::<Verdict>()),
        ("Fate", variants::<Fate>()),
        ("Status", variants::<Status>()),
        ("Owned", variants::<Owned>()),
        ("ClaimState", variants::<ClaimState>()),
        ("Restart", variants::<Restart>()),
        ("Shutdown", variants::<Shutdown>()),
    ];
    for (of, variants) in enums {
        assert!(variants.len() > 1, "{of}");
        for variant in variants {
            let is_named = |(name, _): &&Sample| name.eq_ignore_ascii_case(&format!("{of}::{variant}"));
            let (name, message) =
                samples.iter().find(is_named).unwrap_or_else(|| panic!("{of}::{variant} has no sample"));
            let variant = name.rsplit("::").next().unwrap_or_default();
            assert!(format!("{message:?}").contains(variant), "{name} is something else: {message:?}");
        }
    }
}

/// Goal: the wire format does not change unnoticed. Method: each sample is encoded and compared with the file of this wire version, which
/// is then decoded.
#[test]
fn messages_match_the_golden_files() {
    let samples = samples();
    let lines: String = samples.iter().map(|(name, message)| format!("{name} {}\n", hex(&encoded(message)))).collect();
    for ((name, bytes), (_, message)) in compared("messages", &lines).iter().zip(&samples) {
        assert_eq!(postcard::from_bytes::<Message>(bytes).as_ref(), Ok(message), "{name}");
    }
}

/// Goal: a truncated message is an error. Method: every sample at every length.
#[test]
fn messages_cut_off_at_any_length_are_errors() {
    let mut single = SingleNode::new();
    for (name, message) in samples() {
        let bytes = encoded(&message);
        for len in 0..bytes.len() {
            assert!(postcard::from_bytes::<Message>(&bytes[..len]).is_err(), "{name} of {len} bytes");
            let before = refused(single.node.stats());
            deliver(&mut single, &bytes[..len]);
            assert_eq!(refused(single.node.stats()) - before, u64::from(len > 0), "{name} of {len} bytes");
        }
    }
    single.assert_works();
}

/// Goal: whatever a member sends, the receiver keeps running and listing its own child. Method: every sample with each bit flipped, in an
/// otherwise valid packet. Then any two bytes are replaced with extreme values.
#[test]
fn messages_with_any_bit_flipped_crash_nothing() {
    let mut random = Random::stream(1, "flips");
    for (_, message) in samples() {
        let mut single = SingleNode::new();
        let bytes = encoded(&message);
        let mut changed = bytes.clone();
        for bit in 0..bytes.len() * 8 {
            changed[bit / 8] ^= 1 << (bit % 8);
            deliver(&mut single, &changed);
            changed.clone_from(&bytes);
        }
        for _ in 0..100 {
            for _ in 0..2 {
                changed[random.below(bytes.len())] = [0, 1, 0x7f, 0x80, 0xff][random.below(5)];
            }
            deliver(&mut single, &changed);
            changed.clone_from(&bytes);
        }
        single.run_for(1);
        single.assert_works();
    }
}

/// The text of a key that is used for nothing else.
const KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";

/// Returns a datagram with roots, encrypted with these keys.
fn datagram(keys: &[Key]) -> Vec<u8> {
    let sender = Sender { instance: identity(2).instance, salt: [9; 8] };
    let mut codec = Codec::keyed("haulout", keys, sender);
    let mut packet = Vec::new();
    codec.begin(&mut packet, &[]);
    postcard::to_extend(&identity(2), &mut packet).expect("an identity can be written");
    packet.extend(encoded(&Message::Roots([(scope(), 7)].into_iter().collect())));
    codec.seal(&mut packet, 0, Binding::Datagram);
    packet
}

/// Goal: the packet layout does not change unnoticed, and a node with a keyring accepts no modified packet. Method: a plaintext and an
/// encrypted packet are compared with the golden file. A node with the key receives the encrypted one truncated to every length and with
/// every bit flipped, each from another host to avoid the rate limit. It must not change its state or answer, and may only report
/// rejections. It decrypts the intact packet and challenges the sender.
#[test]
fn encrypted_packets_with_any_bit_flipped_change_nothing() {
    let key: Key = KEY.parse().expect("a key");
    let sealed = datagram(std::slice::from_ref(&key));
    compared("packets", &format!("plaintext {}\nsealed {}\n", hex(&datagram(&[])), hex(&sealed)));
    let mut single = SingleNode::secured_by(Security::Keyring { keys: vec![key], file: None, env: None });
    let view = |single: &SingleNode| {
        (single.node.active(), single.node.root(scope()), single.node.sizes(), single.node.poll_timeout())
    };
    let before = view(&single);
    let flipped = (0..sealed.len() * 8).map(|bit| {
        let mut changed = sealed.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        changed
    });
    let cut = (0..sealed.len()).map(|len| sealed[..len].to_vec());
    for (number, changed) in flipped.chain(cut).enumerate() {
        let from = SocketAddr::from(([10, 2, (number / 256) as u8, number as u8], 7946));
        single.node.handle_datagram(single.now, from, &changed);
        assert!(single.node.poll_transmit(single.now).is_none(), "{}", hex(&changed));
        while let Some(output) = single.node.poll_output() {
            let is_notice = matches!(output, Output::Event { event: Event::InputRefused { .. }, .. });
            assert!(is_notice, "{output:?}");
        }
        assert_eq!(view(&single), before, "{}", hex(&changed));
    }
    assert_eq!(single.node.stats().refused_unproven, 0);
    single.node.handle_datagram(single.now, identity(2).addr, &sealed);
    assert!(single.node.poll_transmit(single.now).is_some());
    assert_eq!(single.node.stats().refused_unproven, 1);
}
