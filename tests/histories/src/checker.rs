//! Decides whether the history of each actor is linearizable, and whether a run has tested enough.
//!
//! The actors are independent, so each is checked alone, once for each [`View`]. The search is that of the crate `porcupine-rs`.

mod counterexample;
mod coverage;
mod model;
mod rows;
mod steps;
mod table;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use table::Table;

use crate::history::{History, Note, Record};
use crate::workload::ActorId;
use model::Verdict;
use rows::{Row, View};

/// How long the search may take for a row that must hold. It usually takes milliseconds.
const REQUIRED_TIMEOUT: Duration = Duration::from_mins(1);

/// The same for the other rows, which decide nothing.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(1);

/// A reason for which a run fails.
#[derive(Debug)]
pub(crate) enum Finding {
    /// A row that must hold does not. The text has the counterexample.
    NotLinearizable(String),
    /// The search for a row that must hold has timed out.
    Undecided(String),
    /// The run has not ended well, has too few operations, or lacks a final read.
    Incomplete(String),
}

impl Finding {
    pub(crate) fn text(&self) -> &str {
        match self {
            Finding::NotLinearizable(text) | Finding::Undecided(text) | Finding::Incomplete(text) => text,
        }
    }
}

/// Checks the history of a run, and adds its verdicts to the table. The run has passed if there are no findings.
pub(crate) fn check(history: &History, table: &mut Table) -> Vec<Finding> {
    table.add_run(history);
    let mut findings: Vec<Finding> = coverage::gaps(history).into_iter().map(Finding::Incomplete).collect();
    for (actor, records) in &history.actors {
        let finding = check_actor(*actor, records, &history.notes, table, REQUIRED_TIMEOUT);
        findings.extend(finding);
    }
    findings
}

/// Checks all views of an actor, and returns the finding of the first one that fails. The later ones usually fail for the same reason.
fn check_actor(
    actor: ActorId,
    records: &[Record],
    notes: &[Note],
    table: &mut Table,
    required_timeout: Duration,
) -> Option<Finding> {
    let all_steps = steps::prepare(records);
    let mut finding = None;
    for view in View::of(actor.workload) {
        let row = Row { workload: actor.workload, view, kind: actor.kind };
        let steps = view.select(&all_steps);
        let timeout = if row.must_hold() { required_timeout } else { OPTIONAL_TIMEOUT };
        let verdict = model::check(&steps, timeout);
        table.add_verdict(row, steps.len(), verdict);
        if !row.must_hold() || finding.is_some() {
            continue;
        }

        let view = view.name();
        finding = match verdict {
            Verdict::Linearizable => None,
            Verdict::NotLinearizable => {
                let example = counterexample::describe(&counterexample::shrink(&steps), notes);
                Some(Finding::NotLinearizable(format!("{actor} is not linearizable in the view {view}:\n{example}")))
            }
            Verdict::Undecided => {
                Some(Finding::Undecided(format!("{actor} is undecided in the view {view} after {timeout:?}")))
            }
        };
    }
    finding
}
