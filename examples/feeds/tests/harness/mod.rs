//! Real processes and a real database, for the tests and the benchmark.

mod database;
mod replicas;

use std::time::{Duration, Instant};

pub use database::Database;
pub use replicas::{Replicas, Step};

/// Polls until `probe` returns something, and panics after a minute.
pub fn until<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        if let Some(found) = probe() {
            return found;
        }
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
