use std::net::SocketAddr;

use chacha20poly1305::aead::inout::InOutBuf;

use chacha20poly1305::{AeadInOut, KeyInit, XChaCha20Poly1305};

use super::*;
use crate::proto::wire::encode_sender;

const ME: InstanceId = InstanceId::new(0x0102_0304_0506_0708);

fn key(n: u8) -> Key {
    Key::new([n; 32])
}

fn codec_with(keys: &[Key]) -> Codec {
    Codec::keyed("reef", keys, Sender { instance: ME, salt: [9; 8] })
}

/// Builds a packet with a SWIM part, a sender and messages.
fn sealed(codec: &mut Codec, binding: Binding) -> Vec<u8> {
    let me = Identity { addr: SocketAddr::from(([10, 0, 0, 1], 7946)), bump: 3, instance: ME };
    let mut packet = Vec::new();
    codec.begin(&mut packet, b"swim");
    encode_sender(&mut packet, me);
    packet.extend_from_slice(b"messages");
    codec.seal(&mut packet, 0, binding);
    packet
}

fn open(codec: &Codec, packet: &[u8], binding: Binding) -> Result<Option<Stamp>, Refused> {
    let mut opened = Vec::new();
    let packet = codec.open(packet, binding, &mut opened)?;
    assert_eq!((packet.swim, packet.messages), (&b"swim"[..], &b"messages"[..]));
    assert_eq!(packet.from.map(|from| from.instance), Some(ME));
    Ok(packet.stamp)
}

/// Goal: packets survive a round trip with and without encryption, encryption hides the content, and each packet has its own counter.
#[test]
fn packets_survive_a_round_trip() {
    let mut plain = Codec::plaintext("reef");
    let packet = sealed(&mut plain, Binding::Datagram);
    assert_eq!(open(&plain, &packet, Binding::Datagram), Ok(None));
    let mut codec = codec_with(&[key(1)]);
    for counter in 1..4 {
        let packet = sealed(&mut codec, Binding::Datagram);
        let stamp = Stamp { sender: Sender { instance: ME, salt: [9; 8] }, counter };
        assert_eq!(open(&codec_with(&[key(1)]), &packet, Binding::Datagram), Ok(Some(stamp)));
        assert!(!packet.windows(4).any(|bytes| bytes == b"swim" || bytes == b"mess"));
    }
}

/// Goal: the cipher is standard XChaCha20-Poly1305. Method: the test vector of draft-irtf-cfrg-xchacha-03, A.3.1.
#[test]
fn the_cipher_is_the_published_one() {
    let key: [u8; 32] = std::array::from_fn(|n| 0x80 + n as u8);
    let nonce: [u8; 24] = std::array::from_fn(|n| 0x40 + n as u8);
    let associated = [0x50, 0x51, 0x52, 0x53, 0xc0, 0xc1, 0xc2, 0xc3, 0xc4, 0xc5, 0xc6, 0xc7];
    let text =
        *b"Ladies and Gentlemen of the class of '99: If I could offer you only one tip for the future, sunscreen \
                  would be it.";
    let mut out = [0; 114];
    let buffer = InOutBuf::new(&text, &mut out[..]).expect("they are as long");
    let tag = XChaCha20Poly1305::new(&key.into())
        .encrypt_inout_detached(&nonce.into(), &associated, buffer)
        .expect("it is short");
    assert_eq!(out[..8], [0xbd, 0x6d, 0x17, 0x9d, 0x3e, 0x83, 0xd4, 0x3b]);
    assert_eq!(tag[..], 0xc087_5924_c1c7_9879_47de_afd8_780a_cf49_u128.to_be_bytes());
}

/// Goal: any change to an encrypted packet is detected. Method: flip every bit, truncate at every length, and append a byte.
#[test]
fn any_flipped_bit_and_any_cut_is_refused() {
    let mut codec = codec_with(&[key(1)]);
    let packet = sealed(&mut codec, Binding::Datagram);
    for bit in 0..packet.len() * 8 {
        let mut changed = packet.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        let refused = open(&codec, &changed, Binding::Datagram).expect_err("it was changed");
        assert!(bit < CLEAR_BYTES * 8 || refused == Refused::Forged, "bit {bit}: {refused:?}");
    }
    for len in 0..packet.len() {
        assert!(open(&codec, &packet[..len], Binding::Datagram).is_err(), "{len} bytes");
    }
    assert_eq!(open(&codec, &[&packet[..], &[0]].concat(), Binding::Datagram), Err(Refused::Forged));
}

