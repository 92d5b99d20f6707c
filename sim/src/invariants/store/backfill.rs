//! A store that is added to a running cluster gets the children that nodes without it have started.
//!
//! No command has committed those children, so nodes write them in the background. An operator needs to know when that is complete, because
//! a stop of all nodes would lose them until then.

use haulout::proto::{Command, Reply, Time};
use haulout::{ChildId, Event, Restart, StoreStatus};

use super::has_outsider;
use crate::checker::history::{Call, Life, LifeEnd};
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::store_log::NEVER;
use crate::checker::verdict::Violation;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::{Cases, Checked, Evidence};

/// Whether a node without the store has started a child before `at`, and no command until then could have ended or replaced it.
fn is_old(view: &View<'_>, id: &ChildId, at: Time) -> bool {
    let concerns = |call: &&Call| match &call.command {
        Command::Start { spec, .. } | Command::Update { spec, .. } => spec.id() == id,
        Command::Terminate { id: other, .. } => other == id,
        command => matches!(command, Command::Apply { .. }),
    };
    let is_old_start = |call: &Call| {
        let is_done = matches!(call.answer, Some((_, Reply::Started(Ok(_)))));
        is_done && call.instance.is_some_and(|instance| view.cluster.lease_of(instance).is_none())
    };
    let mut calls = view.history.calls.iter().filter(|call| call.called <= at).filter(concerns).peekable();
    calls.peek().is_some() && calls.all(is_old_start)
}

/// A moment at which an instance promises that the store is complete.
struct Promise {
    /// What the instance does then.
    what: &'static str,
    at: Time,
    /// The promise covers the children that it knows and that were running at this time.
    running_at: Time,
}

/// Returns the moments at which an instance has made that promise: its first report of `Durable`, and its exit if it was the last to leave.
fn promises(view: &View<'_>, life: &Life) -> Vec<Promise> {
    let mut promises = Vec::new();
    let events = view.events(life.node).skip_while(|(before, ..)| *before < life.told_before);
    let mut events = events.take_while(|(_, at, _)| *at <= life.to.unwrap_or(NEVER));
    if let Some((_, at, _)) = events.find(|(.., event)| matches!(event, Event::Store(StoreStatus::Durable))) {
        promises.push(Promise { what: "reports Durable", at, running_at: at });
    }

    let is_leave = |call: &&Call| call.instance == Some(life.instance) && matches!(call.command, Command::Leave { .. });
    let is_last = |to: Time| !view.history.lives.iter().any(|other| other.from <= to && to < other.to.unwrap_or(NEVER));
    if let Some(at) = life.to
        && life.end == Some(LifeEnd::Left)
        && is_last(at)
        && let Some(leave) = view.history.calls.iter().find(is_leave)
    {
        promises.push(Promise { what: "has left as the last one", at, running_at: leave.called });
    }
    promises
}

/// Checks that at each [`Promise`], the store has had a row for every running Permanent child that was started without it.
pub(in crate::invariants) fn old_children_are_stored(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let log = view.cluster.store_log();
    let mut restores = Disturbances::none(view.cluster, evidence.bounds);
    for restore in &log.restores {
        restores.add(restore.at, restore.at);
    }

    for life in view.history.lives.iter().filter(|life| view.cluster.lease_of(life.instance).is_some()) {
        for Promise { what, at, running_at } in promises(view, life) {
            let has_left = life.to == Some(at);
            // A row that a restore has lost still counts as written, so a restore matters only until the nodes have caught up. A node
            // can't store the children of nodes that lack the store or that it can't reach, nor any while its own store fails during its
            // leave.
            let is_excused = restores.affect(running_at, at)
                || has_outsider(view, at, at)
                || view.history.faults_between(at - evidence.bounds.reach, at).next().is_some()
                || has_left && log.faults_of(life.node, running_at, at).next().is_some();
            let is_running = |run: &&Run| {
                let is_known = !has_left || run.instance == life.instance;
                is_known && run.began <= running_at && running_at <= run.ended.unwrap_or(NEVER)
            };
            let runs = view.journal.runs().iter().filter(is_running);
            for run in runs.filter(|run| run.spec.restart == Restart::Permanent && is_old(view, &run.id, at)) {
                let first_row = log.rows.get(&(view.scope, run.id.clone())).and_then(|changes| changes.first());
                if cases.judges(is_excused) && first_row.is_none_or(|row| row.at > at) {
                    let detail = format!("the node {what}, but the store does not have the child");
                    return Err(Violation::safety("old-children-are-stored", at, detail).of(&run.id).on(life.node));
                }
            }
        }
    }
    Ok(cases)
}
