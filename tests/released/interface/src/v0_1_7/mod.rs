//! Every public item that 0.1.7 added to 0.1.6.

mod data;
mod placement;
mod rates;
mod tasks;

use std::time::Duration;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}
