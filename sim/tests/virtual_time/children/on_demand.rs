//! Random runs with on-demand children and streams.

use haulout::proto::{Rule, Rules};
use haulout_sim::trace::TraceText;
use haulout_sim::{Scenario, for_each_seed, on_demand};

/// Whether a scenario passes without these rules.
fn holds(text: &str, without: &[Rule]) -> bool {
    let mut scenario: Scenario = text.parse().expect("a scenario");
    scenario.cluster.without.extend(without.iter().map(|rule| format!("{rule:?}")));
    scenario.run().violations.is_empty()
}

#[test]
fn random_runs_hold_their_invariants() {
    for_each_seed(1..=12, |seed| {
        let ran = on_demand::run(seed, Rules::default(), TraceText::Off);
        assert!(ran.violations.is_empty(), "haulout-sim on-demand --from {seed} --seeds 1: {:?}", ran.violations);
        assert!(!ran.cluster.asks().is_empty());
    });
}

/// Goal: a first call does not wait for an exchange. Method: calls with large arguments race in a large cluster, just after a node has
/// joined, so the winning version is sent to the previous owner.
#[test]
fn a_large_version_that_wins_reaches_the_owner() {
    let text = include_str!("../../../regressions/on-demand-large-version-wins.toml");
    // The caller's check would deliver it too, but only after 0.4 s.
    let unchecked = Rule::CallersCheckTheirVersion;
    assert!(holds(text, &[unchecked]) && !holds(text, &[unchecked, Rule::LargeWinnersAreSent]));
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    let digest = || on_demand::run(3, Rules::default(), TraceText::Off).cluster.digest();
    assert_eq!(digest(), digest());
}
