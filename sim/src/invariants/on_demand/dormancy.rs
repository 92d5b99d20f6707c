//! Actors, which are on demand and may be dormant: they start again if they have work, and not if nothing needs them.
//!
//! A dormant actor has no run, and costs nothing when its node goes. An actor with a task must not become dormant, because no call may ever
//! come to wake it. In the simulator, a *job* of a run stands for such a task.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::Time;
use haulout::{ChildId, StartReason, StopReason};

use super::jobs::slack;
use super::{Demands, check, of_run};
use crate::checker::history::Life;
use crate::checker::journal::Run;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::store::half_working::ACTORS_AWAIT_STORE_FOR;
use crate::invariants::{Checked, Evidence};

/// An actor that has had no request for this long becomes dormant in place of a move.
pub(super) const UNUSED_AFTER: Duration = Duration::from_secs(5);

/// Returns the runs of actors that may become dormant, each with its index in the journal. There are none unless all nodes have actors.
fn runs_of_actors<'a>(all: &Demands<'a>) -> impl Iterator<Item = (usize, &'a Run)> + use<'a> {
    let cluster = all.cluster;
    let are_actors = cluster.nodes().all(|node| cluster.actor_timeout(node).is_some());
    all.runs().filter(move |(_, run)| are_actors && !run.spec.stays() && run.spec.waits_for_node().is_none())
}

/// Returns the indices of the runs that have woken an actor or created it, as opposed to those after a move, an update or a failure.
pub(super) fn woken_actors<'a>(all: &Demands<'a>) -> impl Iterator<Item = usize> + use<'a> {
    let follows_run = |run: &Run| {
        matches!(run.reason, StartReason::Moved { .. } | StartReason::Updated | StartReason::Restarted { .. })
    };
    // Beside a node of 0.1.0 no actor is dormant.
    let may_be_dormant = !all.cluster.is_mixed();
    runs_of_actors(all).filter(move |(_, run)| may_be_dormant && !follows_run(run)).map(|(entry, _)| entry)
}

/// Whether a call to a child was open at any time from `from` to `to`, or a message was sent to it before.
fn is_in_demand(all: &Demands<'_>, id: &ChildId, from: Time, to: Time) -> bool {
    let mut calls = all.calls().filter(|(_, ask, _)| ask.to.1 == *id && ask.asked <= to);
    let is_called = calls.any(|(number, ask, _)| {
        let ended = ask.ended.as_ref().map_or(ask.until, |(at, _)| *at);
        ended >= from || all.cluster.subscriptions().contains_key(&number)
    });
    is_called || all.cluster.messages.sent.iter().any(|sent| sent.to == *id && sent.at <= to)
}

/// Whether any node could take children from `from` to `to`.
fn has_staying_node(all: &Demands<'_>, from: Time, to: Time) -> bool {
    const SETTLED_AFTER: Duration = Duration::from_secs(3);
    let stays = |life: &Life| {
        life.from + SETTLED_AFTER <= from && life.to.is_none_or(|end| end > to) && !all.is_leaving(life.instance, to)
    };
    all.cluster.history().lives.iter().any(stays)
}

/// Checks that an actor starts again only if something needs it: a call, a message, a job, a failure to retry, or a last run too recent to
/// count as unused. A crash is no excuse, because it must not wake the idle actors of its node.
pub(in crate::invariants) fn idle_actors_stay_dormant(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        let faults = Disturbances::without_crashes(all.cluster, evidence.bounds);
        let mut last_runs = BTreeMap::new();
        for (entry, run) in runs_of_actors(all) {
            let Some((last_entry, last)) = last_runs.insert(&run.id, (entry, run)) else { continue };
            let stopped = last.signalled.or(last.ended).unwrap_or(run.began);
            let unused_from = stopped - (UNUSED_AFTER + slack(evidence));
            let has_worked = all.cluster.jobs.get(&last_entry).is_some_and(|jobs| {
                jobs.running.or(jobs.waiting).is_some() || jobs.ended.last().is_some_and(|ended| *ended >= unused_from)
            });
            // A node that has no successor does not find out which of its actors are in use.
            let is_stopped_by_leave = all.cluster.stop_reason(last_entry) == Some(&StopReason::Leaving { to: None });
            let is_stranded = is_stopped_by_leave && !has_staying_node(all, stopped, stopped);
            let is_needed = last.began >= unused_from
                || has_worked
                || is_stranded
                || all.is_failing(&run.id, last.began, run.began)
                || is_in_demand(all, &run.id, unused_from, run.began);

            if cases.judges(faults.affect(run.began, run.began)) && !is_needed {
                return Err(of_run("idle-actors-stay-dormant", run.began, run, "began although nothing needed it"));
            }
        }
        Ok(())
    })
}

/// Checks that an actor that is stopped with a running or waiting job has a new run soon, without a call.
///
/// Runs that die with their process are not cases. After a crash or a full stop, the runtime's scan for tasks restarts them, and that is
/// not part of the simulated state machine.
pub(in crate::invariants) fn actors_with_work_start_again(evidence: &Evidence<'_>) -> Checked {
    /// The time in which the run ends and the next one begins.
    const WITHIN: Duration = Duration::from_secs(10);
    check(evidence, |all, cases| {
        for (entry, run) in runs_of_actors(all) {
            let has_work = all.cluster.jobs.get(&entry).is_some_and(|jobs| jobs.running.or(jobs.waiting).is_some());
            if !has_work {
                continue;
            }
            let Some(stopped) = run.signalled else { continue };

            let due = stopped + WITHIN;
            let is_excused = due >= all.cluster.now()
                || all.disturbances.affect(stopped, due)
                || all.is_being_ended(&run.id, run.began, due)
                || !has_staying_node(all, stopped, due);
            let is_next = |next: &Run| next.id == run.id && (stopped..=due).contains(&next.began);
            if cases.judges(is_excused) && !all.runs().any(|(_, next)| is_next(next)) {
                return Err(of_run(
                    "actors-with-work-start-again",
                    due,
                    run,
                    "was stopped with work, and has no successor",
                ));
            }
        }
        Ok(())
    })
}

/// Checks that a leaving node stops its actors without jobs promptly, so that they do not prolong the leave. That applies only if another
/// node stays to take them.
pub(in crate::invariants) fn actors_are_passed_on(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        let other_faults = Disturbances::without_store(all.cluster, evidence.bounds);
        // The stop of a run with jobs may wait for its grace period.
        for (_, run) in runs_of_actors(all).filter(|(entry, _)| !all.cluster.jobs.contains_key(entry)) {
            let Some(&leave) = all.leaves.get(&run.instance) else { continue };
            let mut due = all.disturbances.deadline(leave.max(run.began), slack(evidence));
            // An outage of the store alone holds an actor up for a limited time. Its clock may be 5 % slow.
            let despite_store = leave.max(run.began) + ACTORS_AWAIT_STORE_FOR.mul_f64(1.05) + slack(evidence);
            if !other_faults.affect(leave, despite_store) {
                due = due.min(despite_store);
            }
            let is_excused = due >= all.cluster.now() || !has_staying_node(all, leave, due);
            if cases.judges(is_excused) && run.signalled.or(run.ended).is_none_or(|stopped| stopped > due) {
                return Err(of_run("actors-are-passed-on", due, run, "still runs on a node that leaves"));
            }
        }
        Ok(())
    })
}
