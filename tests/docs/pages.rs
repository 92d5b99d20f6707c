//! Everything that the documentation names exists: files and their items, rules, tests, and link targets.
//!
//! The pages in [`CHECKED`] name code as a file followed by its items: `` `src/proto/placement.rs` `owner_among`, `beats` ``. An item is a
//! function, type, constant, field, variant or test. A rule that the simulator can disable is `` `Rule::Ask` ``.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use crate::rules;

/// The pages whose names of files and items are checked.
const CHECKED: [&str; 5] = [
    "ARCHITECTURE.md",
    "docs/internals/protocol.md",
    "docs/internals/store.md",
    "docs/internals/changing.md",
    "docs/internals/formats.md",
];
/// The prefixes by which a path in a page is recognised.
const FOLDERS: [&str; 8] = [".ci/", "benches/", "docs/", "examples/", "fuzz/", "sim/", "src/", "tests/"];

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Whether this is the repository. The published package lacks some of the files that its pages name.
pub(crate) fn is_repository() -> bool {
    root().join("sim").is_dir()
}

/// Every file below a folder with this ending, relative to the repository.
fn files(folder: &Path, ending: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder is readable").flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let is_skipped = name == "target" || name == "corpus" || name.as_encoded_bytes().starts_with(b".");
        if path.is_dir() && !is_skipped {
            files(&path, ending, found);
        } else if path.extension().is_some_and(|extension| extension == ending) {
            found.push(path.strip_prefix(root()).expect("it is below the repository").to_owned());
        }
    }
}

pub(crate) fn all_files(ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    files(root(), ending, &mut found);
    found.sort();
    found
}

/// Returns the paragraphs, headings and table rows of a page, each with its first line number. Code blocks are skipped.
pub(crate) fn prose(page: &str) -> Vec<(usize, String)> {
    let mut prose = Vec::<(usize, String)>::new();
    let mut is_fenced = false;
    let mut goes_on = false;
    for (number, line) in (1..).zip(page.lines().map(str::trim)) {
        let is_fence = line.starts_with("```");
        is_fenced ^= is_fence;
        let is_text = !is_fenced && !is_fence && !line.is_empty();
        let stands_alone = line.starts_with(['|', '#']) || definition(line).is_some();
        match prose.last_mut() {
            Some((_, before)) if is_text && goes_on && !stands_alone => {
                before.push(' ');
                before.push_str(line);
            }
            _ if is_text => prose.push((number, line.to_owned())),
            _ => {}
        }
        goes_on = is_text && !stands_alone;
    }
    prose
}

/// Returns the code spans of a line, each with the text since the previous one.
pub(crate) fn spans(line: &str) -> Vec<(&str, &str)> {
    let parts: Vec<&str> = line.split('`').collect();
    parts.as_chunks().0.iter().map(|&[text, span]| (text, span)).collect()
}

/// Returns the files that a line names, each with the items that follow it.
pub(crate) fn named(line: &str) -> Vec<(&str, Vec<&str>)> {
    let mut named: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut is_open = false;
    for (between, span) in spans(line) {
        if FOLDERS.iter().any(|folder| span.starts_with(folder)) && !span.contains([' ', '*']) {
            named.push((span, Vec::new()));
            is_open = true;
        } else if is_open && matches!(between, " " | ", ") {
            named.last_mut().expect("a file was named").1.push(span);
        } else {
            is_open = false;
        }
    }
    named
}

/// Whether code defines an item: a function, a type, a field, a variant.
fn defines(code: &str, item: &str) -> bool {
    let name = item.rsplit("::").next().unwrap_or(item);
    let ends = |rest: &str| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
    let is_declared = ["fn", "struct", "enum", "trait", "type", "const", "static", "mod", "macro_rules!"]
        .iter()
        .any(|what| code.match_indices(&format!("{what} {name}")).any(|(at, found)| ends(&code[at + found.len()..])));
    let is_member = |line: &str| {
        let line = line.trim_start();
        let line = line.strip_prefix("pub").map_or(line, |rest| rest.split_once(' ').map_or(rest, |(_, rest)| rest));
        let Some(rest) = line.strip_prefix(name) else { return false };
        let is_variant =
            name.starts_with(char::is_uppercase) && [",", "(", " {", " ="].iter().any(|s| rest.starts_with(s));
        is_variant || rest.starts_with(": ")
    };
    is_declared || code.lines().any(is_member)
}

