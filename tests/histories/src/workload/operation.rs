//! What a caller can ask of an actor, and what it gets back.

use serde::{Deserialize, Serialize};

/// A request, and the way in which it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// A call to the `ReadOnly` handler.
    Read(Query),
    /// The same with an idempotency key, which is committed.
    ReadWithKey(Query),
    Call(Change),
    /// A call with an idempotency key, which the caller repeats while it is in doubt.
    CallWithKey(Change),
    /// A durable message.
    Send(Change),
    /// A call whose request is declared idempotent.
    IdempotentPut {
        value: u64,
    },
    /// The command `delete_child`.
    DeleteChild,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Query {
    Value,
    /// All values that were appended.
    List,
}

/// A request to the handler that may change the actor.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Change {
    Swap {
        value: u64,
    },
    /// With `refuses`, a mismatch is an error of the handler, like "not enough money".
    CompareAndSet {
        expected: u64,
        value: u64,
        refuses: bool,
    },
    /// The actor keeps `id` if the put changes its value.
    Put {
        value: u64,
        id: u64,
    },
    Append {
        value: u64,
    },
    Delete,
    /// Changes nothing, but commits.
    SaveAndGet,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// `value` is the one from before the request. `last_put` is the id of the put that has last changed the value, which tells the
    /// checker that this put has taken effect.
    Value {
        value: u64,
        last_put: Option<u64>,
    },
    /// `previous` is the value that was appended before, or 0.
    Appended {
        previous: u64,
        position: u64,
    },
    List(Vec<u64>),
    /// An acknowledgement that says nothing about the state.
    Done,
}
