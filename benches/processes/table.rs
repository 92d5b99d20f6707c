//! The table of results, each beside its floor and the results of Pogo and Horde. Empty columns are omitted.

use std::fmt;
use std::time::Duration;

use crate::stats::show;

/// One line of the table.
#[derive(Debug)]
pub(crate) struct Row {
    label: String,
    measured: String,
    /// The baseline that the result is compared with, usually the unavoidable cost measured in the same run.
    floor: String,
    pogo: &'static str,
    horde: &'static str,
}

impl Row {
    pub(crate) fn new(label: impl Into<String>, measured: impl Into<String>) -> Row {
        let label = label.into();
        let measured = measured.into();
        Row { label, measured, floor: String::new(), pogo: "", horde: "" }
    }

    /// Creates a row whose result is a duration.
    pub(crate) fn time(label: impl Into<String>, measured: Duration) -> Row {
        Row::new(label, show(measured))
    }

    pub(crate) fn floor(mut self, floor: impl Into<String>) -> Row {
        self.floor = floor.into();
        self
    }

    pub(crate) fn peers(mut self, pogo: &'static str, horde: &'static str) -> Row {
        self.pogo = pogo;
        self.horde = horde;
        self
    }

    fn cells(&self) -> [&str; 5] {
        [&self.label, &self.measured, &self.floor, self.pogo, self.horde]
    }
}

/// The rows and their headings, formatted as Markdown.
pub(crate) struct Table<'a>(pub(crate) &'a [Row]);

impl fmt::Display for Table<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heads = ["processes on loopback, default config", "measured", "floor", "Pogo", "Horde"];
        let lines: Vec<[&str; 5]> = std::iter::once(heads).chain(self.0.iter().map(Row::cells)).collect();
        let is_used = |column: usize| lines[1..].iter().any(|cells| !cells[column].is_empty());
        let width = |column: usize| lines.iter().map(|cells| cells[column].len()).max().unwrap_or(0);
        let columns: Vec<_> = (0..5).filter(|&column| is_used(column)).map(|column| (column, width(column))).collect();
        for (number, cells) in lines.iter().enumerate() {
            let padded = columns.iter().map(|&(column, width)| format!(" {:width$} |", cells[column]));
            writeln!(f, "|{}", padded.collect::<String>())?;
            if number == 0 {
                let rules = columns.iter().map(|(_, width)| format!("{}|", "-".repeat(width + 2)));
                writeln!(f, "|{}", rules.collect::<String>())?;
            }
        }
        if is_used(3) || is_used(4) {
            writeln!(
                f,
                "Measured separately: Pogo 0.3.1 and Horde 0.10.0 on OTP 25, three processes on loopback, 2 cores."
            )?;
        }
        Ok(())
    }
}
