//! Counts sent and received messages by topic.

use crate::proto::Stats;
use crate::proto::wire::{Message, ScopeMessage, encode};

/// What a message is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    /// Connection handshakes.
    Handshake,
    /// Membership and failure detection.
    Liveness,
    /// Start permissions and state transfer.
    Handover,
    /// Individual records of desired children and claims.
    Record,
    /// Anti-entropy: whether and how two states differ.
    Exchange,
}

impl Message {
    /// Returns the topic of the message. A message that only precedes others counts under the topic that needs it most often.
    pub(crate) fn topic(&self) -> Topic {
        match self {
            Message::Hello(_)
            | Message::Welcome(_)
            | Message::Refuse(_)
            | Message::CallBack(_)
            | Message::Capabilities(_)
            | Message::Protocol(_)
            | Message::Settled(_) => Topic::Handshake,
            Message::Suspected(..)
            | Message::YouAreDown(..)
            | Message::TableRequest
            | Message::Table(_)
            | Message::Unwatch
            | Message::Probe(_)
            | Message::Echo(_)
            | Message::Look(..)
            | Message::Looked(..)
            | Message::Heartbeat(_)
            | Message::Silent(..)
            | Message::Lives(..)
            | Message::Challenge(_)
            | Message::Proof(_)
            | Message::Examine(_)
            | Message::CheckCalls(_)
            | Message::CallsServed(_)
            | Message::Examined(..) => Topic::Liveness,
            Message::Members(..) | Message::Relay(..) | Message::Relayed(..) | Message::Scope(_) => Topic::Handover,
            Message::Rumour(_) | Message::Delta(_) => Topic::Record,
            Message::Roots(_) | Message::LastRoots(_) => Topic::Exchange,
            Message::Scoped(message) => message.topic(),
        }
    }
}

impl ScopeMessage {
    /// Returns the topic of the message.
    pub(crate) fn topic(&self) -> Topic {
        match self {
            ScopeMessage::Lead { .. }
            | ScopeMessage::Ask(_)
            | ScopeMessage::Answer(_)
            | ScopeMessage::Unused14(_)
            | ScopeMessage::Unused15(_)
            | ScopeMessage::StateChunk { .. }
            | ScopeMessage::StateReceipt(..)
            | ScopeMessage::Succeed
            | ScopeMessage::Wanted(..)
            | ScopeMessage::WantedWithin(..)
            | ScopeMessage::Overloaded(..)
            | ScopeMessage::Follow(_)
            | ScopeMessage::Offer(..)
            | ScopeMessage::Downs(_)
            | ScopeMessage::Suspects(_)
            | ScopeMessage::Load(_)
            | ScopeMessage::LoadDetails(_)
            | ScopeMessage::OldLoads(_)
            | ScopeMessage::Absent { .. } => Topic::Handover,
            ScopeMessage::Put(..)
            | ScopeMessage::PutDirect(..)
            | ScopeMessage::Del { .. }
            | ScopeMessage::DelIdle { .. }
            | ScopeMessage::Ack(..)
            | ScopeMessage::PutOwned(..)
            | ScopeMessage::DelOwned(..)
            | ScopeMessage::FindSession
            | ScopeMessage::SessionFound
            | ScopeMessage::StatusRequest
            | ScopeMessage::Status(_)
            | ScopeMessage::Find(..)
            | ScopeMessage::Inquiry(..)
            | ScopeMessage::Report(..)
            | ScopeMessage::Preferences { .. }
            | ScopeMessage::PreferencesHeld(_)
            | ScopeMessage::Found(..) => Topic::Record,
            ScopeMessage::Exchange(_) | ScopeMessage::PreferenceSums { .. } => Topic::Exchange,
        }
    }
}

impl Stats {
    /// Counts a received message.
    pub(crate) fn note_received(&mut self, topic: Topic, bytes: usize) {
        let (messages, total) = match topic {
            Topic::Handshake => (&mut self.handshake_messages_received, &mut self.handshake_bytes_received),
            Topic::Liveness => (&mut self.liveness_messages_received, &mut self.liveness_bytes_received),
            Topic::Handover => (&mut self.handover_messages_received, &mut self.handover_bytes_received),
            Topic::Record => (&mut self.record_messages_received, &mut self.record_bytes_received),
            Topic::Exchange => (&mut self.exchange_messages_received, &mut self.exchange_bytes_received),
        };
        *messages += 1;
        *total += bytes as u64;
    }

    /// Counts sent messages and their total size.
    pub(crate) fn note_sent(&mut self, topic: Topic, count: usize, bytes: usize) {
        let (messages, total) = match topic {
            Topic::Handshake => (&mut self.handshake_messages_sent, &mut self.handshake_bytes_sent),
            Topic::Liveness => (&mut self.liveness_messages_sent, &mut self.liveness_bytes_sent),
            Topic::Handover => (&mut self.handover_messages_sent, &mut self.handover_bytes_sent),
            Topic::Record => (&mut self.record_messages_sent, &mut self.record_bytes_sent),
            Topic::Exchange => (&mut self.exchange_messages_sent, &mut self.exchange_bytes_sent),
        };
        *messages += count as u64;
        *total += bytes as u64;
    }

    /// Appends a serialized message to `bytes`, and counts it as sent.
    pub(crate) fn encode(&mut self, bytes: &mut Vec<u8>, message: &Message) {
        let start = bytes.len();
        encode(bytes, message);
        self.note_sent(message.topic(), 1, bytes.len().saturating_sub(start));
    }
}
