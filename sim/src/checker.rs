//! What the invariants are checked against: the records of a run, time bounds, convergence and the reference model. Also the verdict, and
//! the shrinking of failing scenarios.

pub mod availability;
pub mod convergence;
pub mod history;
pub mod journal;
pub mod knowledge;
pub(crate) mod message_log;
pub mod minimise;
pub mod reference_model;
pub mod scope_view;
pub mod store_log;
pub mod time_bounds;
pub mod verdict;
