//! Checks the order in which a leaving node drains its children.
//!
//! A child of a higher stage must keep running until those of lower stages have ended. Each stage has only a share of the leave's timeout,
//! so the order is judged only while no stage can have used up its share.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::proto::{Command, Time};

use crate::checker::history::FaultKind;
use crate::checker::journal::{Ending, Journal, Run};
use crate::checker::verdict::Violation;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks `leaves-in-stages`: a leaving node stops a child only after its children of lower stages have ended or timed out.
pub(in crate::invariants) fn leaves_keep_the_order(evidence: &Evidence<'_>) -> Checked {
    // A whole node leaves, so the children of all scopes share one order.
    lower_stages_go_first(&Facts::of(evidence.view, evidence.bounds), evidence.view.cluster.journal())
}

/// Looks at each run that a leave has stopped, for a run of a lower stage that was on its node before the leave and is still alive.
fn lower_stages_go_first(facts: &Facts<'_>, journal: &Journal) -> Checked {
    let mut cases = Cases::default();
    let runs = journal.runs();
    for (run, signalled) in journal.given_away() {
        let stage = run.spec.leave_stage();
        let is_lower = |other: &&Run| other.instance == run.instance && other.spec.leave_stage() < stage;
        if !runs.iter().any(|other| is_lower(&other)) {
            continue;
        }

        // A duplicate waits for no stage, and the node that stops it may not know yet that the other run has ended.
        let is_other = |other: &&Run| other.id == run.id && other.scope == run.scope && other.instance != run.instance;
        let lately = |other: &Run| other.ended.is_none_or(|ended| ended + facts.bounds.reach >= signalled);
        let is_duplicate = runs.iter().filter(is_other).any(|other| other.began < signalled && lately(other));
        let since = leaving_since(facts, journal, run, signalled);
        if !cases.judges(is_duplicate || since.is_none()) {
            continue;
        }

        let still_runs = |other: &&Run| other.ended.is_none_or(|ended| ended > signalled);
        if let Some(lower) = runs.iter().filter(is_lower).find(still_runs)
            && since.is_some_and(|since| lower.began < since)
        {
            let detail = format!("{} of stage {stage} was stopped while {} still ran", run.id, lower.id);
            return Err(Violation::safety("leaves-in-stages", signalled, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Returns when the node of a run was asked to leave, if none of its stages can have timed out by `at`.
fn leaving_since(facts: &Facts<'_>, journal: &Journal, run: &Run, at: Time) -> Option<Time> {
    let mut since = None;
    for call in facts.history.calls.iter().filter(|call| call.instance == Some(run.instance) && call.called <= at) {
        let Command::Leave { timeout } = call.command else { continue };
        // A slow node starts children between the command and its processing. Their stages get a share of the time too.
        let was_there = |other: &&Run| {
            let is_here = other.instance == run.instance && other.began <= at;
            // A child in backoff still counts, although it is not running.
            let has_failed =
                other.signalled.is_none() && matches!(other.ending, Some(Ending::Exited(_))) && !other.is_done();
            let backoff = if has_failed { facts.bounds.backoff_max.mul_f64(1.25) } else { Duration::ZERO };
            is_here && other.ended.is_none_or(|ended| ended + backoff >= call.called)
        };
        let stages: BTreeSet<i8> = journal.runs().iter().filter(was_there).map(|run| run.spec.leave_stage()).collect();

        // The stages follow the clock of the node. A jump ends them early, and a fast clock a little early.
        let mut faults = facts.history.faults_between(call.called, at);
        if faults.any(|fault| fault.kind == FaultKind::ClockJump(run.node)) {
            return None;
        }
        if at.since(call.called) >= timeout.mul_f64(0.99) / (stages.len() as u32).max(1) {
            return None;
        }
        since.get_or_insert(call.called);
    }
    since
}

#[cfg(test)]
mod tests {
    use haulout::Outcome;

    use super::*;
    use crate::invariants::testing::{Fixture, at, epoch, spec};

    /// Goal: a child that stops before its stage is detected, unless the earlier stages have timed out. Method: two children on a node
    /// that leaves at second 100 with a timeout of 40 s.
    #[test]
    fn a_child_that_stops_before_its_stage_is_detected() {
        let check = |first_ended: u64, second_signalled: u64| {
            let mut fixture = Fixture::new(2);
            let first = spec("first").leave_stage(-1).expect("room for a stage");
            fixture.run_of(&first, 0, epoch(1, 0), 10, first_ended, Outcome::Stopped).run(
                "second",
                0,
                10,
                second_signalled,
            );
            fixture.call(0, 100, Command::Leave { timeout: Duration::from_secs(40) }, None);
            fixture.journal.give_away(1, at(second_signalled));
            lower_stages_go_first(&fixture.facts(), &fixture.journal).is_ok()
        };
        assert!(check(110, 110) && check(110, 115), "in order");
        assert!(!check(110, 109) && !check(0, 101), "too early");
        assert!(check(0, 120) && check(130, 125), "the first one had its time");
    }

    /// Goal: a stage that appears after the command counts. Method: a third stage, which leaves the first one 13 s instead of 20.
    #[test]
    fn a_late_stage_has_its_share_of_the_time() {
        let check = |second_signalled: u64| {
            let mut fixture = Fixture::new(2);
            let staged = |id, stage| spec(id).leave_stage(stage).expect("room for a stage");
            fixture.run_of(&staged("first", -1), 0, epoch(1, 0), 10, 0, Outcome::Stopped).run(
                "second",
                0,
                10,
                second_signalled,
            );
            fixture.run_of(&staged("third", 1), 0, epoch(1, 0), 101, 0, Outcome::Stopped);
            fixture.call(0, 100, Command::Leave { timeout: Duration::from_secs(40) }, None);
            fixture.journal.give_away(1, at(second_signalled));
            lower_stages_go_first(&fixture.facts(), &fixture.journal).is_ok()
        };
        assert!(check(114) && !check(112));
    }

    /// Goal: the stage of a child in backoff counts when the leave begins, but not that of a child that failed long before.
    #[test]
    fn a_child_that_backs_off_has_a_stage() {
        let check = |failed: u64| {
            let mut fixture = Fixture::new(2);
            fixture.bounds.backoff_max = Duration::from_secs(8);
            let staged = |id, stage| spec(id).leave_stage(stage).expect("room for a stage");
            fixture.run_of(&staged("first", -1), 0, epoch(1, 0), 10, 0, Outcome::Stopped).run("second", 0, 10, 114);
            fixture.run_of(&staged("third", 1), 0, epoch(1, 0), 11, failed, Outcome::Error("tired".into()));
            fixture.call(0, 100, Command::Leave { timeout: Duration::from_secs(40) }, None);
            fixture.journal.give_away(1, at(114));
            lower_stages_go_first(&fixture.facts(), &fixture.journal).is_ok()
        };
        assert!(check(95) && !check(80));
    }
}
