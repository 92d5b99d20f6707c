//! Counts the requests that were refused because their child is overloaded, and remembers those children for operators.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::rpc::Target;
use crate::proto::{ScopeId, Time};
use crate::spec::ChildId;

/// How long a child is named after its last refusal. It covers the usual intervals of scrapes.
const NAMED_FOR: Duration = Duration::from_secs(30);
/// How many children are named. Each is a time series of its own.
const NAMED_MAX: usize = 16;

/// The refusals of one node or client.
#[derive(Debug, Default)]
pub(in crate::proto::rpc) struct ShedLog {
    pub(in crate::proto::rpc) count: u64,
    /// When each child last refused a request.
    latest: OrdMap<Target, Time>,
}

impl ShedLog {
    pub(in crate::proto::rpc) fn note(&mut self, now: Time, to: &Target) {
        self.count += 1;
        if let Some(latest) = self.latest.get_mut(to) {
            *latest = now;
            return;
        }
        self.latest.retain(|_, latest| now.since(*latest) < NAMED_FOR);
        if self.latest.len() < NAMED_MAX {
            self.latest.insert(to.clone(), now);
        }
    }

    /// Returns the children of a scope for which requests have been refused lately.
    pub(in crate::proto::rpc) fn overloaded(&self, now: Time, scope: ScopeId) -> Vec<ChildId> {
        let recent = self.latest.iter().filter(|(to, latest)| to.scope() == scope && now.since(**latest) < NAMED_FOR);
        recent.map(|(to, _)| to.id().clone()).collect()
    }
}
