//! The text format of Prometheus.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use super::handlers::Labels;
use super::handlers::counters::Totals;
use super::histogram::Durations;
use super::series::{FAMILIES, Family};
use super::snapshot::{HANDLER_COUNTERS, HANDLER_HISTOGRAM, HISTOGRAMS, Snapshot};
use crate::proto::{Figure, FigureKind, ScopeStats};

/// Returns the name of a metric by the conventions of Prometheus, and whether its value has to be converted to seconds.
fn conventional(figure: &Figure) -> (String, bool) {
    let name = figure.metric;
    let suffix = if figure.kind == FigureKind::Counter { "_total" } else { "" };
    if let Some(stem) = name.strip_suffix("_nanos") {
        (format!("{stem}_seconds{suffix}"), true)
    } else if let Some(stem) = name.strip_suffix("_nanos_max") {
        (format!("{stem}_max_seconds{suffix}"), true)
    } else {
        (format!("{name}{suffix}"), false)
    }
}

fn label(name: &str, value: &str) -> String {
    format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

/// Writes one metric, with a line for each set of labels.
fn write_family<'a>(
    f: &mut Formatter<'_>,
    figure: &Figure,
    values: impl Iterator<Item = (&'a str, u64)>,
) -> fmt::Result {
    let (name, is_nanos) = conventional(figure);
    let help = figure.help.replace('\\', "\\\\").replace("nanoseconds", "seconds");
    let kind = if figure.kind == FigureKind::Counter { "counter" } else { "gauge" };
    writeln!(f, "# HELP {name} {help}\n# TYPE {name} {kind}")?;
    for (labels, value) in values {
        if is_nanos {
            writeln!(f, "{name}{{{labels}}} {}", value as f64 / 1e9)?;
        } else {
            writeln!(f, "{name}{{{labels}}} {value}")?;
        }
    }
    Ok(())
}

/// Writes one histogram, with the series of each set of labels.
fn write_histogram<'a>(
    f: &mut Formatter<'_>,
    name: &str,
    help: &str,
    values: impl IntoIterator<Item = (&'a String, &'a Durations)>,
) -> fmt::Result {
    writeln!(f, "# HELP {name} {help}\n# TYPE {name} histogram")?;
    for (labels, durations) in values {
        for (bound, count) in durations.buckets() {
            writeln!(f, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}")?;
        }
        writeln!(f, "{name}_sum{{{labels}}} {}", durations.sum_seconds())?;
        writeln!(f, "{name}_count{{{labels}}} {}", durations.count())?;
    }
    Ok(())
}

fn write_handlers(f: &mut Formatter<'_>, node: &str, handlers: &[(Labels, Totals)]) -> fmt::Result {
    let labels = Vec::from_iter(handlers.iter().map(|(Labels { scope, kind, request }, _)| {
        format!("{node},{},{},{}", label("scope", scope), label("kind", kind), label("request", request))
    }));
    let all = || labels.iter().zip(handlers.iter().map(|(_, totals)| totals));
    for (at, (name, help)) in HANDLER_COUNTERS.into_iter().enumerate() {
        writeln!(f, "# HELP {name}_total {help}\n# TYPE {name}_total counter")?;
        for (labels, totals) in all() {
            writeln!(f, "{name}_total{{{labels}}} {}", totals.counters()[at])?;
        }
    }

    let (name, help) = HANDLER_HISTOGRAM;
    write_histogram(f, name, help, all().map(|(labels, totals)| (labels, &totals.durations)))
}

impl Display for Snapshot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let node = label("node", &self.node);
        for figure in self.stats.figures() {
            write_family(f, &figure, [(node.as_str(), figure.value)].into_iter())?;
        }

        let of_scope = |(name, stats): &(Arc<str>, ScopeStats)| {
            let labels = format!("{node},{}", label("scope", name));
            let values = stats.figures().map(|figure| figure.value).collect();
            (labels, values)
        };
        let scopes: Vec<(String, Vec<u64>)> = self.scopes.iter().map(of_scope).collect();
        for (at, figure) in ScopeStats::default().figures().enumerate() {
            write_family(f, &figure, scopes.iter().map(|(labels, values)| (labels.as_str(), values[at])))?;
        }

        for Family { name, help, labels, is_counter } in FAMILIES {
            let (suffix, kind) = if is_counter { ("_total", "counter") } else { ("", "gauge") };
            writeln!(f, "# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}")?;
            for series in self.series.iter().filter(|series| series.family.name == name) {
                write!(f, "{name}{suffix}{{{node}")?;
                for (key, value) in labels.iter().zip(&series.labels) {
                    write!(f, ",{}", label(key, value))?;
                }
                writeln!(f, "}} {}", series.value)?;
            }
        }

        for ((name, help), durations) in HISTOGRAMS.into_iter().zip(&self.histograms) {
            write_histogram(f, name, help, [(&node, durations)])?;
        }
        write_handlers(f, &node, &self.handlers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::Stats;
    use crate::runtime::observe::series::{CHILD_QUARANTINED, SCOPE_LOAD};

    #[test]
    fn names_follow_the_conventions_and_labels_are_escaped() {
        let stats = Stats { orphan_nanos: 1_500_000_000, calls_in_flight: 2, ..Stats::default() };
        let scopes = vec![("a\"b\\\n".into(), ScopeStats { orphan_nanos_max: 250_000_000, ..ScopeStats::default() })];
        let handlers = vec![(Labels { scope: "s".into(), kind: "k", request: "say \"hi\"" }, Totals::default())];
        let series = vec![CHILD_QUARANTINED.series(&["s", "a\"b"], 1.0), SCOPE_LOAD.series(&["s"], 0.25)];
        let histograms = Default::default();
        let text = Snapshot { node: "n".into(), stats, scopes, histograms, handlers, series }.to_string();
        for line in [
            r#"haulout_child_quarantined{node="n",scope="s",child="a\"b"} 1"#,
            r#"haulout_scope_load{node="n",scope="s"} 0.25"#,
            r#"haulout_orphan_seconds_total{node="n"} 1.5"#,
            r#"haulout_calls_in_flight{node="n"} 2"#,
            r#"haulout_scope_orphan_max_seconds{node="n",scope="a\"b\\\n"} 0.25"#,
            r#"haulout_call_duration_seconds_bucket{node="n",le="+Inf"} 0"#,
            r#"haulout_handler_panics_total{node="n",scope="s",kind="k",request="say \"hi\""} 0"#,
        ] {
            assert!(text.lines().any(|other| other == line), "{line}");
        }
    }
}
