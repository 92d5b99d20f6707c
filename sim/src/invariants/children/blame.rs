//! Checks that one faulty child or host harms nothing else.
//!
//! Nodes infer what is to blame from the pattern of failures. A child that was on two crashed processes is a *suspect*, and is cleared by a
//! *trial*: a run that lasts. A node that keeps going down is a *reserve*, and gets no children for a while. These invariants judge only
//! the periods in which the faulty child or host is the only trouble, because any other fault may add evidence or hide it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::{InstanceId, Time};
use haulout::{ChildId, Restart};

use crate::NodeIdx;
use crate::base::trace::At;
use crate::checker::history::{FaultKind, History, Life, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::children::{down_for, word};
use crate::invariants::disturbances::{Disturbances, MILD_LOSS, has_fault_sites};
use crate::invariants::{Cases, Checked, Evidence};

/// The period in which crashes are counted, and how many it may have beside 50 children.
const CRASH_WINDOW: Duration = Duration::from_secs(5 * 60);
const CRASHES_MAX: usize = 10;
/// How long a suspect waits while a deploy may be the cause.
const PATIENCE: Duration = Duration::from_secs(12);
/// The longest time between two crashes that makes suspects, with the time to notice the first.
const RELATED_WITHIN: Duration = Duration::from_secs(75);
/// How long a suspect may wait for its trial, and how long that may take.
pub(super) const HELD_MAX: Duration = Duration::from_secs(10 * 60);
pub(in crate::invariants) const TRIAL_MAX: Duration = Duration::from_secs(120);
/// How long a child may keep failing on one host. The others must work for 30 s, and its next failure may be a backoff later.
const FAILING_MAX: Duration = Duration::from_secs(120);
/// How long a process must live for the others to know it as a settled member.
const SETTLED_WITHIN: Duration = Duration::from_secs(4);
/// The longest gap between two downs that make a reserve, and the shortest time as one, each with a margin.
const DOWNS_WITHIN: Duration = Duration::from_secs(4 * 60);
const RESERVE_FOR: Duration = Duration::from_secs(55);
/// The longest time as a reserve, and the longest gap between two downs that can make one.
pub(in crate::invariants) const RESERVE_MAX: Duration = Duration::from_secs(5 * 60);
/// How long the news of a reserve may take to reach a start that is under way.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Returns the instances that ended without a leave, each with the time of its end.
fn crashes<'a>(view: &'a View<'_>) -> impl Iterator<Item = (&'a Life, Time)> + Clone {
    let ended = view.history.lives.iter().filter(|life| life.end.is_some_and(|end| end != LifeEnd::Left));
    ended.filter_map(|life| Some((life, life.to?)))
}

/// Whether the second of two crashes that make suspects was at most `within` before `until`.
pub(in crate::invariants) fn has_related_crashes(history: &History, until: Time, within: Duration) -> bool {
    let crashed = history.lives.iter().filter(|life| life.end.is_some_and(|end| end != LifeEnd::Left));
    let crashed = crashed.filter_map(|life| Some((life.node, life.to.filter(|to| *to <= until)?)));
    crashed.clone().any(|(node, at)| {
        let mut before = crashed.clone().filter(|(other, earlier)| *other != node && *earlier < at);
        until.since(at) <= within && before.any(|(_, earlier)| at.since(earlier) <= RELATED_WITHIN)
    })
}

/// Returns the times at which a node came back from a crash or a pause that followed another one closely enough to make it a reserve.
pub(in crate::invariants) fn returns_as_reserve(history: &History) -> Vec<Time> {
    // Each outage with its node, its start and its end.
    let mut outages = Vec::new();
    for fault in &history.faults {
        if let (FaultKind::Paused(node), Some(resumed)) = (fault.kind, fault.to) {
            outages.push((node, fault.from, resumed));
        }
    }
    for life in history.lives.iter().filter(|life| life.end != Some(LifeEnd::Left)) {
        let next = history.lives.iter().find(|next| next.node == life.node && next.from > life.from);
        if let (Some(crashed), Some(next)) = (life.to, next) {
            outages.push((life.node, crashed, next.from));
        }
    }

    outages.sort_unstable();
    let mut returns = Vec::new();
    for (&(node, _, first_end), &(next_node, second_start, back)) in outages.iter().zip(outages.iter().skip(1)) {
        if node == next_node && second_start.since(first_end) <= RESERVE_MAX {
            returns.push(back);
        }
    }
    returns
}

