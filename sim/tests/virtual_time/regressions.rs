//! Random runs that once failed, minimised, in `regressions/`.

#[path = "../usage/scenario_files.rs"]
mod scenario_files;

#[test]
fn every_regression_passes() {
    scenario_files::assert_all_pass("regressions");
}
