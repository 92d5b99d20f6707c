//! Reports the progress of many starts: a batch start, a failover of many children, or a cold start of the cluster.
//!
//! The start budget can spread those over minutes, which would look like a hang. So while starts are queued, an event says once a second
//! how many are left.

use std::time::Duration;

use crate::proto::Wakeup;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::scope::runner::Permissions;
use crate::proto::scope::table::Activity;
use crate::status::Event;

/// Slow enough for people to follow, and far longer than a batch of children that start instantly takes.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The timer for the next report, and whether there has been one.
#[derive(Debug, Default)]
pub(in super::super) struct Progress {
    has_timer: bool,
    /// Whether progress was reported, so that the end is reported too.
    is_reported: bool,
}

impl Permissions<'_> {
    /// Sets the timer for a report if starts are queued.
    pub(crate) fn watch_progress(&mut self, cx: &mut Context) {
        if self.has_queued_starts() && !self.state.progress.has_timer {
            self.state.progress.has_timer = true;
            cx.set_scope_timer(self.table.scope(), REPORT_INTERVAL, Wakeup::Ask, ScopeTimer::Progress);
        }
    }

    fn has_queued_starts(&self) -> bool {
        !self.state.ask_queue.is_empty() || self.state.held_len() > 0
    }

    /// Reports progress until no start waits for a slot. Starts that finish within one interval are not reported.
    pub(crate) fn report_progress(&mut self, cx: &mut Context) {
        let count = |one, other| (self.table.count(one) + self.table.count(other)) as u64;
        let left = count(Activity::Waiting, Activity::Starting);
        // In a large cluster each round is queued briefly to be batched. With a steady flow of starts some always are.
        let is_limited = self.state.held_len() > 0 || left > cx.budget().max() as u64;
        let continues = self.has_queued_starts() && is_limited;
        let was_reported = std::mem::replace(&mut self.state.progress.is_reported, continues);
        if was_reported || continues {
            let waited = self.state.longest_downtime_since().map_or(Duration::ZERO, |since| cx.now().since(since));
            let running = count(Activity::Running, Activity::Challenging);
            cx.event(self.table.scope(), Event::StartsUnderWay { left, running, waited });
        }
        self.state.progress.has_timer = false;
        self.watch_progress(cx);
    }
}
