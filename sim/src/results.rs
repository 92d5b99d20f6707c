//! The results of a run: its metrics, the recording that reports are made from, and explanations in prose.

pub(crate) mod describe;
pub mod explain;
pub mod metrics;
pub mod recording;
