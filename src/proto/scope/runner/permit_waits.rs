//! Counts the children that have moved to this node, and whose first `init` here waits for a permit of a shared rate.
//!
//! A rolling update waits for them. Restarts and new children are left out, because a provider's outage or a stream of new jobs would
//! otherwise hold it up.

use std::time::Duration;

use super::Permissions;
use crate::base::ordered::OrdSet;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Activity, Phase, is_first_after_move};
use crate::proto::{RunId, Wakeup};

/// How soon after the first wait the waiters are counted. The next node of the update may be checking its readiness already.
const FIRST_COUNT_AFTER: Duration = Duration::from_millis(10);
/// How often they are counted again. Each change sends this node's record to all members.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct PermitWaits {
    /// The waiting runs, and those whose `init` has ended in a wait since the last count.
    runs: OrdSet<RunId>,
    has_timer: bool,
}

impl PermitWaits {
    pub(super) fn end(&mut self, run: RunId) {
        self.runs.remove(&run);
    }
}

impl Permissions<'_> {
    pub(super) fn begin_permit_wait(&mut self, cx: &mut Context, key: &ChildKey, id: RunId) {
        // A child without a run is being prepared, which happens only for a move.
        if let Some(run) = self.table.run_mut(key) {
            run.note_permit_wait();
            if !is_first_after_move(run.epoch(), run.restarts()) {
                return;
            }
        }
        self.state.permit_waits.runs.insert(id);
        if !self.state.permit_waits.has_timer {
            self.schedule_permit_count(cx, FIRST_COUNT_AFTER);
        }
    }

    /// Returns the number of waiters, and schedules the next count unless there are none.
    pub(crate) fn count_permit_waiters(&mut self, cx: &mut Context) -> u32 {
        let preparations = &self.state.preparations;
        let is_in_init = |key| match self.table.run(key) {
            Some(run) => run.phase() == Phase::Starting,
            None => preparations.is_in_init(key),
        };
        let waits = &mut self.state.permit_waits;
        waits.runs =
            waits.runs.iter().copied().filter(|run| self.table.child_of(*run).is_some_and(is_in_init)).collect();
        waits.has_timer = false;
        if waits.runs.is_empty() {
            return 0;
        }

        // Only so many children start at once. Without those that are queued behind them, the number would not fall for a long time.
        let count = waits.runs.len() + preparations.queued_len() + self.table.count(Activity::Waiting);
        self.schedule_permit_count(cx, COUNT_INTERVAL);
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    fn schedule_permit_count(&mut self, cx: &mut Context, after: Duration) {
        self.state.permit_waits.has_timer = true;
        cx.set_scope_timer(self.table.scope(), after, Wakeup::Settle, ScopeTimer::PermitWaiters);
    }
}
