//! What 0.1.6 added to the simulator.

use haulout_sim::invariants::ALL;
use haulout_sim::scenario::Draw;
use haulout_sim::{Scenario, ScenarioError, Settings, run_with_cases};

use crate::file;

#[test]
fn every_new_invariant_is_listed_under_its_name() {
    for wanted in include_str!("../files/0.1.6/invariants.txt").split_whitespace() {
        assert!(ALL.iter().any(|invariant| invariant.name == wanted), "{wanted}");
    }
}

#[test]
fn scenarios_with_a_faulty_child_and_with_a_faulty_host_pass_and_count_their_cases() -> Result<(), ScenarioError> {
    for (name, invariant) in
        [("0.1.6/ends-process.toml", "killers-are-contained"), ("0.1.6/connects-late.toml", "failing-runs-move-on")]
    {
        let (ran, counts) = run_with_cases(&Scenario::read(file(name))?, Settings::default());
        ran.assert_passed();
        assert!(counts.of(invariant).judged > 0, "{invariant}");
    }
    Ok(())
}

#[test]
fn a_seed_generates_a_scenario_of_the_new_profile() {
    let draw = Draw::seeded(7);
    assert!(!draw.faulty_scenario().events.is_empty());
    let options: Vec<(String, String)> = draw.faulty_options();
    assert!(!options.is_empty());
}
