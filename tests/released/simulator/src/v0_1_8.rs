//! What 0.1.8 added to the simulator.

use std::time::Duration;

use haulout_sim::{Cluster, NodeIdx, Scenario, ScenarioError, Settings, run_with_cases};

use crate::file;

const _: fn(&mut Cluster, f64, Option<NodeIdx>, Option<Duration>) = Cluster::scale_loads;
const _: fn(&mut Cluster, NodeIdx) = Cluster::join_own_scopes;

#[test]
fn a_scenario_with_each_new_event_and_label_passes() -> Result<(), ScenarioError> {
    for name in ["scaled-loads", "older-node", "skips"] {
        let scenario = Scenario::read(file(&format!("0.1.8/{name}.toml")))?;
        let (ran, _) = run_with_cases(&scenario, Settings::default());
        ran.assert_passed();
    }
    Ok(())
}

#[test]
fn a_scenario_with_an_unknown_release_is_refused() {
    let text = include_str!("../files/0.1.8/older-node.toml");
    assert!(text.replace("0.1.7", "seven").parse::<Scenario>().is_err());
}
