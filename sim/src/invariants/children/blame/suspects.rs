//! Checks that the quarantine holds a child no longer than the evidence against it justifies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::{Command, Time};
use haulout::{ChildId, Restart};

use super::flapping::{downs_of, is_uniform};
use super::killers::{PATIENCE, second_node_wait};
use super::{HEARD_WITHIN, SETTLED_WITHIN, crashes};
use crate::checker::history::{Call, Life};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::invariants::children::singletons::is_lacked;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::facts::{Facts, began_to_end};
use crate::invariants::{Cases, Checked, Evidence};

/// How soon the survivors must have noticed a crash for it to be judged. Without witnesses that takes longer.
const NOTICED_WITHIN: Duration = Duration::from_secs(6);
/// How long a start may take after that, with the review of the trials and a repeated ask.
const STARTED_WITHIN: Duration = Duration::from_secs(4);
/// The pause after the first conviction.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// The crashes that make a child a suspect, and so convict it of nothing.
const CRASHES_OF_SUSPECT: usize = 2;

/// The time between the crash of a child's process and its next run.
struct Outage<'a> {
    /// All its runs that crashes have ended so far, the last of which has begun the outage.
    cut: Vec<&'a Run>,
    began: Time,
    ended: Time,
    /// Whether that crash has also hit a child that had been in a crash before the first one of this child.
    has_older_suspect: bool,
}

/// Checks that a child that was in several crashes runs again in time. A case is such an outage, which counts from the last crash of any
/// process during it.
///
/// | what is known | it starts |
/// |---|---|
/// | A deploy may be the cause, and a process has started since. | at once |
/// | A deploy may be the cause. | after the wait for a second node |
/// | Other crashes have taken back all its convictions but one. | after the first pause |
pub(in crate::invariants) fn suspects_wait_briefly(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let outages = outages(view);
    if outages.is_empty() {
        return Ok(cases);
    }

    let facts = Facts::of(view, evidence.bounds);
    let faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
    let is_usual = is_uniform(view);
    for outage in &outages {
        let run = outage.cut[outage.cut.len() - 1];
        let Some((crashed, at)) = crashes(view).filter(|(_, at)| *at <= outage.ended).max_by_key(|(_, at)| *at) else {
            continue;
        };
        let Some((wait, reason)) = wait_max(view, outage, at) else {
            cases.excused += 1;
            continue;
        };
        let due = at + NOTICED_WITHIN + wait + STARTED_WITHIN;
        let has_noticed = |life: &Life| facts.view(life.instance, crashed.instance, at + NOTICED_WITHIN) != Some(true);
        let is_judged = is_usual
            && !is_lacked(&view.history, &run.spec.kind)
            && !faults.affect(outage.cut[0].began, due)
            && view.history.lives.iter().filter(|life| is_alive_at(life, due)).all(has_noticed)
            && !has_other_cause(view, outage, due);
        if cases.judges(!is_judged) && outage.ended > due {
            let detail = format!("{} is still held as a suspect, although {reason}", run.id);
            return Err(Violation::safety("suspects-wait-briefly", due, detail).of(&run.id));
        }
    }
    Ok(cases)
}

/// Returns the outages after the second and later crashes of each child that only the quarantine can keep from starting.
fn outages<'a>(view: &'a View<'_>) -> Vec<Outage<'a>> {
    let earliest_crashes = earliest_crashes(view);
    let mut cut_runs: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    let mut outages = Vec::new();
    for run in view.journal.runs().iter().filter(|run| run.ending == Some(Ending::Killed)) {
        let cut = cut_runs.entry(&run.id).or_default();
        cut.push(run);
        let spec = &run.spec;
        let may_wait = spec.is_on_demand() || spec.is_exclusive() || spec.waits_for_node().is_some();
        let Some(began) = run.ended else { continue };
        if cut.len() < CRASHES_OF_SUSPECT || may_wait || spec.restart != Restart::Permanent {
            continue;
        }
        let next = view.journal.of(&run.id).find(|next| next.began > run.began);
        let ended = next.map_or(view.cluster.now(), |next| next.began);
        let has_older_suspect = Some(earliest_crashes[&began]) < cut[0].ended;
        outages.push(Outage { cut: cut.clone(), began, ended, has_older_suspect });
    }
    outages
}

