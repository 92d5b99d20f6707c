//! A run is *outdated* once a run of the same child with a higher token has loaded. It can't save any more, but it does not know that until
//! its node asks the store. It must not pass a check of its token, and must not outlast the fault that has caused the second run.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::{Time, TokenVerdict};

use super::is_process_disturbed;
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::store_log::{Holding, NEVER, SessionLog};
use crate::checker::verdict::Violation;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::{Cases, Checked, Evidence};

/// How long a pass of the verification may take, once the nodes have caught up.
const VERIFIED_WITHIN: Duration = Duration::from_secs(2);
/// How long a node takes to see that another renews its session. Each renews at least once a second.
const NOTICED_WITHIN: Duration = Duration::from_secs(3);

/// Returns the outdated runs by their index in the journal, each with the first load that has outdated it. A run is left out if a restore
/// may have undone either load, which can give it its token back.
fn outdated_runs(view: &View<'_>) -> BTreeMap<usize, Holding> {
    let log = view.cluster.store_log();
    let runs = view.cluster.journal().runs();
    let mut by_child: BTreeMap<&ChildId, Vec<Holding>> = BTreeMap::new();
    for holding in log.holdings.iter().filter(|holding| runs[holding.run].scope == view.scope) {
        by_child.entry(&runs[holding.run].id).or_default().push(*holding);
    }

    let mut outdated = BTreeMap::new();
    for holdings in by_child.values() {
        for own in holdings {
            let Some(newer) = holdings.iter().find(|other| other.token > own.token) else { continue };
            let began = runs[own.run].began.min(runs[newer.run].began);
            if !log.may_be_lost(began, own.from.max(newer.from)) {
                outdated.insert(own.run, *newer);
            }
        }
    }
    outdated
}

/// Checks that each outdated run is stopped when the nodes have caught up.
pub(in crate::invariants) fn no_run_stays_outdated(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let disturbances = Disturbances::of(view.cluster, evidence.bounds);
    let mut cases = Cases::default();
    for (entry, newer) in outdated_runs(view) {
        let run = &view.cluster.journal().runs()[entry];
        let stopped = [view.journal.first_signal(run), run.ended].into_iter().flatten().fold(NEVER, Time::min);
        // Most runs have stopped before the next one loads.
        if stopped <= newer.from {
            continue;
        }
        let due = disturbances.deadline(newer.from, VERIFIED_WITHIN);
        if cases.judges(stopped == NEVER && due > view.cluster.now()) && stopped > due {
            let detail = format!("{} still runs, although a newer run loaded its state at {:?}", run.id, newer.from);
            return Err(Violation::liveness("no-run-stays-outdated", due, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Whether the node of a run could know by this time that the node of a newer run is alive. That takes a session of the other node that
/// has not expired, and some seconds in which both nodes were settled and have reached the store. A node that is new, or whose session has
/// expired, may load at any time, and a node without its store has no sign of that.
fn could_know_of(view: &View<'_>, run: &Run, newer: &Holding, at: Time) -> bool {
    let log = view.cluster.store_log();
    let other = &view.cluster.journal().runs()[newer.run];
    let is_current =
        |session: &&SessionLog| session.instance == other.instance && session.scope == view.scope && session.ended > at;
    let is_undisturbed = |node, from| {
        let to = from + NOTICED_WITHIN;
        log.faults_of(node, from, to).next().is_none() && !is_process_disturbed(view, node, from, to)
    };
    let renewals = log.sessions.values().filter(is_current).flat_map(|session| &session.renewals);
    let own_sessions = log.sessions.values().filter(|session| session.instance == run.instance);
    let settled = own_sessions.flat_map(|session| session.renewals.first()).fold(NEVER, |one, other| one.min(*other));
    let mut in_time = renewals.filter(|renewed| **renewed >= settled && **renewed + NOTICED_WITHIN <= at);
    in_time.any(|renewed| is_undisturbed(run.node, *renewed) && is_undisturbed(other.node, *renewed))
}

/// Checks that a run passes no check that it has asked for when it was outdated.
pub(in crate::invariants) fn outdated_runs_pass_no_check(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let outdated = outdated_runs(view);
    let mut cases = Cases::default();
    for check in &view.cluster.store_log().token_checks {
        let Some(newer) = outdated.get(&check.run).filter(|newer| newer.from < check.asked) else { continue };
        let Some((at, verdict)) = check.answer else { continue };
        let run = &view.cluster.journal().runs()[check.run];
        let has_passed = matches!(verdict, Some(TokenVerdict::Confirmed | TokenVerdict::Waived));
        let is_excused = verdict == Some(TokenVerdict::Waived) && !could_know_of(view, run, newer, check.asked);
        if cases.judges(is_excused) && has_passed {
            let detail = format!("a check has passed, although a newer run had loaded its state at {:?}", newer.from);
            return Err(Violation::safety("outdated-runs-pass-no-check", at, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}
