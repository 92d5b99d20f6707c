//! State transfer: handed-over state arrives when a child moves, and older state never does.
//!
//! The journal records which runs have handed over state, and whose state each run has received. The state is held only in memory and in
//! transit, so a fault of a node that holds it excuses its loss.

use std::collections::BTreeMap;

use haulout::proto::{Command, STATE_TIMEOUT, Time};
use haulout::{ChildId, StartReason, StateStatus};

use crate::checker::history::LifeEnd;
use crate::checker::journal::{Journal, Run};
use crate::checker::verdict::Violation;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks `states-go-along`: a child that moves, or whose start-up list changes, starts with the state that its last run handed over.
pub(in crate::invariants) fn states_go_along(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    // Run indices refer to the journal of the whole cluster.
    states_are_of_the_run_before(&Facts::of(view, evidence.bounds), view.cluster.journal(), |run| {
        run.scope == view.scope
    })
}

/// Checks that a run receives only the state of the last run that started before it, as far as its node can know. A run that begins
/// after a move must receive state, unless a fault affected either node. If the earlier node could not wait, the run must learn that
/// the state is lost. A start-up child must also keep its state when its list changes.
fn states_are_of_the_run_before(facts: &Facts<'_>, journal: &Journal, is_here: impl Fn(&Run) -> bool) -> Checked {
    let mut cases = Cases::default();
    if !journal.hands_over() {
        return Ok(Cases::default());
    }

    let mut runs: BTreeMap<&ChildId, Vec<(usize, &Run)>> = BTreeMap::new();
    for (place, run) in journal.runs().iter().enumerate().filter(|(_, run)| is_here(run)) {
        let before = runs.entry(&run.id).or_default();
        let was_up = |(_, other): &&(usize, &Run)| other.started.is_some() && other.epoch.birth == run.epoch.birth;
        let last = before.iter().rev().find(was_up);
        if let Some(&(last_place, last)) = last
            && let Some(wrong) = what_is_wrong(facts, journal, place, last_place, &mut cases)
        {
            let detail = format!("{} {wrong}, which ran on {} before", run.id, facts.name(last.node));
            return Err(Violation::safety("states-go-along", run.began, detail).on(run.node).of(&run.id));
        }
        before.push((place, run));
    }
    Ok(cases)
}

/// Compares the run at the index `place` with the last one that started before it, at `last_place`. Returns a description if it has
/// received an older state, or none although it should have.
fn what_is_wrong(
    facts: &Facts<'_>,
    journal: &Journal,
    place: usize,
    last_place: usize,
    cases: &mut Cases,
) -> Option<String> {
    let run = &journal.runs()[place];
    let last = &journal.runs()[last_place];
    let is_touched = |from: Time| {
        [last.node, run.node].iter().any(|&node| facts.touched(node, from - facts.bounds.reach, run.began))
    };

    if let Some(inherited) = journal.inherited(place) {
        // If runs overlapped, as after a split, the state of either may count.
        let is_last = inherited == last_place || journal.runs()[inherited].ended.is_none_or(|ended| ended > last.began);
        let since = last.ended.map_or(last.began, |ended| ended.min(run.began));
        // A start with the same epoch on the other side of a split keeps its state until the two sides have synchronised.
        let is_tied = || {
            let mut ties = facts.journal.of(&run.id).filter(|other| other.epoch == last.epoch);
            ties.any(|other| facts.touched(other.node, since - facts.bounds.reach, run.began))
        };
        if cases.judges(is_touched(since) || is_tied()) && !is_last {
            return Some(format!("began {} with a state older than that of {}", run.epoch, last.epoch));
        }
        return None;
    }

    let ended = last.ended?;
    if !journal.has_left(last_place) || ended > run.began {
        return None;
    }

    // A start that fails takes the state to its node.
    let between = (last_place + 1..place).map(|at| (at, &journal.runs()[at]));
    let mut failed = between
        .filter(|(_, other)| other.scope == run.scope && other.id == run.id && other.epoch.birth == run.epoch.birth);
    let holder = failed.rfind(|(at, _)| journal.inherited(*at) == Some(last_place)).map_or(last, |(_, other)| other);
    let has_moved = matches!(run.reason, StartReason::Moved { .. }) && last.instance != run.instance;
    let is_relisted = is_relisted(last, run);
    if !(has_moved || is_relisted) {
        return None;
    }
    // A fault anywhere may hide a run between the two, or a removal.
    let since = ended - facts.bounds.reach;
    let may_be_hidden = is_relisted && facts.disturbed(since, run.began);
    let is_excused = may_be_hidden || is_touched(ended) || facts.touched(holder.node, since, run.began);
    if is_excused {
        cases.excused += 1;
        return None;
    }

    // Even mild loss can hit one segment several times. The wait for a state is counted in asks, so it may end a little early.
    let has_stalled = facts.stalled(run.node, ended, run.began) >= STATE_TIMEOUT * 3 / 4;
    if cases.judges(has_stalled || !has_waited_for(facts, holder, run)) {
        return Some(format!("began {} without the state of {}", run.epoch, last.epoch));
    }
    let is_silent = journal.state_status(place) == StateStatus::NoState && !facts.disturbed(ended, run.began);
    is_silent.then(|| format!("began {} and was told that {} had handed over no state", run.epoch, last.epoch))
}

/// Whether a start-up child was replaced on its node because the list has another spec for it.
fn is_relisted(last: &Run, run: &Run) -> bool {
    run.epoch.birth == 0 && run.reason == StartReason::Updated && last.instance == run.instance && last.spec != run.spec
}

/// Whether the node of the last run had to keep the state for this one. A leaving node must keep it until its timeout, if this run's
/// node was a member when it began to leave. If it was gone before this run began, a third node may have held the state, so any fault
/// excuses a loss.
fn has_waited_for(facts: &Facts<'_>, last: &Run, run: &Run) -> bool {
    let Some(life) = facts.life(last.instance) else { return false };
    let gone = life.to.filter(|to| *to <= run.began);
    let mut calls =
        facts.history.calls.iter().filter(|call| call.instance == Some(last.instance) && call.called <= run.began);
    let leave = calls.find_map(|call| match call.command {
        Command::Leave { timeout } => Some((call.called, call.called + timeout)),
        _ => None,
    });
    let Some((began, deadline)) = leave else { return gone.is_none() };
    let has_timed_out = gone.unwrap_or(run.began) >= deadline;
    let knew_successor = facts.counts_throughout(last.instance, run.instance, began, began);
    if has_timed_out || !knew_successor {
        return false;
    }
    gone.is_none() || (life.end == Some(LifeEnd::Left) && !facts.disturbed(began, run.began))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::Fixture;

    /// Goal: state that is lost in a move, or is too old, is detected. Method: a child runs on three nodes in turn.
    #[test]
    fn a_state_is_that_of_the_run_before() {
        let check = |inherited: Option<usize>| {
            let mut fixture = Fixture::new(3);
            fixture.run("x", 0, 100, 200).run("x", 1, 201, 300).run("x", 2, 301, 0);
            fixture.journal.explain(2, StartReason::Moved { from: "n1".into() });
            for place in [0, 1] {
                fixture.journal.leave(place);
            }
            if let Some(from) = inherited {
                fixture.journal.inherit(2, from);
            }
            states_are_of_the_run_before(&fixture.facts(), &fixture.journal, |_| true).is_ok()
        };
        assert_eq!([Some(1), Some(0), None].map(check), [true, false, false]);
    }
}
