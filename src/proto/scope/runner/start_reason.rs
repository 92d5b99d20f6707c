//! Why a run starts, as far as this node can tell from what it has seen of the previous one.

use std::sync::Arc;

use crate::proto::crdt::ChildKey;
use crate::proto::scope::roster::Roster;
use crate::proto::scope::table::{PreviousRun, RunEnd, Table, has_run};
use crate::status::Outcome;
use crate::status::reasons::StartReason;

/// Returns the start reason of the next run of a child.
pub(super) fn start_reason(table: &Table, roster: &Roster, key: &ChildKey) -> StartReason {
    if table.is_resumed(key) && !table.record(key).is_some_and(has_run) {
        return StartReason::Resumed;
    }
    let Some(PreviousRun { node, end, .. }) = table.previous_run(key) else {
        let has_run = table.record(key).is_some_and(has_run);
        return if has_run { StartReason::Unknown } else { StartReason::FirstKnown };
    };
    let from = || roster.display_name(node);
    match end {
        RunEnd::Updated => StartReason::Updated,
        RunEnd::Stopped if node == table.me() => StartReason::Restarted { after: Outcome::Stopped },
        RunEnd::Stopped => StartReason::Moved { from: from() },
        RunEnd::Crashed | RunEnd::Silent => StartReason::TakenOver { from: from(), crashed: end == RunEnd::Crashed },
    }
}

/// Returns the start reason of a run that has waited, or `None` if it has not. Another node may have run the child meanwhile.
pub(super) fn reason_after_wait(table: &Table, roster: &Roster, key: &ChildKey) -> Option<StartReason> {
    let wait = table.run(key)?.waiting_start()?;
    let is_outdated = wait.previous.is_some() || wait.reason == StartReason::FirstKnown;
    Some(if is_outdated { start_reason(table, roster, key) } else { wait.reason.clone() })
}

/// Returns the error of a failed start. A child that returns `Ok` from there has none of its own.
pub(super) fn start_error(error: Option<&Arc<str>>) -> Arc<str> {
    error.cloned().unwrap_or_else(|| Arc::from("ended before it had started"))
}
