//! Runs a directory of scenario files.

use std::fs;
use std::path::{Path, PathBuf};

use haulout_sim::{Scenario, Verdict, crew};

/// Runs every scenario in this directory of the package, and names each one that fails with its verdict.
pub(crate) fn assert_all_pass(dir: &str) {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(dir);
    let entries = fs::read_dir(&dir).expect("the directory is there");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("it can be listed").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    assert!(files.len() >= 6, "{} has only {files:?}", dir.display());
    let mut failures: Vec<String> = Vec::new();
    crew::each(
        crew::cores(),
        0..files.len() as u64,
        |place| failure(&files[place as usize]),
        |_, result| {
            failures.extend(result.err());
            true
        },
    );
    assert!(failures.is_empty(), "{} of {} fail:\n{}", failures.len(), files.len(), failures.join("\n"));
}

fn failure(file: &Path) -> Result<(), String> {
    let name = file.display();
    let scenario = Scenario::read(file).map_err(|error| error.to_string())?;
    if scenario.about.trim().is_empty() {
        return Err(format!("{name} has no description"));
    }
    let ran = scenario.run();
    match &ran.verdict {
        Verdict::Passed => Ok(()),
        Verdict::Failed(violation) => Err(format!(
            "{} {}\nreproduce: cargo run --release -p haulout-sim -- run --scenario {name}",
            ran.headline(),
            violation.detail
        )),
        Verdict::Inconclusive(why) => Err(format!("{name}: {why}")),
    }
}
