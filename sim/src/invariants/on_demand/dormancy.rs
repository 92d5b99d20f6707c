//! Actors, which are on demand and may be dormant: they start again if they have work, and not if nothing needs them.
//!
//! A dormant actor has no run, and costs nothing when its node goes. An actor with a task must not become dormant, because no call may ever
//! come to wake it. In the simulator, a *job* of a run stands for such a task.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::Time;
use haulout::{ChildId, StartReason, StopReason};

use super::jobs::slack;
use super::{Demands, check, of_run};
use crate::checker::history::Life;
use crate::checker::journal::Run;
use crate::checker::message_log::{MessageLog, Transaction};
use crate::invariants::disturbances::Disturbances;
use crate::invariants::facts::Spans;
use crate::invariants::store::half_working::ACTORS_AWAIT_STORE_FOR;
use crate::invariants::{Checked, END, Evidence};

/// An actor that has had no request for this long becomes dormant in place of a move.
pub(super) const UNUSED_AFTER: Duration = Duration::from_secs(5);

/// Returns the runs of actors that may become dormant, each with its index in the journal. There are none unless all nodes have actors.
fn runs_of_actors<'a>(all: &Demands<'a>) -> impl Iterator<Item = (usize, &'a Run)> + use<'a> {
    let cluster = all.cluster;
    let are_actors = cluster.nodes().all(|node| cluster.actor_timeout(node).is_some());
    all.runs().filter(move |(_, run)| are_actors && !run.spec.stays() && run.spec.waits_for_node().is_none())
}

/// Returns the indices of the runs that have woken an actor or created it, as opposed to those after a move, an update or a failure.
pub(super) fn woken_actors(all: &Demands<'_>) -> BTreeSet<usize> {
    let mut woken = BTreeSet::new();
    for (entry, run) in runs_of_actors(all) {
        let follows_run =
            matches!(run.reason, StartReason::Moved { .. } | StartReason::Updated | StartReason::Restarted { .. });
        if !follows_run {
            woken.insert(entry);
        }
    }
    woken
}

/// Whether a call or a stream to a child was open at any time from `from` to `to`.
fn is_called(all: &Demands<'_>, id: &ChildId, from: Time, to: Time) -> bool {
    let mut calls = all.calls().filter(|(_, ask, _)| ask.to.1 == *id && ask.asked <= to);
    calls.any(|(number, ask, _)| {
        let ended = ask.ended.as_ref().map_or(ask.until, |(at, _)| *at);
        let stream = all.cluster.subscriptions().get(&number);
        let is_streaming = stream.is_some_and(|stream| {
            let over = stream.ended.as_ref().map(|(at, _)| *at).or(stream.dropped);
            over.is_none_or(|over| over >= from)
        });
        ended >= from || is_streaming
    })
}

/// Returns, for each child, the periods in which it had messages: from the sending of each until the store no longer had it.
fn periods_with_messages(log: &MessageLog) -> BTreeMap<&ChildId, Spans> {
    let mut gone: Vec<Time> = log.sent.iter().map(|sent| sent.at).collect();
    for (place, Transaction { at, pending: [before, after], .. }) in log.transactions.iter().enumerate() {
        for &index in before {
            gone[index] = *at;
        }
        // An operator or a restore may remove a message between two transactions.
        let next = log.transactions.get(place + 1).map_or(END, |next| next.at);
        for &index in after {
            gone[index] = next;
        }
    }

    let mut periods: BTreeMap<_, Spans> = BTreeMap::new();
    for (sent, gone) in log.sent.iter().zip(gone) {
        periods.entry(&sent.to).or_default().insert(sent.at, gone);
    }
    periods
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
        let messages = periods_with_messages(&all.cluster.messages);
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
                || messages.get(&run.id).is_some_and(|periods| periods.meets(unused_from, run.began))
                || is_called(all, &run.id, unused_from, run.began);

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
        for (entry, run) in runs_of_actors(all).filter(|(entry, _)| !all.cluster.jobs.contains_key(entry)) {
            let Some(&leave) = all.leaves.get(&run.instance) else { continue };
            // The leave does not wait for a parked actor, so its time begins with its next use.
            let wanted_gone = match all.cluster.parked_until(entry) {
                None => leave.max(run.began),
                Some(Some(used)) => leave.max(used),
                Some(None) => continue,
            };
            let mut due = all.disturbances.deadline(wanted_gone, slack(evidence));
            // An outage of the store alone holds an actor up for a limited time. Its clock may be 5 % slow.
            let despite_store = wanted_gone + ACTORS_AWAIT_STORE_FOR.mul_f64(1.05) + slack(evidence);
            if !other_faults.affect(leave, despite_store) {
                due = due.min(despite_store);
            }
            let is_excused = due >= all.cluster.now() || !has_staying_node(all, leave, due);
            let stopped = all.cluster.journal().first_signal(run).or(run.ended);
            if cases.judges(is_excused) && stopped.is_none_or(|stopped| stopped > due) {
                return Err(of_run("actors-are-passed-on", due, run, "still runs on a node that leaves"));
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::message_log::{Fate, Sent};
    use crate::invariants::testing::{at, spec};

    /// Goal: a message explains a start only while the store has it. Method: one that is handled, one that is never stored, and one that
    /// stays.
    #[test]
    fn a_message_counts_until_it_is_gone() {
        let ids = ["handled", "unsent", "left"].map(|id| spec(id).id().clone());
        let mut log = MessageLog::default();
        for id in &ids {
            log.sent.push(Sent {
                at: at(10),
                from: id.clone(),
                to: id.clone(),
                spec: None,
                cents: 0,
                alarm: None,
                due: None,
                delay: Duration::ZERO,
                fate: Fate::default(),
            });
        }
        log.transactions.push(Transaction { at: at(11), pending: [vec![], vec![0, 2]], ..Transaction::default() });
        log.transactions.push(Transaction { at: at(20), pending: [vec![0, 2], vec![2]], ..Transaction::default() });

        let periods = periods_with_messages(&log);
        let are_waiting = |second| ids.each_ref().map(|id| periods[id].meets(at(second), at(second)));
        assert_eq!([9, 20, 21].map(are_waiting), [[false; 3], [true, false, true], [false, false, true]]);
    }
}
