//! The doc comment of each variant of `Rule` is the entry of that rule. Each entry is complete, and what it names exists.
//!
//! `.ci/run full` runs the tests and the scenario of each entry.

use std::collections::BTreeSet;

use crate::golden::compare_or_update;
use crate::pages::{assert_none, faults, is_repository, links, named, prose, read, sources, spans};

/// The module that declares and documents the rules, in a file for each subject.
pub(crate) const SOURCE: &str = "src/proto/simulation/rules";
/// The file that embeds the scenarios of the rules in the simulator.
const SCENARIOS: &str = "sim/src/command/mutants/scenarios.rs";
/// What a rule can protect, as the item `Protects` names it.
const CLASSES: [&str; 3] = ["safety", "progress", "speed"];

/// One variant of `Rule`.
struct Entry {
    name: String,
    /// The doc comment, as Markdown.
    doc: String,
}

impl Entry {
    /// Returns the label and the text of each item in the list.
    fn items(&self) -> impl Iterator<Item = (&str, &str)> {
        self.doc.trim_end().split("\n- ").skip(1).map(|item| item.split_once(": ").unwrap_or((item, "")))
    }

    fn item(&self, label: &str) -> Option<&str> {
        self.items().find(|(found, _)| *found == label).map(|(_, text)| text)
    }
}

/// Returns what a file passes to a macro at its top level.
fn macro_input(path: &str, name: &str) -> String {
    let code = read(path);
    let (_, rest) = code.split_once(&format!("\n{name}! {{")).unwrap_or_else(|| panic!("{path} lacks `{name}!`"));
    let (input, _) = rest.split_once("\n}").expect("the macro has an end");
    input.to_owned()
}

/// Returns the files in [`SOURCE`] without their extension, in the order of the enum.
fn files() -> Vec<String> {
    let list = macro_input(&format!("{SOURCE}.rs"), "collect");
    list.split_terminator(',').map(|file| file.trim().to_owned()).collect()
}

/// Reads the entries from the source text, because the compiled enum lacks the line breaks of its doc comments.
fn entries_in(file: &str) -> Vec<Entry> {
    let body = macro_input(&format!("{SOURCE}/{file}.rs"), "subject");
    let mut entries = Vec::new();
    let mut doc = String::new();
    for line in body.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            doc.push_str(text.trim_prefix(' '));
            doc.push('\n');
        } else if !line.is_empty() && !line.starts_with("//") {
            // A former name may follow after ` = `.
            let (name, _) = line.split_once([' ', ',']).expect("a variant ends with a comma");
            entries.push(Entry { name: name.to_owned(), doc });
            doc = String::new();
        }
    }
    entries
}

fn entries() -> Vec<Entry> {
    files().iter().flat_map(|file| entries_in(file)).collect()
}

/// Returns the names of the variants of `Rule`.
pub(crate) fn rule_names() -> BTreeSet<String> {
    entries().into_iter().map(|entry| entry.name).collect()
}

/// Goal: a scenario is named only in the entry of its rule. Method: the list of those that the simulator embeds is generated.
#[test]
fn the_embedded_scenarios_are_up_to_date() {
    if !is_repository() {
        return;
    }
    let entries = entries();
    let paths: BTreeSet<&str> = entries.iter().filter_map(|entry| entry.item("Scenario")).collect();
    let code = read(SCENARIOS);
    let (head, _) = code.split_once("embed![").expect("the list is there");
    let mut expected = format!("{head}embed![\n");
    for path in paths {
        let file = path.trim_matches('`').trim_start_matches("sim/regressions/");
        expected.push_str(&format!("    \"{file}\",\n"));
    }
    expected.push_str("];\n");
    compare_or_update(SCENARIOS, &expected);
}

/// Goal: each entry says what breaks without its rule, what the rule protects, where its code is and what finds its absence. Method: the
/// labels are looked up. An entry may use only those in the table of the module comment.
#[test]
fn every_entry_is_complete() {
    let module = read(&format!("{SOURCE}.rs"));
    let mut wrong = Vec::new();
    for entry in entries() {
        let mut require = |holds: bool, what: &str| {
            if !holds {
                wrong.push(format!("{SOURCE}: `{}` needs {what}", entry.name));
            }
        };
        let has = |label| entry.item(label).is_some_and(|text| text.starts_with('`'));

        // `Rule::statement` ends at this label.
        let second_paragraph = entry.doc.split("\n\n").nth(1).unwrap_or_default();
        require(second_paragraph.starts_with("Without it: "), "a second paragraph that begins with `Without it: `");
        let is_classed = entry.item("Protects").is_some_and(|class| CLASSES.contains(&class));
        require(is_classed, "`- Protects: ` with safety, progress or speed");
        require(has("Code"), "`- Code: `");
        require(has("Test") || has("Scenario"), "`- Test: ` or `- Scenario: `");
        require(has("Scenario") || !has("Invariant"), "a scenario for its invariant");
        require(has("Profile"), "`- Profile: `");

        let is_quick = entry.item("Profile").is_some_and(|text| text.ends_with("`, within a few seeds"));
        let is_plain = entry.item("Profile").is_none_or(|text| text.ends_with('`'));
        require(is_quick || is_plain, "nothing but `, within a few seeds` after its profile");
        let is_excused = has("Covered by") || entry.item("Unnoticed in random runs").is_some();
        require(!is_quick || !is_excused, "no excuse if a few seeds find its absence");

        let mut labels = BTreeSet::new();
        for (label, _) in entry.items() {
            let is_known = module.contains(&format!("\n//! | {label} |"));
            require(is_known, &format!("a known label instead of `{label}`"));
            let is_first = labels.insert(label);
            require(is_first, &format!("only one `{label}`"));
        }
    }
    assert_none(&wrong);
}

/// Goal: the entries say correctly where their code, tests and scenarios are. Method: every file and item that they name is looked up.
#[test]
fn what_entries_name_is_defined_there() {
    if !is_repository() {
        return;
    }
    let entries = entries();
    let mut wrong = Vec::new();
    let mut count = 0;
    let sources = sources();
    for entry in &entries {
        for (_, paragraph) in prose(&entry.doc) {
            for (path, items) in named(&paragraph) {
                count += 1;
                for fault in faults(path, &items, &sources) {
                    wrong.push(format!("{SOURCE}: `{}`: {fault}", entry.name));
                }
            }
        }
    }
    assert_none(&wrong);
    assert!(count >= entries.len(), "only {count} files were recognised: has the notation changed?");
}

/// Goal: no entry refers to something that is gone. Method: each `Rule::Name` is looked up in the enum. Links to files are refused,
/// because rustdoc can't follow them.
#[test]
fn the_references_of_entries_are_valid() {
    let rules = rule_names();
    let mut wrong = Vec::new();
    for entry in entries() {
        for (_, paragraph) in prose(&entry.doc) {
            for (_, span) in spans(&paragraph) {
                if span.strip_prefix("Rule::").is_some_and(|name| !rules.contains(name)) {
                    wrong.push(format!("{SOURCE}: `{}`: there is no `{span}`. Write its present name", entry.name));
                }
            }
            for link in links(&paragraph) {
                if !link.contains("://") && !link.contains("::") {
                    wrong.push(format!("{SOURCE}: `{}`: name {link} in backticks instead of a link", entry.name));
                }
            }
        }
    }
    assert_none(&wrong);
}
