//! Random runs with on-demand children and streams.

use haulout::proto::Rules;
use haulout_sim::trace::TraceText;
use haulout_sim::{for_each_seed, on_demand};

#[test]
fn random_runs_hold_their_invariants() {
    let failed_before = [118, 125, 133, 198, 248, 9_000_532, 126_037_234];
    for seeds in [1..=40].into_iter().chain(failed_before.map(|seed| seed..=seed)) {
        for_each_seed(seeds, |seed| {
            let ran = on_demand::run(seed, Rules::default(), TraceText::Off);
            assert!(ran.violations.is_empty(), "haulout-sim on-demand --from {seed} --seeds 1: {:?}", ran.violations);
            assert!(ran.cluster.total_stats().starts_on_demand > 0);
        });
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    let digest = || on_demand::run(3, Rules::default(), TraceText::Off).cluster.digest();
    assert_eq!(digest(), digest());
}
