//! Every public item that 0.1.6 added to 0.1.5.

mod actors;
mod data;
mod failures;
mod tasks;

use std::time::Duration;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}
