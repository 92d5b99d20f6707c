//! Pauses: a node that was declared down while paused stops the children that others have taken over.
//!
//! A paused node can't stop anything, so its children run twice when it resumes. It must end that as soon as it learns that it was declared
//! down, and not wait until the duplicates are found by the usual exchange of state.

use std::time::Duration;

use haulout::proto::Time;
use haulout::{Event, Restart};

use crate::base::trace::At;
use crate::checker::history::{Fault, FaultKind};
use crate::checker::journal::Run;
use crate::checker::verdict::Violation;
use crate::invariants::facts::{Facts, Report};
use crate::invariants::{Cases, Checked, Evidence};

/// How soon after a pause a node learns that it was declared down. A later rejoin may have a cause other than the pause.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Checks `stale-runs-stop`: when a node rejoins after a pause, it at once stops each child that also runs on a member that it knew.
pub(in crate::invariants) fn stale_runs_stop(evidence: &Evidence<'_>) -> Checked {
    are_stopped(&Facts::of(evidence.view, evidence.bounds))
}

/// Judges each run that has a duplicate at the moment at which its node rejoins. It must have its stop signal by then.
fn are_stopped(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let runs = facts.journal.runs();
    let heard: Vec<_> =
        facts.history.faults.iter().filter_map(|fault| Some((fault, heard_after(facts, fault)?))).collect();
    if heard.is_empty() {
        return Ok(Cases::default());
    }

    for overlap in facts.journal.overlaps() {
        let (earlier, later) = overlap.runs;
        for (stale, other) in [(&runs[earlier], &runs[later]), (&runs[later], &runs[earlier])] {
            for (pause, report) in &heard {
                let is_during_overlap = overlap.from < report.at && overlap.to.is_none_or(|to| to >= report.at);
                if report.by != stale.instance || !is_during_overlap {
                    continue;
                }
                let is_excused = !is_taken_over(facts, stale, other, pause, report.at);
                let is_signalled = facts.journal.first_signal(stale).is_some_and(|signalled| signalled <= report.at);
                let goes_on = stale.ended.is_none_or(|ended| ended > report.at) && !is_signalled;
                if cases.judges(is_excused) && goes_on {
                    let detail = format!(
                        "{} also ran on {} when {} learnt that it had been declared down, at {}, and kept running there",
                        stale.id,
                        facts.name(other.node),
                        facts.name(stale.node),
                        At(report.at)
                    );
                    return Err(Violation::safety("stale-runs-stop", report.at, detail).on(stale.node).of(&stale.id));
                }
            }
        }
    }
    Ok(cases)
}

/// Returns the event with which a node learnt, after a pause that it must have noticed, that it had been declared down.
fn heard_after<'a>(facts: &Facts<'a>, pause: &Fault) -> Option<Report<'a>> {
    let (FaultKind::Paused(node), Some(end)) = (pause.kind, pause.to) else { return None };
    let is_noticed = end.since(pause.from) >= facts.bounds.permission * 2;
    let mut reports = facts.reports.iter().filter(|report| report.node == node && report.at >= end);
    let first = reports.find(|report| *report.event == Event::Rejoined)?;
    (is_noticed && first.at.since(end) <= HEARD_WITHIN).then_some(*first)
}

/// Whether a run from before the pause had a duplicate at `at`, on a member that its node knew to be able to own children.
fn is_taken_over(facts: &Facts<'_>, stale: &Run, other: &Run, pause: &Fault, at: Time) -> bool {
    // An exclusive run has lost its authority before another one begins. A Temporary child is never taken over.
    if stale.spec.is_exclusive() || stale.spec.restart == Restart::Temporary {
        return false;
    }
    let is_duplicate = stale.spec == other.spec && other.ended.is_none_or(|ended| ended > at);
    if stale.began >= pause.from || !is_duplicate {
        return false;
    }

    let is_member = facts.view(stale.instance, other.instance, at) == Some(true);
    let had_settled =
        facts.life(other.instance).is_some_and(|life| life.from + facts.bounds.settling + HEARD_WITHIN <= pause.from);
    // As far as this node knows, a member that settled while it was cut off may not own anything yet.
    let before = pause.from - Duration::from_nanos(1);
    is_member && had_settled && !facts.are_apart([stale.node, other.node], pause.from - HEARD_WITHIN, before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeIdx;
    use crate::invariants::testing::{Fixture, at, epoch, spec};
    use haulout::Outcome;

    /// Goal: a stale run that continues is detected, and nothing else is. Method: node 0 pauses and node 1 takes over. The stale run is
    /// stopped in time, too late, or need not be.
    #[test]
    fn a_run_that_continues_after_its_node_was_declared_down_is_detected() {
        let check = |restart, stale_until: u64, change: &dyn Fn(&mut Fixture)| {
            let mut fixture = Fixture::new(2);
            let child = spec("x").restart(restart);
            fixture.up(0, 1, 1);
            fixture.run_of(&child, 0, epoch(1, 0), 50, stale_until, Outcome::Stopped);
            fixture.run_of(&child, 1, epoch(1, 0), 110, 0, Outcome::Stopped);
            fixture.fault(FaultKind::Paused(NodeIdx(0)), 100, 120);
            change(&mut fixture);
            are_stopped(&fixture.facts())
        };
        let rejoins = |second| {
            move |fixture: &mut Fixture| {
                fixture.report(0, second, Event::Rejoined);
            }
        };
        let goes_on = check(Restart::Permanent, 130, &rejoins(121)).expect_err("it goes on for nine seconds");
        assert_eq!(goes_on.at, at(121));
        assert!(check(Restart::Permanent, 121, &rejoins(121)).is_ok(), "it gets the stop signal at that moment");
        assert!(check(Restart::Temporary, 130, &rejoins(121)).is_ok(), "it would be gone");
        assert!(check(Restart::Permanent, 130, &|_| {}).is_ok(), "nobody has notified the node");
        assert!(check(Restart::Permanent, 130, &rejoins(125)).is_ok(), "that is another matter");
    }
}
