//! Building blocks that depend on nothing else in the crate: ids, time, timers, limits, small containers and the tokens of encodings.
//!
//! The state machine uses them, so they are as deterministic as that.

pub(crate) mod backoff;
pub(crate) mod escaping;
pub(crate) mod fanout;
pub(crate) mod hash;
pub(crate) mod ids;
pub(crate) mod instance_set;
pub mod json_forms;
pub(crate) mod lazy_queue;
pub(crate) mod log_throttle;
pub mod message_pack;
pub(crate) mod ordered;
pub(crate) mod overload;
pub(crate) mod postcard_writer;
pub(crate) mod rate_limit;
pub(crate) mod releases;
pub(crate) mod round_trip;
pub(crate) mod run_table;
pub(crate) mod silence;
pub(crate) mod sort;
pub(crate) mod start_budget;
pub(crate) mod store_gate;
pub(crate) mod store_time;
pub(crate) mod time;
pub(crate) mod timer;
