//! Detection of crashed processes.

pub(crate) mod checks;
