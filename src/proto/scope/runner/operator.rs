//! What an operator can ask of the runner: to restart a child, and what a child waits for on this node.

use super::{Runner, RunnerState};
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::roster::Roster;
use crate::proto::scope::table::{Slot, Table};
use crate::proto::{Rule, Time};
use crate::spec::Restart;
use crate::status::reasons::StopReason;

/// How many members are named of those whose permission is missing.
const NAMED_MAX: usize = 5;

/// Since when this node has known each unplaced child as such.
#[derive(Debug, Default)]
pub(super) struct UnplacedSince(OrdMap<ChildKey, Time>);

impl UnplacedSince {
    pub(super) fn set(&mut self, now: Time, key: &ChildKey, is_unplaced: bool) {
        if is_unplaced {
            self.0.entry(key.clone()).or_insert(now);
        } else if !self.0.is_empty() {
            self.0.remove(key);
        }
    }
}

impl RunnerState {
    /// Returns what a child without a run waits for on this node, and since when, in milliseconds since the Unix epoch.
    pub(crate) fn wait_of(
        &self,
        cx: &Context,
        (table, roster): (&Table, &Roster),
        key: &ChildKey,
    ) -> Option<(Option<String>, Option<u64>)> {
        let wall = |since: Time| cx.wall_ms().saturating_sub(cx.now().since(since).as_millis() as u64);
        let Some(round) = table.round(key) else {
            return self.unplaced_since.0.get(key).map(|since| (None, Some(wall(*since))));
        };
        let is_missing = |instance: &_| round.free_until(*instance).is_none_or(|until| until <= cx.now());
        let missing: Vec<_> = cx.membership().active().values().map(|it| it.instance).filter(is_missing).collect();
        let detail = if round.slot == Slot::Awaited || round.is_queued() || missing.is_empty() {
            "which starts other children first".into()
        } else {
            let names: Vec<_> = missing.iter().take(NAMED_MAX).map(|it| roster.display_name(*it)).collect();
            let more = missing.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
            let more = more.map_or_else(String::new, |more| format!(" and {more} more"));
            format!("which needs the permission of {}{more}", names.join(", "))
        };
        Some((Some(detail), round.downtime.since().map(wall)))
    }
}

impl Runner<'_> {
    /// Ends the run of a child, or its backoff. Its owner then starts it as after a move.
    ///
    /// # Errors
    /// The reason why it would not start again, or has no run here.
    pub(crate) fn restart_on_request(&mut self, cx: &mut Context, key: &ChildKey) -> Result<(), &'static str> {
        let run = self.table.run(key).ok_or("it has just left its node: try again")?;
        if run.spec().restart == Restart::Temporary {
            return Err("it is temporary, so it would not run again: terminate it, and start it anew");
        } else if run.start_wait().is_some() {
            return Err("it has no run to restart, because it waits for its lock or for room");
        } else if self.table.owner(key).is_none() && !cx.lacks(Rule::RestartNeedsOwner) {
            return Err("no member may own it now, so it would not start again");
        }
        self.stop_run(cx, key, StopReason::Restart);
        Ok(())
    }
}
