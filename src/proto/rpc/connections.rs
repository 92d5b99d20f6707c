//! The open connections of a node, and the backlog of each.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::framing::Outgoing;
use super::keepalive::Keepalive;
use super::messages::{Answer, Question};
use crate::proto::crdt::{Capabilities, Capability};
use crate::proto::wire::values::{EXTENDED, to_plain};
use crate::proto::{ConnId, InstanceId};

/// A choked connection is closed once this many bytes other than replies were queued on it, because its peer keeps sending without reading.
/// Replies do not count, since no requests from a choked connection are delivered.
pub(super) const EXCESS_BYTES_MAX: usize = 256 << 20;

/// A message between the caller and host sides of the same node.
pub(super) enum LocalMessage {
    Question(Question),
    Answer(Answer),
}

/// The open connections and their backlogs.
pub(super) struct Connections<W> {
    pub(super) open: BTreeMap<ConnId, Connection<W>>,
    pub(super) local: VecDeque<LocalMessage>,
    pub(super) woken: Vec<W>,
    pub(super) broken: Vec<ConnId>,
    /// The backlog at which a connection is choked. It stays choked until the backlog has halved.
    pub(super) choked_bytes: usize,
}

pub(super) struct Connection<W> {
    /// The node or client at the other end.
    pub(super) peer: InstanceId,
    /// The peer's capabilities.
    pub(super) capabilities: Capabilities,
    pub(super) outgoing: Outgoing,
    /// The writer task, if it is waiting.
    pub(super) waker: Option<W>,
    pub(super) is_choked: bool,
    /// The bytes other than replies that were queued since the connection was choked.
    pub(super) excess_bytes: usize,
    /// The number of received requests that have no final answer yet.
    pub(super) unanswered: usize,
    /// Whether this node has sent [`Answer::Bye`], and so returns further requests.
    pub(super) is_draining: bool,
    pub(super) keepalive: Keepalive,
}

impl<W> Connection<W> {
    pub(super) fn new(peer: InstanceId, capabilities: Capabilities) -> Self {
        Connection {
            peer,
            capabilities,
            outgoing: Outgoing::default(),
            waker: None,
            is_choked: false,
            excess_bytes: 0,
            unanswered: 0,
            is_draining: false,
            keepalive: Keepalive::default(),
        }
    }
}

impl<W> Connections<W> {
    pub(super) fn new(choked_bytes: usize) -> Self {
        Connections {
            open: BTreeMap::new(),
            local: VecDeque::new(),
            woken: Vec::new(),
            broken: Vec::new(),
            choked_bytes,
        }
    }

    pub(super) fn ask(&mut self, conn: ConnId, mut question: Question) {
        if conn == ConnId::LOCAL {
            return self.local.push_back(LocalMessage::Question(question));
        }
        match &mut question {
            Question::Ask { request, .. } => self.adapt(conn, &mut request.body),
            Question::Track { .. } if !self.can(conn, Capability::CallChecks) => return,
            _ => {}
        }
        self.send(conn, false, |connection| connection.outgoing.push(&question, question.target()));
    }

    pub(super) fn answer(&mut self, conn: ConnId, mut answer: Answer) {
        if conn == ConnId::LOCAL {
            return self.local.push_back(LocalMessage::Answer(answer));
        }
        match &mut answer {
            Answer::Replied { body, .. } => self.adapt(conn, body),
            Answer::Taken { .. } if !self.can(conn, Capability::CallChecks) => return,
            _ => {}
        }
        self.send(conn, matches!(answer, Answer::Replied { .. }), |connection| {
            connection.unanswered = connection.unanswered.saturating_sub(usize::from(answer.call().is_some()));
            connection.is_draining |= matches!(answer, Answer::Bye);
            connection.outgoing.push(&answer, None);
        });
    }

    /// Converts a request or reply to the encoding that the other end reads.
    fn adapt(&self, conn: ConnId, body: &mut Bytes) {
        if body.starts_with(&EXTENDED) && !self.can(conn, Capability::ExactValues) {
            *body = to_plain(std::mem::take(body));
        }
    }

    /// Whether the peer of an open connection has a capability.
    fn can(&self, conn: ConnId, capability: Capability) -> bool {
        conn == ConnId::LOCAL || self.open.get(&conn).is_some_and(|connection| connection.capabilities.has(capability))
    }

    fn send(&mut self, conn: ConnId, is_reply: bool, push: impl FnOnce(&mut Connection<W>)) {
        let Some(connection) = self.open.get_mut(&conn) else { return };
        let before = connection.outgoing.waiting_bytes();
        push(connection);
        self.woken.extend(connection.waker.take());
        if connection.is_choked && !is_reply {
            connection.excess_bytes += connection.outgoing.waiting_bytes().saturating_sub(before);
            if connection.excess_bytes >= EXCESS_BYTES_MAX {
                self.broken.push(conn);
            }
        }
        connection.is_choked |= connection.outgoing.waiting_bytes() >= self.choked_bytes;
    }

    pub(super) fn is_open(&self, conn: ConnId) -> bool {
        conn == ConnId::LOCAL || self.open.contains_key(&conn)
    }

    pub(super) fn is_choked(&self, conn: ConnId) -> bool {
        self.open.get(&conn).is_some_and(|connection| connection.is_choked)
    }

    /// Whether the backlog of a connection has reached twice the size at which it choked.
    pub(super) fn is_flooded(&self, conn: ConnId) -> bool {
        self.open.get(&conn).is_some_and(|connection| connection.outgoing.waiting_bytes() >= 2 * self.choked_bytes)
    }
}
