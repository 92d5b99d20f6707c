//! The results of `detection` as a Markdown table.

use super::{Grid, Row};
use crate::experiments::markdown;
use crate::experiments::sweep::text::percent;

/// Returns a table with one row per combination.
pub fn table(rows: &[Row]) -> String {
    let header = [
        "nodes",
        "loss",
        "trouble",
        "node-hours",
        "false Downs",
        "noticed, median (s)",
        "p99 (s)",
        "silences",
        "traffic (B/s)",
    ];
    let mut lines = Vec::new();
    for Row { case, sample } in rows {
        let noticed = |percent| match sample.noticed_within(percent) {
            Some(took) => format!("{:.2}", took.as_secs_f64()),
            None if sample.noticed.is_empty() && sample.never == 0 => "-".into(),
            None => "never".into(),
        };
        let silences = sample.noticed.len() as u64 + sample.never;
        lines.push(vec![
            case.nodes.to_string(),
            percent(case.loss),
            case.trouble.to_string(),
            format!("{:.1}", sample.node_hours),
            sample.false_downs.to_string(),
            noticed(50),
            noticed(99),
            silences.to_string(),
            format!("{:.0}", sample.traffic()),
        ]);
    }
    markdown::table(header.map(String::from).into(), lines)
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
