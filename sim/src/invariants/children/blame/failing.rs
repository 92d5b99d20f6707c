//! Checks where a child that keeps failing runs: it leaves a host that is at fault, and stays if it is at fault itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::Time;
use haulout::{ChildId, Restart};

use super::{HEARD_WITHIN, RESERVE_MAX, SETTLED_WITHIN, is_alive_between};
use crate::NodeIdx;
use crate::base::trace::At;
use crate::checker::history::Life;
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::children::word;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::facts::began_to_end;
use crate::invariants::{Cases, Checked, Evidence};

/// How long a child may keep failing on one host. The others must work for 30 s, and its next failure may be a backoff later.
const FAILING_MAX: Duration = Duration::from_mins(2);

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

#[cfg(test)]
mod tests {
    use super::super::testing::judged;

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