/// Returns the text of every Rust file, by its path.
pub(crate) fn sources() -> BTreeMap<PathBuf, String> {
    let with_text = |path: PathBuf| fs::read_to_string(root().join(&path)).ok().map(|code| (path, code));
    all_files("rs").into_iter().filter_map(with_text).collect()
}

fn defining<'a>(item: &str, sources: &'a BTreeMap<PathBuf, String>) -> Vec<&'a Path> {
    sources.iter().filter(|(_, code)| defines(code, item)).map(|(path, _)| path.as_path()).collect()
}

/// Describes what is wrong with one file and its items, and how to fix it.
pub(crate) fn faults(path: &str, items: &[&str], sources: &BTreeMap<PathBuf, String>) -> Vec<String> {
    if !root().join(path).exists() {
        let name = Path::new(path).file_name();
        let moved: Vec<_> = sources.keys().filter(|other| other.file_name() == name).collect();
        return vec![format!("there is no `{path}`. Write where it is now; files of this name: {moved:?}")];
    }
    let code = sources.get(Path::new(path)).map_or("", String::as_str);
    let missing = items.iter().filter(|item| !defines(code, item));
    let fault = |item: &&str| {
        let others = defining(item, sources);
        format!("`{path}` does not define `{item}`. Write its present name or file; it is defined in: {others:?}")
    };
    missing.map(fault).collect()
}

#[track_caller]
pub(crate) fn assert_none(faults: &[String]) {
    let mut text = String::new();
    for fault in faults.iter() {
        writeln!(text, "{fault}").expect("writing to a string cannot fail");
    }
    assert!(faults.is_empty(), "{} to fix:\n{text}", faults.len());
}

/// Goal: the pages say correctly where things are. Method: every file and item that they name is looked up.
#[test]
fn what_pages_name_is_defined_there() {
    if !is_repository() {
        return;
    }
    let sources = sources();
    let mut wrong = Vec::new();
    let mut count = 0;
    for page in CHECKED {
        for (number, line) in prose(&read(page)) {
            for (path, items) in named(&line) {
                count += 1 + items.len();
                let faults = faults(path, &items, &sources);
                wrong.extend(faults.into_iter().map(|fault| format!("{page}:{number}: {fault}")));
            }
        }
    }
    assert_none(&wrong);
    assert!(count > 100, "only {count} names were recognised: has the notation changed?");
}

/// Goal: the pages name only rules that exist. Method: each `Rule::Name` is looked up in the enum.
#[test]
fn every_rule_that_a_page_names_exists() {
    let names = rules::rule_names();
    let mut wrong = Vec::new();
    for page in CHECKED {
        for (number, line) in prose(&read(page)) {
            for (_, span) in spans(&line) {
                let Some(name) = span.strip_prefix("Rule::") else { continue };
                if !names.contains(name) {
                    let source = rules::SOURCE;
                    wrong.push(format!("{page}:{number}: `{span}` is not in {source}. Write its present name"));
                }
            }
        }
    }
    assert_none(&wrong);
}

/// Returns the anchors of a page, as code hosts derive them from its headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose(page).into_iter().filter(|(_, line)| line.starts_with('#')) {
        let mut title = line.trim_start_matches('#').trim().to_lowercase();
        while let Some((before, rest)) = title.split_once("](") {
            title = format!("{before}{}", rest.split_once(')').map_or("", |(_, after)| after));
        }
        let is_kept = |letter: &char| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_');
        let anchor: String =
            title.chars().filter(is_kept).map(|letter| if letter == ' ' { '-' } else { letter }).collect();
        let again = (1..).map(|number| format!("{anchor}-{number}"));
        let free = std::iter::once(anchor.clone()).chain(again).find(|one| !anchors.contains(one));
        anchors.extend(free);
    }
    anchors
}

