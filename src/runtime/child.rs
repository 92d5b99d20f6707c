//! Running children on tokio: the `Child` trait, its context and inbox, and the task of each run.

// First, because rustdoc shows the `impl` blocks of `ChildContext` in the order of their modules, and these have the common methods.
pub(crate) mod context;

mod calls;
pub(crate) mod state;

mod answering;
pub(crate) mod durable_messages;
pub(crate) mod error_text;
mod idle_timer;
pub(crate) mod inbox;
pub(crate) mod init;
pub(crate) mod kinds;
pub(crate) mod monitoring;
pub(crate) mod reply_to;
mod run_task;
pub(crate) mod runs;
mod specs;
pub(crate) mod stop_signal;
pub(crate) mod stream_sender;
pub(crate) mod time_share;
mod wake_batches;
pub(crate) mod work;
pub(crate) mod work_counts;
