//! Supervision: how often children restart, how long they back off, how they are stopped, and that completed children stay completed.
//!
//! These checks read the journal of runs. Timeouts and backoffs follow the clock of their node, so the checks allow for its drift, jumps
//! and pauses.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use haulout::proto::{Command, InstanceId, Time};
use haulout::{ChildId, Event, Outcome, Shutdown, Spec, StartReason};

use super::placement::is_never_moved;
use crate::NodeIdx;
use crate::base::trace::At;
use crate::checker::history::{FaultKind, Life, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Violation;
use crate::children::MISREAD_STATE;
use crate::invariants::awareness::Awareness;
use crate::invariants::command_index::{What, by_child};
use crate::invariants::facts::{Facts, Report, paused_within};
use crate::invariants::{Cases, Checked, Evidence};

/// Checks `restart-intensity`: a failing child restarts at once only `max_restarts` times per window, and then backs off.
pub(in crate::invariants) fn restart_intensity(evidence: &Evidence<'_>) -> Checked {
    restarts_are_rare_or_late(&Facts::of(evidence.view, evidence.bounds), |node| evidence.view.cluster.drift_ppm(node))
}

/// Checks `stop-budget`: a run is stopped as its spec says, and ends within its shutdown timeout plus the time to abort.
pub(in crate::invariants) fn stop_budget(evidence: &Evidence<'_>) -> Checked {
    stops_are_timely(&Facts::of(evidence.view, evidence.bounds), evidence.view.cluster.abort_delay_max())
}

/// Checks `leaves-let-end`: a leaving node exits only after all its children have ended.
pub(in crate::invariants) fn leaves_let_end(evidence: &Evidence<'_>) -> Checked {
    nothing_is_left_behind(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `temporary-stays`: a Temporary or staying child is never stopped in order to move it.
pub(in crate::invariants) fn temporary_stays(evidence: &Evidence<'_>) -> Checked {
    staying_runs_are_not_moved(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `done-stays-done`: a version that has completed does not run again on a node that must know of that.
pub(in crate::invariants) fn done_stays_done(evidence: &Evidence<'_>) -> Checked {
    no_rerun(&Facts::of(evidence.view, evidence.bounds), Wrong::Done)
}

/// Checks `epochs-rise`: each run has a higher epoch than every earlier run of its version that its node must know of.
pub(in crate::invariants) fn epochs_rise(evidence: &Evidence<'_>) -> Checked {
    no_rerun(&Facts::of(evidence.view, evidence.bounds), Wrong::Epoch)
}

/// The restarts of one child on one node so far. This models OTP's restart intensity, with backoff instead of giving up.
#[derive(Default)]
struct Intensity {
    /// When the runs ended that were restarted without a backoff, within the current window.
    at_once: VecDeque<Time>,
    /// The number of backoffs in a row.
    pauses: u32,
}

impl Intensity {
    /// Returns the minimum time from a failed run to the next one.
    fn gap_min(&mut self, failed: &Run, ended: Time, bounds: &Bounds, drift_ppm: i32) -> Duration {
        let Spec { max_restarts, max_restart_window: window, .. } = *failed.spec;
        let is_outside = |since: Time| by_clock(ended.since(since), drift_ppm) > window;
        while self.at_once.pop_front_if(|restart| is_outside(*restart)).is_some() {}
        // A run that has lasted for a whole window resets the backoff.
        if failed.started.is_some() && is_outside(failed.began) {
            self.pauses = 0;
        }

        let may_restart = failed.started.is_some() && self.pauses == 0 && self.at_once.len() < max_restarts as usize;
        let doubled = bounds.backoff_min.saturating_mul(1 << self.pauses.min(20)).min(bounds.backoff_max.mul_f64(0.75));
        if may_restart { Duration::ZERO } else { doubled }
    }

    fn note(&mut self, ended: Time, has_backed_off: bool) {
        if has_backed_off {
            self.pauses += 1;
        } else {
            self.at_once.push_back(ended);
        }
    }
}

/// Checks that a failed run restarts immediately at most `max_restarts` times per window. Otherwise, and after a failed start, it must
/// wait for a backoff that doubles. Restarts are counted per node, over consecutive runs of one version. Backoffs and windows are
/// measured by the node's clock, which drifts and may jump.
fn restarts_are_rare_or_late(facts: &Facts<'_>, drift_ppm: impl Fn(NodeIdx) -> i32) -> Checked {
    let mut cases = Cases::default();
    let mut backoffs: BTreeMap<(InstanceId, &ChildId), Vec<Time>> = BTreeMap::new();
    for report in &facts.reports {
        if let Event::ChildBackoff { id, .. } = report.event {
            backoffs.entry((report.by, id)).or_default().push(report.at);
        }
    }

    let mut last: BTreeMap<(InstanceId, &ChildId), (&Run, Intensity)> = BTreeMap::new();
    for run in facts.journal.runs() {
        let key = (run.instance, &run.id);
        let mut intensity = Intensity::default();
        if let Some((before, counted)) = last.remove(&key)
            && let Some(ended) = before.ended
            && is_next_in_place(before, run)
        {
            intensity = counted;
            let gap = by_clock(run.began.since(ended), drift_ppm(run.node));
            let gap_min = intensity.gap_min(before, noticed(facts, before, ended), facts.bounds, drift_ppm(run.node));
            let counted_since = intensity.at_once.front().map_or(before.began, |first| before.began.min(*first));
            let mut reported = backoffs.get(&key).into_iter().flatten();
            let has_backed_off = reported.any(|at| (ended..=run.began).contains(at));

            // A node that lost a child in backoff to another node, even briefly, and got it back has reset its count.
            let may_have_moved = || {
                (intensity.pauses > 0 || has_backed_off) && facts.disturbed(ended - facts.bounds.reach, run.began)
                    || intensity.pauses > 0 && has_instance_come_or_gone(facts, ended, run.began)
            };
            // A jump of the clock ends windows and backoffs early.
            let jumped = || {
                let mut jumps = facts.history.faults_between(counted_since, run.began);
                jumps.any(|fault| fault.kind == FaultKind::ClockJump(run.node))
            };
            // The child may have belonged to another node for a moment, which resets the count. A change of members or a leave can cause
            // that, and so can each start in its group.
            let owned_elsewhere = || {
                facts.has_seen_members_change(run.instance, ended, run.began)
                    || has_begun_to_leave(facts, run.instance, ended, run.began)
                    || run.spec.group().is_some()
            };
            // A node that left the child to another one, and got it back because that one did not run it, starts afresh.
            let was_left = || facts.left(run.instance, &run.id, ended, run.began);
            // A run whose start reason is a failure on this node has not been away.
            let is_restart = matches!(&run.reason, StartReason::Restarted { after } if *after != Outcome::Stopped);
            // A node without a lease does not own exclusive children.
            let lost_lease =
                || run.spec.is_exclusive() && facts.has_store_failed(ended - facts.bounds.reach, run.began);
            let was_away = || was_left() || lost_lease() || owned_elsewhere() || may_have_moved();
            let is_fresh = !is_restart && was_away() || jumped();

            if !gap_min.is_zero() && cases.judges(is_fresh) && gap < gap_min {
                let detail = format!(
                    "{} failed at {} and ran again after {gap:?}; after {} immediate restarts and {} backoffs it had to wait \
                     {gap_min:?}",
                    run.id,
                    At(ended),
                    intensity.at_once.len(),
                    intensity.pauses
                );
                return Err(Violation::safety("restart-intensity", run.began, detail).on(run.node).of(&run.id));
            }

            if is_fresh {
                intensity = Intensity::default();
            } else {
                // A long gap alone proves no backoff: a restart also waits for the start budget, for its lock or for a slow node.
                intensity.note(ended, gap >= facts.bounds.backoff_min && has_backed_off);
            }
        }
        last.insert(key, (run, intensity));
    }
    Ok(cases)
}

/// Returns when a node handled the end of a run. It measures its windows up to then, which is later if it is overloaded.
fn noticed(facts: &Facts<'_>, run: &Run, ended: Time) -> Time {
    let is_exit = |report: &&Report<'_>| {
        let is_of_run =
            matches!(report.event, Event::ChildExited { id, epoch, .. } if *id == run.id && *epoch == run.epoch);
        is_of_run && report.by == run.instance && report.at >= ended
    };
    let is_slow = facts.history.faults_between(ended, ended).any(|fault| fault.kind == FaultKind::Slow(run.node));
    if !is_slow {
        return ended;
    }
    facts.reports.iter().find(is_exit).map_or(ended, |report| report.at)
}

/// Converts a duration to a clock with this drift, rounding up to the nanosecond.
fn by_clock(gap: Duration, drift_ppm: i32) -> Duration {
    gap.mul_f64(1.0 + f64::from(drift_ppm) / 1e6) + Duration::from_nanos(u64::from(drift_ppm != 0))
}

/// Whether an instance was told to leave in this interval. It then gives its children away, and may get one back while it waits for work.
fn has_begun_to_leave(facts: &Facts<'_>, instance: InstanceId, from: Time, to: Time) -> bool {
    let mut leaves = facts.history.calls.iter().filter(|call| matches!(call.command, Command::Leave { .. }));
    leaves.any(|call| call.instance == Some(instance) && (from..=to).contains(&call.called))
}

/// Whether any instance started or ended in this interval, or so shortly before it that the nodes may not have caught up.
fn has_instance_come_or_gone(facts: &Facts<'_>, from: Time, to: Time) -> bool {
    let interval = from - facts.bounds.reach..=to;
    let has_changed = |life: &Life| interval.contains(&life.from) || life.to.is_some_and(|end| interval.contains(&end));
    facts.history.lives.iter().any(has_changed)
}

/// Whether `run` is the restart that directly follows the failure of `before`, and so counts towards the restart intensity.
fn is_next_in_place(before: &Run, run: &Run) -> bool {
    let failed = matches!(before.ending, Some(Ending::Exited(_))) && before.signalled.is_none();
    let is_next = run.epoch.birth == before.epoch.birth && run.epoch.run == before.epoch.run + 1;
    // A start that has failed because of its state is repeated at once, without that state.
    let is_misread = matches!(&before.ending, Some(Ending::Exited(Outcome::Error(error))) if **error == *MISREAD_STATE);
    failed && !is_misread && is_next && run.spec == before.spec
}

/// Checks that a run is stopped as its spec says, and ends within its shutdown timeout plus its abort delay. Time in which its process
/// was paused does not count, nor that of the saves which the stop waits for.
fn stops_are_timely(facts: &Facts<'_>, abort_delay_max: Duration) -> Checked {
    let mut cases = Cases::default();
    for run in facts.journal.runs() {
        let Some(signalled) = run.signalled else { continue };
        cases.judged += 1;
        let violation =
            |detail: String| Err(Violation::safety("stop-budget", signalled, detail).on(run.node).of(&run.id));
        // An exclusive run must end with its lease, whatever its spec says.
        if let Some(shutdown) = run.shutdown
            && shutdown != run.spec.shutdown
            && !facts.has_lost_lease(run)
        {
            return violation(format!("{} was stopped by {shutdown:?} and not by {:?}", run.id, run.spec.shutdown));
        }

        let timeout = match run.spec.shutdown {
            Shutdown::Timeout(timeout) => timeout,
            Shutdown::Brutal => Duration::ZERO,
            Shutdown::Infinity => continue,
        };
        let ended = run.ended.unwrap_or(facts.now);
        let paused = || paused_within(facts.history, run.node, signalled, ended);
        let budget = timeout + abort_delay_max;
        let took = ended.since(signalled);
        if took > budget && took.saturating_sub(paused() + facts.timeout_extension(run, timeout)) > budget {
            return violation(format!(
                "{} ran for {took:?} after the stop signal, with a budget of {budget:?}",
                run.id
            ));
        }
    }
    Ok(cases)
}

/// Checks that nothing runs on a node after it has left.
fn nothing_is_left_behind(facts: &Facts<'_>) -> Checked {
    let left = |run: &&Run| facts.life(run.instance).is_some_and(|life| life.end == Some(LifeEnd::Left));
    match facts.journal.runs().iter().filter(left).find(|run| run.ending == Some(Ending::Killed)) {
        Some(run) => {
            let detail = format!("{} still ran when its node had left", run.id);
            Err(Violation::safety("leaves-let-end", run.ended.unwrap_or(facts.now), detail).on(run.node).of(&run.id))
        }
        None => Ok(Cases::judged(facts.journal.runs().iter().filter(left).count())),
    }
}

/// Checks that a run that never moves is stopped only for a recorded reason. A fault on any node around that time is one, because a
/// node that believes the run died with its node ends the child.
fn staying_runs_are_not_moved(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let calls = by_child(facts.history);
    for run in facts.journal.runs().iter().filter(|run| is_never_moved(&run.spec)) {
        let Some(stopped) = run.signalled else { continue };
        // A second start may have replaced the version, just as an update or a terminate does.
        let asked = calls.get(&run.id).is_some_and(|entries| {
            let starts =
                entries.iter().filter(|entry| matches!(entry.what, What::Start(_)) && entry.call.called <= stopped);
            starts.count() > 1
                || entries.iter().any(|entry| !matches!(entry.what, What::Start(_)) && entry.call.called <= stopped)
        });
        let leaves = facts.history.calls.iter().any(|call| {
            matches!(call.command, Command::Leave { .. })
                && call.instance == Some(run.instance)
                && call.called <= stopped
        });
        let mut runs = facts.journal.of(&run.id);
        let has_other = runs.any(|other| other.instance != run.instance && other.began <= stopped);
        let since = run.began - facts.bounds.permission;
        // A store that has lost the run's token refuses its saves, which stops it.
        let touched = || {
            facts.history.lives.iter().any(|life| facts.touched(life.node, since, stopped))
                || facts.may_have_lost_commits(run.began, stopped)
        };

        let has_reason = asked || leaves || has_other || facts.has_lost_lease(run);
        if cases.judges(!has_reason && touched()) && !has_reason {
            let detail = format!("{} was stopped although no user had asked for that", run.id);
            return Err(Violation::safety("temporary-stays", stopped, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// What can be wrong with a later run of a version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wrong {
    /// The version was done.
    Done,
    /// An earlier run had the same epoch or a higher one.
    Epoch,
}

impl Wrong {
    fn holds(self, earlier: &Run, later: &Run) -> bool {
        match self {
            Wrong::Done => earlier.is_done() && earlier.ended.is_some_and(|ended| ended <= later.began),
            Wrong::Epoch => later.epoch <= earlier.epoch,
        }
    }

    /// Returns since when the node of the earlier run has known the fact that the later run must not contradict.
    fn known_from(self, earlier: &Run) -> Time {
        match self {
            Wrong::Done => earlier.ended.unwrap_or(earlier.began),
            Wrong::Epoch => earlier.began,
        }
    }

    fn violation(self, facts: &Facts<'_>, earlier: &Run, later: &Run) -> Violation {
        let (name, what) = match self {
            Wrong::Done => ("done-stays-done", "ran again after it was done"),
            Wrong::Epoch => ("epochs-rise", "got an epoch that is not higher than an earlier one"),
        };
        let [before, after] = [earlier, later]
            .map(|run| format!("epoch {} on {} from {}", run.epoch, facts.name(run.node), At(run.began)));
        let detail = format!("{} {what}: {before}, then {after}; no fault kept that node from knowing", later.id);
        Violation::safety(name, later.began, detail).on(later.node).of(&later.id)
    }
}

/// Checks that no run begins after its version was done, or with an epoch that is not higher than all earlier ones, unless its node may
/// not have learnt of that. Versions created on two nodes that did not know each other may share a logical clock. Their specs
/// distinguish them, unless those are equal too.
fn no_rerun(facts: &Facts<'_>, wrong: Wrong) -> Checked {
    let awareness = Awareness::new(facts);
    let mut cases = Cases::default();
    let mut versions: BTreeMap<(&ChildId, u64), Vec<&Run>> = BTreeMap::new();
    for later in facts.journal.runs() {
        let earlier = versions.entry((&later.id, later.epoch.birth)).or_default();
        let is_excused = |earlier: &Run| awareness.may_have_missed(earlier, wrong.known_from(earlier), later);
        // A version has few runs unless it keeps failing, and then the latest hundred suffice.
        let latest = || earlier.iter().rev().take(100).filter(|earlier| earlier.spec == later.spec);
        if let Some(earlier) = latest().find(|earlier| wrong.holds(earlier, later) && !is_excused(earlier)) {
            return Err(wrong.violation(facts, earlier, later));
        }

        match wrong {
            Wrong::Epoch => {
                if let Some(earlier) = latest().next() {
                    cases.judges(is_excused(earlier));
                }
            }
            Wrong::Done if latest().any(|earlier| wrong.holds(earlier, later)) => cases.excused += 1,
            Wrong::Done if later.is_done() => cases.judged += 1,
            Wrong::Done => {}
        }
        earlier.push(later);
    }
    Ok(cases)
}

#[cfg(test)]
mod tests;
