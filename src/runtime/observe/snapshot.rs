//! All metrics of a node at one moment.

use std::sync::Arc;

use super::handlers::Labels;
use super::handlers::counters::Totals;
use super::histogram::Durations;
use super::series::Series;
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

/// All metrics at one moment. `Display` writes them in the text format of Prometheus.
pub(crate) struct Snapshot {
    pub(crate) node: Arc<str>,
    pub(crate) stats: Stats,
    pub(crate) scopes: Vec<(Arc<str>, ScopeStats)>,
    pub(crate) histograms: [Durations; 2],
    pub(crate) handlers: Vec<(Labels, Totals)>,
    pub(crate) series: Vec<Series>,
}
