//! The handlers of a scope's actors: how often they fail, how long they take, and which of them hang.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::base::sort::sort_by;
use crate::spec::ChildId;

/// A handler that has run this long is hung. Calls time out after 5 s, so it is far beyond any that a caller waits for.
pub(crate) const HUNG_AFTER: Duration = Duration::from_secs(30);

/// What the handlers of a scope have done on its live members, each since it has started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Handlers {
    /// One entry for each kind and request whose handler has begun at least once, sorted by those.
    pub stats: Vec<HandlerStats>,
    /// Up to 100 handlers that have run for 30 s or longer: the oldest of each kind and request, and then the others by age.
    pub hung: Vec<RunningHandler>,
    /// The number of all such handlers.
    pub hung_count: usize,
    /// The members whose part is missing, because they have not answered.
    pub missing: Vec<Arc<str>>,
}

/// The totals of one handler, for all children of its kind. A handler is counted when it ends, whether or not its commit succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HandlerStats {
    /// The kind of the children.
    pub kind: Arc<str>,
    /// The name of the request.
    pub request: Arc<str>,
    /// How often it has ended, in any way: for calls, subscriptions, and each attempt at a message or an alarm.
    pub calls: u64,
    /// How often it has returned an error, or exceeded its timeout or a limit.
    pub errors: u64,
    /// How often it has panicked.
    pub panics: u64,
    /// How often it was dropped before it returned, because its child had to stop or an earlier commit had failed.
    pub aborts: u64,
    /// The sum of its durations, without the time in the inbox and the wait for the commit. Divide it by `calls` for the mean.
    pub time: Duration,
    /// The longest of them.
    pub time_max: Duration,
    /// Its latest error, panic or abort.
    pub last_error: Option<HandlerError>,
}

/// An error, a panic or an abort of a handler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HandlerError {
    /// The child.
    pub child: ChildId,
    /// The name of its node.
    pub node: Arc<str>,
    /// The name of the request.
    pub request: Arc<str>,
    /// When the handler has ended.
    pub at: SystemTime,
    /// The error, followed by its [sources](std::error::Error::source), each after a colon. At most 2 KiB.
    pub text: Arc<str>,
}

/// A handler that has not returned yet. `Display` gives a phrase such as `"pay" for 45s on node-1, and is calling account/7`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunningHandler {
    /// The child.
    pub child: ChildId,
    /// Its kind.
    pub kind: Arc<str>,
    /// The name of its node.
    pub node: Arc<str>,
    /// The name of the request.
    pub request: Arc<str>,
    /// How long it has run.
    pub age: Duration,
    /// The attempt at a durable message or an alarm, from 1. `None` in a call.
    pub attempt: Option<u32>,
    /// The child whose reply it awaits. Of several, it is the one that was called first. Calls in spawned tasks are not seen.
    pub calling: Option<ChildId>,
}

impl RunningHandler {
    /// Whether it has run for 30 s or longer.
    pub fn is_hung(&self) -> bool {
        self.age >= HUNG_AFTER
    }

    /// Keeps at most `limit`. The oldest of each kind and request comes first, so that thousands of one can't hide another.
    pub(crate) fn keep_telling(all: &mut Vec<RunningHandler>, limit: usize) {
        sort_by(all, |a, b| b.age.cmp(&a.age).then_with(|| a.child.cmp(&b.child)));
        let mut firsts = 0;
        for at in 0..all.len() {
            let is_like = |first: &RunningHandler| first.kind == all[at].kind && first.request == all[at].request;
            if firsts < limit && !all[..firsts].iter().any(is_like) {
                all[firsts..=at].rotate_right(1);
                firsts += 1;
            }
        }
        all.truncate(limit);
    }
}

impl fmt::Display for RunningHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.request)?;
        if let Some(attempt) = self.attempt {
            write!(f, " (a message, attempt {attempt})")?;
        }
        write!(f, " for {} on {}", humantime::format_duration(Duration::from_secs(self.age.as_secs())), self.node)?;
        if let Some(child) = &self.calling {
            write!(f, ", and is calling {child}")?;
        }
        Ok(())
    }
}
