//! What a run shows of itself: the span of its log lines, its handlers and tasks, and its load.

pub(super) mod child_span;
pub(crate) mod handler_monitor;
mod load;
mod load_sampler;
pub(crate) mod task_monitor;
mod unknown_fields;
