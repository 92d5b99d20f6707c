//! The packet format: how packets are built and verified, and which are refused without being parsed.
//!
//! In plaintext, a UDP datagram or a frame on a connection is
//!
//! ```text
//! 'h'  version  key  cluster tag (8)   length of SWIM part (u16)   SWIM part   sender   messages ...   checksum (4)
//! ```
//!
//! where `key` is 0. The checksum is the low half of the XXH3-64 of everything before it. The 16-bit checksums of UDP and TCP let one
//! damaged packet in tens of thousands pass, and its content would be replicated. The checksum does not authenticate the sender. It
//! costs 70 ns for a full datagram and 3 us for 64 kB (measured on x86-64).
//!
//! With a keyring, a packet is
//!
//! ```text
//! 'h'  version  key  cluster tag (8)   nonce (24)   encrypted { length of SWIM part   SWIM part   sender   messages ... }   tag (16)
//! ```
//!
//! `encryption` describes the cipher, the key id and the nonce.
//!
//! The SWIM part is foca's datagram, and is used only on UDP. The sender and the messages are postcard, and may be absent.

pub(crate) mod call_encryption;
mod encryption;
pub(crate) mod refusal_hint;

use std::fmt;
use std::sync::Arc;

use twox_hash::XxHash3_64;

use zeroize::Zeroizing;

pub use self::encryption::KeyMark;
use self::encryption::RingKey;
use crate::config::key::Key;
pub use crate::proto::wire::StreamNonce;
use crate::proto::wire::WIRE_VERSION;
use crate::proto::{Identity, InstanceId};

/// The largest datagram. It fits into Ethernet's 1,500 bytes with room for IPv6, UDP and tunnel headers.
pub const DATAGRAM_BYTES_MAX: usize = 1_400;

/// The largest datagram before its tag or checksum is appended. Plaintext uses the same limit, so that batches are the same with and
/// without keys.
pub const OPEN_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - TAG_BYTES;

/// The largest SWIM part. The rest of a datagram is reserved for the header, the sender and the root hashes of a few scopes.
pub const SWIM_BYTES_MAX: usize = OPEN_BYTES_MAX - HEAD_BYTES - 128;

/// The bytes before the SWIM part of an encrypted packet.
pub const HEAD_BYTES: usize = CLEAR_BYTES + NONCE_BYTES + LEN_BYTES;

/// The size of the authentication tag at the end of an encrypted packet.
pub const TAG_BYTES: usize = 16;

/// The size of the checksum at the end of a plaintext packet.
pub const CHECKSUM_BYTES: usize = 4;

const MAGIC: u8 = b'h';
const PLAINTEXT: u8 = 0;
/// The size of the magic byte, the version, the key id and the cluster tag.
const CLEAR_BYTES: usize = 11;
const LEN_BYTES: usize = 2;
const NONCE_BYTES: usize = 24;

/// A process that encrypts packets. Only a holder of a key can send under this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sender {
    /// Its instance.
    pub instance: InstanceId,
    /// Chosen at random at start-up, so that nonces stay unique even if an instance id repeats.
    pub salt: [u8; 8],
}

/// The sender and sequence number of an encrypted packet, which together form its nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The process that encrypted the packet.
    pub sender: Sender,
    /// The sequence number among that sender's packets.
    pub counter: u64,
}

impl Stamp {
    fn to_nonce(self) -> [u8; NONCE_BYTES] {
        let mut nonce = [0; NONCE_BYTES];
        nonce[..8].copy_from_slice(&self.sender.instance.get().to_be_bytes());
        nonce[8..16].copy_from_slice(&self.sender.salt);
        nonce[16..].copy_from_slice(&self.counter.to_be_bytes());
        nonce
    }

    fn from_nonce(nonce: &[u8; NONCE_BYTES]) -> Self {
        let part = |at: usize| std::array::from_fn(|n| nonce[at + n]);
        let instance = InstanceId::new(u64::from_be_bytes(part(0)));
        Stamp { sender: Sender { instance, salt: part(8) }, counter: u64::from_be_bytes(part(16)) }
    }
}

/// The position of a frame after the handshake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    /// The dialler's nonce.
    pub dialler: StreamNonce,
    /// The acceptor's nonce.
    pub acceptor: StreamNonce,
    /// The number of earlier frames in the same direction.
    pub number: u64,
}

/// A key for one direction of one connection.
pub type StreamKey = Zeroizing<[u8; 32]>;

/// The context that is authenticated with a packet. A packet encrypted for one binding does not decrypt for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binding {
    /// A UDP datagram.
    Datagram,
    /// The first frame of a connection.
    Hello,
    /// The answer to the Hello with this nonce.
    Welcome(StreamNonce),
    /// A later frame from the dialler.
    Dialled(Turn),
    /// A later frame from the acceptor.
    Accepted(Turn),
}

