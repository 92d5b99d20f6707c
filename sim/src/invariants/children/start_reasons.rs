//! Checks the start reason, which tells a child what became of its previous run.
//!
//! Each reason is a claim about an earlier run, so the check searches the journal for a run that makes it true.

use std::collections::BTreeMap;

use haulout::proto::Command;
use haulout::{ChildId, Outcome, StartReason};

use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::invariants::awareness::Awareness;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks `reasons-are-true`: the start reason of a run describes the previous run correctly.
pub(in crate::invariants) fn reasons_are_true(evidence: &Evidence<'_>) -> Checked {
    starts_are_explained(&Facts::of(evidence.view, evidence.bounds), &|run| is_left_parked(evidence.view, run))
}

/// Checks that the previous run in each start reason exists and ended as reported. A run that is given none must be the first of its
/// version, unless its node may not have learnt of the earlier ones.
fn starts_are_explained(facts: &Facts<'_>, is_parked: &dyn Fn(&Run) -> bool) -> Checked {
    let mut cases = Cases::default();
    let awareness = Awareness::new(facts);
    let mut runs: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    for run in facts.journal.runs() {
        let earlier = runs.entry(&run.id).or_default();
        // Children that keep failing have many runs.
        let latest = || earlier.iter().rev().take(100).copied();
        if let Some(before) = latest().next() {
            // The case is excused if reporting no previous run would have been.
            cases.judges(is_same_version(before, run) && may_be_unknown(facts, &awareness, before, run));
        }
        if !is_explained(is_parked, facts, &awareness, run, latest) {
            let before = match latest().next() {
                Some(before) => format!("{} on {} ended as {:?}", before.epoch, facts.name(before.node), before.ending),
                None => "there was no previous run".into(),
            };
            let detail = format!("{} was given the start reason: {}. In fact {before}", run.id, run.reason);
            return Err(Violation::safety("reasons-are-true", run.began, detail).on(run.node).of(&run.id));
        }
        earlier.push(run);
    }
    Ok(cases)
}

/// Whether two runs belong to one version. A start-up child that is listed again is a new version with the same logical clock, 0. Its run
/// numbers begin in a higher range, so their upper bits tell the two apart.
fn is_same_version(one: &Run, other: &Run) -> bool {
    let version = |run: &Run| (run.epoch.birth, if run.epoch.birth == 0 { run.epoch.run >> 16 } else { 0 });
    version(one) == version(other) && one.spec == other.spec
}

/// Whether the node of `run` may not have learnt of `before`: it had never seen that node, or a fault kept the news from it.
fn may_be_unknown(facts: &Facts<'_>, awareness: &Awareness<'_>, before: &Run, run: &Run) -> bool {
    let has_met = || facts.view(run.instance, before.instance, run.began).is_some();
    before.instance != run.instance && !has_met() || awareness.may_have_missed(before, before.began, run)
}

/// Whether a run is an actor that was parked from before its node's leave to the end. Such a run has no code running, and is over when its
/// node says so, but the journal ends it only with the process.
fn is_left_parked(view: &View<'_>, run: &Run) -> bool {
    let entry = view.journal.runs().element_offset(run);
    let is_unused = entry.is_some_and(|entry| view.cluster.parked_until(entry) == Some(None));
    is_unused && run.ending == Some(Ending::Exited(Outcome::Stopped))
}

/// Whether the start reason of a run is true. `earlier` yields the previous runs of its child, the latest first.
fn is_explained<'a, I: Iterator<Item = &'a Run>>(
    is_parked: &dyn Fn(&Run) -> bool,
    facts: &Facts<'_>,
    awareness: &Awareness<'_>,
    run: &Run,
    earlier: impl Fn() -> I,
) -> bool {
    let has_ended = |before: &&Run| before.ended.is_some_and(|ended| ended <= run.began);
    let is_here = |before: &&Run| before.instance == run.instance;
    let is_named = |before: &Run, name: &str| facts.name(before.node) == name || before.instance.to_string() == name;
    let mut ended = earlier().filter(has_ended);
    match &run.reason {
        StartReason::Restarted { after: Outcome::Stopped } => {
            // A node with a backlog learns late that a run had ended before it was signalled to stop.
            let may_be_late = |before: &Run| facts.touched(before.node, before.began, run.began);
            ended.filter(is_here).any(|before| before.signalled.is_some() || may_be_late(before))
        }
        StartReason::Restarted { after } => {
            ended.find(is_here).is_some_and(|before| before.ending == Some(Ending::Exited(after.clone())))
        }
        StartReason::Moved { from } => {
            earlier().any(|before| is_named(before, from) && (has_ended(&before) || is_parked(before)))
        }
        StartReason::TakenOver { from, crashed } => earlier().any(|before| {
            let has_gone = || facts.life(before.instance).is_some_and(|life| life.to.is_some_and(|to| to <= run.began));
            // During a fault, a node that is alive may be taken for crashed.
            let may_err = || facts.touched(before.node, before.began, run.began);
            is_named(before, from) && (!crashed || has_gone() || may_err())
        }),
        StartReason::FirstKnown => earlier()
            .filter(|before| is_same_version(before, run))
            .all(|before| may_be_unknown(facts, awareness, before, run)),
        StartReason::Updated | StartReason::Unknown => earlier().next().is_some(),
        StartReason::Resumed => facts.history.calls.iter().any(|call| {
            call.called <= run.began && matches!(&call.command, Command::Override { id, .. } if *id == run.id)
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeIdx;
    use crate::invariants::testing::Fixture;

    /// Goal: a start reason that names a nonexistent run, or omits an existing one, is detected. Method: a child runs on node 0 and
    /// then on node 1, with each reason.
    #[test]
    fn a_wrong_reason_is_noticed() {
        let from = |node| NodeIdx(node).to_string().into();
        let moved = |node| StartReason::Moved { from: from(node) };
        let taken = |node, crashed| StartReason::TakenOver { from: from(node), crashed };
        let after = |after| StartReason::Restarted { after };
        for (reason, is_true) in [
            (moved(0), true),
            (moved(1), false),
            (taken(0, false), true),
            (taken(0, true), false),
            (taken(2, false), false),
            (after(Outcome::Stopped), false),
            (StartReason::FirstKnown, false),
            (StartReason::Unknown, true),
        ] {
            let mut fixture = Fixture::new(3);
            fixture.up(1, 0, 1);
            fixture.run("x", 0, 500, 600).run("x", 1, 601, 0);
            fixture.journal.explain(1, reason.clone());
            assert_eq!(starts_are_explained(&fixture.facts(), &|_| false).is_ok(), is_true, "{reason}");
        }
    }
}