/// Returns how many processes were alive at `at`.
fn live_at(view: &View<'_>, at: Time) -> usize {
    view.history.lives.iter().filter(|life| life.from <= at && life.to.is_none_or(|to| to > at)).count()
}

/// Whether every node can run every child, and no child has failed. Then only the rules under test keep a child from a node.
fn is_uniform(view: &View<'_>) -> bool {
    let members = view.cluster.up().into_iter().flat_map(|node| view.members(node));
    let kinds: BTreeSet<_> = members.map(|member| (&member.kinds, &member.labels, &member.version)).collect();
    let has_trouble = |run: &Run| run.has_failed() || run.ending == Some(Ending::Declined);
    kinds.len() == 1 && !view.journal.runs().iter().any(has_trouble)
}

/// Checks that, with three nodes or more, a child that ends its process never ends the last one, and only a few in any five minutes. At
/// each crash, it counts the live processes and the crashes of the last five minutes.
pub(in crate::invariants) fn killers_are_contained(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_killer = |run: &&Run| word(&run.spec, "ends-process:").is_some();
    let killers: BTreeSet<&ChildId> = view.journal.runs().iter().filter(is_killer).map(|run| &run.id).collect();
    let (Some(killer), Some(first)) = (killers.first(), crashes(view).map(|(_, at)| at).min()) else {
        return Ok(Cases::default());
    };
    let has_other_crashes = crashes(view).any(|(life, _)| !view.cluster.ended_by_children.contains(&life.instance));
    let has_leaves = view.history.lives.iter().any(|life| life.end == Some(LifeEnd::Left));
    let has_other_trouble = killers.len() > 1 || has_other_crashes || has_leaves;
    // The bound is for one culprit. Other crashes and leaves take away the nodes on which suspects are kept apart. The evidence is two
    // crashes, and a node must survive both, so two must be left after the first.
    if has_other_trouble || live_at(view, first) < 2 {
        return Ok(Cases::excused(1));
    }

    let children: BTreeSet<&ChildId> = view.journal.runs().iter().map(|run| &run.id).collect();
    // Each crash halves the suspects at least.
    let for_size = children.len().div_ceil(51).next_power_of_two().ilog2() as usize;
    // Until the first process is back, a deploy may be the cause, and no suspect waits for long.
    let down_for = down_for(view.journal.runs().iter().map(|run| &*run.spec));
    let allowed = CRASHES_MAX + for_size + down_for.div_duration_f64(PATIENCE) as usize;
    let faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
    let mut cases = Cases::default();
    for (life, at) in crashes(view) {
        if !cases.judges(faults.affect(at - CRASH_WINDOW, at)) {
            continue;
        }
        let recent = crashes(view).filter(|(_, other)| *other <= at && at.since(*other) < CRASH_WINDOW).count();
        let detail = if live_at(view, at) == 0 {
            format!("{killer} has ended the last process")
        } else if recent > allowed {
            format!("{killer} has ended {recent} processes in five minutes")
        } else {
            continue;
        };
        return Err(Violation::safety("killers-are-contained", at, detail).on(life.node).of(killer));
    }
    Ok(cases)
}