const BINDING_BYTES: usize = 41;

impl Binding {
    fn to_bytes(self) -> [u8; BINDING_BYTES] {
        let (kind, turn) = match self {
            Binding::Datagram => (0, Turn::default()),
            Binding::Hello => (1, Turn::default()),
            Binding::Welcome(dialler) => (2, Turn { dialler, ..Turn::default() }),
            Binding::Dialled(turn) => (3, turn),
            Binding::Accepted(turn) => (4, turn),
        };
        let mut bytes = [0; BINDING_BYTES];
        bytes[0] = kind;
        bytes[1..17].copy_from_slice(&turn.dialler);
        bytes[17..33].copy_from_slice(&turn.acceptor);
        bytes[33..].copy_from_slice(&turn.number.to_be_bytes());
        bytes
    }
}

/// A parsed packet.
#[derive(Clone, Copy, Debug)]
pub struct Packet<'a> {
    /// The part for foca, which may be empty.
    pub swim: &'a [u8],
    /// The sender of the messages.
    pub from: Option<Identity>,
    /// The encoded messages.
    pub messages: &'a [u8],
    /// The stamp, if the packet was encrypted.
    pub stamp: Option<Stamp>,
    /// The index of the keyring key that decrypted it.
    pub key: usize,
}

/// Why a packet was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refused {
    /// It is not a valid haulout packet.
    Malformed,
    /// Its checksum is wrong.
    Corrupt,
    /// It has this wire version, which is not supported.
    WireVersion(u8),
    /// It belongs to another cluster.
    OtherCluster,
    /// It is not encrypted, and this node has a keyring.
    Plaintext,
    /// It is encrypted, and this node has no keyring.
    Sealed,
    /// It is encrypted with a key that is not in the keyring.
    UnknownKey,
    /// It names a known key but fails authentication: it was forged, modified or bound to another context.
    Forged,
    /// It was received before, or is too old to tell.
    Replayed,
    /// Its sender is unknown to all members and has not proven that it is alive.
    Unproven,
    /// It does not come from its sender's advertised address.
    Source,
    /// Its sender is unknown, and its source address sends too many such packets.
    Rate,
}

/// Builds this node's packets and parses those of other nodes.
pub struct Codec {
    cluster: [u8; 8],
    /// The keyring. The first key encrypts. It is empty in plaintext.
    keys: Vec<RingKey>,
    sender: Sender,
    sealed: u64,
}

impl fmt::Debug for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codec").field("keys", &self.keys.len()).field("sealed", &self.sealed).finish_non_exhaustive()
    }
}

impl Codec {
    /// Creates a codec for plaintext packets.
    pub fn plaintext(cluster: &str) -> Self {
        Codec::keyed(cluster, &[], Sender { instance: InstanceId::new(0), salt: [0; 8] })
    }

    /// Creates a codec that encrypts with the first key and decrypts with any. `sender` must never have been used before.
    pub fn keyed(cluster: &str, keys: &[Key], sender: Sender) -> Self {
        let cluster = XxHash3_64::oneshot(cluster.as_bytes()).to_be_bytes();
        Codec { cluster, keys: keys.iter().map(RingKey::new).collect(), sender, sealed: 0 }
    }

    /// Replaces the keyring. The counter continues, so no nonce is reused if an earlier key returns.
    ///
    /// Returns a codec with the previous keyring. It is shared so that it can only decrypt.
    pub fn set_keys(&mut self, keys: &[Key]) -> Arc<Codec> {
        let keys = std::mem::replace(&mut self.keys, keys.iter().map(RingKey::new).collect());
        Arc::new(Codec { keys, ..*self })
    }

