//! All metrics of a node at one moment.

use std::sync::Arc;

use super::handlers::Labels;
use super::handlers::counters::Totals;
use super::histogram::Durations;
use crate::proto::{ScopeStats, Stats};

/// The name and the description of each histogram, in the order of [`Snapshot::histograms`].
pub(crate) const HISTOGRAMS: [(&str, &str); 2] = [
    (
        "haulout_call_duration_seconds",
        "How long the calls of this node to children have taken, whatever their outcome.",
    ),
    ("haulout_store_request_duration_seconds", "How long the requests of this node to its stores have taken."),
];

/// The counters of each handler, with the labels `scope`, `kind` and `request`.
pub(crate) const HANDLER_COUNTERS: [(&str, &str); 4] = [
    ("haulout_handler_calls", "Handlers that have ended in any way, for calls, messages and alarms alike."),
    ("haulout_handler_errors", "Handlers that have returned an error, or have exceeded their timeout or a limit."),
    ("haulout_handler_panics", "Handlers that have panicked."),
    ("haulout_handler_aborts", "Handlers that were dropped before they returned."),
];

/// The histogram of each handler, with the same labels.
pub(crate) const HANDLER_HISTOGRAM: (&str, &str) =
    ("haulout_handler_duration_seconds", "How long handlers have run, whatever their outcome.");

/// A gauge with the labels `scope` and `child`, so that an alert can name the child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChildGauge {
    Quarantined,
    Overloaded,
    Load,
}

impl ChildGauge {
    pub(crate) const ALL: [ChildGauge; 3] = [ChildGauge::Quarantined, ChildGauge::Overloaded, ChildGauge::Load];

    /// Returns its name and its description.
    pub(crate) fn describe(self) -> (&'static str, &'static str) {
        match self {
            ChildGauge::Quarantined => (
                "haulout_child_quarantined",
                "1 for each child that is quarantined because it ends its process, up to 16 in a scope.",
            ),
            ChildGauge::Overloaded => (
                "haulout_child_overloaded",
                "1 for each child whose requests this node has refused for overload in the last 30 s, up to 16.",
            ),
            ChildGauge::Load => ("haulout_child_load", "The loads of the 8 heaviest children of a scope on this node."),
        }
    }
}

/// How many quarantined children of a scope are named. Each is a time series of its own.
pub(crate) const QUARANTINED_MAX: usize = 16;

/// The same for the heaviest.
pub(crate) const HEAVIEST_MAX: usize = 8;

/// The gauge with the load of a scope. It is not among the others, which are integers.
pub(crate) const SCOPE_LOAD: (&str, &str) =
    ("haulout_scope_load", "The sum of the loads that the children on this node report, without short bursts.");

/// The value of such a gauge for one child.
#[derive(Clone, Debug)]
pub(crate) struct NamedChild {
    pub(crate) gauge: ChildGauge,
    pub(crate) scope: Arc<str>,
    pub(crate) child: String,
    pub(crate) value: f64,
}

/// All metrics at one moment. `Display` writes them in the text format of Prometheus.
pub(crate) struct Snapshot {
    pub(crate) node: Arc<str>,
    pub(crate) stats: Stats,
    pub(crate) scopes: Vec<(Arc<str>, ScopeStats)>,
    pub(crate) histograms: [Durations; 2],
    pub(crate) handlers: Vec<(Labels, Totals)>,
    pub(crate) children: Vec<NamedChild>,
    /// Only the scopes in which a child has reported a load.
    pub(crate) loads: Vec<(Arc<str>, f64)>,
}
