//! Every scenario in `scenarios/` meets its expectations.

#[test]
fn every_scenario_passes() {
    crate::scenario_files::assert_all_pass("scenarios");
}
