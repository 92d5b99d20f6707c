//! The metrics whose labels name a child, a kind or a rate, so that their series come and go.

use std::sync::Arc;

/// How many quarantined children of a scope are named. Each is a time series of its own.
pub(crate) const QUARANTINED_MAX: usize = 16;

/// How many of a scope's heaviest children are named.
pub(crate) const HEAVIEST_MAX: usize = 8;

/// A metric whose labels name a child, a kind or a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Family {
    /// The name of a counter lacks the suffix `_total`.
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    /// Its labels beside `node`.
    pub(crate) labels: &'static [&'static str],
    pub(crate) is_counter: bool,
}

impl Family {
    const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Self {
        Family { name, help, labels, is_counter: false }
    }

    const fn counter(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Self {
        Family { name, help, labels, is_counter: true }
    }

    /// Returns the series with these values of its labels.
    pub(crate) fn series(&'static self, labels: &[&str], value: f64) -> Series {
        Series { family: self, labels: labels.iter().map(|label| Arc::from(*label)).collect(), value }
    }
}

pub(crate) const CHILD_QUARANTINED: Family = Family::gauge(
    "haulout_child_quarantined",
    &["scope", "child"],
    "1 for each child that is quarantined because it ends its process, up to 16 in a scope.",
);
pub(crate) const CHILD_OVERLOADED: Family = Family::gauge(
    "haulout_child_overloaded",
    &["scope", "child"],
    "1 for each child whose requests this node has refused for overload in the last 30 s, up to 16.",
);
pub(crate) const CHILD_LOAD: Family = Family::gauge(
    "haulout_child_load",
    &["scope", "child"],
    "The loads of the 8 heaviest children of a scope on this node. At most 16 new ones are named in an hour.",
);
pub(crate) const SCOPE_LOAD: Family = Family::gauge(
    "haulout_scope_load",
    &["scope"],
    "The sum of the loads that the children on this node report, as the mean of the last minute.",
);
pub(crate) const KIND_CHILDREN: Family = Family::gauge(
    "haulout_kind_children",
    &["scope", "kind", "condition"],
    "The children of a kind in each condition. Each is counted by one node, so add the nodes up.",
);
pub(crate) const KIND_FAILURES: Family = Family::counter(
    "haulout_kind_failures",
    &["scope", "kind"],
    "Runs on this node that have ended with an error or a panic, also in their init.",
);
pub(crate) const JOB_LAST_SUCCESS: Family = Family::gauge(
    "haulout_job_last_success_timestamp_seconds",
    &["scope", "child"],
    "When an attempt of a periodic job last succeeded, in seconds since 1970.",
);
pub(crate) const JOB_NEXT_TICK: Family = Family::gauge(
    "haulout_job_next_tick_timestamp_seconds",
    &["scope", "child"],
    "The first tick of a periodic job that has not finished, in seconds since 1970. A suspended job has none.",
);
pub(crate) const JOB_OWED_TICKS: Family = Family::gauge(
    "haulout_job_owed_ticks",
    &["scope", "child"],
    "Ticks and manual runs that a periodic job has given up, and that have been neither repeated nor dismissed.",
);
pub(crate) const JOB_SKIPPED_TICKS: Family = Family::counter(
    "haulout_job_skipped_ticks",
    &["scope", "child"],
    "Ticks of a periodic job that never finished because a later one was due. The count moves with the job.",
);
pub(crate) const RATE_WAITING: Family =
    Family::gauge("haulout_rate_waiting", &["rate"], "How many wait on this node for a permit of a shared rate.");
pub(crate) const RATE_WAIT_MAX: Family =
    Family::gauge("haulout_rate_wait_max_seconds", &["rate"], "For how long the first of those has waited.");
pub(crate) const RATE_PERMITS: Family =
    Family::counter("haulout_rate_permits", &["rate"], "Permits of a shared rate that were taken on this node.");
pub(crate) const RATE_WAIT: Family =
    Family::counter("haulout_rate_wait_seconds", &["rate"], "The sum of the waits for those permits.");
pub(crate) const RATE_HOLD: Family = Family::gauge(
    "haulout_rate_hold_seconds",
    &["rate"],
    "For how much longer a shared rate is held, as far as this node knows.",
);
pub(crate) const RATE_BLOCKED: Family = Family::gauge(
    "haulout_rate_blocked_seconds",
    &["rate"],
    "For how long that hold has blocked waiters on this node.",
);

pub(crate) const FAMILIES: [Family; 16] = [
    CHILD_QUARANTINED,
    CHILD_OVERLOADED,
    CHILD_LOAD,
    SCOPE_LOAD,
    KIND_CHILDREN,
    KIND_FAILURES,
    JOB_LAST_SUCCESS,
    JOB_NEXT_TICK,
    JOB_OWED_TICKS,
    JOB_SKIPPED_TICKS,
    RATE_WAITING,
    RATE_WAIT_MAX,
    RATE_PERMITS,
    RATE_WAIT,
    RATE_HOLD,
    RATE_BLOCKED,
];

/// The value of such a metric for one set of labels.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub(crate) family: &'static Family,
    /// The values of the family's labels.
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) value: f64,
}
