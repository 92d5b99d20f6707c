//! Forged datagrams, as an attacker could make them who sees all traffic of a cluster but has no key.

use std::net::SocketAddr;

use foca::{Header, Member, Message, State};
use haulout::proto::packet::{Binding, CHECKSUM_BYTES, Codec, DATAGRAM_BYTES_MAX, Sender, seal_plaintext};
use haulout::proto::{Identity, InstanceId};
use haulout::{Config, Key};
use serde::Serialize;

use crate::random::Random;

/// The unencrypted prefix of a packet: its header and nonce.
const CLEAR_BYTES: usize = 35;

/// The offset of the packet counter in the nonce.
const COUNTER_AT: usize = 27;

/// The kind of a forged datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Forgery {
    /// The cluster's packet header, followed by noise with a valid checksum.
    Garbage,
    /// A packet of a member with one bit flipped.
    Flipped,
    /// An unchanged packet of a member.
    Replayed,
    /// A packet of a member with a counter that the member has not reached, which forces the victim to verify its tag.
    Ahead,
    /// A SWIM packet in the name of a member or an unknown node: an announce, a suspicion or `TurnUndead`.
    Swim,
    /// A few bytes.
    Tiny,
    /// Larger than any datagram that a member sends.
    Oversized,
}

/// Generates forgeries, deterministically for a given seed and recorded packets.
pub(crate) struct Forger {
    random: Random,
    codec: Codec,
    victim: Identity,
    others: Vec<Identity>,
    recorded: Vec<Vec<u8>>,
}

impl Forger {
    /// Creates a forger. `recorded` holds packets that members sent to the victim. If it is empty, nothing is flipped or replayed.
    pub(crate) fn new(is_keyed: bool, victim: Identity, others: Vec<Identity>, recorded: Vec<Vec<u8>>) -> Forger {
        let cluster = Config::default().cluster;
        let codec = match is_keyed {
            // The attacker knows the packet format, but not the key.
            true => Codec::keyed(&cluster, &[Key::generate()], Sender { instance: others[0].instance, salt: [0; 8] }),
            false => Codec::plaintext(&cluster),
        };
        Forger { random: Random::new(5), codec, victim, others, recorded }
    }

    /// Returns a member's address to spoof.
    pub(crate) fn spoofed(&mut self) -> SocketAddr {
        self.others[self.random.below(self.others.len())].addr
    }

    pub(crate) fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// Writes the next forgery into `packet`.
    pub(crate) fn forge(&mut self, packet: &mut Vec<u8>) -> Forgery {
        packet.clear();
        match self.random.below(16) {
            0 => self.noise(packet, 0, 12, Forgery::Tiny),
            1 => self.noise(packet, DATAGRAM_BYTES_MAX + 1, 9_000, Forgery::Oversized),
            2..=5 => self.swim(packet),
            6..=8 if !self.recorded.is_empty() => self.replay(packet),
            9 if !self.recorded.is_empty() && self.codec.is_keyed() => {
                self.replay(packet);
                packet[COUNTER_AT] ^= 1 << self.random.below(8);
                Forgery::Ahead
            }
            9..=11 if !self.recorded.is_empty() => {
                self.replay(packet);
                let bit = self.random.below(packet.len() * 8);
                packet[bit / 8] ^= 1 << (bit % 8);
                Forgery::Flipped
            }
            _ => self.garbage(packet),
        }
    }

    fn noise(&mut self, packet: &mut Vec<u8>, min: usize, max: usize, forgery: Forgery) -> Forgery {
        for _ in 0..self.random.between(min, max) {
            packet.push(self.random.bits() as u8);
        }
        forgery
    }

    fn garbage(&mut self, packet: &mut Vec<u8>) -> Forgery {
        match self.recorded.first() {
            Some(recorded) => packet.extend_from_slice(&recorded[..recorded.len().min(CLEAR_BYTES)]),
            None => self.codec.begin(packet, &[]),
        }
        self.noise(packet, CHECKSUM_BYTES, 300, Forgery::Garbage);
        seal_plaintext(packet, 0);
        Forgery::Garbage
    }

    fn replay(&mut self, packet: &mut Vec<u8>) -> Forgery {
        packet.extend_from_slice(&self.recorded[self.random.below(self.recorded.len())]);
        Forgery::Replayed
    }

    fn swim(&mut self, packet: &mut Vec<u8>) -> Forgery {
        let stranger = SocketAddr::from(([127, 66, 0, 1], self.random.between(1_024, 60_000) as u16));
        let stranger = Identity { addr: stranger, bump: 0, instance: InstanceId::new(self.random.bits()) };
        let member = self.others[self.random.below(self.others.len())];
        let accused = if self.random.below(2) == 0 { self.victim } else { member };
        let suspicion = Some(Member::new(accused, u16::MAX, State::Suspect));
        let (src, message, update) = match self.random.below(4) {
            0 => (stranger, Message::Announce, None),
            1 => (member, Message::TurnUndead, None),
            2 => (member, Message::Gossip, suspicion),
            _ => (stranger, Message::Gossip, suspicion),
        };
        let header = Header { src, src_incarnation: 0, dst: self.victim, message };
        let mut swim = Vec::new();
        encode(&mut swim, &header);
        if let Some(update) = update {
            swim.extend_from_slice(&1_u16.to_be_bytes());
            encode(&mut swim, &update);
        }
        self.codec.begin(packet, &swim);
        self.codec.seal(packet, 0, Binding::Datagram);
        if let Some(recorded) = self.recorded.first() {
            // The id of the members' key, which is sent in the clear.
            packet[2] = recorded[2];
        }
        Forgery::Swim
    }
}

/// Encodes a part as foca's codec does.
fn encode(bytes: &mut Vec<u8>, part: &impl Serialize) {
    // Encoding into memory does not fail.
    bytes.extend(postcard::to_vec(part).unwrap_or_default());
}
