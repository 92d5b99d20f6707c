//! The commands, options and names that the programs accept.

use std::process::Output;

use haulout_sim::invariants;
use released_stored::{FILES, programs};
use serde_json::Value;

use crate::lines;

/// `--help` ends the parsing of a command line that is correct so far, so nothing is run.
async fn parse(program: &str, line: &str) -> Output {
    let mut arguments = Vec::from_iter(line.split(' '));
    arguments.push("--help");
    programs::run(program, &arguments, &[]).await
}

async fn assert_accepted(program: &str, line: &str) {
    let output = parse(program, line).await;
    assert!(output.status.success(), "{program} {line}\n{}", String::from_utf8_lossy(&output.stderr));
}

fn words(file: &str) -> Vec<String> {
    lines(file).iter().flat_map(|line| line.split(' ')).map(String::from).collect()
}

#[tokio::test]
async fn every_option_is_accepted() {
    for (program, file) in [
        ("haulout", "commands.txt"),
        ("haulout-sim", "simulator-commands.txt"),
        ("examples/service_monitor", "example-commands.txt"),
    ] {
        for line in lines(file) {
            assert_accepted(program, &line).await;
        }
    }
}

#[tokio::test]
async fn the_simulator_accepts_every_fault_name() {
    for (command, file) in [("run", "faults.txt"), ("run --profile store", "store-faults.txt")] {
        let options = Vec::from_iter(words(file).iter().map(|name| format!("--fault {name}=0"))).join(" ");
        assert_accepted("haulout-sim", &format!("{command} {options}")).await;
    }
}

/// Without this, the tests above would pass even if `--help` made a program ignore the rest of its command line.
#[tokio::test]
async fn a_wrong_command_line_has_its_exit_code() {
    assert_eq!(parse("haulout", "status --unknown").await.status.code(), Some(2));
    assert_eq!(parse("haulout-sim", "run --unknown 0").await.status.code(), Some(64));
    assert_eq!(parse("haulout-sim", "run --fault unknown=0").await.status.code(), Some(64));
}

#[test]
fn every_invariant_is_listed_under_its_name() {
    for name in words("invariants.txt") {
        assert!(invariants::ALL.iter().any(|invariant| invariant.name == name), "{name}");
    }
}

#[tokio::test]
async fn the_simulator_runs_a_scenario_file_and_reports_json() {
    let scenario = format!("{FILES}/0.1.1/scenarios/calls.toml");
    let output = programs::run("haulout-sim", &["run", "--json", "--scenario", &scenario], &[]).await;
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&summary["seed"], &summary["exit_code"]), (&7.into(), &0.into()));
    assert!(summary["verdict"].as_str().is_some_and(|verdict| verdict.starts_with("PASSED")));
    let keys = "bytes children converged_in_seconds counters digest duplicate_seconds events messages orphan_seconds \
                reproduce runs simulated_seconds violations wall_seconds";
    for key in keys.split(' ') {
        assert!(summary.get(key).is_some(), "{key}");
    }
}
