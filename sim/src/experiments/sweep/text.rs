//! A sweep in the terminal: a table of all results, and bar charts that show the trends.

use std::fmt::Write;

use super::{Grid, MEASURES, Row, SPLIT};
use crate::experiments::markdown;
use crate::scenario::span;

/// The width that is available for bars beside their labels.
const WIDTH: usize = 88;
/// Blocks filled from zero to eight eighths.
const EIGHTHS: [char; 9] = [' ', '▏', '▎', '▍', '▌', '▋', '▊', '▉', '█'];

/// Returns a Markdown table of medians, with one row per combination.
pub fn table(rows: &[Row]) -> String {
    let mut header = Vec::from(["nodes", "loss", "sync_interval"].map(String::from));
    header.extend(MEASURES.iter().map(|measure| format!("{} ({})", measure.name, measure.unit)));
    let mut lines = Vec::new();
    for row in rows {
        let mut cells = vec![row.case.nodes.to_string(), percent(row.case.loss), span::format(row.case.sync_interval)];
        cells.extend((0..MEASURES.len()).map(|place| format_value(row.median(place))));
        lines.push(cells);
    }
    markdown::table(header, lines)
}

/// Returns a bar chart per measure, with a row per `sync_interval` and a column per size and loss.
pub fn bars(grid: &Grid, rows: &[Row]) -> String {
    let columns: Vec<(usize, f64)> =
        grid.nodes.iter().flat_map(|&nodes| grid.losses.iter().map(move |&loss| (nodes, loss))).collect();
    let width = (WIDTH / columns.len().max(1)).clamp(6, 20);
    let mut text = String::new();
    for (place, measure) in MEASURES.iter().enumerate() {
        let most = rows.iter().filter_map(|row| row.median(place)).fold(0.0, f64::max);
        add(
            &mut text,
            format_args!(
                "{}: {}; full bar: {} {}\n",
                measure.name,
                measure.about,
                format_value(Some(most)),
                measure.unit
            ),
        );
        add(&mut text, format_args!("{:>10}", "nodes/loss"));
        for (nodes, loss) in &columns {
            add(&mut text, format_args!(" {:<width$}", format!("{nodes}/{}", percent(*loss)), width = width - 1));
        }
        text.push('\n');
        for &sync_interval in &grid.sync_intervals {
            add(&mut text, format_args!("{:>10}", span::format(sync_interval)));
            for &(nodes, loss) in &columns {
                let is_wanted = |row: &&Row| {
                    let case = row.case;
                    (case.nodes, case.loss, case.sync_interval) == (nodes, loss, sync_interval)
                };
                let value = rows.iter().find(is_wanted).and_then(|row| row.median(place));
                let bar = value.map_or("never".into(), |value| bar(value, most, width - 2));
                add(&mut text, format_args!(" {bar:<width$}", width = width - 1));
            }
            text.push('\n');
        }
        text.push('\n');
    }
    text
}

/// Returns a bar of up to `width` blocks.
fn bar(value: f64, most: f64, width: usize) -> String {
    let eighths = if most > 0.0 { (value / most * width as f64 * 8.0).round() as usize } else { 0 };
    let mut bar = "█".repeat(eighths / 8);
    let rest = eighths % 8;
    if rest > 0 {
        bar.push(EIGHTHS[rest]);
    }
    bar
}

/// Formats a value with about three significant digits.
pub(super) fn format_value(value: Option<f64>) -> String {
    match value {
        None => "never".into(),
        Some(value) if value >= 99.5 => format!("{value:.0}"),
        Some(value) if value >= 9.95 => format!("{value:.1}"),
        Some(value) if value >= 0.1 || value == 0.0 => format!("{value:.2}"),
        Some(value) => format!("{value:.4}"),
    }
}

/// Formats a probability as a percentage.
pub(crate) fn percent(loss: f64) -> String {
    let percent = (loss * 1_000.0).round() / 10.0;
    format!("{percent}%")
}

/// Returns a line with the parameters that all results share.
pub fn head(grid: &Grid) -> String {
    let children = grid.children;
    let split = span::format(SPLIT);
    let seeds = grid.seeds;
    let timings = format!("{:?}", grid.timings).to_lowercase();
    format!("{children} children, timings {timings}, a split of {split}; medians of {seeds} clusters")
}

fn add(text: &mut String, more: std::fmt::Arguments<'_>) {
    // Writing to a String never fails.
    let _ = text.write_fmt(more);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_as_long_as_their_share() {
        assert_eq!([0.0, 1.0, 4.5, 8.0].map(|value| bar(value, 8.0, 8)), ["", "█", "████▌", "████████"]);
        assert_eq!(bar(0.0, 0.0, 8), "");
    }

    #[test]
    fn values_have_about_three_significant_digits() {
        let shown = [None, Some(0.0), Some(0.0023), Some(0.5), Some(12.34), Some(1_234.5)].map(format_value);
        assert_eq!(shown, ["never", "0.00", "0.0023", "0.50", "12.3", "1234"]);
        assert_eq!([0.0, 0.05, 0.125].map(percent), ["0%", "5%", "12.5%"]);
    }
}
