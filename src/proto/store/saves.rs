//! The save of one state, and its result.

use bytes::Bytes;

use crate::proto::crdt::ChildKey;
use crate::spec::Kind;

/// A save of one child's state.
#[derive(Clone, Debug)]
pub struct Save {
    /// The child.
    pub key: ChildKey,
    /// The token of the run.
    pub token: u64,
    /// Higher than that of the run's earlier loads and saves. A repetition has the same number and the same state.
    pub number: u64,
    /// The state, or `None` to delete it.
    pub state: Option<Bytes>,
    /// The kind to record with the token, if there is a state (S6). A run names it until one such save is confirmed.
    pub kind: Option<Kind>,
}

/// The result of a save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saved {
    /// It is committed.
    Done,
    /// The token or the number is outdated. Nothing was changed.
    Superseded,
    /// Another transaction has locked the row. Nothing was changed.
    Busy,
}
