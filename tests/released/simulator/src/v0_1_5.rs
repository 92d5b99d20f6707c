//! What 0.1.5 added to the simulator.

use haulout_sim::invariants::ALL;
use haulout_sim::{Scenario, ScenarioError, Settings, run_with_cases};

use crate::file;

#[test]
fn every_new_key_is_accepted() -> Result<(), ScenarioError> {
    let read = Scenario::read(file("0.1.5/every-key.toml"))?;
    assert_eq!(read.to_string().parse::<Scenario>()?, read);
    assert_eq!(read.events.len(), 2);
    Ok(())
}

#[test]
fn every_new_invariant_is_listed_under_its_name() {
    for wanted in include_str!("../files/0.1.5/invariants.txt").split_whitespace() {
        assert!(ALL.iter().any(|invariant| invariant.name == wanted), "{wanted}");
    }
}

#[test]
fn scenarios_with_dormant_actors_and_with_a_failover_pass_and_count_their_cases() -> Result<(), ScenarioError> {
    for (name, invariant) in
        [("0.1.5/dormant.toml", "idle-actors-stay-dormant"), ("0.1.5/failover.toml", "losses-are-reported")]
    {
        let (ran, counts) = run_with_cases(&Scenario::read(file(name))?, Settings::default());
        ran.assert_passed();
        assert!(counts.of(invariant).judged > 0, "{invariant}");
    }
    Ok(())
}