/// Returns the label and the target of a line such as `[label]: target`.
fn definition(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix('[')?.split_once("]: ").filter(|(label, _)| !label.contains(']'))
}

pub(crate) fn without_code(line: &str) -> String {
    line.split('`').step_by(2).collect::<Vec<_>>().join("`")
}

/// Returns the link targets of a line, except those in code spans.
pub(crate) fn links(line: &str) -> Vec<String> {
    let text = without_code(line);
    let inline = text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target.to_owned());
    let defined = definition(&text).map(|(_, target)| target.to_owned());
    inline.chain(defined).collect()
}

/// Goal: no page has a broken link. Method: each target in the repository is looked up, including its heading.
#[test]
fn no_link_is_broken() {
    if !is_repository() {
        return;
    }
    let mut wrong = Vec::new();
    let mut count = 0;
    for page in all_files("md") {
        let text = fs::read_to_string(root().join(&page)).expect("a page is readable");
        for (number, link) in
            prose(&text).into_iter().flat_map(|(number, line)| links(&line).into_iter().map(move |link| (number, link)))
        {
            // Other sites, and items in the crate's own documentation, which rustdoc checks.
            if link.contains("://") || link.contains("::") || link.starts_with("mailto:") {
                continue;
            }
            count += 1;
            let (path, anchor) =
                link.split_once('#').map_or((link.as_str(), None), |(path, anchor)| (path, Some(anchor)));
            let target = match path {
                "" => root().join(&page),
                path => root().join(&page).parent().expect("a file is in a folder").join(path),
            };
            let place = format!("{}:{number}: the link to {link}", page.display());
            if !target.exists() {
                wrong.push(format!("{place} leads to no file. Write where it is now"));
            } else if let Some(anchor) = anchor.filter(|_| target.extension().is_some_and(|ending| ending == "md")) {
                let anchors = anchors(&fs::read_to_string(&target).expect("a page is readable"));
                if !anchors.contains(anchor) {
                    wrong.push(format!("{place} leads to no heading. There are: {anchors:?}"));
                }
            }
        }
    }
    assert_none(&wrong);
    assert!(count > 10, "only {count} links were recognised");
}

/// Describes the links of a page that would fail in rustdoc or in the repository. `comment` is the doc comment before the page.
///
/// rustdoc can't follow a link to a file. Such a link is written `[text][label]`. The page defines the label as the file, and the comment
/// defines it as an item. In rustdoc the comment's definition wins, because it comes first.
fn unportable_links(page: &str, comment: &[&str]) -> Vec<String> {
    let is_file = |link: &String| !link.starts_with('#') && !link.contains("://") && !link.contains("::");
    let has = |lines: &[&str], label: &str| lines.iter().filter_map(|line| definition(line)).any(|it| it.0 == label);
    let lines: Vec<&str> = page.lines().collect();
    let mut wrong = Vec::new();
    for (number, line) in prose(page) {
        for link in links(&line).into_iter().filter(is_file) {
            match definition(&line) {
                Some((label, _)) if has(comment, label) => {}
                Some((label, _)) => wrong.push(format!("{number}: define [{label}] before the `include_str!` too")),
                None => wrong.push(format!("{number}: write the link to {link} as [text][label]")),
            }
        }
        let text = without_code(&line);
        let labels = text.split("][").skip(1).filter_map(|rest| rest.split_once(']'));
        let undefined = labels.filter(|(label, _)| !has(&lines, label));
        wrong.extend(undefined.map(|(label, _)| format!("{number}: the page does not define [{label}]")));
    }
    wrong
}

