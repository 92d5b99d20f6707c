//! TCP connections to other nodes. They are dialled when there is a lot to send, and closed when idle. Watch connections, by which members
//! detect each other's crashes, carry nothing and are not closed for being idle.
//!
//! With encryption, each frame is bound to its connection and position, by the handshake nonces of both ends and its sequence number. So a
//! frame can't be replayed or omitted. The dialler is trusted only after it has sent a frame bound to the acceptor's nonce, so replaying a
//! Hello achieves nothing either. Queued frames wait until that nonce is known. In plaintext they follow the Hello at once.
//!
//! This module does not interpret frames beyond the handshake, or decide what the end of a connection means.

mod connections;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::connections::Connections;
use super::half_open::HalfOpen;
use crate::base::ordered::OrdMap;
use crate::proto::packet::{Binding, Codec, KeyMark, Stamp, StreamNonce, Turn};
use crate::proto::wire::Purpose;
use crate::proto::{ConnId, InstanceId, Output, Time};

/// If a handshake takes longer, the peer is not haulout or its host has died.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection that has carried nothing for this long is closed.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most accepted watch connections, further limited to a quarter of `streams_max`. Each member picks a few watchers at random, so even
/// in a large cluster hardly any node is picked by more than four times that many.
pub(crate) const WATCHES_MAX: usize = 64;
/// The most connections for messages that one instance may open. It needs one, or two for a while if the end of an earlier one went
/// unnoticed. More suggest an attempt to use up all slots.
pub(crate) const STREAMS_PER_PEER_MAX: usize = 8;
/// The most accepted connections for calls. They are counted separately, so that callers can't lock a member out.
const CALL_CONNECTIONS_MAX: usize = 4_096;

/// The handshake state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Dialled, but not connected yet.
    Dialling,
    /// Connected. The Hello is sent, and the answer is pending.
    Greeting,
    /// Accepted, and waiting for the Hello.
    Expecting,
    /// Accepted, and a Hello with this purpose was answered. Waiting for a frame that proves that the Hello was not a replay.
    Proving(Purpose),
    /// The handshake is complete.
    Open,
}

#[derive(Debug)]
struct Link {
    stage: Stage,
    addr: SocketAddr,
    /// The peer. Before the handshake, this is the instance that was dialled.
    peer: Option<InstanceId>,
    purpose: Purpose,
    used: Time,
    /// How long it took to connect.
    took: Duration,
    /// Frames that wait for the handshake, not yet encrypted.
    queue: VecDeque<Vec<u8>>,
    queued_bytes: usize,
    session: Session,
    /// For a connection for calls, the keyring key from which its keys are derived.
    key: Option<KeyMark>,
    /// The keyring under which a caller was welcomed, if it has been replaced and the proof is still to come.
    welcomed_with: Option<Arc<Codec>>,
}

impl Link {
    fn new(stage: Stage, addr: SocketAddr, peer: Option<InstanceId>, purpose: Purpose, now: Time) -> Self {
        Link {
            stage,
            addr,
            peer,
            purpose,
            used: now,
            took: Duration::ZERO,
            queue: VecDeque::new(),
            queued_bytes: 0,
            session: Session::default(),
            key: None,
            welcomed_with: None,
        }
    }

    /// Whether frames can be sent: the Hello has been sent and, with encryption, the peer's nonce is known.
    fn takes_frames(&self, codec: &Codec) -> bool {
        matches!(self.stage, Stage::Open | Stage::Proving(_)) || self.stage == Stage::Greeting && !codec.is_keyed()
    }

    fn put(&mut self, conn: ConnId, bytes: Vec<u8>, codec: &mut Codec, out: &mut VecDeque<Output>) {
        let binding = self.session.binding(!conn.is_accepted(), self.session.sent);
        put(conn, bytes, binding, codec, out);
        self.session.sent += 1;
    }

    fn put_queued(&mut self, conn: ConnId, codec: &mut Codec, out: &mut VecDeque<Output>) {
        self.queued_bytes = 0;
        for bytes in std::mem::take(&mut self.queue) {
            self.put(conn, bytes, codec, out);
        }
    }
}

/// Encrypts a frame and sends it.
fn put(conn: ConnId, mut bytes: Vec<u8>, binding: Binding, codec: &mut Codec, out: &mut VecDeque<Output>) {
    codec.seal(&mut bytes, 0, binding);
    out.push_back(Output::Frame { conn, bytes });
}

