//! Failure detection.

pub(crate) mod crashes;
pub(crate) mod death_reports;
pub(crate) mod silence;
