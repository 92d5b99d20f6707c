//! Builds the packets of a node's peers, in plaintext or encrypted as a member with the key would.

use std::collections::BTreeMap;

use haulout::Key;
use haulout::proto::ConnId;
use haulout::proto::packet::{Binding, Codec, Sender, Turn, seal_plaintext};
use haulout::proto::wire::{Message, Protocol};

use crate::script::identity;

const CLUSTER: &str = "haulout";
/// The size of the SWIM length field, which follows the packet header.
const LEN_BYTES: usize = 2;

/// The contents of a packet.
#[derive(Clone, Copy)]
pub(crate) struct Contents<'a> {
    pub(crate) swim: &'a [u8],
    pub(crate) messages: &'a [Message],
    /// Arbitrary trailing bytes.
    pub(crate) noise: &'a [u8],
}

/// The state to which the frames of a connection are bound.
#[derive(Default)]
struct Session {
    turn: Turn,
    has_begun: bool,
}

/// The peers of a node. They share its key, if it has one.
pub(crate) struct Peers {
    keys: Vec<Key>,
    /// Keyed by peer number.
    codecs: BTreeMap<u8, Codec>,
    sessions: BTreeMap<ConnId, Session>,
}

impl Peers {
    pub(crate) fn new(keys: &[Key]) -> Self {
        Peers { keys: keys.to_vec(), codecs: BTreeMap::new(), sessions: BTreeMap::new() }
    }

    pub(crate) fn are_keyed(&self) -> bool {
        !self.keys.is_empty()
    }

    fn codec(&mut self, peer: u8) -> &mut Codec {
        let sender = Sender { instance: identity(peer).instance, salt: [peer; 8] };
        self.codecs.entry(peer).or_insert_with(|| Codec::keyed(CLUSTER, &self.keys, sender))
    }

    fn seal(&mut self, from: u8, mut packet: Vec<u8>, place: Binding) -> Vec<u8> {
        match self.are_keyed() {
            true => self.codec(from).seal(&mut packet, 0, place),
            false => seal_plaintext(&mut packet, 0),
        }
        packet
    }

    fn packet(&mut self, from: u8, contents: Contents<'_>, place: Binding) -> Vec<u8> {
        let mut packet = Vec::new();
        self.codec(from).begin(&mut packet, contents.swim);
        if !(contents.messages.is_empty() && contents.noise.is_empty()) {
            postcard::to_extend(&identity(from), &mut packet).expect("an identity");
        }
        for message in contents.messages {
            postcard::to_extend(message, &mut packet).expect("a message");
        }
        packet.extend_from_slice(contents.noise);
        self.seal(from, packet, place)
    }

    /// Returns a datagram that appears to come from this peer.
    pub(crate) fn datagram(&mut self, from: u8, contents: Contents<'_>) -> Vec<u8> {
        self.packet(from, contents, Binding::Datagram)
    }

    /// Returns a datagram in which only the header and trailer are valid.
    pub(crate) fn noise(&mut self, from: u8, bytes: &[u8]) -> Vec<u8> {
        let mut packet = Vec::new();
        self.codec(from).begin(&mut packet, &[]);
        packet.truncate(packet.len() - LEN_BYTES);
        packet.extend_from_slice(bytes);
        self.seal(from, packet, Binding::Datagram)
    }

    /// Returns a peer's next frame on a connection.
    pub(crate) fn frame(&mut self, conn: ConnId, from: u8, contents: Contents<'_>) -> Vec<u8> {
        let session = self.sessions.entry(conn).or_default();
        let place = match (session.has_begun, conn.is_accepted()) {
            (false, true) => Binding::Hello,
            (false, false) => Binding::Welcome(session.turn.dialler),
            (true, true) => Binding::Dialled(session.turn),
            (true, false) => Binding::Accepted(session.turn),
        };
        if session.has_begun {
            session.turn.number += 1;
        }
        session.has_begun = true;
        for message in contents.messages {
            session.note(message);
        }
        // A node refuses a Hello without a protocol number, and few inputs would get past the handshake by finding that number.
        if let [hello @ Message::Hello(_)] = contents.messages
            && contents.noise.is_empty()
        {
            let messages = &[hello.clone(), Message::Protocol(Protocol::CURRENT)];
            return self.packet(from, Contents { messages, ..contents }, place);
        }
        self.packet(from, contents, place)
    }

    /// Processes a frame from the node. The first one contains its nonce.
    pub(crate) fn handle_frame(&mut self, conn: ConnId, frame: &[u8]) {
        let session = self.sessions.entry(conn).or_default();
        let place = if conn.is_accepted() { Binding::Welcome(session.turn.dialler) } else { Binding::Hello };
        let mut opened = Vec::new();
        let reader = Codec::keyed(CLUSTER, &self.keys, Sender { instance: identity(0).instance, salt: [0; 8] });
        if let Ok(packet) = reader.open(frame, place, &mut opened)
            && let Ok((message, _)) = postcard::take_from_bytes(packet.messages)
        {
            session.note(&message);
        }
    }

    /// Returns the peer's answer if this datagram from the node contains a challenge.
    pub(crate) fn proof(&mut self, from: u8, datagram: &[u8]) -> Option<Vec<u8>> {
        let mut opened = Vec::new();
        let packet = self.codec(from).open(datagram, Binding::Datagram, &mut opened).ok()?;
        let Ok((Message::Challenge(number), _)) = postcard::take_from_bytes(packet.messages) else { return None };
        let messages = &[Message::Proof(number)];
        Some(self.datagram(from, Contents { swim: &[], messages, noise: &[] }))
    }
}

impl Session {
    fn note(&mut self, message: &Message) {
        match message {
            Message::Hello(hello) => self.turn.dialler = hello.nonce,
            Message::Welcome(welcome) => self.turn.acceptor = welcome.nonce,
            _ => {}
        }
    }
}
