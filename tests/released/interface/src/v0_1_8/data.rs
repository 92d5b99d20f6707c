//! The new errors, names, traits, metrics and options.

use std::fmt::Debug;

use haulout::admin::{ProblemKind, RateStatus};
use haulout::singletons::ChildOptions;
use haulout::tasks::PreparedCopy;
use haulout::{Figure, FigureKind, Stats, Unavailable};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::figures::are_listed;
use crate::programs::{assert_accepted, program};
use crate::v0_1_1::metrics::numbered;
use crate::v0_1_1::traits::implement;

implement!([Clone + Debug + Default + Send + Sync + 'static] ChildOptions);
implement!([Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync] RateStatus);
implement!([Debug + Send + Sync] PreparedCopy<String>);

const _: Unavailable = Unavailable::Loopback;

#[test]
fn variants_keep_their_names() {
    assert_eq!(json!(ProblemKind::Rate), json!("rate"));
}

#[test]
fn every_new_metric_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats => starts_with_skips);
    let scope_gauges = numbered!(stats.scopes => lists_failing);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    let listed: Vec<Figure> = stats.scopes.figures().collect();
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &listed);
}

#[test]
fn every_new_option_is_accepted() {
    assert_accepted(include_str!("../../files/0.1.8/commands.txt"));
}

#[test]
fn the_list_of_rules_says_what_they_protect() {
    let output = program("haulout-sim").args(["list", "rules"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    for protected in ["safety", "progress", "speed"] {
        assert!(text.contains(protected), "{protected} in {text}");
    }
}
