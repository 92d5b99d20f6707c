//! The index of rules is generated from the doc comments of `Rule`. Each of those entries is complete, and what it names exists.
//!
//! `.ci/run full` runs the tests and the scenario of each entry.

use std::collections::BTreeSet;

use crate::golden::compare_or_update;
use crate::pages::{assert_none, faults, is_repository, links, named, prose, read, sources, spans};

/// The module that declares and documents the rules, in a file for each subject.
pub(crate) const SOURCE: &str = "src/proto/simulation/rules";
/// The generated page.
pub(crate) const PAGE: &str = "docs/internals/catalogue.md";
/// The file that embeds the scenarios of the rules in the simulator.
const SCENARIOS: &str = "sim/src/command/mutants/scenarios.rs";

/// The column at which the lines of the page wrap.
const LINE_WIDTH: usize = 140;

const INTRODUCTION: &str = "\
# The catalogue of rules

This is an index of every rule of [the protocol](protocol.md) that the simulator can disable. Each subject links to the description of its
mechanism. Each rule links to the source file with [its entry](#how-to-read-an-entry), which states it and says what breaks without it.

A rule is classed by the worst that happens without it, even if that takes a fault or the loss of a second rule.
";

/// What a rule can protect. The index has a section for each.
struct Class {
    /// The text of the item `Protects`.
    name: &'static str,
    title: &'static str,
    meaning: &'static str,
}

const CLASSES: [Class; 3] = [
    Class {
        name: "safety",
        title: "Safety",
        meaning: "Without one of these rules, something happens that must not: a second run, a lost or repeated effect, a false \
                  report, an exceeded limit, a forbidden stop, or a live node that is declared down.",
    },
    Class {
        name: "progress",
        title: "Progress",
        meaning: "Without one of these rules, something fails to happen: a child stays down or misplaced, a call gets no reply, or \
                  nodes do not converge.",
    },
    Class {
        name: "speed",
        title: "Speed",
        meaning: "Without one of these rules, the result is the same, but takes more time, messages, moves or restarts. Such behaviour \
                  normally has a test and no rule. These have one because an invariant of the simulator checks them, or because they \
                  shorten a second run.",
    },
];

/// The end of the page. An entry may use only the labels in this table.
const LABELS: &str = "\
## How to read an entry

An entry is a doc comment with the statement of the rule, followed by these labelled parts:

| label | meaning |
|---|---|
| Without it | what breaks if the rule is disabled |
| Protects | safety, progress or speed |
| Stale after a pause | what the rule discards after a pause of the process |
| Code | the files that enforce the rule, each followed by its items |
| Test | a test whose script holds with the rule and fails without it. Where a second rule would hide that, the test disables it too |
| Scenario | a scenario of the simulator that passes with the rule and fails without it |
| Invariant | the invariant that the scenario then violates |
| Profile | the random runs in which `haulout-sim mutants` tries the rule. `--only-quick` tries those marked \"within a few seeds\" |
| Covered by | a rule that hides the absence of this one from random runs and the scenario, so they are run without both |
| Unnoticed in random runs | why no invariant is expected to fail there. It says nothing about the harm |
| Part of | the numbered definition that includes the rule |

Every rule has a test or a scenario, whatever it protects. `.ci/run full` runs each of them with and without its rule.

This page is generated from the entries. To [change a rule](changing.md#a-rule), edit its entry and run
`HAULOUT_UPDATE_GOLDEN=1 cargo test --workspace --test docs`.
";

/// The rules of one subject.
struct Group {
    title: String,
    /// The file in [`SOURCE`] that has the entries, without its extension.
    file: String,
    /// Links to the sections that describe the subject, relative to [`PAGE`].
    explained_in: Vec<String>,
    entries: Vec<Entry>,
}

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

/// Reads the groups from the source text, because the compiled enum has neither its groups nor the line breaks of its doc comments.
fn groups_in(file: &str) -> Vec<Group> {
    let body = macro_input(&format!("{SOURCE}/{file}.rs"), "subject");
    let mut groups: Vec<Group> = Vec::new();
    let mut doc = String::new();
    for line in body.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            doc.push_str(text.strip_prefix(' ').unwrap_or(text));
            doc.push('\n');
        } else if let Some(links) = line.strip_prefix("// Explained in: ") {
            let group = groups.last_mut().expect("a title precedes the links");
            group.explained_in = links.split(", ").map(str::to_owned).collect();
        } else if let Some(title) = line.strip_prefix("// ") {
            groups.push(Group {
                title: title.to_owned(),
                file: file.to_owned(),
                explained_in: Vec::new(),
                entries: Vec::new(),
            });
        } else if !line.is_empty() {
            // A former name may follow after ` = `.
            let (name, _) = line.split_once([' ', ',']).expect("a variant ends with a comma");
            let group = groups.last_mut().expect("a title precedes the first rule");
            group.entries.push(Entry { name: name.to_owned(), doc });
            doc = String::new();
        }
    }
    groups
}

