//! For joining nodes of 0.1.0: delays the Welcome until the node has answered a datagram.
//!
//! A welcomed node is a member at once, and is asked before every start. Later versions test UDP themselves when they visit their seeds,
//! and say so in their Hello.

use std::time::Duration;

use crate::logging::line;
use crate::proto::admission::ASK_AGAIN;
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::{Context, Notice, Timer};
use crate::proto::endpoint::handshake::Request;
use crate::proto::endpoint::udp_check;
use crate::proto::{ConnId, Rule, Time, Wakeup};

/// How long the node has to answer a datagram. It abandons its connection after five seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Pending {
    request: Request,
    number: u64,
    since: Time,
}

/// The requests to join that wait for their UDP check.
#[derive(Debug, Default)]
pub(crate) struct PendingJoins {
    by_conn: OrdMap<ConnId, Pending>,
}

impl PendingJoins {
    pub(crate) fn len(&self) -> usize {
        self.by_conn.len()
    }

    /// Whether a request to join must wait for the check.
    pub(crate) fn needs_check(cx: &Context, request: &Request) -> bool {
        let is_member = cx.membership().identity_of(request.sender.instance).is_some();
        // A node behind a firewall must not become a member, because every start would wait for its answer.
        !request.has_visited && !is_member && cx.obeys(Rule::JoinersMustReceiveUdp)
    }

    /// Starts the check.
    pub(crate) fn insert(&mut self, cx: &mut Context, request: Request) {
        self.by_conn.retain(|conn, _| cx.links().addr(*conn).is_some());
        let pending = Pending { request, number: cx.random(), since: cx.now() };
        pending.ask(cx);
        self.by_conn.insert(pending.request.conn, pending);
    }

    /// Asks again. Returns whether the time is up instead: the caller then closes the connection.
    #[must_use]
    pub(crate) fn handle_timer(&mut self, cx: &mut Context, conn: ConnId) -> bool {
        let Some(pending) = self.by_conn.get(&conn) else { return false };
        let is_open = cx.links().addr(conn).is_some();
        if is_open && cx.now().since(pending.since) < ANSWER_TIMEOUT {
            pending.ask(cx);
            return false;
        }

        let Request { from, sender, hello, .. } = &pending.request;
        if is_open && cx.should_report(Notice::RefusedHost(from.ip())) {
            line!(
                MEMBERSHIP,
                [from, member = hello.name.clone(), addr = sender.addr],
                warn!(%from, %member, %addr, "another node is not let in, since no datagram reaches it; open its port for UDP")
            );
        }
        self.by_conn.remove(&conn);
        is_open
    }

    /// Removes and returns the request whose check `number` answers.
    pub(crate) fn take_answered(&mut self, number: u64) -> Option<Request> {
        let (&conn, _) = self.by_conn.iter().find(|(_, pending)| pending.number == number)?;
        self.by_conn.remove(&conn).map(|pending| pending.request)
    }
}

impl Pending {
    fn ask(&self, cx: &mut Context) {
        udp_check::ask(cx, self.request.sender.addr, self.number);
        cx.set_timer(ASK_AGAIN, Wakeup::Stream, Timer::PendingJoin(self.request.conn));
    }
}
