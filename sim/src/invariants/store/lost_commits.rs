//! What nodes do when the database has lost commits: no run goes on with what the store lacks, and the loss is reported.
//!
//! After a restore, a run may hold a token or a state that the store no longer has. The simulator records each such period as a [`Lead`]. A
//! node can find the loss only by asking the store, so its time counts only while it runs and reaches the store.

use std::time::Duration;

use haulout::proto::Time;
use haulout::{ChildId, Event};

use super::life_of;
use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::checker::scope_view::View;
use crate::checker::store_log::{Lead, NEVER};
use crate::checker::verdict::Violation;
use crate::invariants::{Cases, Checked, Evidence};

/// How long a node that reaches its store may take to find a loss.
const FOUND_WITHIN: Duration = Duration::from_secs(10);

/// Returns the end of the first [`FOUND_WITHIN`] after `from` in which a node had no fault of its process or of its store.
fn deadline(view: &View<'_>, node: NodeIdx, mut from: Time) -> Time {
    let of_process = [FaultKind::Paused(node), FaultKind::Slow(node)];
    while from != NEVER {
        let until = from + FOUND_WITHIN;
        let pauses = view.history.faults_between(from, until).filter(|fault| of_process.contains(&fault.kind));
        let outages = view.cluster.store_log().faults_of(node, from, until).map(|fault| fault.to);
        match outages.chain(pauses.map(|fault| fault.to.unwrap_or(NEVER))).max() {
            Some(end) if end > from => from = end,
            _ => return until,
        }
    }
    NEVER
}

/// Returns the children in a report of lost commits.
fn named_by(event: &Event) -> Option<Vec<&ChildId>> {
    let Event::CommitsLost { affected, maybe_affected } = event else { return None };
    Some(affected.iter().chain(maybe_affected).collect())
}

fn leads<'a>(view: &'a View<'_>) -> impl Iterator<Item = &'a Lead> {
    let runs = view.cluster.journal().runs();
    view.cluster.store_log().leads.iter().filter(move |lead| runs[lead.run].scope == view.scope)
}

/// Checks that each run that is ahead of the store is stopped by its deadline, unless the store has caught up with it.
pub(in crate::invariants) fn no_run_stays_ahead(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    for lead in leads(view) {
        let run = &view.cluster.journal().runs()[lead.run];
        let due = deadline(view, run.node, lead.from);
        let ended = [view.journal.first_signal(run), run.ended].into_iter().flatten().fold(lead.to, Time::min);
        if cases.judges(due > view.cluster.now()) && ended > due {
            let detail = format!("{} still runs, although the store lost its commits at {:?}", run.id, lead.from);
            return Err(Violation::liveness("no-run-stays-ahead", due, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Checks that a node names a child in `CommitsLost` if a run of it was ahead of the store and has met an error.
///
/// Such a run will end or load again, and its node is the only one that knows what the store had confirmed to it. The node can't report a
/// loss whose evidence was overwritten, and need not for a run that was already stopping.
pub(in crate::invariants) fn losses_are_reported(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    for lead in leads(view) {
        let Some(failed) = lead.failed else { continue };
        let run = &view.cluster.journal().runs()[lead.run];
        let due = deadline(view, run.node, lead.from.max(failed));
        let alive_until = life_of(view, run.instance).and_then(|life| life.to).unwrap_or(view.cluster.now());
        let was_stopped = view.journal.first_signal(run).is_some_and(|signalled| signalled < lead.from.min(failed));
        let names_child = |event: &Event| named_by(event).is_some_and(|children| children.contains(&&run.id));
        let is_reported =
            view.events(run.node).any(|(_, at, event)| (lead.from..=due).contains(&at) && names_child(event));
        if cases.judges(lead.is_hidden || was_stopped || due > alive_until) && !is_reported {
            let detail =
                format!("the store lost commits of {} at {:?}, and its node has not said so", run.id, lead.from);
            return Err(Violation::liveness("losses-are-reported", due, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Checks that every report of lost commits follows a restore. The exception is a report about deleted states after a restart of the
/// database, because a deleted slot looks like a lost one.
pub(in crate::invariants) fn reported_losses_are_real(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    for node in view.cluster.nodes() {
        for (_, at, event) in view.events(node) {
            let Some(children) = named_by(event) else { continue };
            let is_real = log.restores.iter().any(|restore| restore.at <= at);
            let are_deleted = children.iter().all(|id| log.deleted_slots.contains(&(view.scope, (*id).clone())));
            let has_restarted = log.restarts.iter().any(|restart| *restart <= at);
            let is_excused = !is_real && has_restarted && !children.is_empty() && are_deleted;
            if cases.judges(is_excused) && !is_real {
                let detail = format!("a node reports lost commits of {children:?}, although the store has lost none");
                return Err(Violation::safety("reported-losses-are-real", at, detail).on(node));
            }
        }
    }
    Ok(cases)
}
