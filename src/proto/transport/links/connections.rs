//! The operations on connections that have effects outside their table: dialling, sending and closing.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Ended, HANDSHAKE_TIMEOUT, Link, Links, Stage, put};
use crate::proto::packet::{Binding, Codec, StreamNonce};
use crate::proto::wire::Purpose;
use crate::proto::{ConnId, Identity, InstanceId, Output, Stats, Time};
use crate::status::RefusalReason;

/// A short-lived view of the connections, with what they need to act.
pub(crate) struct Connections<'a> {
    pub(crate) table: &'a mut Links,
    pub(crate) now: Time,
    pub(crate) codec: &'a mut Codec,
    pub(crate) out: &'a mut VecDeque<Output>,
    pub(crate) stats: &'a mut Stats,
}

impl Connections<'_> {
    /// Sends a frame to a member, dialling it if there is no connection.
    pub(crate) fn send(&mut self, to: Identity, bytes: Vec<u8>) {
        let conn = match self.table.by_peer.get(&to.instance) {
            Some(&conn) => conn,
            None => self.dial(to.addr, Some(to.instance), Purpose::Messages),
        };
        let Some(link) = self.table.links.get_mut(&conn) else { return };
        link.used = self.now;
        if link.takes_frames(self.codec) {
            link.put(conn, bytes, self.codec, self.out);
        } else if link.queued_bytes + bytes.len() <= self.table.backlog_bytes_max {
            link.queued_bytes += bytes.len();
            link.queue.push_back(bytes);
        } else {
            self.stats.refused_limit += 1;
        }
    }

    /// Dials a seed in order to join, unless such a connection already exists.
    pub(crate) fn join(&mut self, seed: SocketAddr) {
        if !self.table.links.values().any(|link| link.purpose == Purpose::Join && link.addr == seed) {
            self.dial(seed, None, Purpose::Join);
        }
    }

    /// Sends a frame on a connection, if its handshake is far enough along.
    pub(crate) fn send_on(&mut self, conn: ConnId, bytes: Vec<u8>) {
        if let Some(link) = self.table.links.get_mut(&conn).filter(|link| link.takes_frames(self.codec)) {
            link.put(conn, bytes, self.codec, self.out);
        }
    }

    /// Allocates the id of a connection to dial. The caller manages a connection itself if it has no handshake.
    pub(crate) fn next_conn(&mut self) -> ConnId {
        self.table.dialled += 1;
        self.stats.streams_opened += 1;
        ConnId(self.table.dialled)
    }

    /// Dials an address. `peer` is the instance that is expected there, if any.
    pub(crate) fn dial(&mut self, addr: SocketAddr, peer: Option<InstanceId>, purpose: Purpose) -> ConnId {
        let conn = self.next_conn();
        self.table.links.insert(conn, Link::new(Stage::Dialling, addr, peer, purpose, self.now));
        if purpose == Purpose::Messages
            && let Some(peer) = peer
        {
            self.table.by_peer.insert(peer, conn);
        }
        self.out.push_back(Output::Connect { conn, to: addr });
        conn
    }

    /// Sends the Hello on a newly connected socket. In plaintext, queued frames follow at once.
    pub(crate) fn connected(
        &mut self,
        conn: ConnId,
        nonce: StreamNonce,
        hello: impl FnOnce(Purpose, &mut Stats) -> Vec<u8>,
    ) {
        let Some(link) = self.table.links.get_mut(&conn) else { return };
        link.stage = Stage::Greeting;
        link.took = self.now.since(link.used);
        link.used = self.now;
        link.session.dialler = nonce;
        put(conn, hello(link.purpose, self.stats), Binding::Hello, self.codec, self.out);
        if !self.codec.is_keyed() {
            link.put_queued(conn, self.codec, self.out);
        }
    }

    /// Registers an accepted connection. Returns the reason if this one is refused or an older one is evicted.
    pub(crate) fn accepted(&mut self, conn: ConnId, from: SocketAddr) -> Option<RefusalReason> {
        let counted_apart = self.table.callers + self.table.clients + self.table.half_open.len();
        if self.table.accepted - counted_apart >= self.table.accepted_max {
            self.stats.streams_refused += 1;
            self.out.push_back(Output::Close { conn });
            return Some(RefusalReason::StreamsFull);
        }

        let evicted = self.table.half_open.insert(conn, from);
        self.table.links.insert(conn, Link::new(Stage::Expecting, from, None, Purpose::Messages, self.now));
        self.table.accepted += 1;

        let evicted = evicted?;
        self.close(evicted);
        self.stats.half_open_evicted += 1;
        Some(RefusalReason::HalfOpenStreams)
    }

    /// Closes the connections for calls whose key was removed from the keyring.
    pub(crate) fn close_unkeyed(&mut self) {
        let is_removed = |link: &Link| link.key.is_some_and(|key| !self.codec.holds(key));
        self.close_each(self.table.select(is_removed));
    }

    /// Records the acceptor's nonce, and sends the proof, followed by the queued frames.
    pub(crate) fn prove(&mut self, conn: ConnId, acceptor: StreamNonce, proof: Vec<u8>) {
        let Some(link) = self.table.links.get_mut(&conn) else { return };
        link.session.acceptor = acceptor;
        link.put(conn, proof, self.codec, self.out);
        link.put_queued(conn, self.codec, self.out);
    }

    /// Completes the handshake, now that the peer has identified itself and the purpose is known.
    pub(crate) fn greeted(&mut self, conn: ConnId, peer: InstanceId, purpose: Purpose) {
        let Some(link) = self.table.links.get_mut(&conn) else { return };
        self.table.half_open.remove(conn);
        link.stage = Stage::Open;
        link.purpose = purpose;
        if let Some(meant) = link.peer
            && meant != peer
            && self.table.by_peer.get(&meant) == Some(&conn)
        {
            self.table.by_peer.remove(&meant);
        }
        link.peer = Some(peer);

        match purpose {
            Purpose::Watch => self.stats.watches_opened += 1,
            Purpose::Calls => {
                if conn.is_accepted() {
                    self.table.callers += 1;
                }
            }
            Purpose::Client(_) => self.table.clients += 1,
            _ => {
                self.table.by_peer.entry(peer).or_insert(conn);
            }
        }
    }

    /// Closes a connection from this side.
    pub(crate) fn close(&mut self, conn: ConnId) -> Option<Ended> {
        if self.table.links.contains_key(&conn) {
            self.out.push_back(Output::Close { conn });
        }
        let ended = self.table.closed(conn)?;
        if let Some(failure) = ended.dial_failure() {
            self.out.push_back(failure);
        }
        Some(ended)
    }

    /// Closes the watch connections that an instance has dialled, because it has dialled a new one.
    pub(crate) fn close_watches_from(&mut self, peer: InstanceId) {
        let accepted = self.table.links.range(ConnId::accepted(0)..);
        let replaced = accepted.filter(|(_, link)| link.peer == Some(peer) && link.purpose == Purpose::Watch);
        self.close_each(replaced.map(|(&conn, _)| conn).collect());
    }

    /// Closes all connections to an unresponsive instance, except those for calls.
    pub(crate) fn close_peer(&mut self, peer: InstanceId) {
        self.close_each(self.table.select(|link| link.peer == Some(peer) && link.purpose != Purpose::Calls));
    }

    /// Closes all connections to an instance that is gone.
    pub(crate) fn close_gone(&mut self, peer: InstanceId) {
        self.close_each(self.table.select(|link| link.peer == Some(peer)));
    }

    /// Closes the connections that are idle for `idle_max` or whose handshake has timed out, and returns them.
    pub(crate) fn sweep(&mut self, idle_max: Duration) -> Vec<Ended> {
        let is_over = |link: &Link| {
            let limit = match (link.stage, link.purpose) {
                (Stage::Open, purpose) if !purpose.carries_messages() => return false,
                (Stage::Open, _) => idle_max,
                _ => HANDSHAKE_TIMEOUT,
            };
            self.now.since(link.used) >= limit
        };
        self.close_each(self.table.select(is_over))
    }

    fn close_each(&mut self, conns: Vec<ConnId>) -> Vec<Ended> {
        let mut all = Vec::new();
        for conn in conns {
            if let Some(ended) = self.close(conn) {
                all.push(ended);
            }
        }
        all
    }

    /// Sends the answer to a Hello with this nonce.
    pub(crate) fn answer(&mut self, conn: ConnId, bytes: Vec<u8>, hello: StreamNonce) {
        put(conn, bytes, Binding::Welcome(hello), self.codec, self.out);
    }
}
