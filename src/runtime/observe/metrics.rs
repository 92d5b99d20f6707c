//! Publishes the metrics of a node to the recorder that the service has installed for the `metrics` crate. Each version of that crate has a
//! recorder of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::handlers::Labels;
use super::handlers::counters::Totals;
use super::histogram::Durations;
use super::series::{FAMILIES, Family, Series};
use super::snapshot::{HANDLER_COUNTERS, HANDLER_HISTOGRAM, HISTOGRAMS, Snapshot};
use super::workers::{DeliveryQueue, Workers};
use crate::proto::{Figure, FigureKind, ScopeStats, Stats, Time};
use crate::runtime::sync::lock;

/// The minimum interval between publications. Scrapers poll less often.
const INTERVAL: Duration = Duration::from_secs(1);

/// The totals of all nodes of this process, by node name. Counters in `metrics` only rise, so a restarted node continues from the values of
/// its predecessor.
static COUNTED: Mutex<BTreeMap<Arc<str>, Counted>> = Mutex::new(BTreeMap::new());

/// Publishes the metrics of one node on a worker thread, because the recorder is user code.
pub(crate) struct Metrics {
    recorder: DeliveryQueue<Snapshot>,
    published: Option<Time>,
}

impl Metrics {
    pub(crate) fn new(workers: &Workers) -> Self {
        let mut before = None;
        let mut gauges = BTreeSet::new();
        let recorder = workers.queue(move |snapshot: Snapshot| {
            let is_first = before.is_none();
            let before = before.get_or_insert_with(|| lock(&COUNTED).get(&snapshot.node).cloned().unwrap_or_default());
            let total = before.and(&snapshot);
            let current = snapshot.series.iter().filter(|series| !series.family.is_counter).map(key_of).collect();
            let previous = std::mem::replace(&mut gauges, current);
            let released = Vec::from_iter(previous.difference(&gauges).cloned());
            #[cfg(feature = "metrics")]
            v0_24::record(&snapshot, &total, &released, is_first);
            #[cfg(feature = "metrics-0-25")]
            v0_25::record(&snapshot, &total, &released, is_first);
            lock(&COUNTED).insert(snapshot.node, total);
        });
        Metrics { recorder, published: None }
    }

    /// Whether it is time to publish again.
    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.published.is_none_or(|last| now.since(last) >= INTERVAL)
    }

    /// Publishes a snapshot, replacing any older one that the recorder has not taken yet.
    pub(crate) fn publish(&mut self, now: Time, snapshot: Snapshot) {
        self.published = Some(now);
        self.recorder.replace(snapshot);
    }
}

#[derive(Clone, Default)]
struct Counted {
    stats: Stats,
    scopes: BTreeMap<Arc<str>, ScopeStats>,
    histograms: [Durations; 2],
    handlers: BTreeMap<Labels, Totals>,
    series: BTreeMap<SeriesKey, f64>,
}

impl Counted {
    fn and(&self, Snapshot { stats, scopes, histograms, handlers, series, .. }: &Snapshot) -> Counted {
        let mut total = self.clone();
        total.stats.add(stats);
        for (scope, stats) in scopes {
            total.scopes.entry(scope.clone()).or_default().add(stats);
        }
        for (total, durations) in total.histograms.iter_mut().zip(histograms) {
            total.add(durations);
        }
        for (labels, totals) in handlers {
            total.handlers.entry(labels.clone()).or_default().add(totals);
        }
        for series in series.iter().filter(|series| series.family.is_counter) {
            *total.series.entry(key_of(series)).or_default() += series.value;
        }
        total
    }
}

