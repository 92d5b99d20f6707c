//! The table of results, in Markdown.

use std::time::Duration;

pub(crate) struct Row {
    pub(crate) label: String,
    pub(crate) measured: String,
    /// What the result is compared with, from the same run.
    pub(crate) baseline: String,
    pub(crate) comparison: String,
    pub(crate) target: &'static str,
}

impl Row {
    /// Compares a time with that of the named baseline.
    pub(crate) fn ratio(label: String, measured: Duration, baseline: (&str, Duration), target: &'static str) -> Row {
        Row {
            label,
            measured: format!("{measured:.2?}"),
            baseline: format!("{}: {:.2?}", baseline.0, baseline.1),
            comparison: format!("{:.1} times", measured.div_duration_f64(baseline.1)),
            target,
        }
    }

    /// Compares two rates, given the time for each request.
    pub(crate) fn rates(label: &str, each: Duration, (name, baseline): (&str, Duration), target: &'static str) -> Row {
        let rate = |each: Duration| format!("{:.0}/s", 1.0 / each.as_secs_f64());
        let comparison = format!("{:.2} times the rate", baseline.div_duration_f64(each));
        Row {
            label: label.into(),
            measured: rate(each),
            baseline: format!("{name}: {}", rate(baseline)),
            comparison,
            target,
        }
    }

    pub(crate) fn print(&self) {
        print_cells([&self.label, &self.measured, &self.baseline, &self.comparison, self.target]);
    }
}

pub(crate) fn print_heading() {
    print_cells(["", "measured", "baseline", "comparison", "target"]);
    print_cells(["---"; 5]);
}

fn print_cells([label, measured, baseline, comparison, target]: [&str; 5]) {
    println!("| {label:44} | {measured:24} | {baseline:42} | {comparison:20} | {target:26} |");
}

pub(crate) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}
