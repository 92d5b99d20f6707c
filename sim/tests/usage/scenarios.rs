//! Every scenario in `scenarios/` does what it expects.

#[test]
fn every_scenario_passes() {
    crate::scenario_files::assert_all_pass("scenarios");
}
