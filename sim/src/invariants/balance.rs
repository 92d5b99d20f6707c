//! What the balancer does, judged by the loads that the children were given and by where they have run.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, Time};
use haulout::{ChildId, StartReason};

use super::children::placement::{has_home, is_never_moved};
use super::disturbances::Disturbances;
use super::{Cases, Checked, Evidence};
use crate::checker::journal::Run;
use crate::checker::verdict::Violation;

/// How long a moved child is left alone, less the time that a move may take.
const REST: Duration = Duration::from_secs(590);
/// For how long after a change of members, or a command, a move may be due to that.
const AFTERMATH: Duration = Duration::from_secs(45);
/// How long the loads and the members must be unchanged until nothing may hold the balancer up: a rest, and five minutes.
const BALANCED_AFTER: Duration = Duration::from_secs(900);
/// How long a node takes to pass on light children after it was handed a heavy one: until its load shows, and has lasted for a minute.
const RELIEVED_AFTER: Duration = Duration::from_secs(180);

/// Returns the periods in which children may move for other reasons than their loads.
fn other_causes(evidence: &Evidence<'_>) -> Disturbances {
    let view = evidence.view;
    let mut causes = Disturbances::of(view.cluster, evidence.bounds);
    let changes = view.history.calls.iter().filter(|call| !matches!(call.command, Command::WhichChildren { .. }));
    for at in changes.map(|call| call.called) {
        causes.add(at, at + AFTERMATH);
    }
    // A host on which runs fail passes them on, and takes them back for tests.
    if let Some(first) = view.journal.runs().iter().find(|run| run.has_failed()) {
        causes.add(first.began, view.cluster.now());
    }
    causes
}

/// Checks `balanced-children-rest`: the balancer does not move a child twice within 10 minutes.
pub(super) fn balanced_children_rest(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    if view.cluster.loads.of.is_empty() {
        return Ok(cases);
    }
    let causes = other_causes(evidence);
    let faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
    let mut last_moves: BTreeMap<&ChildId, Time> = BTreeMap::new();
    for run in view.journal.runs().iter().filter(|run| matches!(run.reason, StartReason::Moved { .. })) {
        if causes.affect(run.began, run.began) {
            cases.excused += 1;
            continue;
        }
        let before = last_moves.insert(&run.id, run.began);
        // A partition may hide the first move from the node that makes the second.
        let may_be_hidden = before.is_some_and(|before| faults.affect(before, run.began));
        if cases.judges(may_be_hidden)
            && let Some(before) = before
            && run.began.since(before) < REST
        {
            let detail = format!("{} was moved again after {:?}", run.id, run.began.since(before));
            return Err(Violation::safety("balanced-children-rest", run.began, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Checks `loads-are-balanced`: in a cluster at rest, no node is above 1.2 times its share while it has a child that would fit elsewhere.
pub(super) fn loads_are_balanced(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let cluster = view.cluster;
    let mut cases = Cases::default();
    let Some(&first) = evidence.core.first().filter(|_| !cluster.loads.of.is_empty()) else { return Ok(cases) };
    let now = cluster.now();
    let since = now - BALANCED_AFTER;
    let is_changing = cluster.loads.changed > since || other_causes(evidence).affect(since, now);
    if view.scope != cluster.scope() {
        return Ok(cases);
    }

    let loads = cluster.node_loads();
    let mut nodes = Vec::new();
    for member in view.members(first) {
        let Some(node) = cluster.named(&member.name) else { continue };
        nodes.push((node, loads[node.0], f64::from(member.weight)));
    }
    let mean =
        nodes.iter().map(|(_, load, _)| load).sum::<f64>() / nodes.iter().map(|(.., weight)| weight).sum::<f64>();
    let is_placed = |run: &Run| {
        view.history.calls.iter().any(|call| matches!(&call.command, Command::Override { id, .. } if *id == run.id))
    };
    let may_move = |run: &&Run| !is_never_moved(&run.spec) && !has_home(&run.spec) && !is_placed(run);
    let fits = |child: &f64| nodes.iter().any(|(_, load, weight)| load + child <= 1.05 * mean * weight);

    for &(node, load, weight) in &nodes {
        // A heavy child moves as soon as its rest has ended, which may be long after the last change.
        let is_new = |run: &Run| run.node == node && now.since(run.began) < RELIEVED_AFTER;
        if !cases.judges(is_changing || view.journal.alive().any(is_new)) {
            continue;
        }
        let runs = view.journal.alive().filter(|run| run.node == node).filter(may_move);
        let could_go: f64 = runs.filter_map(|run| cluster.loads.of.get(&run.id).copied()).filter(fits).sum();
        let share = mean * weight;
        if load > 1.21 * share && could_go > 0.1 * share {
            let detail = format!("{} has a load of {load:.1}, and its share is {share:.1}", cluster.name(node));
            return Err(Violation::liveness("loads-are-balanced", now, detail).on(node));
        }
    }
    Ok(cases)
}
