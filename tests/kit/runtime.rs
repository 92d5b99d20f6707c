//! Tests of the runtime that mostly wait for time to pass. They use the clusters and children of the socket tests.

mod draining;
mod kinds;
mod leaving;
mod restarts;
mod scopes;

/// Runs a test whose nodes all share its own simulated process, because it needs no faults.
fn in_virtual_time(test: impl AsyncFn()) {
    haulout::testing::seeds(1, async |_| {
        test().await;
        Ok(())
    });
}
