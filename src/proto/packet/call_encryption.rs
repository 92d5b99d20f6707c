//! Encryption of connections for calls. Each connection and direction has its own key, and the nonce is the frame's sequence number. So no
//! nonce repeats under a key, and a replayed, omitted or reordered frame fails to decrypt.
//!
//! This is independent of the node's packet counter, which only the protocol loop may use.

use std::fmt;

use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{AeadInOut, ChaCha20Poly1305, KeyInit};

use super::{CHECKSUM_BYTES, StreamKey, TAG_BYTES, checksum};

/// The error for an invalid frame, which ends the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// The ciphers for both directions at one end of a connection.
#[derive(Clone, Debug)]
pub struct Ciphers {
    /// The cipher for outgoing frames.
    pub sending: Encryptor,
    /// The cipher for incoming frames.
    pub hearing: Decryptor,
}

/// Encrypts outgoing frames.
#[derive(Clone, Debug)]
pub struct Encryptor(Direction);

/// Decrypts incoming frames.
#[derive(Clone, Debug)]
pub struct Decryptor(Direction);

#[derive(Clone)]
struct Direction {
    /// `None` in plaintext, where frames have a checksum.
    cipher: Option<ChaCha20Poly1305>,
    frames: u64,
}

impl Direction {
    fn next_nonce(&mut self) -> [u8; 12] {
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.frames.to_be_bytes());
        self.frames += 1;
        nonce
    }
}

impl fmt::Debug for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Direction").field("frames", &self.frames).finish_non_exhaustive()
    }
}

impl Ciphers {
    /// Creates the ciphers for the dialling or the accepting end. The first key is for frames from the dialler.
    pub(crate) fn new(keys: Option<[StreamKey; 2]>, has_dialled: bool) -> Self {
        let direction = |of_dialler| {
            let key = keys.as_ref().map(|[dialler, acceptor]| if of_dialler { dialler } else { acceptor });
            Direction { cipher: key.map(|key| ChaCha20Poly1305::new(&(**key).into())), frames: 0 }
        };
        Ciphers { sending: Encryptor(direction(has_dialled)), hearing: Decryptor(direction(!has_dialled)) }
    }
}

impl Encryptor {
    /// Encrypts the next frame, or appends a checksum in plaintext.
    pub fn seal(&mut self, frame: &mut Vec<u8>) {
        let nonce = self.0.next_nonce();
        let Some(cipher) = &self.0.cipher else {
            frame.extend_from_slice(&checksum(frame));
            return;
        };
        match cipher.encrypt_inout_detached(&nonce.into(), &[], (&mut frame[..]).into()) {
            Ok(tag) => frame.extend_from_slice(&tag),
            // Encryption fails only above 256 GB. Even then, nothing may be sent in plaintext.
            Err(_) => frame.clear(),
        }
    }
}

impl Decryptor {
    /// Decrypts the next frame into `opened`.
    ///
    /// # Errors
    /// [`Malformed`] if the frame fails verification. The connection must then be closed.
    pub fn open(&mut self, frame: &[u8], opened: &mut Vec<u8>) -> Result<(), Malformed> {
        let nonce = self.0.next_nonce();
        opened.clear();
        let Some(cipher) = &self.0.cipher else {
            let (body, end) = frame.split_last_chunk::<CHECKSUM_BYTES>().ok_or(Malformed)?;
            opened.extend_from_slice(body);
            return if *end == checksum(body) { Ok(()) } else { Err(Malformed) };
        };
        let (body, tag) = frame.split_last_chunk::<TAG_BYTES>().ok_or(Malformed)?;
        opened.resize(body.len(), 0);
        let buffer = InOutBuf::new(body, &mut opened[..]).map_err(|_| Malformed)?;
        cipher.decrypt_inout_detached(&nonce.into(), &[], buffer, &(*tag).into()).map_err(|_| Malformed)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::key::Key;
    use crate::proto::InstanceId;
    use crate::proto::packet::{Codec, Sender};

    fn ends(nonces: ([u8; 16], [u8; 16])) -> [Ciphers; 2] {
        let (dialler, acceptor) = nonces;
        let codec = Codec::keyed("c", &[Key::new([7; 32])], Sender { instance: InstanceId::new(1), salt: [0; 8] });
        [true, false]
            .map(|has_dialled| Ciphers::new(codec.call_keys(0, dialler, acceptor).map(|(_, keys)| keys), has_dialled))
    }

    fn sealed(ciphers: &mut Ciphers, text: &[u8]) -> Vec<u8> {
        let mut frame = text.to_vec();
        ciphers.sending.seal(&mut frame);
        frame
    }

    /// Goal: only the other end accepts a frame, once and in order. Method: two frames and a modified one, with and without keys; then a
    /// replay, a frame of the other direction and one of another connection.
    #[test]
    fn a_frame_decrypts_only_once_and_in_order() {
        let plain = || [true, false].map(|has_dialled| Ciphers::new(None, has_dialled));
        let mut opened = Vec::new();
        for [mut a, mut b] in [ends(([1; 16], [2; 16])), plain()] {
            for text in [b"one", b"two"] {
                b.hearing.open(&sealed(&mut a, text), &mut opened).unwrap();
                assert_eq!(opened, text);
            }
            let mut changed = sealed(&mut a, b"three");
            changed[0] ^= 1;
            assert_eq!(b.hearing.open(&changed, &mut opened), Err(Malformed));
        }
        let [mut a, mut b] = ends(([1; 16], [2; 16]));
        let first = sealed(&mut a, b"one");
        b.hearing.open(&first, &mut opened).unwrap();
        let [mut other, _] = ends(([1; 16], [3; 16]));
        for strange in [first, sealed(&mut b, b"back"), sealed(&mut other, b"one")] {
            assert_eq!(b.clone().hearing.open(&strange, &mut opened), Err(Malformed));
        }
    }

    /// Goal: no nonce repeats under a key. Method: encrypt the same text many times in both directions of two connections.
    #[test]
    fn no_nonce_repeats_under_a_key() {
        let mut seen = BTreeSet::new();
        for nonces in [([1; 16], [2; 16]), ([2; 16], [1; 16])] {
            for mut end in ends(nonces) {
                // The same text under the same key and nonce gives the same bytes.
                for _ in 0..1_000 {
                    assert!(seen.insert(sealed(&mut end, b"0123456789abcdef")));
                }
            }
        }
    }
}