/// The values to which the encrypted frames of a connection are bound.
#[derive(Clone, Copy, Debug, Default)]
struct Session {
    dialler: StreamNonce,
    acceptor: StreamNonce,
    /// The numbers of frames sent and received since the handshake.
    sent: u64,
    taken: u64,
    /// The stamp of the peer's first frame.
    peer: Option<Stamp>,
}

impl Session {
    /// Returns the binding of the frame with this number.
    fn binding(&self, is_from_dialler: bool, number: u64) -> Binding {
        let turn = Turn { dialler: self.dialler, acceptor: self.acceptor, number };
        if is_from_dialler { Binding::Dialled(turn) } else { Binding::Accepted(turn) }
    }
}

/// What the next frame on a connection must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expect {
    /// A Hello, as the first frame.
    Hello,
    /// A Welcome or a refusal, as the first answer.
    Welcome {
        /// The purpose of the connection.
        purpose: Purpose,
        /// The instance that was dialled.
        meant: Option<InstanceId>,
    },
    /// Any frame bound to this connection, which proves that the Hello was not a replay.
    Proof {
        /// The purpose of the connection.
        purpose: Purpose,
    },
    /// Protocol messages.
    Messages,
    /// A frame of calls to children.
    Calls,
    /// Only an `Unwatch`, which announces that the connection ends on purpose.
    Farewell,
    /// No frame is valid: the connection is unknown or not connected yet.
    Nothing,
}

/// A connection that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    /// The peer, or the instance that was dialled.
    pub(crate) peer: InstanceId,
    /// The purpose of the connection.
    pub(crate) purpose: Purpose,
    /// Whether the handshake had completed.
    pub(crate) was_open: bool,
    /// Whether the peer's host had accepted it.
    pub(crate) was_connected: bool,
    /// Whether this node had dialled it.
    pub(crate) was_dialled: bool,
    /// When it was last used. For a watch connection, when it was established.
    pub(crate) used: Time,
}

impl Ended {
    /// Returns the output that reports a failed attempt to open a connection for calls, if this was one.
    pub(crate) fn dial_failure(self) -> Option<Output> {
        let has_failed = self.purpose == Purpose::Calls && self.was_dialled && !self.was_open;
        has_failed.then_some(Output::NoCalls { host: self.peer })
    }
}

/// The fill levels of the table of connections.
pub(crate) struct LinkSizes {
    /// Accepted connections that have completed their handshake.
    pub(crate) open: usize,
    /// Accepted connections that have not.
    pub(crate) half_open: usize,
    /// The size of the longest queue.
    pub(crate) queued_bytes_max: usize,
}

/// All connections of this node.
#[derive(Debug, Default)]
pub(crate) struct Links {
    links: OrdMap<ConnId, Link>,
    /// The connection to use for each instance.
    by_peer: OrdMap<InstanceId, ConnId>,
    half_open: HalfOpen,
    /// The number of accepted connections.
    accepted: usize,
    /// How many accepted connections carry calls from members.
    callers: usize,
    /// How many accepted connections are from clients.
    clients: usize,
    dialled: u64,
    accepted_max: usize,
    backlog_bytes_max: usize,
}

impl Links {
    pub(crate) fn new(accepted_max: usize, backlog_bytes_max: usize) -> Self {
        Links { accepted_max, backlog_bytes_max, ..Links::default() }
    }

