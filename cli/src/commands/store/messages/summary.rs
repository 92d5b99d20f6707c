//! The summary of `messages list`: counts by request and error, in bounded memory and a few lines.

use std::collections::BTreeMap;
use std::io;
use std::time::SystemTime;

use haulout::messages::PendingMessage;
use haulout_console::json;
use serde_json::{Value, json};

use crate::output::{Output, clock, row};

/// Errors that differ only in their numbers get a row each up to this many, such as HTTP statuses. More, such as ids, share one.
const VARIANTS_MAX: usize = 3;
/// The rows of one request. The last stands for all other errors.
const ROWS_MAX: usize = 10;
/// How many patterns are told apart for one request.
const PATTERNS_MAX: usize = 1_000;

#[derive(Clone)]
struct Row {
    error: Option<String>,
    /// Whether `error` stands for several.
    is_example: bool,
    count: usize,
    overdue: usize,
    first_due: SystemTime,
}

impl Row {
    fn merged(self, other: Row) -> Row {
        Row {
            is_example: self.is_example || other.is_example || self.error != other.error,
            count: self.count + other.count,
            overdue: self.overdue + other.overdue,
            first_due: self.first_due.min(other.first_due),
            error: self.error,
        }
    }
}

/// For each request, the rows of each pattern of errors.
#[derive(Default)]
pub(super) struct Summary(BTreeMap<String, BTreeMap<Option<String>, Vec<Row>>>);

/// Returns an error without the words that have a digit.
fn pattern(error: &str) -> String {
    error
        .split_inclusive([' ', '\n'])
        .filter(|word| !word.contains(|character: char| character.is_ascii_digit()))
        .collect()
}

impl Summary {
    pub(super) fn add(&mut self, message: &PendingMessage) {
        self.count(message.name(), message.error(), message.overdue().is_some(), message.due());
    }

    fn count(&mut self, request: &str, error: Option<&str>, is_overdue: bool, first_due: SystemTime) {
        let patterns = self.0.entry(request.into()).or_default();
        let mut key = error.map(pattern);
        if key.is_some() && patterns.len() >= PATTERNS_MAX && !patterns.contains_key(&key) {
            // All further patterns share one entry.
            key = Some(String::new());
        }

        let rows = patterns.entry(key).or_default();
        let new =
            Row { error: error.map(Into::into), is_example: false, count: 1, overdue: is_overdue.into(), first_due };
        match rows.iter_mut().find(|row| row.is_example || row.error == new.error) {
            Some(row) => *row = row.clone().merged(new),
            None => rows.push(new),
        }
        fold(rows, VARIANTS_MAX, 0);
    }

    /// Returns the rows with their requests. Those with most messages come first, and each request's rows stay together.
    fn rows(&self) -> Vec<(&str, Row)> {
        let mut requests = Vec::new();
        for (request, patterns) in &self.0 {
            let mut rows = Vec::from_iter(patterns.values().flatten().cloned());
            rows.sort_by_key(|row| (row.error.is_some(), std::cmp::Reverse(row.count)));
            fold(&mut rows, ROWS_MAX, ROWS_MAX - 1);
            rows.sort_by_key(|row| std::cmp::Reverse(row.count));
            requests.push((request.as_str(), rows));
        }
        requests.sort_by_key(|(_, rows)| std::cmp::Reverse(rows.iter().map(|row| row.count).sum::<usize>()));
        requests.into_iter().flat_map(|(request, rows)| rows.into_iter().map(move |row| (request, row))).collect()
    }

    pub(super) fn json(&self) -> Value {
        let values = self.rows().into_iter().map(|(request, row)| {
            json!({
                "request": request,
                "last_error": row.error,
                "errors_differ": row.is_example,
                "messages": row.count,
                "overdue": row.overdue,
                "first_due": json::time(row.first_due),
            })
        });
        values.collect()
    }

    pub(super) fn print(&self, out: &Output) -> io::Result<()> {
        let mut lines = vec![row!["REQUEST", "COUNT", "OVERDUE", "FIRST DUE", "LAST ERROR"]];
        for (request, row) in self.rows() {
            let example = if row.is_example { "several, such as: " } else { "" };
            let error = format!("{example}{}", row.error.as_deref().unwrap_or("-"));
            lines.push(row![request, row.count, row.overdue, clock(row.first_due), error]);
        }
        out.table(0, &lines)
    }
}

/// If there are more than `max` rows, merges all but the first `kept` into one.
fn fold(rows: &mut Vec<Row>, max: usize, kept: usize) {
    if rows.len() <= max {
        return;
    }
    let rest = rows.drain(kept..).reduce(Row::merged);
    if let Some(rest) = rest {
        rows.push(rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(errors: impl Iterator<Item = Option<String>>) -> Vec<(Option<String>, bool, usize)> {
        let mut summary = Summary::default();
        for error in errors {
            summary.count("credit", error.as_deref(), true, SystemTime::UNIX_EPOCH);
        }
        summary.rows().into_iter().map(|(_, row)| (row.error, row.is_example, row.count)).collect()
    }

    #[test]
    fn errors_with_ids_share_a_row_and_a_few_statuses_do_not() {
        let errors = (0..6_000).map(|n| match n % 6 {
            0..3 => format!("account a-{n} is closed"),
            3..5 => "status 503".into(),
            _ => "status 404".into(),
        });
        let expected =
            [("account a-0 is closed", true, 3_000), ("status 503", false, 2_000), ("status 404", false, 1_000)];
        assert_eq!(rows(errors.map(Some)), expected.map(|(error, is_example, n)| (Some(error.into()), is_example, n)));
    }

    #[test]
    fn unrelated_errors_take_ten_rows_and_all_are_counted() {
        let word = |n: u32| n.to_string().bytes().map(|digit| char::from(digit + 49)).collect();
        let rows = rows((0..5_000).map(|n| Some(word(n))).chain([None]));
        assert_eq!((rows.len(), rows.iter().map(|row| row.2).sum()), (ROWS_MAX, 5_001));
        assert!(rows.contains(&(None, false, 1)), "{rows:?}");
    }
}
