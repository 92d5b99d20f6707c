//! Checks how stops and leaves treat the work of a run.
//!
//! A *job* here is a piece of work that a simulated run does, and stands for an actor's task. It is not a child that ends by itself, as it
//! is elsewhere. A move or a leave waits for a running job, but only for the *grace period*, and the run begins no new job meanwhile.
//!
//! A leaving node *lingers* while it waits for jobs: it still serves calls and starts children, because a job may need them. It begins only
//! *awaited* jobs, which are those that running work has asked for.

use std::time::Duration;

use haulout::StopReason;
use haulout::proto::{Command, InstanceId, Time};

use super::{Demands, check, of_run};
use crate::checker::history::FaultKind;
use crate::checker::journal::Run;
use crate::invariants::{Checked, END, Evidence};

/// Returns how long a span has lasted by the clock of a run's node, or `None` if that clock has jumped.
fn local_span(all: &Demands<'_>, run: &Run, from: Time, to: Time) -> Option<Duration> {
    let mut faults = all.cluster.history().faults_between(from, to);
    let has_jumped = faults.any(|fault| matches!(fault.kind, FaultKind::ClockJump(_)) && fault.touches(run.node));
    if has_jumped {
        return None;
    }
    let rate = 1.0 + f64::from(all.cluster.drift_ppm(run.node)) / 1e6;
    Some(to.since(from).mul_f64(rate) + Duration::from_micros(1))
}

/// Whether a leave of the run's node had run out of time.
fn is_leave_late(all: &Demands<'_>, run: &Run, at: Time) -> bool {
    let mut calls =
        all.cluster.history().calls.iter().filter(|call| call.instance == Some(run.instance) && call.called <= at);
    calls.any(|call| match call.command {
        Command::Leave { timeout } => local_span(all, run, call.called, at).is_none_or(|lasted| lasted >= timeout),
        _ => false,
    })
}

/// Returns when the grace period of a run began: when it was told so, or when its node began to leave.
fn grace_start(all: &Demands<'_>, run: &Run, told: Option<Time>) -> Option<Time> {
    told.into_iter().chain(all.leaves.get(&run.instance).copied()).min()
}

/// Returns how late a stop or a start may be without a fault. It allows for rounds of start permissions, the node's periodic checks, and
/// the pacing of stops.
pub(super) fn slack(evidence: &Evidence<'_>) -> Duration {
    evidence.bounds.permission * 3 + Duration::from_secs(1)
}

/// Returns until when a leave has waited for the jobs of its node that had begun by `begun_by`, or its start if it had none.
fn waited_until(all: &Demands<'_>, instance: InstanceId, leave: Time, begun_by: Time) -> Time {
    let mut until = leave;
    for (entry, jobs) in &all.cluster.jobs {
        let run = &all.cluster.journal().runs()[*entry];
        let begun = jobs.began.partition_point(|began| *began <= begun_by);
        if run.instance == instance && begun > 0 {
            let ended = jobs.ended.get(begun - 1).copied().or(run.signalled).or(run.ended).unwrap_or(END);
            until = until.max(ended.min(leave + jobs.grace));
        }
    }
    until
}

/// Whether a leaving node is sure to have been waiting for a job at `at`. It may stop serving in the last tenth of its timeout, so only the
/// first 85 % count, which allows for a fast clock.
pub(super) fn is_lingering(all: &Demands<'_>, instance: InstanceId, at: Time) -> bool {
    let Some(&leave) = all.leaves.get(&instance) else { return false };
    let calls = all.cluster.history().calls.iter().filter(|call| call.instance == Some(instance));
    let limits = calls.filter_map(|call| match call.command {
        Command::Leave { timeout } => Some(call.called + timeout.mul_f64(0.85)),
        _ => None,
    });

    // The grace periods follow the node's clock, which may be 5 % fast.
    let lasted = waited_until(all, instance, leave, leave).since(leave).mul_f64(0.95);
    (leave..leave + lasted).contains(&at) && limits.min().is_some_and(|limit| at < limit)
}

/// Checks that a run begins no job after its node was told to leave, unless its jobs are awaited. New work would prolong the leave. A case
/// is a run that was asked for a job after that time.
pub(in crate::invariants) fn leaves_hold_work(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (entry, jobs) in all.cluster.jobs.iter().filter(|(_, jobs)| !jobs.is_awaited) {
            let run = &all.cluster.journal().runs()[*entry];
            let Some(&leave) = all.leaves.get(&run.instance) else { continue };
            if jobs.asked.last().is_none_or(|asked| *asked <= leave) {
                continue;
            }

            // A paused or overloaded node handles the leave late, and may begin a job before it does.
            let late = [FaultKind::Paused(run.node), FaultKind::Slow(run.node)];
            let is_late = all.cluster.history().faults_between(leave, leave).any(|fault| late.contains(&fault.kind));
            if cases.judges(is_late)
                && let Some(&began) = jobs.began.last().filter(|began| **began > leave)
            {
                return Err(of_run("leaves-hold-work", began, run, "began a job after its node had begun to leave"));
            }
        }
        Ok(())
    })
}

