//! What 0.1.3 added to the simulator.

use std::time::Duration;

use haulout::ChildSpec;
use haulout_sim::invariants::ALL;
use haulout_sim::scenario::Draw;
use haulout_sim::scenario::faults::OF_STORE;
use haulout_sim::{Cluster, Passage, SAVES_MUCH, Scenario, ScenarioError, Settings, StorePath, run_with_cases};

use crate::file;

#[test]
fn every_new_event_is_accepted() -> Result<(), ScenarioError> {
    let read = Scenario::read(file("0.1.3/every-key.toml"))?;
    assert_eq!(read.to_string().parse::<Scenario>()?, read);
    assert_eq!(read.events.len(), 16);
    Ok(())
}

#[test]
fn every_new_invariant_and_fault_is_listed_under_its_name() {
    for wanted in include_str!("../files/0.1.3/invariants.txt").split_whitespace() {
        assert!(ALL.iter().any(|invariant| invariant.name == wanted), "{wanted}");
    }
    for wanted in ["store-slow", "store-half", "store-lazy", "store-outcast"] {
        assert!(OF_STORE.iter().any(|fault| fault.name == wanted), "{wanted}");
    }
}

#[test]
fn a_scenario_with_messages_passes_and_counts_its_cases() {
    let (ran, counts) = run_with_cases(&Scenario::read(file("0.1.3/messages.toml")).unwrap(), Settings::default());
    ran.assert_passed();
    assert!(counts.of("messages-count-once").judged > 0);
}

#[test]
fn a_seed_generates_a_scenario_of_each_new_profile() {
    let draw = Draw::seeded(7);
    for scenario in [draw.messages_scenario(), draw.on_demand_scenario(), draw.plans_scenario()] {
        assert!(!scenario.events.is_empty());
    }
    let _: [Vec<(String, String)>; 3] = [draw.messages_options(), draw.on_demand_options(), draw.plans_options()];
}

const _: &str = SAVES_MUCH;
const _: fn(Passage) -> StorePath = StorePath::for_states;
const _: fn(&mut Cluster) = Cluster::make_kinds_types;
const _: fn(&mut Cluster, usize, ChildSpec, Duration) -> Option<usize> = Cluster::ask_on_demand_from;
