//! The new errors, names, traits, metrics and options, and the shutdown signal.

use std::error::Error;
use std::fmt::Debug;
use std::io;
use std::time::Duration;

use haulout::admin::{ProblemKind, TaskWait, Verdict};
use haulout::nodes::RolloutError;
use haulout::tasks::TaskLimits;
use haulout::{Figure, FigureKind, Stats, StoreStatus, Unavailable, shutdown_signal};
use serde_json::json;
use tokio::time::timeout;

use crate::figures::are_listed;
use crate::programs::assert_accepted;
use crate::v0_1_1::metrics::numbered;
use crate::v0_1_1::traits::implement;

implement!([Copy + Debug + Default + Eq + Send + Sync] TaskLimits);
implement!([Clone + Eq + Error + From<Unavailable> + Send + Sync + 'static] RolloutError);

const _: fn(Unavailable) -> RolloutError = RolloutError::Unavailable;

#[test]
fn variants_keep_their_names() {
    assert_eq!(json!(ProblemKind::Capacity), json!("capacity"));
    assert_eq!(json!(Verdict::Flapping), json!("flapping"));
    for (wait, name) in [
        (TaskWait::NodeRate, "node_rate"),
        (TaskWait::Paused, "paused"),
        (TaskWait::Order, "order"),
        (TaskWait::Panic, "panic"),
    ] {
        assert_eq!(wait.as_str(), name);
        assert_eq!(json!(wait), json!(name));
    }
}

#[test]
fn the_status_of_a_split_store_names_the_member() {
    assert!(StoreStatus::OtherServer { node: "node-a".into() }.to_string().contains("node-a"));
}

#[test]
fn every_new_metric_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats => durable_messages_dropped task_failures_unhandled);
    let gauges = numbered!(stats => blocked_nanos_max step_nanos_max);
    let scope_gauges =
        numbered!(stats.scopes => children_max children_suspected children_quarantined members_flapping store_split);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    are_listed(&gauges, FigureKind::Gauge, "haulout_", &listed);
    let listed: Vec<Figure> = stats.scopes.figures().collect();
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &listed);
}

#[test]
fn the_simulator_accepts_the_new_profile() {
    assert_accepted("haulout-sim run --profile faulty");
}

/// Method: no signal is sent, because it would reach all tests of this process.
#[tokio::test]
async fn the_shutdown_signal_waits_without_a_signal() -> io::Result<()> {
    let mut signal: Box<dyn Future<Output = ()> + Send + Unpin + 'static> = Box::new(shutdown_signal()?);
    assert!(timeout(Duration::from_millis(20), &mut signal).await.is_err());
    Ok(())
}
