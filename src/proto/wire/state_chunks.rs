//! The payloads of the messages that [transfer state](crate::proto::transport::state_transfer).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A part of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Chunk {
    /// Bytes of a state. A chunk without bytes announces the state.
    Bytes {
        /// The size of the whole state.
        len: u32,
        /// The position of these bytes in the state.
        offset: u32,
        /// The bytes.
        bytes: Bytes,
    },
    /// There is no state.
    Missing(Missing),
}

/// Why the next run of a child that uses state gets none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missing {
    /// The state is lost, and no node has counted that yet.
    Lost,
    /// The state is lost, and a node has counted that.
    Counted,
    /// The run failed or was aborted before it handed a state over.
    Unsaved,
}

/// The reply to a [`Chunk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    /// The receiver has this many bytes from the beginning of the state.
    Partial(u32),
    /// The receiver needs nothing more.
    Complete,
}
