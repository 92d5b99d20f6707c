//! Comments cite numbered definitions, such as R1 or K9. Each number leads to exactly one definition.
//!
//! A definition is a list item in a comment in `src/`, which begins with its number in bold: `//! - **K9** `.

use std::collections::BTreeMap;
use std::path::Path;

use crate::pages::{assert_none, sources, without_code};

/// The letters with which the numbers of definitions begin.
const LETTERS: &str = "ADFHKLMOPQRSTVW";
/// The highest number of a definition. Words such as F32 and P99 are above it.
const NUMBER_MAX: u8 = 29;

/// Returns the text of the comment on a line of code, if the line has one.
fn comment(line: &str) -> Option<&str> {
    let text = match line.trim_start().strip_prefix("//") {
        Some(text) => text,
        None => line.split_once(" // ")?.1,
    };
    Some(text.trim_start_matches(['/', '!']).trim_start())
}

/// Whether a word is the number of a definition.
fn is_number(word: &str) -> bool {
    let Some(digits) = word.strip_prefix(|letter: char| LETTERS.contains(letter)) else { return false };
    !digits.starts_with('0') && digits.parse::<u8>().is_ok_and(|number| number <= NUMBER_MAX)
}

/// Returns the numbers in a comment. A word in backticks is a name from the code, such as `V4`, and does not count.
fn cited(comment: &str) -> Vec<String> {
    let text = without_code(comment);
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    words.filter(|word| is_number(word)).map(str::to_owned).collect()
}

/// Returns the number that a comment defines, if the comment begins a definition.
fn defined(comment: &str) -> Option<&str> {
    let (word, _) = comment.strip_prefix("- **")?.split_once("** ")?;
    is_number(word).then_some(word)
}

/// Goal: a reader who searches for a cited number finds one definition. Method: the comments in `src/` are searched for both.
#[test]
fn every_number_that_a_comment_cites_is_defined_once() {
    let sources = sources();
    let mut first_citations: BTreeMap<String, &Path> = BTreeMap::new();
    let mut definitions: BTreeMap<&str, Vec<&Path>> = BTreeMap::new();
    for (path, code) in &sources {
        if !path.starts_with("src") {
            continue;
        }
        for text in code.lines().filter_map(comment) {
            for number in cited(text) {
                first_citations.entry(number).or_insert(path.as_path());
            }
            if let Some(number) = defined(text) {
                definitions.entry(number).or_default().push(path.as_path());
            }
        }
    }

    let mut wrong = Vec::new();
    for (number, path) in &first_citations {
        match definitions.get(number.as_str()) {
            None => wrong.push(format!("{} cites {number}, but no comment begins `- **{number}** `", path.display())),
            Some(files) if files.len() > 1 => wrong.push(format!("{number} is defined more than once: {files:?}")),
            Some(_) => {}
        }
    }
    assert_none(&wrong);
    let count = definitions.len();
    assert!(count > 50, "only {count} definitions were recognised: has the notation changed?");
}

/// Goal: the notation is read as this file says. Method: one line of each kind, and words that only resemble a number.
#[test]
fn citations_and_definitions_are_recognised() {
    assert_eq!(comment("    //! - **K9** A task"), Some("- **K9** A task"));
    assert_eq!(comment("save(); // It is fenced (S2)."), Some("It is fenced (S2)."));
    assert_eq!(comment("connect(\"postgres://H1\");"), None);
    assert_eq!(cited("R1 to R7 (A16), but not `V4`, F32, P99, P0, X1, IPV6 or V6_ONLY"), ["R1", "R7", "A16"]);
    assert_eq!(defined("- **K9** A task"), Some("K9"));
    assert_eq!(defined("- **Safety.** Something"), None);
    assert_eq!(defined("See **K9** there"), None);
}
