//! What a tool may do with a store whose schema lacks additions.
//!
//! Nodes install all additions, and need all of them. A store that is opened with `existing_only` or as a snapshot leaves the schema as it
//! is, and must still read the data of every release. Both back ends therefore compare each operation with the schema before they send it.

use crate::error::StoreError;
use crate::proto::store::Operation;

/// How much of the schema a store has. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SchemaLevel {
    /// Version 1: children, sessions and saved states.
    Core,
    /// Addition 2: durable messages and alarms.
    Messages,
    /// Addition 4: the rows of actors, idempotency keys and messages from outside.
    Rows,
    /// All additions that this release knows.
    Current,
}

impl SchemaLevel {
    /// Fails if the operation needs more than this level. Listings return an empty page for that error.
    pub(super) fn check(self, operation: &Operation) -> Result<(), StoreError> {
        if SchemaLevel::needed_by(operation) <= self { Ok(()) } else { Err(StoreError::older_schema()) }
    }

    fn needed_by(operation: &Operation) -> SchemaLevel {
        match operation {
            Operation::Identify
            | Operation::Scopes
            | Operation::Sessions
            | Operation::Snapshot { .. }
            | Operation::Read(_)
            | Operation::Get(_)
            | Operation::List(_) => SchemaLevel::Core,
            Operation::ListMessages(_) | Operation::ListAlarms(_) | Operation::EditMessages(_) => SchemaLevel::Messages,
            Operation::ListIds { .. }
            | Operation::ListRows { .. }
            | Operation::ListKeys(_)
            | Operation::ListOutside(_)
            | Operation::PutKeys(_)
            | Operation::Send { .. } => SchemaLevel::Rows,
            _ => SchemaLevel::Current,
        }
    }
}
