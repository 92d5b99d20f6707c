//! The program runs what was written for an earlier release of the simulator, and warns about the settings that it ignores.

use std::assert_matches;
use std::path::Path;
use std::process::Command;

/// Runs the program, which must succeed, and returns its warnings.
fn warnings_of(arguments: &[&str]) -> Vec<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_haulout-sim")).args(arguments).output().expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}{errors}", String::from_utf8_lossy(&output.stdout));
    errors.lines().filter(|line| line.starts_with("warning: ")).map(String::from).collect()
}

/// Goal: each warning is printed once, however often the file is read. Method: a batch of three seeds.
#[test]
fn a_file_with_older_nodes_passes_with_warnings() {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("older-nodes.toml");
    let text = r#"
        duration = "5s"
        events = [{ at = "1s", do = "deploy" }, { at = "4s", do = "start", id = "feed", on = "node-0" }]
        cluster.nodes = [{ name = "node-1", labels = { "@release" = "0.1.7" } }]
        cluster.without = ["lists-are-followed"]
        expect.count = 1"#;
    std::fs::write(&file, text).expect("the file can be written");

    let warnings = warnings_of(&["batch", "--seeds", "3", "--scenario", file.to_str().expect("a path in UTF-8")]);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    for setting in ["`deploy`", "`@release`", "ListsAreFollowed"] {
        assert!(warnings.iter().any(|warning| warning.contains(setting)), "{setting}: {warnings:?}");
    }
}

#[test]
fn the_fault_upgrade_is_ignored_with_a_warning() {
    let warnings =
        warnings_of(&["run", "--seed", "1", "--profile", "rest", "--duration", "5s", "--fault", "upgrade=1"]);
    assert_matches!(&warnings[..], [only] if only.contains("the fault `upgrade` is ignored"));
}
