//! The new commands and options of the programs.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::programs::{assert_accepted, program};

#[test]
fn every_new_option_is_accepted() {
    assert_accepted(include_str!("../../files/0.1.1/commands.txt"));
}

#[test]
fn the_simulator_accepts_every_fault_name() {
    let faults = include_str!("../../files/0.1.1/faults.txt").split_whitespace();
    let options: String = faults.map(|name| format!(" --fault {name}=0")).collect();
    assert_accepted(&format!("haulout-sim run{options}"));
}

/// Without this, the tests above would pass even if `--help` made the simulator ignore the rest of its command line.
#[test]
fn the_simulator_exits_with_64_for_a_wrong_command_line() {
    for wrong in [["--fault", "unknown=0"], ["--unknown", "0"]] {
        let output = program("haulout-sim").arg("run").args(wrong).arg("--help").output().unwrap();
        assert_eq!(output.status.code(), Some(64), "{wrong:?}");
    }
}

#[test]
fn the_simulator_runs_a_scenario_file_and_reports_json() {
    let scenario = concat!(env!("CARGO_MANIFEST_DIR"), "/../simulator/files/0.1.1/calls.toml");
    let output = program("haulout-sim").args(["run", "--json", "--scenario", scenario]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let summary: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&summary["seed"], &summary["exit_code"]), (&7.into(), &0.into()));
    assert!(summary["verdict"].as_str().is_some_and(|verdict| verdict.starts_with("PASSED")));
    let keys = "bytes children converged_in_seconds counters digest duplicate_seconds events messages orphan_seconds \
                reproduce runs simulated_seconds violations wall_seconds";
    for key in keys.split(' ') {
        assert!(summary.get(key).is_some(), "{key}");
    }
}

#[test]
fn the_doctor_reads_its_configuration_from_the_environment() {
    let mut serve = program("haulout-doctor");
    serve.args(["serve", "--env"]).env_clear().env("HAULOUT_BIND", "127.0.0.1:0");
    let mut server = serve.stdout(Stdio::piped()).spawn().unwrap();
    // Stays open, because the server goes on printing.
    let mut printed = BufReader::new(server.stdout.take().unwrap());
    let mut line = String::new();
    printed.read_line(&mut line).unwrap();
    let addr = line.split(' ').find(|word| word.starts_with("127.0.0.1:")).unwrap_or_default();
    let checked = program("haulout-doctor").args(["check", "--env"]).env_clear().env("HAULOUT_SEEDS", addr).output();
    server.kill().and_then(|()| server.wait()).unwrap();
    let checked = checked.unwrap();
    let text = String::from_utf8_lossy(&checked.stdout);
    assert!(checked.status.success(), "{line}{text}");
    assert!(text.lines().any(|line| line.starts_with("ok      handshake")), "{text}");
}
