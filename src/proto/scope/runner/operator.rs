//! What an operator can ask of the runner: to restart a child, and why a child has not started on this node.
//!
//! A start that waits for permission has no claim, so no other member knows of it. This file puts its [`StartWait`] into words.

use super::{Decisions, Runner};
use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::StartWait;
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

    pub(super) fn contains(&self, key: &ChildKey) -> bool {
        self.0.contains_key(key)
    }
}

/// What this node knows about the wait of a child that has no run.
#[derive(Debug)]
pub(crate) struct LocalWait {
    /// What it waits for, as a clause that follows the name of this node.
    pub(crate) detail: Option<String>,
    /// Since when, in milliseconds since the Unix epoch.
    pub(crate) since_ms: Option<u64>,
}

impl Decisions<'_> {
    /// Returns what the start of a child waits for on this node, and since when.
    pub(crate) fn local_wait(self, cx: &Context, key: &ChildKey) -> LocalWait {
        let round = self.table.round(key);
        let since = match round {
            Some(round) => round.downtime.since(),
            None => self.state.unplaced_since.0.get(key).copied(),
        };
        let since_ms = since.map(|since| cx.wall_ms().saturating_sub(cx.now().since(since).as_millis() as u64));

        // A round that nothing holds any more goes on at its next attempt.
        let wait = self.current_wait(cx, key).or(round.map(|_| StartWait::Turn));
        let detail = wait.and_then(|wait| self.describe(cx, key, wait));
        LocalWait { detail, since_ms }
    }

    fn describe(self, cx: &Context, key: &ChildKey, wait: StartWait) -> Option<String> {
        let clause = wait.clause()?;
        if wait != StartWait::Permission {
            return Some(clause.into());
        }
        let missing: Vec<_> = self.unpermitting(cx, key).collect();
        let names: Vec<_> = missing.iter().take(NAMED_MAX).map(|member| self.roster.display_name(*member)).collect();
        let more = match missing.len().saturating_sub(NAMED_MAX) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        Some(format!("{clause} {}{more}", names.join(", ")))
    }
}

impl Runner<'_> {
    /// Ends the run of a child, or its backoff. Its owner then starts it as after a move. A dormant actor is started.
    ///
    /// # Errors
    /// The reason why it would not start again, or has no run here.
    pub(crate) fn restart_on_request(&mut self, cx: &mut Context, key: &ChildKey) -> Result<(), &'static str> {
        if self.owners().is_dormant(key) && self.owners().current(key) == Some(self.table.me()) {
            self.waiters.demand_mut().add_wanted(cx.now(), self.table, key, 1);
            return Ok(());
        }
        let run = self.table.run(key).ok_or("it has just left its node: try again")?;
        if run.spec().restart == Restart::Temporary {
            return Err("it is temporary, so it would not run again: terminate it, and start it anew");
        } else if run.waiting_start().is_some() {
            return Err("it has no run to restart, because it waits for its lock or for room");
        } else if self.table.owner(key).is_none() && cx.obeys(Rule::RestartNeedsOwner) {
            return Err("no member may own it now, so it would not start again");
        }
        self.stop_run(cx, key, StopReason::Restart);
        Ok(())
    }
}
