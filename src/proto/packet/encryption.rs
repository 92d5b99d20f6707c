//! Encrypts and decrypts packets, and derives keys from the keyring.
//!
//! The cipher is XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-03), and the header is authenticated as associated data. `key` is a
//! one-byte id that is derived from the key and does not reveal it. The nonce consists of the sender's instance, eight random bytes
//! chosen at start-up, and a packet counter. So no nonce is used twice, and the first two parts name a [`Sender`](super::Sender) that only
//! a holder of a key can impersonate.
//!
//! The 24-byte nonce has room for all three parts, so nothing has to be negotiated before the first packet. With the 12 bytes of
//! AES-GCM, random nonces run out, and counters need a new key for each process. A Noise protocol would give forward secrecy, at the
//! cost of a session for each pair of nodes. XChaCha's subkey is the same for all packets of one [`Sender`](super::Sender), but is derived
//! each time, because a cache would save only about 10 %.

use chacha20::hchacha;
use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{AeadInOut, KeyInit, XChaCha20Poly1305};
use zeroize::Zeroizing;

use super::{
    BINDING_BYTES, Binding, CLEAR_BYTES, Codec, NONCE_BYTES, Packet, Refused, Stamp, StreamKey, StreamNonce, TAG_BYTES,
    seal_plaintext,
};
use crate::config::key::Key;

/// A key of the keyring.
pub(super) struct RingKey {
    /// The one-byte id of the key in packets.
    pub(super) name: u8,
    cipher: XChaCha20Poly1305,
    fingerprint: u32,
    /// The key from which connection keys are derived.
    root: Zeroizing<[u8; 32]>,
}

impl RingKey {
    pub(super) fn new(key: &Key) -> Self {
        let bytes = (*key.bytes()).into();
        // The id is a one-way function of the key, with 255 values. It helps to tell keys apart and reveals nothing else.
        let name = hchacha::<chacha20::R20>(&bytes, &(*b"name of this key").into())[0] % 255 + 1;
        let root = derive(key.bytes(), b"streams of calls");
        RingKey { name, fingerprint: key.fingerprint_number(), cipher: XChaCha20Poly1305::new(&bytes), root }
    }
}

/// Derives a subkey with HChaCha20, the one-way function that XChaCha uses for each nonce.
fn derive(key: &[u8; 32], about: &[u8; 16]) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(hchacha::<chacha20::R20>(&(*key).into(), &(*about).into()).into())
}

/// A fingerprint of a keyring key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyMark([u8; 8]);

impl Codec {
    /// Derives the keys for both directions of a connection for calls from the keyring key at index `ring`. Also returns that key's
    /// fingerprint. Returns `None` in plaintext.
    pub fn call_keys(
        &self,
        ring: usize,
        dialler: StreamNonce,
        acceptor: StreamNonce,
    ) -> Option<(KeyMark, [StreamKey; 2])> {
        let root = &self.keys.get(ring)?.root;
        let stream = derive(&derive(root, &dialler), &acceptor);
        let keys = [derive(&stream, b"from the dialler"), derive(&stream, b"from the acceptr")];
        Some((mark(root), keys))
    }

    /// Returns the [fingerprints](Key::fingerprint) of the keyring, in its order.
    pub fn fingerprints(&self) -> Vec<String> {
        self.keys.iter().map(|key| format!("{:08x}", key.fingerprint)).collect()
    }

    /// Whether a key is still in the keyring.
    pub fn holds(&self, key: KeyMark) -> bool {
        self.keys.iter().any(|ring| mark(&ring.root) == key)
    }

    /// Finishes the packet that begins at `start`: encrypts it for `binding`, or appends a checksum in plaintext.
    pub fn seal(&mut self, bytes: &mut Vec<u8>, start: usize, binding: Binding) {
        let Some(key) = self.keys.first() else {
            seal_plaintext(bytes, start);
            return;
        };

        self.sealed += 1;
        let nonce = Stamp { sender: self.sender, counter: self.sealed }.to_nonce();
        let Some((head, body)) = bytes[start..].split_first_chunk_mut::<{ CLEAR_BYTES + NONCE_BYTES }>() else {
            return;
        };

        // The keyring may have changed since the packet was begun.
        head[2] = key.name;
        head[CLEAR_BYTES..].copy_from_slice(&nonce);
        match key.cipher.encrypt_inout_detached(&nonce.into(), &associated(head, binding), body.into()) {
            Ok(tag) => bytes.extend_from_slice(&tag),
            // Encryption fails only above 256 GB. Even then, nothing may be sent in plaintext.
            Err(_) => bytes.truncate(start),
        }
    }

