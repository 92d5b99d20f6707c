//! Publishes the metrics of a node to the recorder that the service has installed for the `metrics` crate.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::{Label, SharedString, Unit, counter, describe_counter, describe_gauge, gauge};

use super::workers::{DeliveryQueue, Workers};
use crate::proto::{Figure, FigureKind, ScopeStats, Stats, Time};

/// The minimum interval between publications. Scrapers poll less often.
const INTERVAL: Duration = Duration::from_secs(1);

/// The totals of all nodes of this process, by node name. Counters in `metrics` only rise, so a restarted node continues from the values of
/// its predecessor.
static COUNTED: Mutex<BTreeMap<Arc<str>, Counted>> = Mutex::new(BTreeMap::new());

/// All metrics at one moment.
pub(crate) struct Snapshot {
    pub(crate) stats: Stats,
    pub(crate) scopes: Vec<(Arc<str>, ScopeStats)>,
}

/// Publishes the metrics of one node on a worker thread, because the recorder is user code.
pub(crate) struct Metrics {
    recorder: DeliveryQueue<Snapshot>,
    published: Option<Time>,
}

impl Metrics {
    pub(crate) fn new(node: Arc<str>, workers: &Workers) -> Self {
        let mut is_described = false;
        let mut before = None;
        let recorder = workers.queue(move |snapshot| {
            if !std::mem::replace(&mut is_described, true) {
                Stats::default().figures().chain(ScopeStats::default().figures()).for_each(describe);
            }
            let before = before.get_or_insert_with(|| counted().get(&node).cloned().unwrap_or_default());
            let total = before.and(&snapshot);
            record(&node, &snapshot, &total);
            counted().insert(node.clone(), total);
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
}

impl Counted {
    fn and(&self, Snapshot { stats, scopes }: &Snapshot) -> Counted {
        let mut total = self.clone();
        total.stats.add(stats);
        for (scope, stats) in scopes {
            total.scopes.entry(scope.clone()).or_default().add(stats);
        }
        total
    }
}

fn counted() -> MutexGuard<'static, BTreeMap<Arc<str>, Counted>> {
    COUNTED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records a snapshot. Counters and gauges are looked up each time, so that a recorder can be installed after the node has started.
fn record(node: &Arc<str>, Snapshot { stats, scopes }: &Snapshot, total: &Counted) {
    let node = Label::new("node", SharedString::from(node.clone()));
    set_all(stats.figures().zip(total.stats.figures()), std::slice::from_ref(&node));
    for (scope, stats) in scopes {
        let labels = [node.clone(), Label::new("scope", SharedString::from(scope.clone()))];
        set_all(stats.figures().zip(total.scopes[scope].figures()), &labels);
    }
}

/// Sets gauges to their current values, and counters to their totals.
fn set_all(values: impl Iterator<Item = (Figure, Figure)>, labels: &[Label]) {
    for (now, total) in values {
        set(if now.kind == FigureKind::Counter { total } else { now }, labels.to_vec());
    }
}

fn describe(figure: Figure) {
    let unit = match figure.name {
        name if name.ends_with("_nanos") || name.ends_with("_nanos_max") => Unit::Nanoseconds,
        name if name.contains("bytes") => Unit::Bytes,
        _ => Unit::Count,
    };
    for metric in names(&figure) {
        match figure.kind {
            FigureKind::Counter => describe_counter!(metric, unit, figure.help),
            FigureKind::Gauge => describe_gauge!(metric, unit, figure.help),
        }
    }
}

fn set(figure: Figure, labels: Vec<Label>) {
    for metric in names(&figure) {
        match figure.kind {
            FigureKind::Counter => counter!(metric, labels.clone()).absolute(figure.value),
            FigureKind::Gauge => gauge!(metric, labels.clone()).set(figure.value as f64),
        }
    }
}

/// Returns the names of a metric: one, or an older and a newer one.
fn names(figure: &Figure) -> impl Iterator<Item = &'static str> + use<> {
    std::iter::once(figure.metric).chain(figure.better_metric)
}