/// Checks that a child whose runs keep failing on one host is tried on another, if its kind works there. A case is a child whose first
/// three runs or more have failed on one instance. The last of them must begin within [`FAILING_MAX`] of the first.
pub(in crate::invariants) fn failing_runs_move_on(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut by_child: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    for run in view.journal.runs() {
        by_child.entry(&run.id).or_default().push(run);
    }

    let faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
    let mut cases = Cases::default();
    for (id, runs) in by_child {
        let first = runs[0];
        let fails_there = |run: &&&Run| run.instance == first.instance && run.started.is_some() && run.has_failed();
        let Some(last) = runs.iter().take_while(fails_there).skip(2).last() else { continue };
        let is_brief = |run: &&Run| run.ended.is_some_and(|ended| ended.since(run.began) < Duration::from_secs(1));
        let works_elsewhere = |run: &Run| {
            let is_alike = run.spec.kind == first.spec.kind && run.spec.node_selector == first.spec.node_selector;
            let is_up = run.began <= first.began + HEARD_WITHIN && run.ended.is_none_or(|ended| ended > last.began);
            is_alike && is_up && run.instance != first.instance
        };
        // The nodes must have caught up to know where the kind works. On-demand children are left out, because an actor moves only if it
        // fails to start. Runs that last may count as working.
        let is_judged = faults.deadline(first.began, Duration::ZERO) <= last.began
            && !first.spec.is_on_demand()
            && runs.iter().take_while(fails_there).all(is_brief)
            && view.journal.runs().iter().any(works_elsewhere);
        cases.judges(!is_judged);
        if is_judged && last.began > faults.deadline(first.began, FAILING_MAX) {
            let detail =
                format!("the runs of {id} have failed on one host since {}, while others worked", At(first.began));
            return Err(Violation::safety("failing-runs-move-on", last.began, detail).on(last.node).of(id));
        }
    }
    Ok(cases)
}

/// Checks that a child that fails on every node is tried on two, comes back to the first, and interrupts no other child. It looks at all
/// runs of that child at once, so a scenario has at most one case.
pub(in crate::invariants) fn faulty_children_stay(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_faulty = |run: &&Run| word(&run.spec, "fails:").is_some() && !run.spec.is_on_demand();
    let (faulty, others): (Vec<&Run>, Vec<&Run>) = view.journal.runs().iter().partition(is_faulty);
    let (Some(first), Some(last)) = (faulty.first(), faulty.last()) else { return Ok(Cases::default()) };
    let from = first.began + HEARD_WITHIN;
    let is_meanwhile = |at: Time| (from..=last.began).contains(&at);
    let has_changes = view.history.lives.iter().any(|life| life.from + SETTLED_WITHIN > from || life.to.is_some())
        || view.history.calls.iter().any(|call| is_meanwhile(call.called));
    let has_other_trouble = faulty.iter().any(|run| run.id != first.id || run.spec.restart == Restart::Temporary)
        || others.iter().any(|run| run.has_failed())
        || Disturbances::without_crashes(view.cluster, evidence.bounds).affect(first.began, last.began);
    // Commands, changes of members and other failures may move or stop children for their own reasons. A child that has failed only briefly
    // may still be on its second node.
    if has_changes || has_other_trouble || last.began.since(first.began) < FAILING_MAX {
        return Ok(Cases::excused(1));
    }

    let nodes: BTreeSet<NodeIdx> = faulty.iter().map(|run| run.node).collect();
    let interrupted = others.iter().find(|run| run.signalled.is_some_and(is_meanwhile));
    let detail = match interrupted {
        _ if nodes.len() > 2 => format!("{} was tried on {} nodes", first.id, nodes.len()),
        _ if last.node != first.node => format!("{} has not come back from its second node", first.id),
        Some(sibling) => format!("{} was stopped while only {} was failing", sibling.id, first.id),
        None => return Ok(Cases::judged(1)),
    };
    Err(Violation::safety("faulty-children-stay", last.began, detail).of(&first.id))
}

/// Returns the times at which a node has come back after a down, each with its instance. These are its restarts after a crash or, if it had
/// only one process, the renewals of its identity.
fn returns(view: &View<'_>, node: NodeIdx) -> Vec<(Time, InstanceId)> {
    let lives = view.history.lives.iter().filter(|life| life.node == node);
    let mut returns = Vec::new();
    for (before, life) in lives.clone().zip(lives.clone().skip(1)) {
        let had_settled = before.to.is_some_and(|to| to.since(before.from) >= SETTLED_WITHIN);
        if had_settled && before.end == Some(LifeEnd::Crashed) {
            returns.push((life.from, life.instance));
        }
    }
    if returns.is_empty() {
        let is_own =
            |instance: &InstanceId| lives.clone().count() == 1 && lives.clone().any(|life| life.instance == *instance);
        returns.extend(view.history.renewals.iter().filter(|(_, instance)| is_own(instance)));
    }
    returns
}