    /// Whether packets are encrypted.
    pub fn is_keyed(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the number of bytes that [`seal`](Self::seal) adds to a packet.
    #[cfg(feature = "doctor")]
    pub fn end_bytes(&self) -> usize {
        if self.is_keyed() { TAG_BYTES } else { CHECKSUM_BYTES }
    }

    /// Clears `packet` and starts a new packet with this SWIM part. [`seal`](Self::seal) finishes it.
    pub fn begin(&self, packet: &mut Vec<u8>, swim: &[u8]) {
        packet.clear();
        self.extend(packet, swim);
    }

    /// Appends the header and a SWIM part.
    pub fn extend(&self, packet: &mut Vec<u8>, swim: &[u8]) {
        let key = self.keys.first().map_or(PLAINTEXT, |key| key.name);
        packet.extend_from_slice(&[MAGIC, WIRE_VERSION, key]);
        packet.extend_from_slice(&self.cluster);
        if self.is_keyed() {
            packet.extend_from_slice(&[0; NONCE_BYTES]);
        }
        let len = u16::try_from(swim.len()).unwrap_or(u16::MAX);
        packet.extend_from_slice(&len.to_be_bytes());
        packet.extend_from_slice(&swim[..usize::from(len)]);
    }

    /// Returns the claimed stamp of a datagram without authenticating it, or `None` in plaintext.
    ///
    /// # Errors
    /// Returns the reason if the header alone shows that the datagram must be refused.
    pub fn look_at(&self, datagram: &[u8]) -> Result<Option<Stamp>, Refused> {
        if datagram.len() > DATAGRAM_BYTES_MAX {
            return Err(Refused::Malformed);
        }
        if !self.is_encrypted(datagram)? {
            return Ok(None);
        }
        let sealed = self.check_header(self.cluster, datagram)?;
        Ok(Some(sealed.stamp()))
    }

    /// Verifies and parses a packet for `binding`. An encrypted packet is decrypted into `scratch`.
    ///
    /// # Errors
    /// Returns the reason why the packet is refused.
    pub fn open<'a>(
        &self,
        packet: &'a [u8],
        binding: Binding,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Packet<'a>, Refused> {
        self.open_of(self.cluster, packet, binding, scratch)
    }

    /// Like [`open`](Self::open), but accepts any cluster tag, so that the first frame from another cluster can be refused by name.
    ///
    /// # Errors
    /// Returns the reason why the packet is refused.
    pub fn open_foreign<'a>(
        &self,
        packet: &'a [u8],
        binding: Binding,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Packet<'a>, Refused> {
        let cluster = packet.get(3..CLEAR_BYTES).and_then(|tag| tag.try_into().ok()).ok_or(Refused::Malformed)?;
        self.open_of(cluster, packet, binding, scratch)
    }

    fn open_of<'a>(
        &self,
        cluster: [u8; 8],
        packet: &'a [u8],
        binding: Binding,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Packet<'a>, Refused> {
        if !self.is_encrypted(packet)? {
            return open_plaintext(cluster, packet);
        }
        let sealed = self.check_header(cluster, packet)?;
        self.decrypt(&sealed, binding, scratch)
    }

    /// Whether a packet is encrypted. Checks the version first, because other versions may have another layout.
    fn is_encrypted(&self, packet: &[u8]) -> Result<bool, Refused> {
        match packet {
            [MAGIC, WIRE_VERSION, PLAINTEXT, ..] if self.is_keyed() => Err(Refused::Plaintext),
            [MAGIC, WIRE_VERSION, PLAINTEXT, ..] => Ok(false),
            [MAGIC, WIRE_VERSION, _, ..] if !self.is_keyed() => Err(Refused::Sealed),
            [MAGIC, WIRE_VERSION, ..] => Ok(true),
            [MAGIC, version, ..] => Err(Refused::WireVersion(*version)),
            _ => Err(Refused::Malformed),
        }
    }
}

/// Appends the checksum to the plaintext packet that begins at `start`.
pub fn seal_plaintext(bytes: &mut Vec<u8>, start: usize) {
    let checksum = checksum(&bytes[start..]);
    bytes.extend_from_slice(&checksum);
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (XxHash3_64::oneshot(bytes) as u32).to_be_bytes()
}

fn open_plaintext(cluster: [u8; 8], packet: &[u8]) -> Result<Packet<'_>, Refused> {
    let (body, tail) = packet.split_last_chunk::<CHECKSUM_BYTES>().ok_or(Refused::Malformed)?;
    let (head, rest) = body.split_at_checked(CLEAR_BYTES).ok_or(Refused::Malformed)?;
    if *tail != checksum(body) {
        return Err(Refused::Corrupt);
    }
    if head[3..] != cluster {
        return Err(Refused::OtherCluster);
    }
    Packet::parse(rest, None)
}

impl<'a> Packet<'a> {
    /// Parses what follows the unencrypted header.
    fn parse(bytes: &'a [u8], stamp: Option<Stamp>) -> Result<Self, Refused> {
        let (len, rest) = bytes.split_first_chunk::<LEN_BYTES>().ok_or(Refused::Malformed)?;
        let (swim, rest) = rest.split_at_checked(u16::from_be_bytes(*len).into()).ok_or(Refused::Malformed)?;
        if rest.is_empty() {
            return Ok(Packet { swim, from: None, messages: rest, stamp, key: 0 });
        }
        let (from, messages): (Identity, _) = postcard::take_from_bytes(rest).map_err(|_| Refused::Malformed)?;
        if stamp.is_some_and(|stamp| stamp.sender.instance != from.instance) {
            return Err(Refused::Malformed);
        }
        Ok(Packet { swim, from: Some(from), messages, stamp, key: 0 })
    }
}

#[cfg(test)]
mod tests;
