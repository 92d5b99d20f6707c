//! Logs, metrics, events and the history, and the worker threads that keep them off the protocol loop.

pub(crate) mod activity;
pub(crate) mod blocking;
pub(crate) mod event_log;
pub(crate) mod event_queue;
pub(crate) mod handlers;
pub(crate) mod health;
pub(crate) mod histogram;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod load_names;
pub(crate) mod loads;
pub(crate) mod log_writer;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
pub(crate) mod metrics;
pub(crate) mod operator_log;
mod prometheus;
pub(crate) mod runtime_stall;
pub(crate) mod series;
pub(crate) mod snapshot;
pub(crate) mod tasks;
pub(crate) mod workers;