/// Goal: the links of a page that rustdoc shows work there and in the repository. Method: each link to a file needs a second target in the
/// doc comment that includes the page. rustdoc checks that target, and [`no_link_is_broken`] the file.
#[test]
fn links_of_included_pages_work_in_rustdoc_too() {
    let mut wrong = Vec::new();
    let mut count = 0;
    for source in all_files("rs").into_iter().filter(|path| !path.starts_with("tests")) {
        let code = fs::read_to_string(root().join(&source)).expect("it is readable");
        let lines: Vec<&str> = code.lines().map(str::trim).collect();
        for (at, line) in lines.iter().enumerate() {
            // `src/manual.rs` includes its pages in another way, and has a script for their links.
            let Some((_, rest)) = line.split_once("doc = include_str!(\"") else { continue };
            let above = lines[..at].iter().rev().take_while(|line| line.starts_with(['#', '/']));
            // Such a page is included only to test its examples.
            if above.clone().any(|line| line.starts_with("#[cfg(") && line.contains("doctest")) {
                continue;
            }
            count += 1;
            let comment: Vec<&str> = above.filter_map(|line| line.strip_prefix("//")?.get(2..)).collect();
            let page = source.with_file_name(rest.split('"').next().unwrap_or(rest));
            let text = fs::read_to_string(root().join(&page)).expect("a page is readable");
            wrong.extend(unportable_links(&text, &comment).iter().map(|fault| format!("{}:{fault}", page.display())));
        }
    }
    assert_none(&wrong);
    assert!(count >= 4, "only {count} included pages were recognised");
}

/// Goal: each way to break a link of an included page is found. Method: one correct page, and one page for each mistake.
#[test]
fn unportable_links_are_recognised() {
    let page = "See [a][x], [b](#c) and [d](https://e).\n\n[x]: x.md\n[y]: y.md";
    assert_eq!(unportable_links(page, &["[x]: X", "[y]: Y"]), [""; 0]);
    assert_eq!(unportable_links(page, &["[x]: X"]), ["4: define [y] before the `include_str!` too"]);
    assert_eq!(unportable_links("[a](x.md)", &[]), ["1: write the link to x.md as [text][label]"]);
    assert_eq!(unportable_links("[a][x]", &["[x]: X"]), ["1: the page does not define [x]"]);
}

/// Goal: the notation is read as this file says. Method: one line of each kind.
#[test]
fn names_and_links_are_recognised() {
    let line = "| who | `src/a.rs` `one`, `Two::Three`; `src/b.rs`, or `four` | [a](x.md#y) `[b](z)` |";
    assert_eq!(named(line), [("src/a.rs", vec!["one", "Two::Three"]), ("src/b.rs", vec![])]);
    assert_eq!(links(line), ["x.md#y"]);
    let code = "pub(crate) fn one() {\n    pub two: u8,\n    Three(u8),\n    call(x);\n    const FOUR_MAX: u8";
    assert!(["one", "two", "Of::Three"].iter().all(|item| defines(code, item)));
    assert!(["on", "call", "FOUR", "u8"].iter().all(|item| !defines(code, item)));
    assert!(anchors("# A b: `c`, [d](e)\n## A b c d").contains("a-b-c-d-1"));
}

#[test]
fn the_readme_is_short() {
    assert!(read("README.md").lines().count() < 200);
}

#[test]
fn the_first_program_has_at_most_30_lines() {
    let readme = read("README.md");
    let (_, rest) = readme.split_once("```rust,no_run\n").expect("a program");
    assert!(rest.lines().take_while(|line| *line != "```").count() <= 30);
}

#[test]
fn every_page_is_in_the_index_and_in_rustdoc() {
    let index = read("docs/README.md");
    let modules = read("src/manual.rs");
    for page in
        all_files("md").iter().filter(|page| page.parent() == Some("docs".as_ref()) && !page.ends_with("README.md"))
    {
        let name = page.file_stem().and_then(|name| name.to_str()).expect("a name");
        assert!(index.contains(&format!("({name}.md)")), "docs/README.md lacks {name}");
        assert!(modules.contains(&format!(" {} \"{name}\"", name.replace('-', "_"))), "src/manual.rs lacks {name}");
    }
}
