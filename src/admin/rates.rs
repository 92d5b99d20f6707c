//! The shared rates in a status.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ScopeStatus;
use crate::base::sort::sort_by;

/// A shared rate that members of a scope declare in it. See [`ScopeStatus::rates`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RateStatus {
    /// Its name.
    pub name: Arc<str>,
    /// The time from one permit to the next. If nodes declare different limits, it is that of the lowest.
    pub interval: Duration,
    /// How many unused permits can collect. At least 1.
    pub burst: u32,
    /// How many wait for a permit on those members. Of a backlog of tasks, only the next few count.
    pub waiting: usize,
    /// For how much longer it is held, or `None` if it is not.
    pub hold: Option<Duration>,
    /// For how long that hold has blocked waiters on one member. It is a [problem](ScopeStatus::problems) from 10 minutes on.
    pub blocked_for: Duration,
}

impl ScopeStatus {
    /// Returns the shared rates that the members declare in this scope, sorted by name.
    ///
    /// # Example
    /// ```
    /// fn held(status: &haulout::admin::ScopeStatus) -> usize {
    ///     status.rates().iter().filter(|rate| rate.hold.is_some()).count()
    /// }
    /// ```
    pub fn rates(&self) -> Vec<RateStatus> {
        let mut rates = Vec::<RateStatus>::new();
        for reported in self.reports().flat_map(|(_, report)| &report.rates) {
            let Some(rate) = rates.iter_mut().find(|rate| rate.name == reported.name) else {
                rates.push(reported.clone());
                continue;
            };
            rate.interval = rate.interval.max(reported.interval);
            rate.burst = rate.burst.min(reported.burst);
            rate.waiting = rate.waiting.saturating_add(reported.waiting);
            rate.hold = rate.hold.max(reported.hold);
            rate.blocked_for = rate.blocked_for.max(reported.blocked_for);
        }
        sort_by(&mut rates, |a, b| a.name.cmp(&b.name));
        rates
    }
}
