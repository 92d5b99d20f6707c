//! Running children on tokio: the `Child` trait, its context, and the task of each run.

pub(crate) mod blocking;
pub(crate) mod context;
pub(crate) mod kinds;
mod saved_state;
pub(crate) mod state_codec;
pub(crate) mod state_use;
pub(crate) mod stop_signal;
pub(crate) mod store_use;
pub(crate) mod tasks;
