//! The catalogue of rules is generated from the doc comments of `Rule`, and each of its entries is complete.
//!
//! The checks in `pages.rs` cover the generated page too, so the files, items and sections that an entry names exist.

use std::collections::BTreeSet;

use crate::golden::compare_or_update;
use crate::pages::{assert_none, is_repository, named, prose, read};

/// Where the rules are declared and documented.
pub(crate) const SOURCE: &str = "src/proto/simulation/rules.rs";
/// The generated page.
pub(crate) const PAGE: &str = "docs/internals/catalogue.md";

const INTRODUCTION: &str = "\
# The catalogue of rules

This page lists every rule of [the protocol](protocol.md) that the simulator can disable. Each section links to the description of its
mechanism, and [the protocol in detail](rules.md#terms) defines the terms.

The page is generated from the doc comments in `src/proto/simulation/rules.rs` `Rule`. To [change a rule](changing.md#a-rule), edit its
comment and run `HAULOUT_UPDATE_GOLDEN=1 cargo test --workspace --test docs`.

| label | meaning |
|---|---|
| Without it | what breaks if the rule is disabled |
| Code | the files that enforce the rule, each followed by its items |
| Test | a test that runs the same script with and without the rule |
| Scenario, Invariant | a scenario of the simulator that needs the rule, and the invariant that is violated without it |
| Part of | the numbered definition that includes the rule |

`haulout-sim mutants` checks that random runs also detect the absence of a rule.
";

/// The rules of one subject.
struct Group {
    title: String,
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

/// Reads the groups from the source text, because the compiled enum has neither its groups nor the line breaks of its doc comments.
fn groups() -> Vec<Group> {
    let code = read(SOURCE);
    let (_, rest) = code.split_once("pub enum Rule {").expect("the enum is there");
    let (body, _) = rest.split_once("\n}").expect("the enum has an end");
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
            groups.push(Group { title: title.to_owned(), explained_in: Vec::new(), entries: Vec::new() });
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

fn entries() -> Vec<Entry> {
    groups().into_iter().flat_map(|group| group.entries).collect()
}

/// Returns the names of the variants of `Rule`.
pub(crate) fn rule_names() -> BTreeSet<String> {
    entries().into_iter().map(|entry| entry.name).collect()
}

fn render(groups: &[Group]) -> String {
    let mut page = INTRODUCTION.to_owned();
    for Group { title, explained_in, entries } in groups {
        assert!(!explained_in.is_empty(), "{SOURCE}: add a line `// Explained in: page.md#section` below `// {title}`");
        let links: Vec<String> = explained_in.iter().map(|target| format!("[{target}]({target})")).collect();
        page.push_str(&format!("\n## {title}\n\nExplained in {}.\n", links.join(" and\n")));
        for Entry { name, doc } in entries {
            page.push_str(&format!("\n### `Rule::{name}`\n\n{doc}"));
        }
    }
    page
}

/// Goal: each rule is written once. Method: the page is generated from the doc comments.
#[test]
fn the_catalogue_is_up_to_date() {
    compare_or_update(PAGE, &render(&groups()));
}

/// Goal: each entry says what breaks without its rule, and where its code is. Method: the labels are looked up. "Without it" must begin
/// the second paragraph, because `Rule::statement` ends there.
#[test]
fn every_rule_says_what_breaks_without_it() {
    let mut wrong = Vec::new();
    for Entry { name, doc } in entries() {
        let second_paragraph = doc.split("\n\n").nth(1).unwrap_or_default();
        if !second_paragraph.starts_with("Without it: ") {
            wrong.push(format!("{SOURCE}: the second paragraph of `{name}` must begin with \"Without it: \""));
        }
        if !doc.contains("\n- Code: `") {
            wrong.push(format!("{SOURCE}: `{name}` lacks the item \"- Code: \""));
        }
    }
    assert_none(&wrong);
}

/// Whether code names this rule, and not just one whose name begins with the same words.
fn mentions(code: &str, name: &str) -> bool {
    let rule = format!("Rule::{name}");
    code.split(&rule).skip(1).any(|after| !after.starts_with(char::is_alphanumeric))
}

/// Goal: the test in an entry shows that rule. Method: each file in the item "Test" must name the rule.
#[test]
fn the_test_of_a_rule_disables_it() {
    if !is_repository() {
        return;
    }
    let mut wrong = Vec::new();
    let mut count = 0;
    for Entry { name, doc } in entries() {
        let Some(item) = doc.split("\n- ").find(|item| item.starts_with("Test: ")) else { continue };
        for (_, line) in prose(item) {
            for (path, _) in named(&line) {
                count += 1;
                if !mentions(&read(path), &name) {
                    wrong.push(format!("{SOURCE}: `{name}` cites `{path}`, which does not disable it"));
                }
            }
        }
    }
    assert_none(&wrong);
    assert!(count > 100, "only {count} tests were recognised: has the notation changed?");
}
