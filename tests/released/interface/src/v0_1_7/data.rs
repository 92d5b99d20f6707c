//! The new errors, names, traits, metrics and options, and the fingerprints of keys.

use std::error::Error;
use std::fmt::Debug;
use std::sync::Arc;

use haulout::admin::{Condition, HeavyChild, HistoryEvent, MemberLoad, NodeReport, Preference, ProblemKind, TaskWait};
use haulout::rates::{RateError, RateLimit, SharedRate};
use haulout::tasks::TaskFailure;
use haulout::{AdminError, CallError, DurabilityError, Figure, FigureKind, Key, Stats, Unavailable, Undelivered};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::figures::are_listed;
use crate::programs::assert_accepted;
use crate::v0_1_1::metrics::numbered;
use crate::v0_1_1::traits::implement;

implement!([Copy + Debug + Eq + Send + Sync] RateLimit, TaskFailure);
implement!([Clone + Debug + Send + Sync + 'static] SharedRate);
implement!([Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync] HeavyChild, MemberLoad, Preference);
implement!([Clone + Eq + Error + From<Unavailable> + Send + Sync + 'static] RateError);
implement!([From<DurabilityError>] AdminError);

const _: RateError = RateError::Stopping;
const _: fn(Unavailable) -> RateError = RateError::Unavailable;
const _: fn(CallError) -> RateError = RateError::HoldUnconfirmed;
const _: fn(Arc<str>) -> AdminError = AdminError::NotDurable;
const _: fn(NodeReport) -> Option<Vec<String>> = |report| report.keys;

#[test]
fn variants_keep_their_names() {
    assert_eq!(json!(ProblemKind::Rollout), json!("rollout"));
    assert_eq!(json!(Condition::Suspended), json!("suspended"));
    assert_eq!(json!(TaskWait::SharedRate), json!("shared_rate"));
    assert_eq!(TaskWait::SharedRate.as_str(), "shared_rate");
    let events = [HistoryEvent::Suspended, HistoryEvent::Resumed, HistoryEvent::MoveRequested];
    assert_eq!(json!(events), json!(["suspended", "resumed", "move_requested"]));
}

#[test]
fn an_overload_invites_a_retry() {
    assert!(CallError::Undelivered(Undelivered::Overloaded).is_temporary());
}

/// Goal: an operator can compare the keys of members with different versions.
#[test]
fn a_key_keeps_its_fingerprint() {
    assert_eq!(Key::new([0; 32]).fingerprint(), "746e986c");
}

#[test]
fn every_new_metric_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats => starts_shed requests_shed balance_moves operator_lines_left_out);
    let scope_gauges = numbered!(stats.scopes => children_suspended children_moved children_balanced);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    let listed: Vec<Figure> = stats.scopes.figures().collect();
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &listed);
}

#[test]
fn every_new_option_is_accepted() {
    assert_accepted(include_str!("../../files/0.1.7/commands.txt"));
}
