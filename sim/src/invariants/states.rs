//! What children leave to their next run: it gets there when a child moves, and nothing older does.

use std::collections::BTreeMap;

use haulout::{ChildId, StartReason};

use super::facts::Facts;
use super::{Cases, Checked, Evidence};
use crate::journal::{Journal, Run};
use crate::verdict::Violation;

pub(super) fn states_go_along(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    // The places of runs are those in the journal of the whole cluster.
    states_are_of_the_run_before(&Facts::of(view, evidence.bounds), view.cluster.journal(), |run| {
        run.scope == view.scope
    })
}

/// A run that is given a state is given that of the last run that was up before it, as far as its node can know; and one that begins
/// because its child has moved is given one, unless a fault touched the two nodes.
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
        if let Some((last_place, last)) = last
            && let Some(wrong) = what_is_wrong(facts, journal, (place, run), (*last_place, last), &mut cases)
        {
            let detail = format!("{} {wrong}, which ran on {} before", run.id, facts.name(last.node));
            return Err(Violation::safety("states-go-along", run.began, detail).on(run.node).of(&run.id));
        }
        before.push((place, run));
    }
    Ok(cases)
}

fn what_is_wrong(
    facts: &Facts<'_>,
    journal: &Journal,
    (place, run): (usize, &Run),
    (last_place, last): (usize, &Run),
    cases: &mut Cases,
) -> Option<String> {
    let (from, to) = (last.began - facts.bounds.reach, run.began);
    let is_touched = || [last.node, run.node].iter().any(|&node| facts.touched(node, from, to));
    let has_moved = matches!(run.reason, StartReason::Moved { .. }) && last.instance != run.instance;
    let has_left = journal.has_left(last_place) && last.ended.is_some_and(|ended| ended <= run.began);
    let inherited = journal.inherited(place);
    // Nodes of the first release neither take nor give any.
    let is_due = has_moved && has_left && ![last, run].iter().any(|run| facts.is_first_release(run.instance));
    if inherited.is_none() && !is_due || !cases.judges(is_touched()) {
        return None;
    }
    match inherited {
        Some(inherited) if inherited == last_place => None,
        // Of runs at once, as after a split, either may have left what counts.
        Some(inherited) if journal.runs()[inherited].ended.is_none_or(|ended| ended > last.began) => None,
        Some(_) => Some(format!("began {} with a state older than that of {}", run.epoch, last.epoch)),
        None => {
            let lives = facts.life(last.instance).is_some_and(|life| life.to.is_none_or(|to| to > run.began));
            lives.then(|| format!("began {} without the state of {}", run.epoch, last.epoch))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::Hand;

    /// Goal: a state that is lost in a move, or is too old, is noticed. Method: a child runs on three nodes, one after the other.
    #[test]
    fn a_state_is_that_of_the_run_before() {
        let judge = |inherited: Option<usize>| {
            let mut hand = Hand::new(3);
            hand.run("x", 0, 100, 200).run("x", 1, 201, 300).run("x", 2, 301, 0);
            hand.journal.explain(2, StartReason::Moved { from: "n1".into() });
            [0, 1].into_iter().for_each(|place| hand.journal.leave(place));
            inherited.into_iter().for_each(|from| hand.journal.inherit(2, from));
            states_are_of_the_run_before(&hand.facts(), &hand.journal, |_| true).is_ok()
        };
        assert_eq!([Some(1), Some(0), None].map(judge), [true, false, false]);
    }
}
