//! Tests of `haulout::testing`, and tests of the runtime that use it.

mod actors;
mod arguments;
mod assistant_example;
mod backlogs_with_alarms;
mod bank;
mod bank_example;
mod cluster_names;
mod deep_values;
mod dormant_actors;
mod dormant_limits;
mod faults;
mod history;
mod labels;
mod leaves_in_outages;
mod leaves_with_tasks;
mod manual;
mod messages;
mod once;
mod outages_with_tasks;
mod outside_messages;
mod overload;
mod overrides;
mod panicking_readers;
mod parked_actors;
mod parked_actors_in_trouble;
mod rate_keepers;
mod rates;
mod refusals;
mod reports;
mod reports_guide;
mod runtime;
mod scripted_tasks;
mod sets;
mod singletons;
mod slow_members;
mod status;
mod stopped;
mod store_faults;
mod supervision;
#[path = "../sockets/support/mod.rs"]
mod support;
mod tables;
mod tasks;
mod time;
mod unattended;
mod watches_in_init;
mod webhooks_example;

/// Like [`haulout::testing::seeds`], but runs only the first seed unless `HAULOUT_TEST_ALL_SEEDS` is set, as `.ci/run kit` does. Without
/// optimisation, the others would take several minutes.
#[track_caller]
fn seeds(count: u64, body: impl AsyncFn(haulout::testing::Cluster) -> Result<(), haulout::BoxError>) {
    let count = if std::env::var_os("HAULOUT_TEST_ALL_SEEDS").is_some() { count } else { 1 };
    haulout::testing::seeds(count, body);
}

/// Returns the first twentieth of many seeds, or all if `HAULOUT_TEST_LONG_RUNS` is set. `.ci/run chaos` sets that variable, and finds the
/// tests by their names: see `LONG_KIT_TESTS` in `.ci/full.sh`.
fn long_run(seeds: std::ops::Range<u64>) -> std::ops::Range<u64> {
    if std::env::var_os("HAULOUT_TEST_LONG_RUNS").is_some() {
        return seeds;
    }
    seeds.start..seeds.start + (seeds.end - seeds.start).div_ceil(20)
}

const fn secs(seconds: u64) -> std::time::Duration {
    std::time::Duration::from_secs(seconds)
}

const fn millis(millis: u64) -> std::time::Duration {
    std::time::Duration::from_millis(millis)
}
