//! Checks README.md and SCENARIOS.md: their scenarios run, their tables name every key, and their commands exist.

use std::collections::BTreeSet;
use std::path::PathBuf;

use haulout_sim::Scenario;

fn page(name: &str) -> String {
    let file = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(name);
    std::fs::read_to_string(file).expect("the page is there")
}

/// Returns the code blocks of this language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fence = format!("```{language}\n");
    page.split(&fence).skip(1).map(|rest| rest.split("```").next().unwrap_or_default()).collect()
}

/// Returns the text below this heading, up to the next heading of its level.
fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap_or_else(|| panic!("no section {heading}"));
    rest.split("\n## ").next().unwrap_or_default()
}

#[test]
fn every_scenario_in_the_manual_passes() {
    let manual = page("README.md") + &page("SCENARIOS.md");
    let scenarios = blocks(&manual, "toml");
    assert!(!scenarios.is_empty());
    for text in scenarios {
        let scenario: Scenario = text.parse().unwrap_or_else(|error| panic!("{error}\n{text}"));
        scenario.run().assert_passed();
    }
}

/// Returns the names that the parser's error lists as valid for this invalid file.
fn expected(text: &str) -> BTreeSet<String> {
    let error = toml::from_str::<Scenario>(text).expect_err(text).to_string();
    if error.contains("there are no fields") {
        return BTreeSet::new();
    }
    let (_, names) = error.split_once("expected").unwrap_or_else(|| panic!("{text}: {error}"));
    // Names are in backticks, so they are every second part. Later lines give the position in the file.
    names.lines().next().unwrap_or_default().split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Goal: every key is documented in the right section. Method: wherever a file has keys or fixed values, the test tries an unknown one, and
/// searches that table's section for the names that the parser expects.
#[test]
fn the_tables_name_every_key_and_every_value() {
    let page = page("SCENARIOS.md");
    let event = |keys: &str| format!("events = [{{ at = \"0s\", {keys} }}]");
    let start = |spec: &str| event(&format!("do = \"start\", id = \"a\", on = \"node-0\", spec = {{ {spec} }}"));
    let mut named = 0;
    for (heading, text) in [
        ("Top level", "zzz = 1".into()),
        ("`[cluster]`", "[cluster]\nzzz = 1".into()),
        ("`[cluster]`", "[cluster]\nresume = \"zzz\"".into()),
        ("`[[cluster.nodes]]`", "[[cluster.nodes]]\nname = \"a\"\nzzz = 1".into()),
        ("`[network]`", "[network]\nzzz = 1".into()),
        ("`[kinds.NAME]`", "[kinds.a]\nzzz = 1".into()),
        ("`[kinds.NAME]`", "[kinds.a]\nruns = [{ zzz = 1 }]".into()),
        ("`[kinds.NAME]`", "[kinds.a]\nruns = [{ start = \"zzz\" }]".into()),
        ("`[kinds.NAME]`", "[kinds.a]\nruns = [{ outcome = \"zzz\" }]".into()),
        ("`[end]`", "[end]\nzzz = 1".into()),
        ("`[expect]`", "[expect]\nzzz = 1".into()),
        ("`events`", start("zzz = 1")),
        ("`events`", start("restart = \"zzz\"")),
        ("`events`", event("do = \"cut\", links = [], class = \"zzz\"")),
        ("`events`", event("do = \"down\", node = \"node-0\", how = \"zzz\"")),
        ("`events`", event("do = \"stranger\", node = \"node-0\", wrong = \"zzz\"")),
        ("`events`", event("do = \"sift\", what = [\"zzz\"]")),
        ("`events`", event("do = \"sift\", what = [], how = \"zzz\"")),
    ] {
        let names = expected(&format!("duration = \"1s\"\n{text}"));
        let section = section(&page, heading);
        let missing: Vec<&String> = names.iter().filter(|name| !section.contains(&format!("`{name}`"))).collect();
        assert!(missing.is_empty(), "the section {heading} of SCENARIOS.md does not mention {missing:?}");
        named += names.len();
    }
    assert!(named > 80, "{named}");
}

/// Goal: the row of each event lists all its keys. Method: as above, with the row in place of the section.
#[test]
fn every_event_has_a_row_with_its_keys() {
    let page = page("SCENARIOS.md");
    let event = |keys: &str| format!("duration = \"1s\"\nevents = [{{ at = \"0s\", {keys} }}]");
    let acts = expected(&event("do = \"zzz\""));
    assert!(acts.len() >= 18, "{acts:?}");
    for act in &acts {
        let is_about = |line: &&str| {
            let first = line.strip_prefix("| ").and_then(|line| line.split(" |").next());
            first.is_some_and(|names| names.split(", ").any(|name| name == format!("`{act}`")))
        };
        // `restart` is also a key of a spec, whose table has fewer columns.
        let row = section(&page, "`events`").lines().filter(is_about).max_by_key(|row| row.matches('|').count());
        let row = row.unwrap_or_else(|| panic!("no row for {act}"));
        let keys = expected(&event(&format!("do = \"{act}\", zzz = 1")));
        let missing: Vec<&String> = keys.iter().filter(|key| !row.contains(&format!("`{key}`"))).collect();
        assert!(missing.is_empty(), "the row of {act} in SCENARIOS.md does not mention {missing:?}");
    }
}

/// Goal: every command in the manual is valid. Method: each is passed to the binary followed by `--help`, which validates the arguments
/// before it.
#[test]
fn every_command_in_the_manual_exists() {
    let Some(binary) = option_env!("CARGO_BIN_EXE_haulout-sim") else { return };
    let manual = page("README.md") + &page("SCENARIOS.md");
    let lines: Vec<&str> =
        blocks(&manual, "sh").into_iter().flat_map(str::lines).filter(|line| !line.is_empty()).collect();
    assert!(lines.len() > 10);
    for line in lines {
        let command = line.split(" #").next().unwrap_or_default().trim();
        let words = command.strip_prefix("haulout-sim ").unwrap_or_else(|| panic!("{line}")).split_whitespace();
        let output = std::process::Command::new(binary).args(words).arg("--help").output().expect("it runs");
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }
}
