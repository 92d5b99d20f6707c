//! How connections end. A planned close drains the connection: no new requests are sent, and those in flight can run until their own
//! timeouts. Connections that this node has dialled to a member that was declared down are closed at once.
//!
//! A node drains a connection when it is about to leave, or when it removes the connection's key. It announces that on the connection, and
//! returns further requests. The caller's later requests to a child wait until the earlier ones are taken. Only then does a leaving node
//! announce its departure.
//!
//! The connections to a member that has left gracefully are drained too, and are not closed at once.

use std::time::Duration;

use super::{Answer, CallOutput, Calls, unsure};
use crate::proto::{ConnId, InstanceId, Rule, Time};

/// How long a connection stays open for its last messages, after it [has become idle](Calls::is_idle) or its member has gone.
pub const LINGER: Duration = Duration::from_secs(1);

impl<C, W> Calls<C, W> {
    /// Drains a connection. The dialling end gets [`CallOutput::Close`] when all its requests are answered.
    pub fn part(&mut self, now: Time, conn: ConnId) {
        match self.conns.open.get(&conn) {
            Some(connection) if connection.is_draining => {}
            _ if conn.is_accepted() => self.conns.answer(conn, Answer::Bye),
            _ => self.calling().part(now, conn),
        }
        self.settle(now, &unsure);
    }

    /// Whether an accepted connection has answered every request and sent everything. If it is draining, it can then be closed without
    /// waiting for a stalled peer.
    pub fn is_idle(&self, conn: ConnId) -> bool {
        self.conns.open.get(&conn).is_none_or(|open| open.unanswered == 0 && open.outgoing.waiting_bytes() == 0)
    }

    /// Counts a client request that the node answers itself, with [`answer`](Self::answer). Returns `false` if the connection is draining.
    /// The request must then go to [`handle_question`](Self::handle_question), which returns it.
    pub fn admit_client_request(&mut self, conn: ConnId) -> bool {
        let Some(connection) = self.conns.open.get_mut(&conn) else { return false };
        if connection.is_draining {
            return false;
        }
        connection.unanswered += 1;
        true
    }

    /// Prepares for leaving: new calls fail, and pending ones continue. Returns the accepted connections, which the driver must
    /// [drain](Self::part).
    pub fn drain(&mut self) -> Vec<ConnId> {
        self.is_draining = true;
        self.conns.open.keys().copied().filter(|conn| conn.is_accepted()).collect()
    }

    /// Whether [`drain`](Self::drain) has finished: all calls of this node have ended, and all callers have disconnected.
    pub fn is_drained(&self) -> bool {
        self.is_draining && self.lanes.len() == 0 && !self.conns.open.keys().any(|conn| conn.is_accepted())
    }

    /// Ends the unsent calls of a node that has left, and drains all its connections.
    pub fn leave(&mut self, now: Time) {
        self.is_draining = true;
        self.calling().leave();
        for conn in self.conns.open.keys().copied().collect::<Vec<_>>() {
            self.part(now, conn);
        }
        self.settle(now, &unsure);
    }

    /// Handles a member that is down. Unless it left gracefully, its runs may have been replaced, so calls in flight to it end as in doubt.
    /// Waiting calls look up the successor. Returns the member's remaining connections, which the driver must close after [`LINGER`].
    pub fn member_down(&mut self, now: Time, member: InstanceId, has_left: bool) -> Vec<ConnId> {
        let of_member = self.conns.open.iter().filter(|(_, connection)| connection.peer == member);
        let mut remaining: Vec<_> = of_member.map(|(&conn, _)| conn).collect();
        if !has_left && self.rules.obeys(Rule::DownEndsCalls) {
            for conn in remaining.extract_if(.., |conn| !conn.is_accepted()) {
                self.closed(now, conn);
                self.outputs.push_back(CallOutput::Close(conn));
            }
        }

        for conn in &remaining {
            self.part(now, *conn);
        }
        self.calling().forget_host(now, member);
        remaining
    }
}
