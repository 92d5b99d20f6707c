//! Random runs with on-demand children and streams.

use haulout::proto::Rules;
use haulout_sim::trace::TraceText;
use haulout_sim::{for_each_seed, on_demand};

#[test]
fn random_runs_hold_their_invariants() {
    for_each_seed(1..=12, |seed| {
        let ran = on_demand::run(seed, Rules::default(), TraceText::Off);
        assert!(ran.violations.is_empty(), "haulout-sim on-demand --from {seed} --seeds 1: {:?}", ran.violations);
        assert!(!ran.cluster.asks().is_empty());
    });
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    let digest = || on_demand::run(3, Rules::default(), TraceText::Off).cluster.digest();
    assert_eq!(digest(), digest());
}
