//! Checks that watches report only what has happened, and eventually report the current status.
//!
//! A watcher may lag behind, so a status is not compared with the state at its time. It must only match some run in the journal, and the
//! last one must match the converged listing. But a child must not be reported as gone before its run has ended.

use std::cell::LazyCell;
use std::time::Duration;

use haulout::proto::Time;
use haulout::{ChildState, ChildStatus};

use crate::checker::journal::{Ending, Run};
use crate::checker::verdict::Violation;
use crate::cluster::Watch;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

const NAME: &str = "watches-tell-the-truth";
/// How long the question to the members takes without a fault.
const ASKED_WITHIN: Duration = Duration::from_millis(500);

/// Checks every status that each watcher of the scope has received, and then its last one.
pub(in crate::invariants) fn watches_tell_the_truth(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let cluster = evidence.view.cluster;
    for watch in cluster.watches().iter().filter(|watch| watch.of.0 == evidence.view.scope) {
        let (scope, id) = &watch.of;
        let runs: Vec<_> = cluster.journal().runs().iter().filter(|run| run.scope == *scope && run.id == *id).collect();
        cases += Cases::judged(watch.told.len());
        let wrong = |at, detail| Err(Violation::safety(NAME, at, detail).on(watch.node).of(id));
        if let Some((at, status)) = watch.told.iter().find(|(_, status)| !has_happened(status, &runs)) {
            return wrong(*at, format!("a watcher of {id} received a status that matches no run: {status:?}"));
        }
        if let Some((at, run)) = early_end(evidence, watch, &runs) {
            return wrong(
                at,
                format!("a watcher of {id} was told that it has ended, while it ran on {}", cluster.name(run.node)),
            );
        }
        if is_behind(evidence, watch, &runs) {
            return wrong(cluster.now(), format!("a watcher of {id} still has the status {:?}", watch.last()));
        }
    }
    Ok(cases)
}

/// Returns when a watcher was told that its child is gone while a run of it was alive, and that run. A node that is disturbed may not be
/// asked, and the members may have been asked before a new run began.
fn early_end<'a>(evidence: &Evidence<'_>, watch: &Watch, runs: &[&'a Run]) -> Option<(Time, &'a Run)> {
    let facts = LazyCell::new(|| Facts::of(evidence.view, evidence.bounds));
    let mut ends = watch.told.iter().filter(|(_, status)| *status == ChildStatus::Gone);
    ends.find_map(|(at, _)| {
        let is_alive = |run: &Run| run.began + ASKED_WITHIN < *at && run.ended.is_none_or(|ended| ended > *at);
        let run = runs.iter().find(|run| is_alive(run) && !facts.disturbed(run.began - evidence.bounds.reach, *at))?;
        Some((*at, *run))
    })
}

/// Whether the run that a status names has started, or has completed with the reported outcome.
fn has_happened(status: &ChildStatus, runs: &[&Run]) -> bool {
    match status {
        ChildStatus::Running(location) => runs.iter().any(|run| run.epoch == location.epoch && run.started.is_some()),
        ChildStatus::Completed { epoch, outcome } => {
            let ending = Some(Ending::Exited(outcome.clone()));
            runs.iter().any(|run| run.epoch == *epoch && run.is_done() && run.ending == ending)
        }
        _ => true,
    }
}

/// Whether a watcher's last status differs from what all nodes agreed on before the idle phase, although the child has not changed
/// since.
fn is_behind(evidence: &Evidence<'_>, watch: &Watch, runs: &[&Run]) -> bool {
    let goes_on = !watch.is_refused
        && evidence.core.contains(&watch.node)
        && evidence.view.cluster.instance(watch.node) == Some(watch.instance);
    if !goes_on {
        return false;
    }
    let Some(listing) = evidence.converged else { return false };

    let known = match watch.last() {
        Some(ChildStatus::Running(location)) => Some(location.epoch),
        _ => None,
    };
    let mut running = runs.iter().filter(|run| run.is_running() && run.signalled.is_none());
    match listing.iter().find(|child| child.id == watch.of.1) {
        Some(child) => {
            child.state == ChildState::Running
                && running.any(|run| run.epoch == child.epoch)
                && known != Some(child.epoch)
        }
        None => known.is_some() && running.next().is_none(),
    }
}
