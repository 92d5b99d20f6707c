//! A run is *outdated* once a run of the same child with a higher token has loaded. It can't save any more, but it does not know that until
//! its node asks the store. It must not pass a check of its token, and must not outlast the fault that has caused the second run.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::{Time, TokenVerdict};

use crate::checker::scope_view::View;
use crate::checker::store_log::{Holding, NEVER};
use crate::checker::verdict::Violation;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::{Cases, Checked, Evidence};

/// How long a pass of the verification may take, once the nodes have caught up.
const VERIFIED_WITHIN: Duration = Duration::from_secs(2);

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

/// Checks that a run passes no check that it has asked for when it was outdated.
pub(in crate::invariants) fn outdated_runs_pass_no_check(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let outdated = outdated_runs(view);
    let mut cases = Cases::default();
    for check in &view.cluster.store_log().token_checks {
        let Some(newer) = outdated.get(&check.run).filter(|newer| newer.from < check.asked) else { continue };
        let Some((at, verdict)) = check.answer else { continue };
        let run = &view.cluster.journal().runs()[check.run];
        if cases.judges(false) && verdict == Some(TokenVerdict::Confirmed) {
            let detail = format!("a check has passed, although a newer run had loaded its state at {:?}", newer.from);
            return Err(Violation::safety("outdated-runs-pass-no-check", at, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}
