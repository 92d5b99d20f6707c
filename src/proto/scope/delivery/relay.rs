//! Sends messages through other members, in case the direct path to a member is cut.

use super::Delivery;
use crate::proto::context::Context;
use crate::proto::membership::RECENT_MAX;
use crate::proto::wire::{Message, ScopeMessage, encode};
use crate::proto::{Identity, InstanceId};

/// From this attempt on, a message is also relayed.
pub(crate) const RELAY_FROM_ATTEMPT: u32 = 3;
/// Through how many members.
const RELAYS: usize = 2;

impl Delivery<'_> {
    /// Sends messages through up to two random members. Returns through how many.
    pub(crate) fn relay(&self, cx: &mut Context, target: Identity, messages: &[ScopeMessage]) -> u64 {
        let relays = cx.membership_mut().sample(RELAYS + 1);
        let bytes = self.encode_relayed(cx, target.instance, messages);
        let relays = relays.iter().filter(|relay| relay.instance != target.instance).take(RELAYS);
        let message = Message::Relay(target, bytes);
        for relay in relays.clone() {
            cx.ask_through(*relay, &message);
        }
        relays.count() as u64
    }

    /// Replies directly, and also through the member that relayed the request.
    pub(crate) fn reply(&self, cx: &mut Context, to: Identity, via: Option<Identity>, messages: &[ScopeMessage]) {
        if let Some(relay) = via.filter(|relay| relay.instance != to.instance) {
            let bytes = self.encode_relayed(cx, to.instance, messages);
            cx.send(relay, &Message::Relay(to, bytes));
        }
        match messages {
            [message] => cx.send_scoped(to, self.table.scope(), message.clone()),
            messages => cx.outbox().push_together(std::iter::once(to), self.table.scope(), messages),
        }
    }

    /// Encodes messages with the headers that they need on their own.
    fn encode_relayed(&self, cx: &Context, to: InstanceId, messages: &[ScopeMessage]) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(&mut bytes, &Message::Members(cx.membership().summary(RECENT_MAX)));
        encode(&mut bytes, &Message::Scope(self.table.scope()));
        encode(&mut bytes, &Message::Scoped(self.roster.lead(self.table, to)));
        for message in messages {
            encode(&mut bytes, &Message::Scoped(message.clone()));
        }
        bytes
    }
}
