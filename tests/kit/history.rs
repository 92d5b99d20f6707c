//! What the history of a scope records.
