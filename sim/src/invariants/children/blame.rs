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
use crate::checker::history::{Fault, FaultKind, History, Life, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::children::{down_for, word};
use crate::invariants::disturbances::{Disturbances, MILD_LOSS, has_fault_sites};
use crate::invariants::facts::began_to_end;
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

/// Whether every node can run every child. Then only failures and the rules under test keep a child from a node.
fn is_uniform(view: &View<'_>) -> bool {
    let members = view.cluster.up().into_iter().flat_map(|node| view.members(node));
    let kinds: BTreeSet<_> = members.map(|member| (&member.kinds, &member.labels, &member.version)).collect();
    kinds.len() == 1
}

/// Whether a run was alive at any time from `from` to `to`.
fn is_alive_between(run: &Run, from: Time, to: Time) -> bool {
    run.began <= to && run.ended.is_none_or(|ended| ended >= from)
}

/// Whether a process was ended by one of its children.
fn is_killed(view: &View<'_>, life: &Life) -> bool {
    view.cluster.ended_by_children.contains(&life.instance)
}

/// Returns how many nodes a child that ends its process had to spread over at `at`: the live ones, and those that it has ended, which come
/// back.
fn nodes_at(view: &View<'_>, at: Time) -> usize {
    let begun = view.history.lives.iter().filter(|life| life.from <= at);
    let latest: BTreeMap<NodeIdx, &Life> = begun.map(|life| (life.node, life)).collect();
    latest.values().filter(|life| life.to.is_none_or(|to| to > at) || is_killed(view, life)).count()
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
    let allowed = CRASHES_MAX + for_size + down_for.div_duration_f64(PATIENCE) as usize;
    let mut trouble = Disturbances::without_crashes(view.cluster, evidence.bounds);
    for life in &view.history.lives {
        let (Some(began), Some(ended)) = (began_to_end(&view.history, life), life.to) else { continue };
        // Other crashes and leaves take away a node on which suspects are kept apart, and a crash adds suspects of its own. The evidence
        // is two crashes, and a third node must survive both.
        if !is_killed(view, life) || nodes_at(view, ended) < 3 {
            trouble.add(began, ended + TRIAL_MAX);
        }
    }

    let mut cases = Cases::default();
    for (life, at) in crashes(view).filter(|(life, _)| is_killed(view, life)) {
        let since = at - CRASH_WINDOW;
        let recent_runs = killer_runs.iter().filter(|run| is_alive_between(run, since, at));
        let killers: BTreeSet<&ChildId> = recent_runs.map(|run| &run.id).collect();
        let Some(killer) = killers.first() else { continue };
        // The bound is for one culprit.
        if !cases.judges(killers.len() > 1 || trouble.affect(since, at)) {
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
        // An actor moves only if it fails to start. Another on-demand child may have ended as unused, and its failures then count anew.
        let is_actor = view.cluster.actor_timeout(first.node).is_some();
        let may_stay = first.spec.is_on_demand() && (is_actor || first.epoch.birth != last.epoch.birth);
        // The nodes must have caught up to know where the kind works. Runs that last may count as working.
        let is_judged = faults.deadline(first.began, Duration::ZERO) <= last.began
            && !may_stay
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

/// Checks that a child that fails on every node is tried on two, comes back to the first, and interrupts no other child. A case is a series
/// of its runs in which nothing else happens.
pub(in crate::invariants) fn faulty_children_stay(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_faulty = |run: &&Run| word(&run.spec, "fails:").is_some() && !run.spec.is_on_demand();
    let mut by_child: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    for run in view.journal.runs().iter().filter(is_faulty) {
        by_child.entry(&run.id).or_default().push(run);
    }

    let faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
    let mut cases = Cases::default();
    for (id, runs) in by_child {
        let mut is_judged = false;
        let mut next = 0;
        while let Some(first) = runs.get(next) {
            let is_new = next == 0;
            // What has happened while the child was failing may go on moving children, for as long as a node can be a reserve.
            let calm_since = if is_new { first.began } else { first.began - RESERVE_MAX };
            let is_calm = |run: &&&Run| {
                run.spec.restart != Restart::Temporary
                    && !faults.affect(calm_since, run.began)
                    && !has_other_cause(view, id, calm_since, run.began)
            };
            let series: Vec<&Run> = runs[next..].iter().take_while(is_calm).copied().collect();
            next += series.len().max(1);

            // A child that has failed only briefly may still be on its second node.
            if series.last().is_some_and(|last| last.began.since(first.began) >= FAILING_MAX) {
                check_series(view, &series, is_new)?;
                cases.judged += 1;
                is_judged = true;
            }
        }
        if !is_judged {
            cases.excused += 1;
        }
    }
    Ok(cases)
}

/// Whether a command, a change of members or the failure of another child than `id` may have moved or stopped children after `from` and
/// by `to`.
fn has_other_cause(view: &View<'_>, id: &ChildId, from: Time, to: Time) -> bool {
    let heard = from + HEARD_WITHIN;
    // A node may come back as a reserve, and a host on which a child has failed tests itself, for minutes.
    let lately = from - RESERVE_MAX;
    let changes_members = |life: &Life| {
        let joins = life.from + SETTLED_WITHIN > heard && life.from <= to;
        let is_ending = began_to_end(&view.history, life).is_some_and(|began| began <= to);
        let is_replaced_lately =
            || view.history.lives.iter().any(|next| next.node == life.node && next.from >= lately && next.from <= to);
        joins || is_ending && (life.to >= Some(lately) || is_replaced_lately())
    };
    let is_other_failure = |run: &Run| {
        let is_faulty = word(&run.spec, "fails:").is_some() && !run.spec.is_on_demand();
        let is_own = run.id == *id && is_faulty;
        !is_own && (is_faulty || run.has_failed()) && is_alive_between(run, lately, to)
    };
    view.history.lives.iter().any(changes_members)
        || view.history.calls.iter().any(|call| (heard..=to).contains(&call.called))
        || view.journal.runs().iter().any(is_other_failure)
}

/// Checks consecutive runs of a child that fails on every node. Only if they begin with its very first run is it known where it belongs.
fn check_series(view: &View<'_>, series: &[&Run], is_from_first_run: bool) -> Result<(), Violation> {
    let (Some(first), Some(last)) = (series.first(), series.last()) else { return Ok(()) };
    let is_meanwhile = |at: Time| (first.began + HEARD_WITHIN..=last.began).contains(&at);
    let nodes: BTreeSet<NodeIdx> = series.iter().map(|run| run.node).collect();
    let interrupted =
        view.journal.runs().iter().find(|run| run.id != first.id && run.signalled.is_some_and(is_meanwhile));
    let detail = match interrupted {
        _ if nodes.len() > 2 => format!("{} was tried on {} nodes", first.id, nodes.len()),
        _ if is_from_first_run && last.node != first.node => {
            format!("{} has not come back from its second node", first.id)
        }
        Some(sibling) => format!("{} was stopped while only {} was failing", sibling.id, first.id),
        None => return Ok(()),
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
        let is_old = view.cluster.is_first_release(life.instance) && life.to.is_none();
        let is_ended_by_child = is_killed(view, life) && life.to <= Some(to);
        (lacks_store || is_old || is_ended_by_child) && life.from <= to && life.to.is_none_or(|end| end >= from)
    };
    has_store_failed
        || view.history.faults.iter().any(is_other_fault)
        || view.history.lives.iter().any(is_unusual)
        || view.journal.runs().iter().any(|run| has_failed_or_declined(run) && is_alive_between(run, from, to))
}

fn has_failed_or_declined(run: &Run) -> bool {
    run.has_failed() || run.ending == Some(Ending::Declined)
}

/// Checks that a node that has gone down twice starts no child for a while, unless half of the nodes have gone down with it. A case is a
/// pair of consecutive returns of a node.
///
/// If that node was the only one, no run may begin on it for [`RESERVE_FOR`]. If half of the nodes crashed with it, its first run must not
/// come as late as that of a reserve.
pub(in crate::invariants) fn flapping_nodes_rest(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let is_unusual = has_fault_sites(view.cluster) || !is_uniform(view);
    let mut cases = Cases::default();
    for node in nodes_hit(view, Time::ZERO, view.cluster.now()) {
        let returns = returns(view, node);
        for (&(earlier, _), &(back, instance)) in returns.iter().zip(returns.iter().skip(1)) {
            // Another fault may have caused further downs, which count for as long as the two that are judged.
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

            let is_excused = is_unusual || back.since(earlier) >= DOWNS_WITHIN || has_other_trouble(view, since, until);
            if !cases.judges(is_excused || !is_alone && !is_shared) {
                continue;
            }
            let detail = if is_alone && let Some(run) = early_run(view, instance, back) {
                format!("{} has started there although the node had just gone down twice", run.id)
            } else if is_shared && first_run.is_some_and(|run| is_as_late_as_on_reserve(view, run, back)) {
                "it was a reserve although half of the nodes had gone down with it".to_owned()
            } else {
                continue;
            };
            return Err(Violation::safety("flapping-nodes-rest", back, detail).on(node));
        }
    }
    Ok(cases)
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

/// Whether the first run on a node came [`RESERVE_FOR`] or more after its return, and nothing else explains that.
fn is_as_late_as_on_reserve(view: &View<'_>, run: &Run, back: Time) -> bool {
    if run.began.since(back) < RESERVE_FOR {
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
    !is_commanded && !may_follow_store && !has_other_failure
}

#[cfg(test)]
mod tests {
    use crate::{Scenario, Settings, run_with_cases};

    /// Returns how many cases an invariant judges in a run of three nodes with these events.
    fn judged(invariant: &str, duration: &str, events: &str) -> u64 {
        let text = format!("duration = '{duration}'\nevents = [{events}]\ncluster = {{ count = 3, seeds = 3 }}");
        let scenario: Scenario = text.parse().expect("a scenario");
        let (ran, cases) = run_with_cases(&scenario, Settings::default());
        ran.assert_passed();
        cases.of(invariant).judged
    }

    /// Goal: the crash of another node excuses a reserve only if it is near. Method: it comes while the node is a reserve, and afterwards.
    #[test]
    fn a_later_crash_does_not_excuse_a_reserve() {
        let with_crash_at = |at: &str| {
            let events = format!(
                "{{ at = '5s', do = 'start-many', id = 'poller', count = 9, on = 'node-0' }},
                {{ at = '10s', do = 'down', node = 'node-2', for = '3s' }},
                {{ at = '25s', do = 'down', node = 'node-2', for = '3s' }},
                {{ at = '{at}', do = 'down', node = 'node-1', for = '3s' }}"
            );
            judged("flapping-nodes-rest", "100s", &events)
        };
        assert_eq!(["60s", "95s"].map(with_crash_at), [0, 1]);
    }

    /// Goal: a crash does not excuse what a failing child has done before it. Method: the crash comes early, and after the child has failed
    /// for two minutes.
    #[test]
    fn a_later_crash_does_not_excuse_a_faulty_child() {
        let with_crash_at = |at: &str| {
            let events = format!(
                "{{ at = '6s', do = 'start', id = 'odd', on = 'node-0', spec = {{ args = 'fails:init' }} }},
                {{ at = '{at}', do = 'down', node = 'node-1', for = '3s' }},
                {{ at = '199s', do = 'terminate', id = 'odd', on = 'node-0' }}"
            );
            judged("faulty-children-stay", "200s", &events)
        };
        assert_eq!(["60s", "190s"].map(with_crash_at), [0, 1]);
    }
}