/// Checks that a node that has gone down twice starts no child for a while, unless half of the nodes have gone down with it. A case is a
/// pair of consecutive returns of the first node that went down or was paused.
///
/// If that node was the only one, no run may begin on it for [`RESERVE_FOR`]. If half of the nodes crashed with it, its first run must not
/// come as late as that of a reserve.
pub(in crate::invariants) fn flapping_nodes_rest(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut hit: BTreeSet<NodeIdx> =
        view.history.lives.iter().filter(|life| life.to.is_some()).map(|life| life.node).collect();
    let is_unusual = has_fault_sites(view.cluster)
        || view.cluster.has_first_release()
        || view.cluster.has_store()
        || !is_uniform(view);
    let mut other_faults = Vec::new();
    for fault in &view.history.faults {
        match fault.kind {
            FaultKind::Paused(node) => _ = hit.insert(node),
            FaultKind::Loss(loss) if loss <= MILD_LOSS => {}
            _ => other_faults.push(fault),
        }
    }
    let Some(&node) = hit.first() else { return Ok(Cases::default()) };
    let returns = returns(view, node);
    let mut cases = Cases::default();
    for (&(earlier, _), &(back, instance)) in returns.iter().zip(returns.iter().skip(1)) {
        let nodes = view.history.lives.iter().filter(|life| life.from + SETTLED_WITHIN < earlier).map(|life| life.node);
        let nodes: BTreeSet<NodeIdx> = nodes.collect();
        let is_alone = hit.len() == 1 && nodes.len() >= 3;
        let is_shared =
            2 * hit.len() >= nodes.len() && hit.iter().all(|other| crashes_of(view, *other) == crashes_of(view, node));
        // Another fault may have caused further downs, which count for as long as the two that are judged.
        let since = earlier - DOWNS_WITHIN - evidence.bounds.reach;
        let has_other_trouble =
            is_unusual || other_faults.iter().any(|fault| fault.from <= back + RESERVE_FOR && fault.end() >= since);
        let is_judged =
            !has_other_trouble && back.since(earlier) < DOWNS_WITHIN && view.cluster.ended_by_children.is_empty();
        cases.judges(!is_judged || !is_alone && !is_shared);

        let began =
            |run: &&Run| run.instance == instance && (back + HEARD_WITHIN..back + RESERVE_FOR).contains(&run.began);
        let is_rested = |run: &Run| run.instance == instance && run.began.since(back) >= RESERVE_FOR;
        let first_run = view.journal.runs().iter().find(|run| run.instance == instance && run.began >= back);
        // A process that was only paused may still complete a start from before.
        let is_new = view.history.lives.iter().any(|life| life.instance == instance && life.from == back);
        let is_early = |run: &&Run| is_new && run.began < back + RESERVE_FOR;
        let early = view.journal.runs().iter().find(began).or(first_run.filter(is_early));
        if !is_judged {
            continue;
        }
        let detail = if is_alone && let Some(run) = early {
            format!("{} has started there although the node had just gone down twice", run.id)
        } else if is_shared && is_idle_after(view, back) && first_run.is_some_and(is_rested) {
            "it was a reserve although half of the nodes had gone down with it".to_owned()
        } else {
            continue;
        };
        return Err(Violation::safety("flapping-nodes-rest", back, detail).on(node));
    }
    Ok(cases)
}

fn crashes_of(view: &View<'_>, node: NodeIdx) -> Vec<Time> {
    crashes(view).filter(|(life, _)| life.node == node).map(|(_, at)| at).collect()
}

/// Whether no command has come after this time, which might have given a node its first child.
fn is_idle_after(view: &View<'_>, since: Time) -> bool {
    view.history.calls.iter().all(|call| call.called <= since + SETTLED_WITHIN)
}