/// A family and the values of its labels.
type SeriesKey = (&'static Family, Vec<Arc<str>>);

fn key_of(series: &Series) -> SeriesKey {
    (series.family, series.labels.clone())
}

/// Defines a module that records snapshots with one version of the `metrics` crate.
macro_rules! facade {
    ($module:ident, $metrics:ident) => {
        mod $module {
            use $metrics::{Label, SharedString, Unit, counter, describe_counter, describe_gauge, gauge};

            use super::*;

            /// Counters and gauges are looked up each time, so that a recorder can be installed after the node has started.
            pub(super) fn record(snapshot: &Snapshot, total: &Counted, released: &[SeriesKey], is_first: bool) {
                if is_first {
                    for figure in Stats::default().figures().chain(ScopeStats::default().figures()) {
                        describe(figure);
                    }
                    for (name, help) in HISTOGRAMS.into_iter().chain([HANDLER_HISTOGRAM]) {
                        describe_counter!(format!("{name}_bucket"), help);
                    }
                    for (name, help) in HANDLER_COUNTERS {
                        describe_counter!(name, Unit::Count, help);
                    }
                    for Family { name, help, is_counter, .. } in FAMILIES {
                        if is_counter {
                            describe_counter!(name, help);
                        } else {
                            describe_gauge!(name, help);
                        }
                    }
                }

                let node = Label::new("node", SharedString::from(snapshot.node.clone()));
                set_all(snapshot.stats.figures().zip(total.stats.figures()), std::slice::from_ref(&node));
                for (scope, stats) in &snapshot.scopes {
                    let labels = [node.clone(), Label::new("scope", SharedString::from(scope.clone()))];
                    set_all(stats.figures().zip(total.scopes[scope].figures()), &labels);
                }
                for ((name, _), durations) in HISTOGRAMS.into_iter().zip(&total.histograms) {
                    set_histogram(name, durations, std::slice::from_ref(&node));
                }

                let labels_of = |family: &Family, values: &[Arc<str>]| {
                    let pairs = family.labels.iter().zip(values);
                    let own = pairs.map(|(key, value)| Label::new(*key, SharedString::from(value.clone())));
                    Vec::from_iter(std::iter::once(node.clone()).chain(own))
                };
                // The crate can't remove a series, so one that has ended is set to 0.
                for (family, values) in released {
                    gauge!(family.name, labels_of(family, values)).set(0.0);
                }
                for series in snapshot.series.iter().filter(|series| !series.family.is_counter) {
                    gauge!(series.family.name, labels_of(series.family, &series.labels)).set(series.value);
                }
                for ((family, values), value) in &total.series {
                    counter!(family.name, labels_of(family, values)).absolute(*value as u64);
                }

                for (Labels { scope, kind, request }, totals) in &total.handlers {
                    let scope = Label::new("scope", SharedString::from(scope.clone()));
                    let labels = [node.clone(), scope, Label::new("kind", *kind), Label::new("request", *request)];
                    for ((name, _), value) in HANDLER_COUNTERS.into_iter().zip(totals.counters()) {
                        counter!(name, labels.to_vec()).absolute(value);
                    }
                    let (name, _) = HANDLER_HISTOGRAM;
                    set_histogram(name, &totals.durations, &labels);
                }
            }

            /// Sets the series of a Prometheus histogram. A histogram of the crate would call the recorder for every call.
            fn set_histogram(name: &str, durations: &Durations, labels: &[Label]) {
                for (bound, count) in durations.buckets() {
                    counter!(format!("{name}_bucket"), [labels, &[Label::new("le", bound)]].concat()).absolute(count);
                }
                counter!(format!("{name}_count"), labels.to_vec()).absolute(durations.count());
                gauge!(format!("{name}_sum"), labels.to_vec()).set(durations.sum_seconds());
            }

            /// Sets gauges to their current values, and counters to their totals.
            fn set_all(values: impl Iterator<Item = (Figure, Figure)>, labels: &[Label]) {
                for (now, total) in values {
                    match now.kind {
                        FigureKind::Counter => counter!(now.metric, labels.to_vec()).absolute(total.value),
                        FigureKind::Gauge => gauge!(now.metric, labels.to_vec()).set(now.value as f64),
                    }
                }
            }

            fn describe(figure: Figure) {
                let unit = match figure.name {
                    name if name.ends_with("_nanos") || name.ends_with("_nanos_max") => Unit::Nanoseconds,
                    name if name.contains("bytes") => Unit::Bytes,
                    _ => Unit::Count,
                };
                match figure.kind {
                    FigureKind::Counter => describe_counter!(figure.metric, unit, figure.help),
                    FigureKind::Gauge => describe_gauge!(figure.metric, unit, figure.help),
                }
            }
        }
    };
}

#[cfg(feature = "metrics")]
facade!(v0_24, metrics);
#[cfg(feature = "metrics-0-25")]
facade!(v0_25, metrics_0_25);
