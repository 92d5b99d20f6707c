//! How busy a scope is: its totals in the last hour, and its busiest children.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::spec::{ChildId, Kind};

/// What the members of a scope have done in the last hour, in all their scopes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Activity {
    /// Up to 61 minutes, the oldest first. The last is not over yet. Those that no member remembers are left out.
    pub minutes: Vec<Minute>,
    /// The members whose part is missing, because they have not answered.
    pub missing: Vec<Arc<str>>,
}

/// The totals of one minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Minute {
    /// When it began.
    pub at: SystemTime,
    /// The calls, sends and subscriptions of nodes and clients that have ended.
    pub calls: u64,
    /// How many of `calls` have failed.
    pub errors: u64,
    /// The sum of their durations. Divide it by `calls` for the mean latency.
    pub call_time: Duration,
    /// The runs that were started, restarts included.
    pub starts: u64,
    /// The saves that were committed.
    pub saves: u64,
}

/// The children of a scope that have the most to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusyChildren {
    /// The children that take the most requests, the busiest first. Children that take none are left out.
    pub by_rate: Vec<ChildLoad>,
    /// The children with the largest inboxes, the largest first. Empty inboxes are left out.
    pub by_inbox: Vec<ChildLoad>,
    /// The members whose children are missing, because they have not answered.
    pub missing: Vec<Arc<str>>,
    /// The children with the highest [loads](crate::manual::placement#balancing-by-load), the heaviest first. Children that report none are
    /// left out.
    #[serde(default)]
    pub by_load: Vec<HeavyChild>,
    /// The loads of all members that have answered, by name. Empty if no child has a load.
    #[serde(default)]
    pub members: Vec<MemberLoad>,
}

/// A child and the load that it reports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeavyChild {
    /// The child.
    pub id: ChildId,
    /// The name of its node.
    pub node: Arc<str>,
    /// Its mean load in the last minute.
    pub load: f64,
}

/// A member and the sum of the loads of its children in one scope.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberLoad {
    /// The name of the member.
    pub node: Arc<str>,
    /// The sum.
    pub load: f64,
}

// A load is never NaN.
impl Eq for HeavyChild {}
impl Eq for MemberLoad {}

/// How much the current run of a child has to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildLoad {
    /// The child.
    pub id: ChildId,
    /// Its kind.
    pub kind: Kind,
    /// The name of its node.
    pub node: Arc<str>,
    /// The rate at which it has taken requests and durable messages in the last 10 to 20 s.
    pub requests_per_minute: u64,
    /// The requests that wait in its inbox, up to 1,024. Further ones wait at their callers, and durable messages in the store.
    pub inbox_len: usize,
    /// How long the first of them has waited, or zero.
    pub inbox_wait: Duration,
}
