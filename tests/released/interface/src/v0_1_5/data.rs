//! The new errors, names, traits, metrics and options, and a store that must exist.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::{env, fs, process};

use haulout::actor::{DeletedRows, Retry, TaskError};
use haulout::admin::{Condition, ProblemKind, TaskWait, UnmovedMessages};
use haulout::{ChildId, Event, Figure, FigureKind, NotRunning, Stats, Store, StoreError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::figures::are_listed;
use crate::programs::assert_accepted;
use crate::v0_1_1::errors::assert_distinct;
use crate::v0_1_1::metrics::numbered;
use crate::v0_1_1::traits::implement;

implement!([Copy + Debug + Display + Eq + Send + Sync + Serialize + DeserializeOwned] TaskWait, UnmovedMessages);
implement!([Copy + Debug + Eq + Send + Sync] DeletedRows);
implement!([Error + Send + Sync + 'static] Retry);

// The test kit has no failover that could cause this event.
const _: fn(Event) -> Option<[Vec<ChildId>; 2]> = |event| match event {
    Event::CommitsLost { affected, maybe_affected, .. } => Some([affected, maybe_affected]),
    _ => None,
};

#[test]
fn every_new_error_can_be_built_and_has_its_own_message() {
    assert_distinct(&[StoreError::NoStore("why".into()), StoreError::NoStandby, StoreError::Incomplete("why".into())]);
    assert!(NotRunning::Dormant { node: "node-a".into() }.to_string().contains("node-a"));
}

#[test]
fn variants_keep_their_names() {
    assert_eq!(json!(ProblemKind::LostCommits), json!("lost_commits"));
    assert_eq!(Condition::Dormant.as_str(), "dormant");
    assert!(Condition::ALL.contains(&Condition::Dormant));
    for (wait, name) in [
        (TaskWait::StartTime, "start_time"),
        (TaskWait::Backoff, "backoff"),
        (TaskWait::Crashes, "crashes"),
        (TaskWait::NodeLimit, "node_limit"),
        (TaskWait::ActorLimit, "actor_limit"),
        (TaskWait::Rate, "rate"),
        (TaskWait::Move, "move"),
        (TaskWait::Unreadable, "unreadable"),
        (TaskWait::UnknownType, "unknown_type"),
        (TaskWait::Other, "other"),
    ] {
        assert_eq!(wait.as_str(), name);
        assert_eq!(json!(wait), json!(name));
    }
}

/// A service may keep such an error in a state, so these texts are a stored form.
#[test]
fn stored_errors_of_tasks_keep_their_meaning() {
    assert!(TaskError::Failed("an operator has cancelled the task".into()).is_cancelled());
    let crashed = "the task was given up, because its process has crashed too often while it ran";
    assert!(TaskError::Failed(crashed.into()).is_crashed());
}

#[test]
fn every_new_metric_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats => children_with_lost_commits);
    let scope_gauges =
        numbered!(stats.scopes => children_dormant messages_unmoved store_lost_commits unmoved_nanos_max);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    let listed: Vec<Figure> = stats.scopes.figures().collect();
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &listed);
}

#[test]
fn the_simulator_accepts_the_new_fault_name() {
    assert_accepted("haulout-sim run --profile store --fault store-failover=0");
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_only_creates_no_store() {
    let dir = env::temp_dir().join(format!("released-existing-{}", process::id()));
    fs::create_dir_all(&dir).unwrap();
    let path = dir.join("store.db");
    let url = format!("sqlite:{}", path.display());
    let missing = Store::builder(&url).existing_only().connect().await;
    assert!(matches!(missing, Err(StoreError::NoStore(_))), "{missing:?}");
    assert!(!path.exists());

    Store::connect(&url).await.unwrap();
    Store::builder(&url).existing_only().connect().await.unwrap();
    fs::remove_dir_all(&dir).unwrap();
}
