//! The tables of the operator's guide and of SECURITY.md match the code. The guide misses nothing, and neither has stale entries.

use std::fmt::Write;
use std::path::Path;

use haulout::{Figure, FigureKind, ScopeStats, Stats};

use crate::golden::compare_or_update;

fn table(title: &str, figures: impl Iterator<Item = Figure>) -> String {
    let mut text = format!("# {title}\n\n| metric | kind | what it says |\n|---|---|---|\n");
    for Figure { metric, kind, help, .. } in figures {
        let kind = match kind {
            FigureKind::Counter => "counter",
            FigureKind::Gauge => "gauge",
        };
        let _ = writeln!(text, "| `{metric}` | {kind} | {help} |");
    }
    text
}

/// Goal: the guide lists every metric with its meaning. Method: the table is generated from the definitions of the metrics.
#[test]
fn every_metric_is_in_the_table() {
    let node = table("The metrics of a node", Stats::default().figures());
    let scope = table("The metrics of a scope", ScopeStats::default().figures());
    compare_or_update("src/operations/metrics.md", &format!("\n{node}\n{scope}"));
}

/// Every file below a folder.
fn sources(folder: &Path, files: &mut Vec<std::path::PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("it is readable").flatten() {
        match entry.path() {
            path if path.is_dir() => sources(&path, files),
            path if path.extension().is_some_and(|ext| ext == "rs") => files.push(path),
            _ => {}
        }
    }
}

/// Returns the last string of each call of a macro, which is the message of a log line.
fn messages(code: &str, name: &str) -> Vec<String> {
    let ends_call = |rest: &str| rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace()).starts_with(')');
    let message = |(at, _): (usize, &str)| {
        let call = &code[at + name.len()..];
        let (end, _) = call.match_indices('"').find(|(quote, _)| ends_call(&call[quote + 1..]))?;
        // A long message continues on the next line.
        let parts = call[..end].rsplit('"').next()?.split("\\\n").map(str::trim_start);
        Some(parts.collect())
    };
    code.match_indices(name).filter(|(at, _)| !code[..*at].ends_with("compile_")).filter_map(message).collect()
}

/// Goal: the guide says what to do about every warning. Method: every WARN or ERROR message in the code must be in the table, and vice
/// versa.
#[test]
fn every_warning_is_in_the_table_with_what_to_do() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    sources(&root, &mut files);
    let code: Vec<String> = files.iter().map(|file| std::fs::read_to_string(file).expect("it is readable")).collect();
    let table = std::fs::read_to_string(root.join("operations/log.md")).expect("it is readable");
    let row = |level: &str, message: &str| format!("| {level} | `{message}` | ");
    let mut rows = 0;
    for (level, name) in [("ERROR", "error!("), ("WARN", "warn!(")] {
        let mut all: Vec<String> = code.iter().flat_map(|code| messages(code, name)).collect();
        all.sort();
        all.dedup();
        for message in &all {
            assert!(table.contains(&row(level, message)), "log.md lacks: {}", row(level, message));
        }
        rows += all.len();
    }
    let is_row = |line: &&str| line.starts_with("| WARN | `") || line.starts_with("| ERROR | `");
    assert_eq!(table.lines().filter(is_row).count(), rows, "log.md has lines that are gone");
}

/// Goal: every test and metric that SECURITY.md names exists. Method: tests are looked up by their file or module and function, and metrics
/// by name.
#[test]
fn every_test_and_metric_that_the_security_page_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    if !root.join("sim").is_dir() {
        // The published package lacks the tests that simulate.
        return;
    }
    let mut files = Vec::new();
    for folder in ["src", "tests", "sim/tests"] {
        sources(&root.join(folder), &mut files);
    }
    let page = std::fs::read_to_string(root.join("SECURITY.md")).expect("it is readable");
    let rows = page.lines().filter(|line| line.starts_with('|')).filter_map(|line| line.rsplit_once(" | "));
    let figures: Vec<_> = Stats::default().figures().map(|figure| figure.name).collect();
    let mut tests = 0;
    for (row, shown_by) in rows {
        let counted_as = row.rsplit_once(" | ").map_or("", |(_, cell)| cell);
        for name in quoted(counted_as).filter(|name| name.contains('_')) {
            assert!(figures.contains(&name), "there is no metric {name}");
        }
        for (module, function) in quoted(shown_by).filter_map(|path| path.rsplit_once("::")) {
            let module = module.trim_end_matches("::tests");
            let is_named = |file: &&std::path::PathBuf| {
                file.with_extension("").components().any(|part| part.as_os_str() == module)
            };
            let holds =
                |file: &std::path::PathBuf| is_test(&std::fs::read_to_string(file).expect("it is readable"), function);
            assert!(files.iter().filter(is_named).any(holds), "there is no test {module}::{function}");
            tests += 1;
        }
    }
    assert!(tests > 20, "the tables were read: {tests}");
}

/// Returns the parts of a cell that are in backquotes.
fn quoted(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2)
}

/// Whether a function of this name stands right below an attribute that makes it a test.
fn is_test(code: &str, function: &str) -> bool {
    let lines: Vec<&str> = code.lines().map(str::trim).filter(|line| !line.starts_with("#[ignore")).collect();
    let is_attribute = |line: &str| line.starts_with("#[test]") || line.starts_with("#[tokio::test");
    lines.array_windows().any(|[last, next]| is_attribute(last) && next.contains(&format!("fn {function}(")))
}
