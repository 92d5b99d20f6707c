//! The capabilities of 0.1.1 that it does not announce.
//!
//! Some features have no label of their own, and `FollowedLists` implies them. Only 0.1.0 lacks them, so without it the predicates are
//! always true. And 0.1.1 announces no capabilities at all on a connection for calls.

use crate::proto::crdt::{Abilities, Ability};
use crate::proto::wire::Message;

impl Abilities {
    /// Whether the member accepts handed-over state.
    pub const fn can_inherit(self) -> bool {
        self.has(Ability::FollowedLists)
    }

    /// Whether the member accepts calls to its children and reports their outcomes.
    pub const fn takes_calls(self) -> bool {
        self.has(Ability::FollowedLists)
    }

    /// Whether the member reads deltas.
    pub const fn reads_sequels(self) -> bool {
        self.has(Ability::FollowedLists)
    }
}

impl Message {
    /// Returns the capabilities of the peer of a connection for calls, given the message that would announce them. 0.1.1 sends none.
    pub(crate) fn abilities(message: Option<Message>) -> Abilities {
        match message {
            Some(Message::Abilities(abilities)) => abilities,
            _ => Abilities::V0_1_1,
        }
    }
}
