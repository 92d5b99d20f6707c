//! What the balancer does, judged by the loads that the children were given and by where they have run.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, Time};
use haulout::{ChildId, StartReason};

use super::children::placement::{has_home, is_never_moved};
use super::disturbances::Disturbances;
use super::{Cases, Checked, END, Evidence};
use crate::checker::journal::Run;
use crate::checker::verdict::Violation;

/// How long a moved child is left alone, less the time that a move may take.
const REST: Duration = Duration::from_secs(590);
/// For how long after a change of members, or a command, a move may be due to that.
const AFTERMATH: Duration = Duration::from_secs(45);
/// How long the loads and the members must be unchanged until nothing may hold the balancer up: a rest, and five minutes.
const BALANCED_AFTER: Duration = Duration::from_mins(15);
/// How long a node takes to pass on light children after it was handed a heavy one: until its load shows, and has lasted for 4 minutes.
const RELIEVED_AFTER: Duration = Duration::from_mins(6);
/// For how long a load is part of what a node knows about a child: a minute, a sample and a turn.
const AVERAGED_FOR: Duration = Duration::from_secs(80);
/// How long a move may take until its new node has counted the child's load.
const SHOWS_WITHIN: Duration = Duration::from_secs(20);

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

/// Returns the most load that may have moved without ever showing. It keeps other children from its node for an hour.
fn unshown_max(evidence: &Evidence<'_>) -> f64 {
    let view = evidence.view;
    let loads = &view.cluster.loads;
    // Only a warm-up ends with the load that the child had before.
    let is_scaled = loads.factors.iter().any(|scaled| scaled.on.is_some() || scaled.factor > 1.0);
    let warm_up = loads.factors.iter().filter_map(|scaled| scaled.younger_than).max().unwrap_or_default();
    let may_report_less = |run: &Run| {
        let around_start = run.began - AVERAGED_FOR..=run.began + warm_up + SHOWS_WITHIN;
        let has_fallen = loads.fallen.get(&run.id).is_some_and(|fallen| around_start.contains(fallen));
        run.epoch.run > 1 && (is_scaled || has_fallen)
    };
    let affected = loads.ranges.iter().filter(|(id, _)| view.journal.of(id).any(may_report_less));
    affected.map(|(_, (_, highest))| highest).sum()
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
    let smallest_share = nodes.iter().map(|(.., weight)| mean * weight).fold(f64::MAX, f64::min);
    let may_not_show = unshown_max(evidence) > 0.1 * smallest_share;
    let is_placed = |run: &Run| {
        view.history.calls.iter().any(|call| matches!(&call.command, Command::Override { id, .. } if *id == run.id))
    };
    let may_move = |run: &&Run| !is_never_moved(&run.spec) && !has_home(&run.spec) && !is_placed(run);
    let fits = |child: &f64| nodes.iter().any(|(_, load, weight)| load + child <= 1.05 * mean * weight);

    for &(node, load, weight) in &nodes {
        // A heavy child moves as soon as its rest has ended, which may be long after the last change.
        let is_new = |run: &Run| run.node == node && now.since(run.began) < RELIEVED_AFTER;
        if !cases.judges(is_changing || may_not_show || view.journal.alive().any(is_new)) {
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

/// Checks `moves-must-show`: the balancer moves no child to a node on which loads vanish, while that has a fifth of its share from earlier
/// moves.
pub(super) fn moves_must_show(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let loads = &view.cluster.loads;
    let mut cases = Cases::default();
    let [scaled] = &loads.factors[..] else { return Ok(cases) };
    let is_stall = scaled.factor < 0.5 && scaled.younger_than.is_none() && view.scope == view.cluster.scope();
    let (Some(node), Some(&first)) = (scaled.on.filter(|_| is_stall), evidence.core.first()) else { return Ok(cases) };

    // A node that takes no children counts in no share, so the share is at most that beside the smallest other member.
    let members = view.members(first);
    let Some(stalled) = members.iter().find(|member| view.cluster.named(&member.name) == Some(node)) else {
        return Ok(cases);
    };
    let smallest = members.iter().map(|member| member.weight).min().unwrap_or_default();
    let total_max: f64 = loads.ranges.values().map(|(_, highest)| highest).sum();
    let share_max = total_max * f64::from(stalled.weight) / f64::from(stalled.weight + smallest);

    let causes = other_causes(evidence);
    let stall = scaled.since..scaled.until.unwrap_or(END);
    let there = view.journal.runs().iter().filter(|run| run.node == node && stall.contains(&run.began));
    let moved = Vec::from_iter(there.filter(|run| matches!(run.reason, StartReason::Moved { .. })));
    for run in &moved {
        let is_counted = |earlier: &&&Run| {
            (SHOWS_WITHIN..REST).contains(&run.began.since(earlier.began))
                && earlier.ended.is_none_or(|ended| ended > run.began)
                && !causes.affect(earlier.began, run.began)
        };
        let ranges = moved.iter().filter(is_counted).filter_map(|earlier| loads.ranges.get(&earlier.id));
        // A load that has risen may show in spite of the factor.
        let hidden = ranges.filter(|(lowest, highest)| scaled.factor * highest < 0.75 * lowest);
        let unshown: f64 = hidden.map(|(lowest, _)| lowest).sum();
        if cases.judges(causes.affect(run.began, run.began)) && unshown > share_max / 5.0 {
            let detail = format!("{} was moved there, although a load of {unshown:.1} has not shown", run.id);
            return Err(Violation::safety("moves-must-show", run.began, detail).on(node).of(&run.id));
        }
    }
    Ok(cases)
}
