//! The limits on what one request to a store, or its answer, may hold.

/// The largest saved state, in bytes.
pub const SAVED_BYTES_MAX: usize = 16 << 20;

/// One answer carries states until they exceed this size together. The rest is [`Loaded::Busy`](super::Loaded::Busy), or goes on
/// the next page.
pub const ANSWER_BYTES_TARGET: usize = 8 << 20;

/// The most rows on one page of an operation that lists.
pub const LISTED_MAX: usize = 1_000;
