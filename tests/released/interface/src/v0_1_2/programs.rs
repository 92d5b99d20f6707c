//! The new commands and options of the simulator.

use crate::programs::assert_accepted;

#[test]
fn every_new_option_is_accepted() {
    assert_accepted(include_str!("../../files/0.1.2/commands.txt"));
}

#[test]
fn the_simulator_accepts_every_new_fault_name() {
    let faults = include_str!("../../files/0.1.2/faults.txt").split_whitespace();
    let options: String = faults.map(|name| format!(" --fault {name}=0")).collect();
    assert_accepted(&format!("haulout-sim run --profile store{options}"));
}
