//! Running children on tokio: the `Child` trait, its context and inbox, and the task of each run.

// First, because rustdoc shows the `impl` blocks of `ChildContext` in the order of their modules, and these have the common methods.
pub(crate) mod context;
pub(crate) mod saved_state;

mod child_span;
pub(crate) mod durable_messages;
pub(crate) mod handler_monitor;
mod idle_timer;
pub(crate) mod inbox;
pub(crate) mod init;
pub(crate) mod kinds;
mod load;
mod load_sampler;
pub(crate) mod reply_to;
pub(crate) mod runs;
mod specs;
pub(crate) mod state_codec;
pub(crate) mod state_use;
pub(crate) mod stop_signal;
pub(crate) mod store_use;
pub(crate) mod stream_sender;
mod table_reads;
pub(crate) mod task_monitor;
pub(crate) mod time_share;
mod wake_batches;
pub(crate) mod work;
