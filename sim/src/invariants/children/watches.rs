//! Checks that watches report only what has happened, and eventually report the current status.
//!
//! A watcher may lag behind, so a status is not compared with the state at its time. It must only match some run in the journal, and the
//! last one must match the converged listing.

use haulout::{ChildState, ChildStatus};

use crate::checker::journal::{Ending, Run};
use crate::checker::verdict::Violation;
use crate::cluster::Watch;
use crate::invariants::{Cases, Checked, Evidence};

const NAME: &str = "watches-tell-the-truth";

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
        if is_behind(evidence, watch, &runs) {
            return wrong(cluster.now(), format!("a watcher of {id} still has the status {:?}", watch.last()));
        }
    }
    Ok(cases)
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
