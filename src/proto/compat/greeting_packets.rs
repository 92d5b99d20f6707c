//! For seeds of 0.1.0: sends and recognises the packets of a [greeting](crate::proto::admission::greeting).

use crate::proto::context::Context;
use crate::proto::membership::Membership;
use crate::proto::packet::Packet;
use crate::proto::wire::{Message, TableEntry, TableState};
use crate::proto::{Identity, Rule};

/// Whether this node accepts no members because it is waiting for a greeting. Behind a firewall that only lets answers in, it would
/// receive from some members and not from others.
pub(crate) fn defers_membership(cx: &Context) -> bool {
    cx.admission().greeting.defers_membership(cx.now())
        && cx.membership().active().is_empty()
        && cx.obeys(Rule::GreetedBeforeJoin)
}

/// Joins a member and leaves it in the same frame. The member greets this node or, on a repeat, tells it that it is down. Either way it
/// sends a datagram to the advertised address.
pub(crate) fn present_to(cx: &mut Context, host: Identity) {
    let gone = TableEntry { identity: cx.me(), incarnation: 0, state: TableState::Down };
    let mut frame = cx.frame();
    cx.count().encode(&mut frame, &Message::Table(vec![gone]));
    cx.send_frame(host, frame);
    cx.admission_mut().greeting.note_gone(gone.identity);
}

/// Returns whether a datagram is the awaited greeting, after which this node may join.
pub(crate) fn take_greeting(cx: &mut Context, packet: &Packet<'_>) -> bool {
    if !defers_membership(cx) {
        return false;
    }
    let is_answer = matches!(
        postcard::take_from_bytes(packet.messages),
        Ok((Message::Examine(_) | Message::Examined(..) | Message::Challenge(_) | Message::Proof(_), _))
    );
    if is_answer {
        return false;
    }

    let Some(sender) = packet.from.or_else(|| Membership::sender_of(packet.swim)) else { return false };
    let now = cx.now();
    cx.admission_mut().take_greeting(now, sender)
}
