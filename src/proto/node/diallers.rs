//! Whoever dials to join is a member as soon as it is welcomed, and is then asked before every start. Nodes that visit their seeds
//! first say so; of the others, those of the first release, it is tried first whether datagrams reach them.
//!
//! May not: decide whether somebody fits in. That is done in `handshakes`.

use std::net::SocketAddr;
use std::time::Duration;

use rand_core::Rng;

use super::Node;
use crate::logging::line;
use crate::proto::admission::ASK_AGAIN;
use crate::proto::context::{Alarm, Notice};
use crate::proto::wire::{Hello, Message};
use crate::proto::{ConnId, Identity, Rule, Time, Wakeup};

/// How long it has to answer a datagram. It gives its dial up after five seconds.
const HEARD_WITHIN: Duration = Duration::from_secs(3);

/// Somebody who wants to join, and is not answered before it is heard.
#[derive(Debug)]
pub(super) struct Dialler {
    from: SocketAddr,
    sender: Identity,
    hello: Hello,
    number: u64,
    since: Time,
}

impl Node {
    /// Whether it has to be tried first whether datagrams reach who dials to join.
    pub(super) fn has_to_be_heard(&self, sender: Identity, beside: Option<&Message>) -> bool {
        let has_visited = matches!(beside, Some(Message::Settled(_)));
        let is_member = self.cx.membership.identity_of(sender.instance).is_some();
        !has_visited && !is_member && !self.cx.rules.lacks(Rule::DiallersAreHeard)
    }

    /// Asks a dialler by datagrams, and answers its Hello when it has answered them.
    pub(super) fn hear_dialler(&mut self, conn: ConnId, from: SocketAddr, sender: Identity, hello: Hello) {
        let links = &self.cx.links;
        self.diallers.retain(|conn, _| links.addr(*conn).is_some());
        let (number, since) = (self.cx.rng.next_u64(), self.cx.now);
        self.diallers.insert(conn, Dialler { from, sender, hello, number, since });
        self.ask_dialler(conn);
    }

    /// Time to ask it again, or to give it up.
    pub(super) fn ask_dialler(&mut self, conn: ConnId) {
        let Some(dialler) = self.diallers.get(&conn) else { return };
        let (from, to, number) = (dialler.from, dialler.sender.addr, dialler.number);
        if self.cx.links.addr(conn).is_none() {
            self.diallers.remove(&conn);
        } else if self.cx.now.since(dialler.since) < HEARD_WITHIN {
            self.ask_whether_heard(to, number);
            self.cx.set_timer(ASK_AGAIN, Wakeup::Stream, Alarm::Dialler(conn));
        } else {
            let member = self.diallers.remove(&conn).map(|dialler| dialler.hello.name).unwrap_or_default();
            if self.cx.notices.note(self.cx.now, Notice::Stranger(from.ip())).is_some() {
                line!(
                    MEMBERSHIP,
                    [from, member, to],
                    warn!(%from, %member, addr = %to, "another node is not let in, since no datagram reaches it; open its port for UDP")
                );
            }
            self.close(conn);
        }
    }

    /// A datagram answers a question. Says whether it is one to a dialler, who is let in then.
    pub(super) fn dialler_answered(&mut self, number: u64) -> bool {
        let Some(conn) = self.diallers.iter().find(|(_, dialler)| dialler.number == number).map(|(&conn, _)| conn)
        else {
            return false;
        };
        if let Some(Dialler { from, sender, hello, .. }) = self.diallers.remove(&conn)
            && self.cx.links.addr(conn).is_some()
        {
            self.welcome(conn, from, sender, &hello, None);
        }
        true
    }
}