/// Goal: a packet decrypts only with its own binding. Method: try all pairs of bindings.
#[test]
fn a_packet_decrypts_only_with_its_own_binding() {
    let one = [1; 16];
    let two = [2; 16];
    let turn = |dialler, acceptor, number| Turn { dialler, acceptor, number };
    let places = [
        Binding::Datagram,
        Binding::Hello,
        Binding::Welcome(one),
        Binding::Welcome(two),
        Binding::Dialled(turn(one, two, 0)),
        Binding::Dialled(turn(one, two, 1)),
        Binding::Dialled(turn(two, one, 0)),
        Binding::Accepted(turn(one, two, 0)),
        Binding::Accepted(turn(one, two, 1)),
        Binding::Accepted(turn(two, one, 0)),
    ];
    let mut codec = codec_with(&[key(1)]);
    for binding in places {
        let packet = sealed(&mut codec, binding);
        for other in places {
            assert_eq!(open(&codec, &packet, other).is_ok(), binding == other, "{binding:?} at {other:?}");
        }
    }
}

/// Goal: the first key encrypts and any key decrypts, throughout a key rotation, and two keys with the same id both work. Method: among 300
/// keys, two must share an id.
#[test]
fn the_first_key_encrypts_and_any_key_decrypts() {
    let ring = [key(2), key(1)];
    let [mut before, mut during, after] = [codec_with(&ring[1..]), codec_with(&ring), codec_with(&ring[..1])];
    let by_old = sealed(&mut before, Binding::Datagram);
    let by_new = sealed(&mut during, Binding::Datagram);
    assert!(open(&during, &by_old, Binding::Datagram).is_ok() && open(&during, &by_new, Binding::Datagram).is_ok());
    assert!(open(&after, &by_new, Binding::Datagram).is_ok());
    assert_eq!(open(&after, &by_old, Binding::Datagram), Err(Refused::UnknownKey));
    assert_eq!(open(&before, &by_new, Binding::Datagram), Err(Refused::UnknownKey));

    let keys: Vec<Key> = (0..300u16).map(|n| Key::new(std::array::from_fn(|at| (n >> (at % 2 * 8)) as u8))).collect();
    let name = |key: &Key| RingKey::new(key).name;
    let twin = |key: &&Key| name(key) == name(&keys[0]) && **key != keys[0];
    let twin = keys.iter().find(twin).expect("256 names are not enough for 300 keys");
    let packet = sealed(&mut codec_with(std::slice::from_ref(twin)), Binding::Datagram);
    assert_eq!(open(&codec_with(&keys[..1]), &packet, Binding::Datagram), Err(Refused::Forged));
    assert!(open(&codec_with(&[keys[0].clone(), twin.clone()]), &packet, Binding::Datagram).is_ok());
}

/// Goal: each kind of foreign packet is refused with its own reason, and a node with the key can read a packet of another cluster. Method:
/// plaintext to an encrypting node and the reverse, another cluster, another version, and noise.
#[test]
fn each_kind_of_foreign_packet_has_its_own_refusal() {
    let mut plain = Codec::plaintext("reef");
    let mut codec = codec_with(&[key(1)]);
    let in_plaintext = sealed(&mut plain, Binding::Datagram);
    let packet = sealed(&mut codec, Binding::Datagram);
    assert_eq!(open(&codec, &in_plaintext, Binding::Datagram), Err(Refused::Plaintext));
    assert_eq!(open(&plain, &packet, Binding::Datagram), Err(Refused::Sealed));
    let other = Codec::keyed("shoal", &[key(1)], Sender { instance: ME, salt: [0; 8] });
    assert_eq!(open(&other, &packet, Binding::Datagram), Err(Refused::OtherCluster));
    assert!(other.open_foreign(&packet, Binding::Datagram, &mut Vec::new()).is_ok());
    let mut later = packet.clone();
    later[1] = WIRE_VERSION + 1;
    assert_eq!(open(&codec, &later, Binding::Datagram), Err(Refused::WireVersion(WIRE_VERSION + 1)));
    assert_eq!(open(&codec, b"GET / HTTP/1.1", Binding::Datagram), Err(Refused::Malformed));
}

/// Goal: a packet is refused unless its sender and its nonce name the same instance.
#[test]
fn the_sender_must_match_the_nonce() {
    let mut codec = Codec::keyed("reef", &[key(1)], Sender { instance: InstanceId::new(5), salt: [0; 8] });
    let packet = sealed(&mut codec, Binding::Datagram);
    assert_eq!(open(&codec, &packet, Binding::Datagram), Err(Refused::Malformed));
}
