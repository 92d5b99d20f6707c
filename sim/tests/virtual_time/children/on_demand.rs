//! Random runs with on-demand children and streams.

use haulout::proto::{Rule, Rules};
use haulout_sim::trace::TraceText;
use haulout_sim::{for_each_seed, on_demand};

#[test]
fn random_runs_hold_their_invariants() {
    let failed_before = [118, 125, 133, 198, 248, 9_000_532, 9_100_955, 9_103_402, 126_037_234];
    for seeds in [1..=40].into_iter().chain(failed_before.map(|seed| seed..=seed)) {
        for_each_seed(seeds, |seed| {
            let ran = on_demand::run(seed, Rules::default(), TraceText::Off);
            assert!(ran.violations.is_empty(), "haulout-sim on-demand --from {seed} --seeds 1: {:?}", ran.violations);
            assert!(ran.cluster.total_stats().starts_on_demand > 0);
        });
    }
}

/// Goal: a first call does not wait for an exchange. Method: calls with large arguments race in a large cluster, just after a node has
/// joined, so the winning version is sent to the previous owner.
#[test]
fn a_large_version_that_wins_reaches_the_owner() {
    let holds = |rules| on_demand::run(9_100_763, rules, TraceText::Off).violations.is_empty();
    // The caller's check would deliver it too, but only after 0.4 s.
    let unchecked = Rules::without(Rule::CallersCheckTheirVersion);
    assert!(holds(Rules::default()) && holds(unchecked) && !holds(unchecked.and(Rule::LargeWinnersAreSent)));
}

/// Goal: a call does not wait for a version that is over. Method: a seed in which a member of a large cluster gets a version after the
/// child's idle end.
#[test]
fn a_caller_learns_of_an_idle_end_that_it_has_missed() {
    let holds = |rules| on_demand::run(9_104_552, rules, TraceText::Off).violations.is_empty();
    assert!(holds(Rules::default()) && !holds(Rules::without(Rule::CallersCheckTheirVersion)));
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    let digest = || on_demand::run(3, Rules::default(), TraceText::Off).cluster.digest();
    assert_eq!(digest(), digest());
}
