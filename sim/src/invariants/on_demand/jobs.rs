//! The work of runs that have a grace period: stops wait for it, but not for ever, and it is not held back without a stop.

use std::time::Duration;

use haulout::StopReason;
use haulout::proto::{Command, Time};

use super::{Demands, check, of_run};
use crate::checker::history::FaultKind;
use crate::checker::journal::Run;
use crate::invariants::{Checked, Evidence};

/// Returns how long a span has lasted by the clock of a run's node, or `None` if that clock has jumped.
fn local_span(all: &Demands<'_>, run: &Run, from: Time, to: Time) -> Option<Duration> {
    let mut faults = all.cluster.history().faults_between(from, to);
    let has_jumped = faults.any(|fault| matches!(fault.kind, FaultKind::ClockJump(_)) && fault.touches(run.node));
    let rate = 1.0 + f64::from(all.cluster.drift_ppm(run.node)) / 1e6;
    (!has_jumped).then(|| to.since(from).mul_f64(rate) + Duration::from_micros(1))
}

/// Whether a leave of the run's node had run out of time.
fn is_leave_late(all: &Demands<'_>, run: &Run, at: Time) -> bool {
    let mut calls =
        all.cluster.history().calls.iter().filter(|it| it.instance == Some(run.instance) && it.called <= at);
    calls.any(|call| match call.command {
        Command::Leave { timeout } => local_span(all, run, call.called, at).is_none_or(|lasted| lasted >= timeout),
        _ => false,
    })
}

pub(in crate::invariants) fn stops_await_work(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (entry, jobs) in &all.cluster.jobs {
            let run = &all.cluster.journal().runs()[*entry];
            let Some((at, reason)) = run.signalled.zip(all.cluster.stop_reason(*entry)) else { continue };
            let is_over = |began| local_span(all, run, began, at).is_none_or(|lasted| lasted >= jobs.grace);
            let (is_excused, is_cut) = match reason {
                StopReason::Idle => (false, jobs.running.or(jobs.waiting).is_some()),
                StopReason::Moved { .. } | StopReason::Leaving { .. } => {
                    (is_leave_late(all, run, at), jobs.running.is_some() && !jobs.grace_began.is_some_and(is_over))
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

pub(in crate::invariants) fn graces_end(evidence: &Evidence<'_>) -> Checked {
    // The asks that the node waits for, its checks, and the turn of the stop.
    let slack = evidence.bounds.permission * 3 + Duration::from_secs(1);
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
            let is_late = if may_wait { jobs.job_ended } else { until }.since(began) > jobs.grace + slack;
            if cases.judges(until >= all.calm_until) && is_late {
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
