//! The totals of all runs.

use std::collections::BTreeMap;
use std::fmt;

use super::model::Verdict;
use super::rows::Row;
use crate::history::{History, Outcome};

#[derive(Debug, Default)]
pub(crate) struct Table {
    rows: BTreeMap<Row, Counts>,
    runs: usize,
    ok: usize,
    undelivered: usize,
    in_doubt: usize,
}

#[derive(Debug, Default)]
struct Counts {
    histories: usize,
    operations: usize,
    illegal: usize,
    undecided: usize,
}

impl Table {
    pub(super) fn add_run(&mut self, history: &History) {
        self.runs += 1;
        for record in history.actors.values().flatten() {
            match record.outcome {
                Outcome::Ok(_) => self.ok += 1,
                Outcome::Undelivered => self.undelivered += 1,
                Outcome::InDoubt => self.in_doubt += 1,
            }
        }
    }

    pub(super) fn add_verdict(&mut self, row: Row, operations: usize, verdict: Verdict) {
        let counts = self.rows.entry(row).or_default();
        counts.histories += 1;
        counts.operations += operations;
        match verdict {
            Verdict::Linearizable => {}
            Verdict::NotLinearizable => counts.illegal += 1,
            Verdict::Undecided => counts.undecided += 1,
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "workload view     kind           histories operations illegal undecided")?;
        for (row, counts) in &self.rows {
            let Counts { histories, operations, illegal, undecided } = counts;
            let result = if !row.must_hold() {
                "not promised"
            } else if illegal + undecided > 0 {
                "FAILS"
            } else {
                "holds"
            };
            write!(f, "{:8} {:8} {:14}", row.workload.name(), row.view.name(), row.kind.name())?;
            writeln!(f, " {histories:9} {operations:10} {illegal:7} {undecided:9}  {result}")?;
        }
        let Table { runs, ok, undelivered, in_doubt, .. } = self;
        write!(f, "runs: {runs}; operations: {ok} answered, {undelivered} undelivered, {in_doubt} in doubt")
    }
}
