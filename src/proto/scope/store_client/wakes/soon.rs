//! The runs on this node whose next message is due within half a second.
//!
//! If polls woke them, each frequent alarm would rewrite its wake row several times, and in PostgreSQL leave dead rows that later commits
//! have to pass. So the node makes their wake calls from a timer. Their wake rows stay up to a second ahead, in case the run ends (A17).

use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::Time;
use crate::proto::crdt::ChildKey;

/// Times are rounded up to this many nanoseconds, so that the fetches for alarms which are close together share a request.
const STEP_NANOS: u64 = 10_000_000;

/// The time of the next wake call for each of those children.
#[derive(Debug, Default)]
pub(super) struct Soon {
    times: OrdMap<ChildKey, Time>,
    /// The same entries, earliest first.
    order: OrdSet<(Time, ChildKey)>,
}

impl Soon {
    /// Replaces or removes the time of a child.
    pub(super) fn set(&mut self, key: &ChildKey, at: Option<Time>) {
        if let Some(old) = self.times.remove(key) {
            self.order.remove(&(old, key.clone()));
        }
        if let Some(at) = at {
            let steps = at.as_nanos().div_ceil(STEP_NANOS);
            let at = Time::from_nanos(steps.saturating_mul(STEP_NANOS));
            self.times.insert(key.clone(), at);
            self.order.insert((at, key.clone()));
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.order.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Time) -> Option<ChildKey> {
        if self.deadline()? > now {
            return None;
        }
        let (_, key) = self.order.pop_first()?;
        self.times.remove(&key);
        Some(key)
    }
}
