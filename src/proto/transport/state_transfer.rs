//! Transfers the state of children between two members: chunks, acknowledgements, retransmission and flow control.
//!
//! The scope decides which state goes to which member. This module neither interprets a state nor sends anything itself.

mod outgoing;
#[cfg(test)]
mod tests;
mod window;

use bytes::Bytes;

pub(crate) use self::outgoing::{Outgoing, Stage};
pub(crate) use self::window::Window;
use crate::proto::STATE_BYTES_MAX;
pub use crate::proto::wire::state_chunks::{Chunk, Missing, Receipt};

/// The size of a chunk. Progress is measured in chunks, so the default timeout works down to about 100 kbit/s.
const CHUNK_BYTES: usize = 16 << 10;

/// What a node has of the state that a run handed over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The state.
    State(Bytes),
    /// Only the reason why there is none.
    Missing(Missing),
}

impl Content {
    /// The size of the state, or 0 if it is missing.
    pub(crate) fn len(&self) -> usize {
        match self {
            Content::State(state) => state.len(),
            Content::Missing(_) => 0,
        }
    }
}

impl Chunk {
    /// Whether the chunk lies within its state, and the state is within the size limit.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Chunk::Bytes { len, offset, bytes } => {
                *len as usize <= STATE_BYTES_MAX && u64::from(*offset) + bytes.len() as u64 <= u64::from(*len)
            }
            Chunk::Missing(_) => true,
        }
    }

    /// Whether the chunk is one of several parts of a state, which must arrive in order.
    pub(crate) fn needs_order(&self) -> bool {
        matches!(self, Chunk::Bytes { len, bytes, .. } if (1..*len as usize).contains(&bytes.len()))
    }
}

/// A state that is being received. It grows with the bytes that arrive, not with the size that the sender announces.
#[derive(Debug, Default)]
pub(crate) struct Incoming(Vec<u8>);

impl Incoming {
    /// Adds a valid chunk if it is the next one, and returns the content when it is complete.
    pub(crate) fn add(&mut self, chunk: Chunk) -> Option<Content> {
        let (len, offset, bytes) = match chunk {
            Chunk::Missing(missing) => return Some(Content::Missing(missing)),
            Chunk::Bytes { len, bytes, .. } if bytes.len() == len as usize => return Some(Content::State(bytes)),
            Chunk::Bytes { len, offset, bytes } => (len as usize, offset as usize, bytes),
        };
        if offset != self.0.len() {
            return None;
        }
        self.0.extend_from_slice(&bytes);
        if self.0.len() != len {
            return None;
        }
        let state = std::mem::take(&mut self.0).into_boxed_slice();
        Some(Content::State(state.into()))
    }

    /// Returns the receipt to send while the state is incomplete.
    pub(crate) fn receipt(&self) -> Receipt {
        Receipt::Partial(self.0.len() as u32)
    }
}
