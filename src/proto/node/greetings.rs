//! Presenting this node to members that do not call back, and hearing their greetings.
//!
//! May not: decide to whom, or whether this node is let in. That is done in `entry`.

use super::Node;
use crate::proto::membership::Membership;
use crate::proto::transport::packet::Packet;
use crate::proto::wire::{Message, TableEntry, TableState};
use crate::proto::{Identity, Rule};

impl Node {
    /// Whether this node takes nobody for a member, since it waits for a greeting: through a firewall that lets in answers it
    /// would hear some, and not others.
    pub(super) fn keeps_apart(&self) -> bool {
        self.cx.entry.keeps_apart(self.cx.now)
            && self.cx.membership.active().is_empty()
            && !self.cx.rules.lacks(Rule::GreetedBeforeJoin)
    }

    /// Comes to a member and is gone in the same frame. The member has greeted it by then, or says that it is gone when it comes
    /// again, either by datagrams to the address that it advertises.
    pub(super) fn present_to(&mut self, host: Identity) {
        let gone = TableEntry { identity: self.cx.me(), incarnation: 0, state: TableState::Down };
        let mut frame = self.cx.frame();
        self.cx.stats.encode(&mut frame, &Message::Table(vec![gone]));
        self.cx.send_frame(host, frame);
        self.cx.entry.note_gone(gone.identity);
    }

    /// This node said of an identity that it was gone. If it still has that one, it needs another to join.
    pub(super) fn come_anew(&mut self, gone: Identity) {
        self.cx.membership.handle_you_are_down(self.cx.now, gone, gone.bump, &mut self.cx.stats);
    }

    /// A datagram came. If it is a greeting, this node may join.
    pub(super) fn hear_greeting(&mut self, packet: &Packet<'_>) {
        if !self.keeps_apart() {
            return;
        }
        let answers = |message: &Message| {
            matches!(message, Message::Examine(_) | Message::Examined(..) | Message::Challenge(_) | Message::Proof(_))
        };
        let is_answer = postcard::take_from_bytes(packet.messages).is_ok_and(|(message, _)| answers(&message));
        let sender = packet.from.or_else(|| Membership::sender_of(packet.swim));
        let now = self.cx.now;
        if !is_answer && sender.is_some_and(|sender| self.cx.entry.take_greeting(now, sender)) {
            self.enter();
        }
    }
}
