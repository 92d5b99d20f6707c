//! Checks that a child that ends its process is found after a few crashes, and says when other invariants must expect suspects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::Time;

use super::{SETTLED_WITHIN, crashes, is_alive_between, is_killed};
use crate::NodeIdx;
use crate::checker::history::{History, Life, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::children::{down_for, word};
use crate::invariants::disturbances::Disturbances;
use crate::invariants::facts::began_to_end;
use crate::invariants::{Cases, Checked, Evidence};

/// The period in which crashes are counted, and how many it may have beside 50 children. One of them is spent on ruling out a deploy.
const CRASH_WINDOW: Duration = Duration::from_mins(5);
const CRASHES_MAX: usize = 11;
/// What each other crash or leave may add. It can cut a trial short, or take a conviction back.
const CRASHES_PER_OTHER_END: usize = 1;
/// Crashes that are this close and hit half of the nodes have one cause for the library, so they count against no node.
const TOGETHER_WITHIN: Duration = Duration::from_secs(10);
/// How long a child may take to end its process, with the time to notice that another has ended.
const FATAL_RUN_MAX: Duration = Duration::from_secs(25);
/// How long a suspect waits while a deploy may be the cause.
pub(super) const PATIENCE: Duration = Duration::from_secs(12);
/// The longest time between two crashes that makes suspects, with the time to notice the first.
pub(in crate::invariants) const RELATED_WITHIN: Duration = Duration::from_secs(75);
/// How long a suspect may wait for its trial, and how long that may take.
pub(in crate::invariants) const HELD_MAX: Duration = Duration::from_mins(10);
const TRIAL_MAX: Duration = Duration::from_mins(2);

/// Returns how long a suspect that is not quarantined waits for a second node. `has_join` says whether a process has joined since its
/// first crash.
pub(super) fn second_node_wait(view: &View<'_>, has_join: bool) -> Duration {
    Duration::from_secs(if view.cluster.has_store() && !has_join { 40 } else { 120 })
}

/// Whether a process has certainly joined between the first crash of a culprit's suspicion and its crash at `at`.
fn has_join_before(view: &View<'_>, at: Time) -> bool {
    let earlier = crashes(view).filter(|(life, other)| is_killed(view, life) && *other < at);
    let mut earlier: Vec<(Time, NodeIdx)> = earlier.map(|(life, other)| (other, life.node)).collect();
    earlier.sort_unstable();

    // The evidence begins with crashes of two different nodes, and is lost with the last process.
    let mut first_crash = None;
    for (&(one, node), &(next, next_node)) in earlier.iter().zip(earlier.iter().skip(1)) {
        if live_at(view, one) == 0 || live_at(view, next) == 0 {
            first_crash = None;
        } else if first_crash.is_none() && node != next_node && next.since(one) <= RELATED_WITHIN {
            first_crash = Some(one);
        }
    }

    let Some(first_crash) = first_crash else { return false };
    let has_settled = |life: &Life| is_killed(view, life) || life.from + SETTLED_WITHIN < life.to.unwrap_or(at);
    view.history.lives.iter().any(|life| first_crash < life.from && life.from < at && has_settled(life))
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

/// Whether a child may be a suspect at `at`. A trial begins again with each move, so it may outlast the crashes by much more than its length.
pub(in crate::invariants) fn has_suspects(view: &View<'_>, at: Time) -> bool {
    if has_related_crashes(&view.history, at, TRIAL_MAX) {
        return true;
    }

    let mut last_crashes: BTreeMap<&ChildId, Time> = BTreeMap::new();
    let mut suspects = BTreeSet::new();
    for run in view.journal.runs().iter().take_while(|run| run.began <= at) {
        let ended = run.ended.filter(|ended| *ended <= at);
        if ended.unwrap_or(at).since(run.began) >= TRIAL_MAX {
            suspects.remove(&run.id);
        }
        if let Some(crashed) = ended.filter(|_| run.ending == Some(Ending::Killed)) {
            let earlier = last_crashes.insert(&run.id, crashed);
            if earlier.is_some_and(|earlier| crashed.since(earlier) <= RELATED_WITHIN) {
                suspects.insert(&run.id);
            }
        }
    }
    !suspects.is_empty()
}

/// Returns how many processes were alive at `at`.
fn live_at(view: &View<'_>, at: Time) -> usize {
    view.history.lives.iter().filter(|life| life.from <= at && life.to.is_none_or(|to| to > at)).count()
}

/// Returns how many nodes a child that ends its process had to spread over at `at`: the live ones, and those that it has ended, which come
/// back.
fn nodes_at(view: &View<'_>, at: Time) -> usize {
    let begun = view.history.lives.iter().filter(|life| life.from <= at);
    let latest: BTreeMap<NodeIdx, &Life> = begun.map(|life| (life.node, life)).collect();
    latest.values().filter(|life| life.to.is_none_or(|to| to > at) || is_killed(view, life)).count()
}

/// Returns when each process began to end and when it had ended, if no child has ended it.
fn other_ends(view: &View<'_>) -> Vec<(Time, Time)> {
    let others = view.history.lives.iter().filter(|life| !is_killed(view, life));
    others.filter_map(|life| began_to_end(&view.history, life).zip(life.to)).collect()
}

/// Whether a crash at `at` is so close to one that no child has caused that half of the nodes seem to share a cause.
fn seems_shared(view: &View<'_>, at: Time) -> bool {
    let period = at - TOGETHER_WITHIN..=at + TOGETHER_WITHIN;
    let close = crashes(view).filter(|(_, other)| period.contains(other));
    let has_other_cause = close.clone().any(|(life, _)| !is_killed(view, life));
    let hit: BTreeSet<NodeIdx> = close.map(|(life, _)| life.node).collect();
    let live = view.history.lives.iter().filter(|life| life.from <= at && life.to.is_none_or(|to| to > at));
    let unhit = live.filter(|life| !hit.contains(&life.node)).count();
    has_other_cause && hit.len() >= unhit
}

/// Checks that, with three nodes or more, a child that ends its process never ends the last one, and only a few in any five minutes. At
/// each crash, it counts the live processes and the crashes of the last five minutes.
pub(in crate::invariants) fn killers_are_contained(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_killer = |run: &&Run| word(&run.spec, "ends-process:").is_some();
    let killer_runs: Vec<&Run> = view.journal.runs().iter().filter(is_killer).collect();
    if killer_runs.is_empty() {
        return Ok(Cases::default());
    }

    let children: BTreeSet<&ChildId> = view.journal.runs().iter().map(|run| &run.id).collect();
    // Each crash halves the suspects at least.
    let for_size = children.len().div_ceil(51).next_power_of_two().ilog2() as usize;
    // Until the first process is back, a deploy may be the cause, and no suspect waits for long.
    let down_for = down_for(view.journal.runs().iter().map(|run| &*run.spec));
    // A child that moves back each time its node returns gets to a second node only when the first is a reserve, after its third crash.
    let mut crashed: Vec<(Time, NodeIdx)> = crashes(view).map(|(life, at)| (at, life.node)).collect();
    crashed.sort_unstable();
    let has_moved_back = crashed.windows(3).any(|series| series.iter().all(|(_, node)| *node == series[0].1));
    let allowed = CRASHES_MAX + for_size + usize::from(has_moved_back) + down_for.div_duration_f64(PATIENCE) as usize;
    let faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
    let other_ends = other_ends(view);

    let mut cases = Cases::default();
    for (life, at) in crashes(view).filter(|(life, _)| is_killed(view, life)) {
        let since = at - CRASH_WINDOW;
        let recent_runs = killer_runs.iter().filter(|run| is_alive_between(run, since, at));
        let killers: BTreeSet<&ChildId> = recent_runs.map(|run| &run.id).collect();
        let Some(killer) = killers.first() else { continue };
        let is_recent = |(life, other): &(&Life, Time)| is_killed(view, life) && (since..=at).contains(other);
        let recent: Vec<Time> = crashes(view).filter(is_recent).map(|(_, other)| other).collect();
        // The bound is for one culprit, and for processes that are back before it is tried on the last one. The shorter wait excuses
        // nothing unless it has cost the last process.
        let mut full_stops = recent.iter().filter(|crash| live_at(view, **crash) == 0);
        let wait = second_node_wait(view, full_stops.all(|crash| has_join_before(view, *crash)));
        let has_excuse = killers.len() > 1 || down_for >= wait || faults.affect(since, at);
        // The evidence is two crashes, and a third node must survive both.
        let lacked_nodes = recent.iter().any(|crash| nodes_at(view, *crash) < 3);
        let ends_since = |from: Time| other_ends.iter().filter(|(began, ended)| *began <= at && *ended >= from).count();
        // A run that has begun is not stopped when the node that was kept free goes.
        let has_lost_survivor = live_at(view, at) == 0 && ends_since(at - FATAL_RUN_MAX) > 0;
        if !cases.judges(has_excuse || lacked_nodes || has_lost_survivor) {
            continue;
        }

        let recent = recent.iter().filter(|crash| !seems_shared(view, **crash)).count();
        let allowed = allowed + CRASHES_PER_OTHER_END * ends_since(since - TRIAL_MAX);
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

#[cfg(test)]
mod tests {
    use super::super::testing::judged;

    /// Goal: another crash does not end the check. Method: a node crashes and returns just before the child starts.
    #[test]
    fn a_killer_is_judged_after_another_crash() {
        let crash = "{ at = '8s', do = 'down', how = 'crash', node = 'node-2', for = '1s' }";
        let spec = "{ args = 'ends-process:1000 down-for:10000' }";
        let start = format!("{{ at = '15s', do = 'start', id = 'odd', on = 'node-0', spec = {spec} }}");
        assert!(judged("killers-are-contained", "60s", &format!("{crash}, {start}")) >= 2);
    }
}
