//! Logs, metrics and events, and the worker threads that keep them off the protocol loop.

pub(crate) mod event_log;
pub(crate) mod event_queue;
pub(crate) mod log_writer;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
pub(crate) mod workers;