    /// Iterates over the watch connections that this node has dialled, with their peers.
    pub(crate) fn watches(&self) -> impl Iterator<Item = (ConnId, InstanceId)> + '_ {
        let dialled = self.links.range(..ConnId::accepted(0)).filter(|(_, link)| link.purpose == Purpose::Watch);
        dialled.filter_map(|(&conn, link)| Some((conn, link.peer?)))
    }

    /// Returns the shortest and longest connect time of the dialled watch connections. Each is a round trip, or more after packet loss.
    pub(crate) fn watch_round_trips(&self) -> (Duration, Duration) {
        let dialled = self.links.range(..ConnId::accepted(0)).map(|(_, link)| link);
        let open = dialled.filter(|link| link.purpose == Purpose::Watch && link.stage == Stage::Open);
        let took = || open.clone().map(|link| link.took);
        (took().min().unwrap_or_default(), took().max().unwrap_or_default())
    }

    /// Returns all watch connections, dialled and accepted.
    pub(crate) fn all_watches(&self) -> Vec<ConnId> {
        self.select(|link| link.purpose == Purpose::Watch)
    }

    fn select(&self, matches: impl Fn(&Link) -> bool) -> Vec<ConnId> {
        self.links.iter().filter(|(_, link)| matches(link)).map(|(&conn, _)| conn).collect()
    }

    /// Returns what the next frame on a connection must be.
    pub(crate) fn expect(&mut self, now: Time, conn: ConnId) -> Expect {
        let Some(link) = self.links.get_mut(&conn) else { return Expect::Nothing };
        link.used = now;
        match link.stage {
            Stage::Dialling => Expect::Nothing,
            Stage::Greeting => Expect::Welcome { purpose: link.purpose, meant: link.peer },
            Stage::Expecting => Expect::Hello,
            Stage::Proving(purpose) => Expect::Proof { purpose },
            Stage::Open if link.purpose == Purpose::Watch => Expect::Farewell,
            Stage::Open if link.purpose.carries_calls() => Expect::Calls,
            Stage::Open => Expect::Messages,
        }
    }

    /// Whether this is a watch connection.
    pub(crate) fn is_watch(&self, conn: ConnId) -> bool {
        self.links.get(&conn).is_some_and(|link| link.purpose == Purpose::Watch)
    }

    /// Whether another watch connection may be accepted.
    pub(crate) fn has_room_to_watch(&self) -> bool {
        let accepted = self.links.range(ConnId::accepted(0)..);
        let watched = accepted.filter(|(_, link)| link.purpose == Purpose::Watch).count();
        watched < WATCHES_MAX.min(self.accepted_max / 4)
    }

    /// Whether another member or client may connect for calls. They have separate limits, and clients get half of `streams_max`.
    pub(crate) fn has_room_for_caller(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Client(_) => self.clients < self.accepted_max / 2,
            _ => self.callers < CALL_CONNECTIONS_MAX,
        }
    }

    /// Whether a member or client that was welcomed for calls less than `within` ago has yet to complete its handshake.
    pub(crate) fn awaits_caller(&self, now: Time, within: Duration) -> bool {
        let mut recent = self.links.values().filter(|link| now.since(link.used) < within);
        recent.any(|link| matches!(link.stage, Stage::Proving(purpose) if purpose.carries_calls()))
    }

    /// Returns the nonces of the dialler and the acceptor.
    pub(crate) fn nonces(&self, conn: ConnId) -> Option<(StreamNonce, StreamNonce)> {
        self.links.get(&conn).map(|link| (link.session.dialler, link.session.acceptor))
    }

    /// Records the keyring key from which the keys of a connection for calls are derived.
    pub(crate) fn note_key(&mut self, conn: ConnId, key: Option<KeyMark>) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.key = key;
        }
    }

    /// Keeps a replaced keyring for the callers whose proof is still to come. They may have sent requests behind it.
    pub(crate) fn keep_for_callers(&mut self, previous: &Arc<Codec>) {
        for link in self.links.values_mut() {
            if matches!(link.stage, Stage::Proving(purpose) if purpose.carries_calls()) {
                link.welcomed_with.get_or_insert_with(|| previous.clone());
            }
        }
    }

    /// Takes the keyring that was kept for a connection.
    pub(crate) fn take_kept_keys(&mut self, conn: ConnId) -> Option<Arc<Codec>> {
        self.links.get_mut(&conn)?.welcomed_with.take()
    }

    /// Returns the binding of the next incoming frame on a connection.
    pub(crate) fn binding(&self, conn: ConnId) -> Binding {
        match self.links.get(&conn) {
            Some(Link { stage: Stage::Proving(_) | Stage::Open, session, .. }) => {
                session.binding(conn.is_accepted(), session.taken)
            }
            Some(Link { stage: Stage::Greeting, session, .. }) => Binding::Welcome(session.dialler),
            _ => Binding::Hello,
        }
    }

    /// Records the sender of the peer's first frame.
    pub(crate) fn note_first_frame(&mut self, conn: ConnId, stamp: Option<Stamp>) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.session.peer = stamp;
        }
    }

    /// Counts a later incoming frame. Returns whether it has the same sender as the first one.
    pub(crate) fn note_next_frame(&mut self, conn: ConnId, stamp: Option<Stamp>) -> bool {
        let Some(link) = self.links.get_mut(&conn) else { return false };
        link.session.taken += 1;
        stamp.map(|stamp| stamp.sender) == link.session.peer.map(|first| first.sender)
    }

    /// Returns the stamp of the peer's first frame.
    pub(crate) fn heard(&self, conn: ConnId) -> Option<Stamp> {
        self.links.get(&conn)?.session.peer
    }

    /// Records a Hello that may still be a replay. The connection is not assigned to a peer until the proof arrives.
    pub(crate) fn awaits_proof(&mut self, conn: ConnId, purpose: Purpose, dialler: StreamNonce, acceptor: StreamNonce) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.stage = Stage::Proving(purpose);
            link.session = Session { dialler, acceptor, ..link.session };
        }
    }

    /// Returns the remote address of a connection.
    pub(crate) fn addr(&self, conn: ConnId) -> Option<SocketAddr> {
        self.links.get(&conn).map(|link| link.addr)
    }

    /// Removes a connection that has ended. Returns its details, if it had a peer.
    pub(crate) fn closed(&mut self, conn: ConnId) -> Option<Ended> {
        let link = self.links.remove(&conn)?;
        if conn.is_accepted() {
            self.accepted -= 1;
        }
        match link.purpose {
            Purpose::Calls if link.stage == Stage::Open && conn.is_accepted() => self.callers -= 1,
            Purpose::Client(_) => self.clients -= 1,
            _ => {}
        }
        self.half_open.remove(conn);

        let peer = link.peer?;
        if self.by_peer.get(&peer) == Some(&conn) {
            self.by_peer.remove(&peer);
            let carries = |other: &Link| other.stage == Stage::Open && other.purpose.carries_messages();
            if let Some((&other, _)) = self.links.iter().find(|(_, other)| other.peer == Some(peer) && carries(other)) {
                self.by_peer.insert(peer, other);
            }
        }

        let was_open = link.stage == Stage::Open;
        let was_dialled = !conn.is_accepted();
        let was_connected = link.stage != Stage::Dialling;
        Some(Ended { peer, purpose: link.purpose, was_open, was_connected, was_dialled, used: link.used })
    }

    /// If an instance has opened too many connections for messages, returns the least recently used one.
    pub(crate) fn crowded_out(&self, peer: InstanceId) -> Option<ConnId> {
        let carries = |link: &Link| link.stage == Stage::Open && link.purpose.carries_messages();
        let accepted = self.links.range(ConnId::accepted(0)..);
        let of_peer = accepted.filter(|(_, link)| link.peer == Some(peer) && carries(link));
        if of_peer.clone().count() <= STREAMS_PER_PEER_MAX {
            return None;
        }
        of_peer.min_by_key(|(conn, link)| (link.used, **conn)).map(|(&conn, _)| conn)
    }

    /// Whether the handshake of a connection is complete.
    pub(crate) fn is_open(&self, conn: ConnId) -> bool {
        self.links.get(&conn).is_some_and(|link| link.stage == Stage::Open)
    }

    /// Whether a seed has accepted this node's connection and not answered yet.
    pub(crate) fn is_joining(&self) -> bool {
        let asks = |link: &Link| matches!(link.purpose, Purpose::Join | Purpose::Examine);
        self.links.values().any(|link| asks(link) && link.stage == Stage::Greeting)
    }

    pub(crate) fn sizes(&self) -> LinkSizes {
        let half_open = self.half_open.len();
        let queued_bytes_max = self.links.values().map(|link| link.queued_bytes).max().unwrap_or(0);
        LinkSizes { open: self.accepted - half_open, half_open, queued_bytes_max }
    }

    /// Returns the number of accepted connections, and the total bytes that wait for handshakes.
    pub(crate) fn totals(&self) -> (usize, usize) {
        (self.accepted, self.links.values().map(|link| link.queued_bytes).sum())
    }

    /// Returns the number of watch connections, dialled and accepted.
    pub(crate) fn watching(&self) -> usize {
        self.links.values().filter(|link| link.purpose == Purpose::Watch).count()
    }

    /// Whether no connection can time out: all are open, and none carries protocol messages.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.links.values().all(|link| !link.purpose.carries_messages() && link.stage == Stage::Open)
    }
}

#[cfg(test)]
mod tests;