    pub(super) fn check_header<'a>(&self, cluster: [u8; 8], packet: &'a [u8]) -> Result<Sealed<'a>, Refused> {
        let sealed = Sealed::split(packet).ok_or(Refused::Malformed)?;
        if sealed.head[3..CLEAR_BYTES] != cluster {
            return Err(Refused::OtherCluster);
        }
        let is_known = self.keys.iter().any(|key| key.name == sealed.head[2]);
        if is_known { Ok(sealed) } else { Err(Refused::UnknownKey) }
    }

    pub(super) fn decrypt<'a>(
        &self,
        packet: &Sealed<'_>,
        binding: Binding,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Packet<'a>, Refused> {
        let Sealed { head, body, tag } = *packet;
        let nonce = packet.nonce();
        let associated = associated(head, binding);
        scratch.resize(body.len(), 0);
        for (index, key) in self.keys.iter().enumerate().filter(|(_, key)| key.name == head[2]) {
            let Ok(buffer) = InOutBuf::new(body, &mut scratch[..]) else { break };
            if key.cipher.decrypt_inout_detached(&nonce.into(), &associated, buffer, &(*tag).into()).is_ok() {
                let parsed = Packet::parse(scratch, Some(packet.stamp()))?;
                return Ok(Packet { key: index, ..parsed });
            }
        }
        Err(Refused::Forged)
    }
}

/// The parts of an encrypted packet, before authentication.
pub(super) struct Sealed<'a> {
    /// The unencrypted header.
    head: &'a [u8; CLEAR_BYTES + NONCE_BYTES],
    body: &'a [u8],
    tag: &'a [u8; TAG_BYTES],
}

impl<'a> Sealed<'a> {
    fn split(packet: &'a [u8]) -> Option<Self> {
        let (head, rest) = packet.split_first_chunk()?;
        let (body, tag) = rest.split_last_chunk()?;
        Some(Sealed { head, body, tag })
    }

    fn nonce(&self) -> [u8; NONCE_BYTES] {
        std::array::from_fn(|n| self.head[CLEAR_BYTES + n])
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp::from_nonce(&self.nonce())
    }
}

#[cfg(feature = "simulation")]
impl Codec {
    /// Decrypts and parses a packet without checking its tag or binding, for tests that have the keys.
    ///
    /// # Errors
    /// Returns the reason why the packet would be refused in plaintext.
    pub fn peek<'a>(&self, packet: &'a [u8], scratch: &'a mut Vec<u8>) -> Result<Packet<'a>, Refused> {
        let Some(key) = packet.get(2).and_then(|name| self.keys.iter().find(|key| key.name == *name)) else {
            return self.open(packet, Binding::Datagram, scratch);
        };
        let sealed = Sealed::split(packet).ok_or(Refused::Malformed)?;
        scratch.clear();
        scratch.extend_from_slice(sealed.body);
        // In a stream cipher, encryption and decryption are the same operation.
        let step = key.cipher.encrypt_inout_detached(&sealed.nonce().into(), &[], (&mut scratch[..]).into());
        step.map_err(|_| Refused::Malformed)?;
        Packet::parse(scratch, Some(sealed.stamp()))
    }
}

fn mark(root: &[u8; 32]) -> KeyMark {
    let mut mark = [0; 8];
    mark.copy_from_slice(&derive(root, b"name of this key")[..8]);
    KeyMark(mark)
}

/// Returns the associated data of a packet: its header and its binding.
fn associated(
    head: &[u8; CLEAR_BYTES + NONCE_BYTES],
    binding: Binding,
) -> [u8; CLEAR_BYTES + NONCE_BYTES + BINDING_BYTES] {
    let mut bytes = [0; CLEAR_BYTES + NONCE_BYTES + BINDING_BYTES];
    bytes[..head.len()].copy_from_slice(head);
    bytes[head.len()..].copy_from_slice(&binding.to_bytes());
    bytes
}
