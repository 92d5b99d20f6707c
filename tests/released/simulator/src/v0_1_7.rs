//! What 0.1.7 added to the simulator.

use std::time::Duration;

use haulout_sim::invariants::ALL;
use haulout_sim::scenario::{Draw, rule_named};
use haulout_sim::{Cluster, Scenario, ScenarioError, Settings, run_with_cases};

use crate::file;

const _: fn(&mut Cluster, &str, f64) = Cluster::set_load;
const _: fn(&mut Cluster, Option<Duration>) = Cluster::set_work_time;

#[test]
fn every_new_invariant_is_listed_under_its_name() {
    for wanted in include_str!("../files/0.1.7/invariants.txt").split_whitespace() {
        assert!(ALL.iter().any(|invariant| invariant.name == wanted), "{wanted}");
    }
}

#[test]
fn a_renamed_rule_has_both_names() -> Result<(), String> {
    assert_eq!(rule_named("who-looks-lives")?, rule_named("probers-are-alive")?);
    Ok(())
}

#[test]
fn a_scenario_with_the_new_events_passes_and_counts_its_cases() -> Result<(), ScenarioError> {
    let (ran, counts) = run_with_cases(&Scenario::read(file("0.1.7/overrides.toml"))?, Settings::default());
    ran.assert_passed();
    for invariant in ["suspended-stays-down", "suspensions-end", "moves-are-followed"] {
        assert!(counts.of(invariant).judged > 0, "{invariant}");
    }
    Ok(())
}

#[test]
fn a_seed_generates_a_scenario_of_each_new_profile() {
    let draw = Draw::seeded(7);
    assert!(!draw.overrides_scenario().events.is_empty());
    assert!(!draw.balance_scenario().events.is_empty());
    let profiles: [Vec<(String, String)>; 2] = [draw.overrides_options(), draw.balance_options()];
    assert!(profiles.iter().all(|options| !options.is_empty()));
}
