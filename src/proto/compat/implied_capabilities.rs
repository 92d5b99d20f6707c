//! The capabilities of 0.1.1 that it does not announce.
//!
//! Some features have no label of their own, and `FollowedLists` implies them. Only 0.1.0 lacks them, so without it the predicates are
//! always true. And 0.1.1 announces no capabilities at all on a connection for calls.

use crate::proto::crdt::{Capabilities, Capability};
use crate::proto::wire::Message;

impl Capabilities {
    /// Whether the member accepts handed-over state.
    pub const fn accepts_state(self) -> bool {
        self.has(Capability::FollowedLists)
    }

    /// Whether the member accepts calls to its children and reports their outcomes.
    pub const fn takes_calls(self) -> bool {
        self.has(Capability::FollowedLists)
    }

    /// Whether the member reads deltas.
    pub const fn reads_deltas(self) -> bool {
        self.has(Capability::FollowedLists)
    }
}

impl Message {
    /// Returns the capabilities of the peer of a connection for calls, given the message that would announce them. 0.1.1 sends none.
    pub(crate) fn capabilities(message: Option<Message>) -> Capabilities {
        match message {
            Some(Message::Capabilities(capabilities)) => capabilities,
            _ => Capabilities::V0_1_1,
        }
    }
}
