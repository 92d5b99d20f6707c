//! The state of a run: what it hands over to the next run, and what it loads from the store and saves there.

pub(crate) mod reserved;
pub(crate) mod saved_state;
pub(crate) mod state_codec;
pub(crate) mod state_use;
pub(crate) mod store_use;
mod table_reads;
pub(crate) mod token_check;
