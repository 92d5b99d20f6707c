//! Building blocks that know nothing about haulout: the event queue, seeded randomness, the trace, percentiles, worker threads and the
//! wall clock.

pub mod event_queue;
pub mod parallel;
pub mod percentiles;
pub mod random;
pub mod trace;
pub mod wall_clock;
