//! Checks that a node that keeps going down becomes a reserve, and that it is none when that would only burden the others.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::proto::{InstanceId, Time};

use super::killers::{HELD_MAX, RELATED_WITHIN, has_related_crashes};
use super::{HEARD_WITHIN, RESERVE_MAX, SETTLED_WITHIN, crashes, is_alive_between, is_killed};
use crate::NodeIdx;
use crate::checker::history::{Fault, FaultKind, History, Life, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::invariants::disturbances::{MILD_LOSS, has_fault_sites};
use crate::invariants::facts::began_to_end;
use crate::invariants::{Cases, Checked, Evidence};

/// How many downs in a row make a reserve.
const DOWNS_MIN: usize = 3;
/// The longest gap between two of them, and the shortest time as one, each with a margin.
const DOWNS_WITHIN: Duration = Duration::from_mins(4);
const RESERVE_FOR: Duration = Duration::from_secs(55);

/// Returns the times at which a node came back from a crash or a pause that followed others closely enough to make it a reserve.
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
    for series in outages.windows(DOWNS_MIN) {
        let follows = |pair: &[(NodeIdx, Time, Time)]| {
            let (node, _, first_end) = pair[0];
            let (next_node, second_start, _) = pair[1];
            node == next_node && second_start.since(first_end) <= RESERVE_MAX
        };
        if series.windows(2).all(follows) {
            let (_, _, back) = series[DOWNS_MIN - 1];
            returns.push(back);
        }
    }
    returns
}