/// Checks that an awaited job begins on a lingering node, or that its run is stopped so that it can begin elsewhere. Otherwise the work
/// that waits for it would use up its grace period.
pub(in crate::invariants) fn awaited_work_begins(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (entry, jobs) in all.cluster.jobs.iter().filter(|(_, jobs)| jobs.is_awaited) {
            let run = &all.cluster.journal().runs()[*entry];
            for (number, &asked) in jobs.asked.iter().enumerate() {
                if !is_lingering(all, run.instance, asked) {
                    continue;
                }
                let due = asked + slack(evidence);
                let waited_until = jobs.began.get(number).copied().or(run.signalled).or(run.ended).unwrap_or(END);
                if cases.judges(all.disturbances.affect(asked, due))
                    && waited_until > due
                    && is_lingering(all, run.instance, due)
                {
                    return Err(of_run("awaited-work-begins", due, run, "neither begins an awaited job nor moves"));
                }
            }
        }
        Ok(())
    })
}

/// Checks that a leaving node starts children only while it waits for jobs. Each run that began there after the leave must have begun
/// before the last job ended, or just after.
pub(in crate::invariants) fn lingering_ends(evidence: &Evidence<'_>) -> Checked {
    /// The interval of the checks of a leave, with room for a start that was permitted just before.
    const NOTICED_WITHIN: Duration = Duration::from_secs(1);
    check(evidence, |all, cases| {
        // A child that has failed restarts in place, also on a node that leaves.
        for (_, run) in all.runs().filter(|(_, run)| !all.is_failing(&run.id, run.began, run.began)) {
            let Some(&leave) = all.leaves.get(&run.instance).filter(|leave| **leave < run.began) else { continue };
            let until = waited_until(all, run.instance, leave, run.began) + NOTICED_WITHIN;
            if cases.judges(all.disturbances.affect(leave, run.began)) && run.began > until {
                return Err(of_run("lingering-ends", run.began, run, "began on a leaving node whose work had ended"));
            }
        }
        Ok(())
    })
}

/// Checks that no stop interrupts work early. A run with a running or waiting job is never idle. A move or a leave may stop a running job
/// only after the grace period, or when the leave has run out of time.
pub(in crate::invariants) fn stops_await_work(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (entry, jobs) in &all.cluster.jobs {
            let run = &all.cluster.journal().runs()[*entry];
            let Some(at) = run.signalled else { continue };
            let Some(reason) = all.cluster.stop_reason(*entry) else { continue };
            let is_over = |began| local_span(all, run, began, at).is_none_or(|lasted| lasted >= jobs.grace);
            let (is_excused, is_cut) = match reason {
                StopReason::Idle => (false, jobs.running.or(jobs.waiting).is_some()),
                StopReason::Moved { .. } | StopReason::Leaving { .. } => {
                    let began = grace_start(all, run, jobs.grace_began).filter(|began| *began <= at);
                    (is_leave_late(all, run, at), jobs.running.is_some() && !began.is_some_and(is_over))
                }
                _ => continue,
            };
            if cases.judges(is_excused) && is_cut {
                return Err(of_run("stops-await-work", at, run, format_args!("had work, and was stopped: {reason}")));
            }
        }
        Ok(())
    })
}

/// Checks that a grace period ends: the run is stopped in time, or may begin jobs again because it no longer has to move. A run that is
/// still held in the converged cluster would never work again.
pub(in crate::invariants) fn graces_end(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (entry, jobs) in &all.cluster.jobs {
            let run = &all.cluster.journal().runs()[*entry];
            let Some(began) = jobs.grace_began else { continue };
            let ended = run.signalled.or(run.ended);
            if ended.is_none() && evidence.converged.is_some() {
                return Err(of_run("graces-end", began, run, "may begin no work, although it stays where it is"));
            }

            let until = ended.unwrap_or(all.cluster.now());
            // On a node that leaves, a run whose work has ended may still wait for a new owner.
            let may_wait = jobs.running.is_none() && all.leaves.contains_key(&run.instance);
            let job_ended = jobs.ended.last().copied().unwrap_or(Time::ZERO);
            let due = began.max(grace_start(all, run, Some(began)).unwrap_or(began) + jobs.grace);
            let waited_until = if may_wait { job_ended } else { until };
            let deadline = all.disturbances.deadline(due, slack(evidence));
            if cases.judges(all.disturbances.affect(until, until)) && waited_until > deadline {
                return Err(of_run(
                    "graces-end",
                    until,
                    run,
                    "was neither stopped nor released after its grace period",
                ));
            }
        }
        Ok(())
    })
}