fn groups() -> Vec<Group> {
    files().iter().flat_map(|file| groups_in(file)).collect()
}

fn entries() -> Vec<Entry> {
    groups().into_iter().flat_map(|group| group.entries).collect()
}

/// Returns the names of the variants of `Rule`.
pub(crate) fn rule_names() -> BTreeSet<String> {
    entries().into_iter().map(|entry| entry.name).collect()
}

/// Breaks a text into lines of at most [`LINE_WIDTH`] columns. Each line but the first begins with `indent`.
fn wrap(text: &str, indent: &str) -> String {
    let mut words = text.split(' ');
    let mut line = words.next().unwrap_or_default().to_owned();
    let mut wrapped = String::new();
    for word in words {
        if line.len() + 1 + word.len() > LINE_WIDTH {
            wrapped.push_str(&line);
            wrapped.push('\n');
            line = indent.to_owned();
        } else {
            line.push(' ');
        }
        line.push_str(word);
    }
    format!("{wrapped}{line}\n")
}

/// Returns the list item with the rules of a group that are in a class, or `None` if there are none.
fn render_group(group: &Group, class: &Class) -> Option<String> {
    let Group { title, file, explained_in, entries } = group;
    let Some((first, others)) = explained_in.split_first() else {
        panic!("{SOURCE}/{file}.rs: add a line `// Explained in: page.md#section` below `// {title}`");
    };
    let in_class = entries.iter().filter(|entry| entry.item("Protects") == Some(class.name));
    let rules: Vec<String> = in_class.map(|entry| format!("[{}][{file}]", entry.name)).collect();
    if rules.is_empty() {
        return None;
    }
    let mut subject = format!("**[{title}]({first})**");
    for target in others {
        subject.push_str(&format!(" ([more]({target}))"));
    }
    Some(wrap(&format!("- {subject}: {}", rules.join(", ")), "  "))
}

fn render(groups: &[Group]) -> String {
    let mut page = INTRODUCTION.to_owned();
    for class in &CLASSES {
        page.push_str(&format!("\n## {}\n\n{}\n", class.title, wrap(class.meaning, "")));
        page.extend(groups.iter().filter_map(|group| render_group(group, class)));
    }
    page.push_str(&format!("\n{LABELS}\n"));
    for file in files() {
        page.push_str(&format!("[{file}]: ../../{SOURCE}/{file}.rs\n"));
    }
    page
}

/// Goal: each rule is written once. Method: the index is generated from the doc comments.
#[test]
fn the_catalogue_is_up_to_date() {
    compare_or_update(PAGE, &render(&groups()));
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
/// labels are looked up.
#[test]
fn every_entry_is_complete() {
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
        let is_classed = CLASSES.iter().any(|class| entry.item("Protects") == Some(class.name));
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
            require(LABELS.contains(&format!("\n| {label} |")), &format!("a known label instead of `{label}`"));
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