/// Whether every node can run every child. Then only failures and the rules under test keep a child from a node.
pub(super) fn is_uniform(view: &View<'_>) -> bool {
    let members = view.cluster.up().into_iter().flat_map(|node| view.members(node));
    let kinds: BTreeSet<_> = members.map(|member| (&member.kinds, &member.labels, &member.version)).collect();
    kinds.len() == 1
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

/// Returns the nodes that were paused, went down or came back at any time from `from` to `to`.
fn nodes_hit(view: &View<'_>, from: Time, to: Time) -> BTreeSet<NodeIdx> {
    let mut hit = BTreeSet::new();
    for life in &view.history.lives {
        let (Some(began), Some(ended)) = (began_to_end(&view.history, life), life.to) else { continue };
        let next = view.history.lives.iter().find(|next| next.node == life.node && next.from >= ended);
        let back = next.map(|next| next.from).filter(|back| *back <= to);
        if began <= to && back.unwrap_or(ended) >= from {
            hit.insert(life.node);
        }
    }
    for fault in view.history.faults_between(from, to) {
        if let FaultKind::Paused(node) = fault.kind {
            hit.insert(node);
        }
    }
    hit
}

/// Whether something other than pauses, crashes and leaves may have caused downs from `from` to `to`, or kept children from a node.
fn has_other_trouble(view: &View<'_>, from: Time, to: Time) -> bool {
    let is_other_fault = |fault: &Fault| match fault.kind {
        FaultKind::Paused(_) => false,
        FaultKind::Loss(loss) if loss <= MILD_LOSS => false,
        _ => fault.from <= to && fault.end() >= from,
    };
    // A node without a working store takes no children that need it.
    let log = view.cluster.store_log();
    let has_store_failed =
        log.may_be_lost(from, to) || log.faults.iter().any(|fault| fault.from <= to && from <= fault.to);
    let is_unusual = |life: &Life| {
        let lacks_store = view.cluster.has_store() && view.cluster.lease_of(life.instance).is_none();
        let is_ended_by_child = is_killed(view, life) && life.to <= Some(to);
        (lacks_store || is_ended_by_child) && life.from <= to && life.to.is_none_or(|end| end >= from)
    };
    has_store_failed
        || view.history.faults.iter().any(is_other_fault)
        || view.history.lives.iter().any(is_unusual)
        || view.journal.runs().iter().any(|run| has_failed_or_declined(run) && is_alive_between(run, from, to))
}

fn has_failed_or_declined(run: &Run) -> bool {
    run.has_failed() || run.ending == Some(Ending::Declined)
}

/// Checks that a node that has gone down three times starts no child for a while, unless half of the nodes have gone down with it. A case
/// is a series of three returns of a node.
///
/// If that node was the only one, no run may begin on it for [`RESERVE_FOR`]. If half of the nodes crashed with it, its first run must not
/// come as late as that of a reserve.
pub(in crate::invariants) fn flapping_nodes_rest(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_unusual = has_fault_sites(view.cluster) || !is_uniform(view);
    let mut cases = Cases::default();
    for node in nodes_hit(view, Time::ZERO, view.cluster.now()) {
        let returns = returns(view, node);
        for series in returns.windows(DOWNS_MIN) {
            let (earlier, _) = series[0];
            let (back, instance) = series[DOWNS_MIN - 1];
            // Another fault may have caused further downs, which count for as long as those that are judged.
            let since = earlier - DOWNS_WITHIN - evidence.bounds.reach;
            let until = back + RESERVE_FOR;
            let is_member = |life: &&Life| life.from + SETTLED_WITHIN < earlier && life.to.is_none_or(|to| to >= since);
            let nodes: BTreeSet<NodeIdx> = view.history.lives.iter().filter(is_member).map(|life| life.node).collect();
            let is_alone = nodes.len() >= 3 && nodes_hit(view, since, until) == BTreeSet::from([node]);

            // Whatever happens before the first run may be the reason why that is late.
            let first_run = view.journal.runs().iter().find(|run| run.instance == instance && run.began >= back);
            let waited_until = first_run.map_or(until, |run| run.began.max(until));
            let hit = nodes_hit(view, since, waited_until);
            let crashes_of = |node| crashes_between(view, node, since, waited_until);
            let is_shared =
                2 * hit.len() >= nodes.len() && hit.iter().all(|other| crashes_of(*other) == crashes_of(node));

            let must_share = is_shared && first_run.is_some_and(|run| !is_late_for_other_cause(view, run, back));

            let has_gap = series.array_windows().any(|[last, next]| next.0.since(last.0) >= DOWNS_WITHIN);
            let is_excused = is_unusual || has_gap || has_other_trouble(view, since, until);
            if !cases.judges(is_excused || !is_alone && !must_share) {
                continue;
            }
            let detail = if is_alone && let Some(run) = early_run(view, instance, back) {
                format!("{} has started there although the node had just gone down three times", run.id)
            } else if must_share && first_run.is_some_and(|run| is_late(run, back)) {
                "it was a reserve although half of the nodes had gone down with it".to_owned()
            } else {
                continue;
            };
            return Err(Violation::safety("flapping-nodes-rest", back, detail).on(node));
        }
    }
    Ok(cases)
}

/// Checks that a node is no reserve after its first two downs, and is none any more after another node has crashed. A case is a return of
/// a node, of which the first run must not come as late as that of a reserve.
pub(in crate::invariants) fn reserves_spare_the_others(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_unusual = has_fault_sites(view.cluster) || !is_uniform(view);
    let mut cases = Cases::default();
    for node in nodes_hit(view, Time::ZERO, view.cluster.now()) {
        for (back, instance) in returns(view, node) {
            let first_run = view.journal.runs().iter().find(|run| run.instance == instance && run.began >= back);
            let Some(run) = first_run else { continue };
            let Some((reason, calm_since)) = why_no_reserve(view, node, back) else { continue };

            // Any later down, and the end of a trial, may be what has given the node its first child.
            let is_calm = nodes_hit(view, calm_since + HEARD_WITHIN, run.began).is_empty();
            let is_late = is_late(run, back);
            let has_other_cause = is_late && (!is_calm || has_related_crashes(&view.history, run.began, HELD_MAX));
            let is_excused = is_unusual || has_other_cause || has_other_trouble(view, Time::ZERO, run.began);
            if cases.judges(is_excused || is_late_for_other_cause(view, run, back)) && is_late {
                let detail = format!("it was a reserve although {reason}");
                return Err(Violation::safety("reserves-spare-the-others", back, detail).on(node));
            }
        }
    }
    Ok(cases)
}

/// Returns why a node that has returned at `back` must take its share, and since when.
fn why_no_reserve(view: &View<'_>, node: NodeIdx, back: Time) -> Option<(&'static str, Time)> {
    if downs_of(view, node, back) < DOWNS_MIN {
        return Some(("it had gone down only twice", back));
    }
    let is_early = |at: Time| back + SETTLED_WITHIN < at && at + RESERVE_FOR / 2 < back + RESERVE_FOR;
    let had_share = |life: &Life, at: Time| {
        let is_settled = life.from + SETTLED_WITHIN < at && began_to_end(&view.history, life) == Some(at);
        is_settled && downs_of(view, life.node, at) < DOWNS_MIN
    };
    let (_, at) = crashes(view).find(|(life, at)| life.node != node && is_early(*at) && had_share(life, *at))?;
    Some(("another node had crashed", at))
}

/// Returns how often a node has crashed or was paused up to this time.
pub(super) fn downs_of(view: &View<'_>, node: NodeIdx, until: Time) -> usize {
    let pauses =
        view.history.faults.iter().filter(|fault| fault.kind == FaultKind::Paused(node) && fault.from <= until);
    pauses.count() + crashes_between(view, node, Time::ZERO, until).len()
}

fn crashes_between(view: &View<'_>, node: NodeIdx, from: Time, to: Time) -> Vec<Time> {
    crashes(view).filter(|(life, at)| life.node == node && (from..=to).contains(at)).map(|(_, at)| at).collect()
}

/// Returns a run that has begun on an instance within [`RESERVE_FOR`] of its return.
fn early_run<'a>(view: &'a View<'_>, instance: InstanceId, back: Time) -> Option<&'a Run> {
    // A process that was only paused may still complete a start from before.
    let is_new = view.history.lives.iter().any(|life| life.instance == instance && life.from == back);
    let from = if is_new { back } else { back + HEARD_WITHIN };
    // A reserve takes a child that the other nodes have declined, however long ago.
    let was_declined =
        |run: &Run| view.journal.of(&run.id).any(|other| other.began < back && has_failed_or_declined(other));
    let mut runs = view.journal.runs().iter().filter(|run| run.instance == instance);
    runs.find(|run| (from..back + RESERVE_FOR).contains(&run.began) && !was_declined(run))
}

/// Whether the first run on a node came [`RESERVE_FOR`] or more after its return.
fn is_late(run: &Run, back: Time) -> bool {
    run.began.since(back) >= RESERVE_FOR
}

/// Whether that run is late, and something other than a time as a reserve may explain it.
fn is_late_for_other_cause(view: &View<'_>, run: &Run, back: Time) -> bool {
    if !is_late(run, back) {
        return false;
    }
    // A command may have given the node its first child, and with a store also a message or the end of an outage.
    let is_commanded =
        view.history.calls.iter().any(|call| back + SETTLED_WITHIN < call.called && call.called <= run.began);
    let may_follow_store =
        view.cluster.has_store() && (run.spec.is_on_demand() || has_other_trouble(view, back, run.began));
    let has_other_failure = view
        .journal
        .runs()
        .iter()
        .any(|other| has_failed_or_declined(other) && is_alive_between(other, back, run.began));
    // Children that prefer other places do not come back by themselves, so the balancer may be the first to send one.
    let may_be_balanced = view.cluster.loads.of.contains_key(&run.id);
    is_commanded || may_follow_store || has_other_failure || may_be_balanced || has_awaited_trial(view, run, back)
}

/// Whether the child was in two crashes within a minute, and has run nowhere from `back` until this run. A reserve can't cause that,
/// because its share runs on the other nodes.
fn has_awaited_trial(view: &View<'_>, run: &Run, back: Time) -> bool {
    let earlier: Vec<&Run> = view.journal.of(&run.id).filter(|other| other.began < run.began).collect();
    let has_run = earlier.iter().any(|other| is_alive_between(other, back, run.began));
    let was_on = |life: &Life, at: Time| {
        earlier.iter().any(|other| other.instance == life.instance && is_alive_between(other, at, at))
    };
    let mut its_crashes: Vec<Time> = crashes(view).filter(|(life, at)| was_on(life, *at)).map(|(_, at)| at).collect();
    its_crashes.sort_unstable();
    !has_run && its_crashes.array_windows().any(|[last, next]| next.since(*last) <= RELATED_WITHIN)
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::super::testing::judged;
    use super::{View, has_awaited_trial};
    use crate::invariants::testing::{Fixture, at, scope};
    use crate::{Cluster, Options};

    /// Goal: the crash of another node excuses a reserve only if it is near. Method: it comes while the node is a reserve, and afterwards.
    #[test]
    fn a_later_crash_does_not_excuse_a_reserve() {
        let with_crash_at = |at: &str| {
            let events = format!(
                "{{ at = '5s', do = 'start-many', id = 'poller', count = 9, on = 'node-0' }},
                {{ at = '10s', do = 'down', node = 'node-2', for = '3s' }},
                {{ at = '18s', do = 'down', node = 'node-2', for = '3s' }},
                {{ at = '26s', do = 'down', node = 'node-2', for = '3s' }},
                {{ at = '{at}', do = 'down', node = 'node-1', for = '3s' }}"
            );
            judged("flapping-nodes-rest", "100s", &events)
        };
        assert_eq!(["60s", "95s"].map(with_crash_at), [0, 1]);
    }

    /// Goal: a late start is put down to a trial only if the crashes were close enough to make the child a suspect. Method: its second
    /// crash is at second 200, and it starts again at second 300.
    #[test]
    fn only_related_crashes_excuse_a_late_start() {
        let cluster = Cluster::new(Options::default());
        let is_excused = |first_crash: u64, back: u64| {
            let mut fixture = Fixture::new(3);
            fixture.run("x", 0, 1, first_crash).crash(0, first_crash);
            fixture.run("x", 1, first_crash + 1, 200).crash(1, 200);
            fixture.run("x", 2, 300, 0);
            let journal = Cow::Borrowed(&fixture.journal);
            let view = View { cluster: &cluster, scope: scope(), journal, history: Cow::Borrowed(&fixture.history) };
            has_awaited_trial(&view, &view.journal.runs()[2], at(back))
        };
        assert!(is_excused(125, 210));
        assert!(!is_excused(124, 210));
        assert!(!is_excused(125, 190), "it has run since the node came back");
    }
}