/// Returns how long an outage may go on after the crash at `at`, and why. Returns `None` if the child may be quarantined.
fn wait_max(view: &View<'_>, outage: &Outage<'_>, at: Time) -> Option<(Duration, &'static str)> {
    let first_crash = outage.cut[0].ended?;
    let lives = || view.history.lives.iter();
    let survivors = || lives().filter(|life| life.from + SETTLED_WITHIN < at && is_alive_at(life, outage.ended));
    let has_two = survivors().count() >= 2;

    let has_run_it = |life: &Life| outage.cut.iter().any(|run| run.instance == life.instance);
    let is_deploy_ruled_out = lives().any(|life| life.from + SETTLED_WITHIN > first_crash && has_run_it(life));
    if is_deploy_ruled_out {
        let convictions = outage.cut.len() - CRASHES_OF_SUSPECT;
        let is_acquitted = has_two && convictions <= 1 + unexplained_crashes(view, outage)?;
        return is_acquitted.then_some((FIRST_PAUSE + PATIENCE, "processes have crashed without it"));
    }

    // Any crash without a suspect may have taken the place of the first.
    let previous = crashes(view).map(|(_, other)| other).filter(|other| *other < outage.began).max()?;
    let is_new = |life: &Life| life.from > previous + NOTICED_WITHIN && downs_of(view, life.node, at) < 3;
    // One survivor is kept free, and a suspect of earlier crashes may take the other.
    let has_place = survivors().count() >= 2 + usize::from(outage.has_older_suspect);
    if has_place && at == outage.began && survivors().any(is_new) {
        return Some((Duration::ZERO, "a new process can take it"));
    }
    // A process that comes after the shorter wait has ended can't have prolonged it.
    let short_wait_end = at + NOTICED_WITHIN + second_node_wait(view, false);
    let has_join = lives().any(|life| life.from + SETTLED_WITHIN > first_crash && life.from <= short_wait_end);
    Some((second_node_wait(view, has_join) + PATIENCE, "no other node has come"))
}

/// Returns, for the time of each crash, the earliest crash of any child that it has hit.
fn earliest_crashes(view: &View<'_>) -> BTreeMap<Time, Time> {
    let cut = view.journal.runs().iter().filter(|run| run.ending == Some(Ending::Killed));
    let in_order: BTreeSet<(Time, &ChildId)> = cut.filter_map(|run| Some((run.ended?, &run.id))).collect();
    let mut first_crashes = BTreeMap::new();
    let mut earliest = BTreeMap::new();
    for (crashed, child) in in_order {
        let first = *first_crashes.entry(child).or_insert(crashed);
        let known = earliest.entry(crashed).or_insert(first);
        *known = first.min(*known);
    }
    earliest
}

/// Returns how many processes have crashed during an outage. Returns `None` if another child has been in a crash, and may explain them.
fn unexplained_crashes(view: &View<'_>, outage: &Outage<'_>) -> Option<usize> {
    let is_other_cut = |run: &Run| run.ending == Some(Ending::Killed) && run.id != outage.cut[0].id;
    if view.journal.runs().iter().any(|run| is_other_cut(run) && run.ended <= Some(outage.ended)) {
        return None;
    }
    let is_meanwhile = |at: Time| outage.began + NOTICED_WITHIN < at && at <= outage.ended;
    Some(crashes(view).filter(|(life, at)| is_meanwhile(*at) && life.from + SETTLED_WITHIN < *at).count())
}

fn is_alive_at(life: &Life, at: Time) -> bool {
    life.from <= at && life.to.is_none_or(|to| to > at)
}

/// Whether a command, a leave, a failure or the loss of all processes may have kept a child from starting by `due`.
fn has_other_cause(view: &View<'_>, outage: &Outage<'_>, due: Time) -> bool {
    let first = outage.cut[0];
    let since = first.began + HEARD_WITHIN;
    let is_witness =
        |life: &Life| life.from + SETTLED_WITHIN < outage.began && is_alive_at(life, due.min(outage.ended));
    let is_leaving = |life: &Life| {
        let began = began_to_end(&view.history, life);
        began != life.to && began <= Some(due) && life.to >= Some(since)
    };
    !view.history.lives.iter().any(is_witness)
        || view.history.lives.iter().any(is_leaving)
        || view.history.calls.iter().any(|call| call.called > since && call.called <= due && may_stop_children(call))
        || view.journal.of(&first.id).any(|run| run.has_failed() || run.ending == Some(Ending::Declined))
}

fn may_stop_children(call: &Call) -> bool {
    !matches!(call.command, Command::Start { .. } | Command::JoinScope { .. })
}
