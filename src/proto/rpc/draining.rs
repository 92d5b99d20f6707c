//! How connections end. A planned close drains the connection: no new requests are sent, and those in flight can run until their own
//! timeouts. Connections to a member that was declared down are closed at once.

use std::time::Duration;

use super::{Answer, CallOutput, Calls, unsure};
use crate::proto::{ConnId, InstanceId, Rule, Time};

/// How long a connection stays open for its last messages, after it [has become idle](Calls::is_idle) or its member has gone.
pub const LINGER: Duration = Duration::from_secs(1);

impl<C, W> Calls<C, W> {
    /// Drains a connection. The dialling end gets [`CallOutput::Close`] when all its requests are answered.
    pub fn part(&mut self, now: Time, conn: ConnId) {
        match self.lines.open.get(&conn) {
            Some(line) if line.is_parting => {}
            _ if conn.is_accepted() => self.lines.answer(conn, Answer::Bye),
            _ => self.lanes.part(now, conn, &mut self.lines, &mut self.outputs),
        }
        self.settle(now, &unsure);
    }

    /// Whether an accepted connection has answered every request and sent everything. If it is draining, it can then be closed without
    /// waiting for a stalled peer.
    pub fn is_idle(&self, conn: ConnId) -> bool {
        self.lines.open.get(&conn).is_none_or(|line| line.unanswered == 0 && line.outgoing.waiting_bytes() == 0)
    }

    /// Counts a client request that the node answers itself, with [`answer`](Self::answer). Returns `false` if the connection is draining.
    /// The request must then go to [`handle_question`](Self::handle_question), which returns it.
    pub fn admit_errand(&mut self, conn: ConnId) -> bool {
        let line = self.lines.open.get_mut(&conn).filter(|line| !line.is_parting);
        line.map(|line| line.unanswered += 1).is_some()
    }

    /// Prepares for leaving: new calls fail, and pending ones continue. Returns the accepted connections, which the driver must
    /// [drain](Self::part).
    pub fn drain(&mut self) -> Vec<ConnId> {
        self.is_draining = true;
        self.lines.open.keys().copied().filter(|conn| conn.is_accepted()).collect()
    }

    /// Whether [`drain`](Self::drain) has finished: all calls of this node have ended, and all callers have disconnected.
    pub fn is_drained(&self) -> bool {
        self.is_draining && self.lanes.len() == 0 && !self.lines.open.keys().any(|conn| conn.is_accepted())
    }

    /// Ends the unsent calls of a node that has left, and drains all its connections.
    pub fn leave(&mut self, now: Time) {
        self.is_draining = true;
        self.lanes.leave(&mut self.outputs);
        for conn in self.lines.open.keys().copied().collect::<Vec<_>>() {
            self.part(now, conn);
        }
        self.settle(now, &unsure);
    }

    /// Handles a member that is down. Unless it left gracefully, its runs may have been replaced, so calls in flight to it end as in doubt.
    /// Waiting calls look up the successor. Returns the member's remaining connections, which the driver must close after [`LINGER`].
    pub fn member_down(&mut self, now: Time, member: InstanceId, has_left: bool) -> Vec<ConnId> {
        let of_member = self.lines.open.iter().filter(|(_, line)| line.peer == member);
        let mut conns: Vec<_> = of_member.map(|(&conn, _)| conn).collect();
        if !has_left && !self.rules.lacks(Rule::DownEndsCalls) {
            for conn in conns.extract_if(.., |conn| !conn.is_accepted()) {
                self.closed(now, conn);
                self.outputs.push_back(CallOutput::Close(conn));
            }
        }
        conns.iter().for_each(|conn| self.part(now, *conn));
        self.lanes.forget_host(now, member, &mut self.lines, &mut self.outputs);
        conns
    }
}
