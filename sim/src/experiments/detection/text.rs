//! The results of `detection` as a Markdown table.

use std::fmt::Write;

use super::{Grid, Row};
use crate::experiments::sweep::text::percent;

/// Returns a table with one row per combination.
pub fn table(rows: &[Row]) -> String {
    let mut text = String::from(
        "| nodes | loss | trouble | node-hours | false Downs | noticed, median (s) | p99 (s) | silences | traffic (B/s) |\n\
         |---:|---:|:---|---:|---:|---:|---:|---:|---:|",
    );
    for Row { case, sample } in rows {
        let noticed = |percent| match sample.noticed_within(percent) {
            Some(took) => format!("{:.2}", took.as_secs_f64()),
            None if sample.noticed.is_empty() && sample.never == 0 => "-".into(),
            None => "never".into(),
        };
        let silences = sample.noticed.len() as u64 + sample.never;
        // Writing to a String never fails.
        let _ = write!(
            text,
            "\n| {:>5} | {:>4} | {:<7} | {:>10.1} | {:>11} | {:>19} | {:>7} | {silences:>8} | {:>13.0} |",
            case.nodes,
            percent(case.loss),
            case.trouble.to_string(),
            sample.node_hours,
            sample.false_downs,
            noticed(50),
            noticed(99),
            sample.traffic(),
        );
    }
    text
}

/// Returns a line with the parameters that all rows share.
pub fn head(grid: &Grid) -> String {
    let timings = format!("{:?}", grid.timings).to_lowercase();
    format!(
        "timings {timings}, {} clusters per line; false Down: a healthy node was declared down; noticed: time from silence \
         until the children run elsewhere",
        grid.clusters,
    )
}
