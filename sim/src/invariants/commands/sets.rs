//! Checks sets of children, which users apply as a whole.
//!
//! The highest revision of a set wins, in whichever order the revisions were applied. So the converged cluster must have exactly the
//! children of that revision.

use std::collections::{BTreeMap, BTreeSet};

use haulout::ChildId;
use haulout::proto::{ChildSet, Command, Reply};

use super::ordering::Instability;
use crate::checker::history::{Call, History};
use crate::checker::verdict::Violation;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// Returns the commands that applied each set, by the name of the set.
pub(in crate::invariants) fn applied(history: &History) -> BTreeMap<&ChildId, Vec<(&ChildSet, &Call)>> {
    let mut sets: BTreeMap<&ChildId, Vec<(&ChildSet, &Call)>> = BTreeMap::new();
    for call in &history.calls {
        if let Command::Apply { set, .. } = &call.command {
            sets.entry(set.mark()).or_default().push((set, call));
        }
    }
    sets
}

/// Whether a command may have changed children.
fn may_have_written(call: &Call) -> bool {
    !matches!(call.answer, Some((_, Reply::Applied(Err(_)))))
}

/// Checks that the children of the highest revision of each set run with their specs, and that no other child of the set exists.
pub(in crate::invariants) fn sets_are_exact(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let Some(converged) = evidence.converged else { return Ok(Cases::default()) };
    let view = evidence.view;
    let now = evidence.view.cluster.now();
    let facts = Facts::of(view, evidence.bounds);
    let unrest = Instability::new(&facts);
    for calls in applied(&view.history).into_values() {
        let first = calls.iter().map(|(_, call)| call.called).min();
        let writers = calls.iter().filter(|(_, call)| may_have_written(call));
        let Some((set, call)) = writers.max_by_key(|(set, _)| set.revision().number) else { continue };
        let is_sure = matches!(call.answer, Some((_, Reply::Applied(Ok(_)))));
        // By then every member has the set, and it survives as long as one of them does.
        let known =
            calls.iter().map(|(_, call)| call.answer.as_ref().map_or(now, |(at, _)| *at + facts.gossip_time())).max();
        let is_disturbed = if let (Some(first), Some(known)) = (first, known) {
            let mut lives = view.history.lives.iter();
            let is_kept =
                lives.any(|life| life.from < first && life.to.is_none() && evidence.core.contains(&life.node));
            unrest.was_between(first, known) || !is_kept
        } else {
            true
        };
        // An apply without a reply may not have happened. If members fail or join while a revision spreads, children of another one may
        // remain. The set is also lost with the last node that had it.
        if !cases.judges(!is_sure || is_disturbed) {
            continue;
        }

        let broken = |id: &ChildId, what: &str| {
            let detail = format!("{id} {what}, after {set} was applied");
            Err(Violation::safety("sets-are-exact", now, detail).of(id))
        };
        let listing: BTreeSet<&ChildId> = converged.iter().map(|child| &child.id).collect();
        if let Some(id) = listing.iter().find(|id| set.lacks(id)) {
            return broken(id, "exists");
        }
        for child in set.children() {
            if !listing.contains(child.id()) {
                return broken(child.id(), "is missing");
            }
            let mut runs = view.journal.alive().filter(|run| run.id == *child.id());
            if runs.any(|run| *run.spec != *child.spec()) {
                return broken(child.id(), "runs with another spec");
            }
        }
    }
    Ok(cases)
}
