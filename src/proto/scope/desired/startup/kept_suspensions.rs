//! Lets a suspended child outlast its list, because a suspension ends with the record of its child.
//!
//! If the only node that lists a child restarts beside a member that does not, that member can't tell this from a release that has dropped
//! the child. Removing a running child costs little then, because the node lists it again when it is back. But a suspended child would
//! come back running.

use super::KEPT_AFTER_LOSS;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::scope::desired::Writer;
use crate::proto::{Rule, Wakeup};

impl Writer<'_> {
    /// Returns whether suspended children stay although the agreed list lacks them. If so, a timer ends that.
    pub(super) fn keep_suspended(&mut self, cx: &mut Context) -> bool {
        let list = &mut self.declarations.startup;
        let until = list.agreed_since + KEPT_AFTER_LOSS;
        let has_suspended = self.table.suspended().next().is_some();
        if !has_suspended || until <= cx.now() || cx.lacks(Rule::SuspensionsOutlastLists) {
            return false;
        }
        // An earlier timer leads to a check, which sets the next one.
        if list.suspensions_end.is_none() {
            list.suspensions_end = Some(until);
            cx.set_scope_timer(self.table.scope(), until.since(cx.now()), Wakeup::Settle, ScopeTimer::StartupList);
        }
        true
    }

    /// Schedules a check of the list when the time of the kept children is over.
    pub(super) fn check_kept_suspensions(&mut self, cx: &mut Context) {
        let list = &mut self.declarations.startup;
        if list.suspensions_end.is_some_and(|end| end <= cx.now()) {
            list.suspensions_end = None;
            self.schedule_check(cx);
        }
    }
}
