//! Shrinks a history that is not linearizable, and describes what is left.

use std::time::Duration;

use super::model::{self, Verdict};
use super::steps::Step;
use crate::history::{Note, Outcome, Record};
use crate::workload::Reply;

/// The time for each of the many searches. A part of the history that needs longer is not used.
const TIMEOUT: Duration = Duration::from_secs(1);

const STEPS_SHOWN: usize = 8;
const NOTES_SHOWN: usize = 10;

/// Notes are shown from this long before the first step that is shown.
const NOTES_LEAD_MS: u64 = 30_000;

/// How many values from the end of a list are shown.
const VALUES_SHOWN: usize = 4;

/// Cuts a failing history off at its first impossible reply, and removes the reads without which it still fails.
///
/// Writes stay, because without one a correct reply could look impossible.
pub(super) fn shrink<'a>(steps: &[Step<'a>]) -> Vec<Step<'a>> {
    let mut shrunk = shortest_failing_prefix(steps);
    let mut chunk = shrunk.len();
    while chunk > 0 {
        // From the back, so that a removal does not move the chunks that are still to come.
        for from in (0..shrunk.len()).step_by(chunk).rev() {
            let fewer = without_reads(&shrunk, from..from + chunk);
            if fewer.len() < shrunk.len() && fails(&fewer) {
                shrunk = fewer;
            }
        }
        chunk /= 2;
    }
    shrunk
}

fn fails(steps: &[Step<'_>]) -> bool {
    model::check(steps, TIMEOUT) == Verdict::NotLinearizable
}

fn shortest_failing_prefix<'a>(steps: &[Step<'a>]) -> Vec<Step<'a>> {
    let mut ends: Vec<i64> = steps.iter().map(|step| step.latest).collect();
    ends.sort_unstable();
    let first_failing = ends.partition_point(|end| !fails(&prefix(steps, *end)));
    match ends.get(first_failing) {
        Some(end) => prefix(steps, *end),
        None => steps.to_vec(),
    }
}

/// Returns the steps that have ended by `end`, with the writes that may explain them.
fn prefix<'a>(steps: &[Step<'a>], mut end: i64) -> Vec<Step<'a>> {
    let reads_end = end;
    let mut kept = Vec::new();
    // The steps are sorted by their beginning.
    for step in steps {
        if step.earliest > end {
            break;
        }
        if !step.action.is_read() {
            // This write may have found the value of one that began after `end`, which must then stay too.
            if step.action.has_condition() {
                end = end.max(step.latest);
            }
            kept.push(*step);
        } else if step.latest <= reads_end {
            kept.push(*step);
        }
    }
    kept
}

fn without_reads<'a>(steps: &[Step<'a>], range: std::ops::Range<usize>) -> Vec<Step<'a>> {
    let mut kept = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        if !(range.contains(&index) && step.action.is_read()) {
            kept.push(*step);
        }
    }
    kept
}

/// Returns the last steps and the faults around them, one on each line, in the order in which they began.
pub(super) fn describe(steps: &[Step<'_>], notes: &[Note]) -> String {
    let shown = tail(steps, STEPS_SHOWN);
    let (Some(first), Some(last)) = (shown.first(), shown.last()) else { return String::new() };
    let from_ms = first.record.invocation.at.elapsed_ms.saturating_sub(NOTES_LEAD_MS);
    let period = from_ms..=last.record.invocation.at.elapsed_ms;
    let near: Vec<&Note> = notes.iter().filter(|note| period.contains(&note.at.elapsed_ms)).collect();

    let mut lines = Vec::new();
    for note in tail(&near, NOTES_SHOWN) {
        lines.push((note.at, format!("* {}", note.text)));
    }
    for step in shown {
        lines.push((step.record.invocation.at, describe_record(step.record)));
    }
    lines.sort_by_key(|(at, _)| at.order);

    let mut text = String::new();
    for (at, line) in lines {
        text += &format!("{:>12}  {line}\n", at.to_string());
    }
    text
}

fn describe_record(record: &Record) -> String {
    let outcome = match &record.outcome {
        Outcome::Ok(Reply::List(values)) => {
            format!("{} values that end with {:?}", values.len(), tail(values, VALUES_SHOWN))
        }
        Outcome::Ok(Reply::Value { value, last_put: None }) => format!("found {value}"),
        Outcome::Ok(Reply::Value { value, last_put: Some(id) }) => format!("found {value}, last put {id}"),
        Outcome::Ok(reply) => format!("{reply:?}"),
        other => format!("{other:?}"),
    };
    let end = match record.completed_at {
        Some(at) => format!("at {at}"),
        None => "because the caller has stopped".into(),
    };
    format!("{}: {:?} -> {outcome} {end}", record.invocation.caller, record.invocation.operation)
}

fn tail<T>(items: &[T], count: usize) -> &[T] {
    &items[items.len().saturating_sub(count)..]
}
