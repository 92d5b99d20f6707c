//! Desired state: acknowledged starts persist, terminated children stay gone, and a node reads its own writes.
//!
//! The reference model ([`crate::reference`]) shows that a replica follows the rules. This module checks a run as a whole, from the
//! commands and their replies, the runs of children and the faults.
//!
//! A node answers most commands by itself, and the others learn of them later. So a command binds only the instances that *must know* of
//! it: those that have acknowledged it, or have had an undisturbed connection to one that knew. [`Knowledge`] computes that lower bound,
//! and every check excuses the other instances.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::{InstanceId, Reply, Time};
use haulout::{ChildId, Event, Restart, StartError, TerminateError, UpdateError};

use super::sets::applied;
use crate::NodeIdx;
use crate::checker::history::{History, Life, scope_of};
use crate::checker::journal::{Ending, Run};
use crate::checker::knowledge;
use crate::checker::verdict::Violation;
use crate::invariants::children::singletons::{may_be_dropped, may_be_replaced};
use crate::invariants::command_index::{Entry, What, by_child, has_entry_changed, startup_specs, toggles};
use crate::invariants::facts::{Facts, Report, began_to_end};
use crate::invariants::{Cases, Checked, END, Evidence};

/// Which instances must know of which commands, and by when.
pub(in crate::invariants) struct Knowledge<'a> {
    facts: &'a Facts<'a>,
    knowledge: knowledge::Knowledge<'a>,
}

impl<'a> Knowledge<'a> {
    pub(in crate::invariants) fn new(facts: &'a Facts<'a>) -> Self {
        let all = knowledge::Knowledge::new(facts.history, facts.now, facts.bounds.telling);
        let knowledge = if let Some(met) = facts.meetings() { all.among(met) } else { all };
        Knowledge { facts, knowledge }
    }

    /// Whether `who` must know at `by` what `source` knew at `at`.
    fn reaches(&self, source: InstanceId, at: Time, who: InstanceId, by: Time) -> bool {
        if source == who {
            at <= by
        } else {
            self.knowledge.knowers(source, at).get(&who).is_some_and(|since| *since <= by)
        }
    }

    /// Whether `who` must know of a command at `by`: it had time to learn of it, or acknowledged it before the reply.
    fn was_notified(&self, entry: &Entry<'_>, who: InstanceId, by: Time) -> bool {
        let has_acknowledged = || entry.done() <= by && self.witnesses(entry).contains(&who);
        self.reaches(entry.instance, entry.done(), who, by) || has_acknowledged()
    }

    /// Returns the members that acknowledged a command. These are known only if `replicated` required all members of its node.
    fn witnesses(&self, entry: &Entry<'_>) -> Vec<InstanceId> {
        if entry.done() == END || !(entry.made() || entry.removed()) || entry.replicated() == 0 {
            return Vec::new();
        }
        let holds = |of: &InstanceId, at: Time| self.facts.view(entry.instance, *of, at) == Some(true);
        let instances = self.facts.history.lives.iter().map(|life| life.instance);
        let all: Vec<InstanceId> = instances.filter(|of| holds(of, entry.call.called)).collect();
        if all.len() > entry.replicated() || all.iter().any(|of| !holds(of, entry.done())) {
            return Vec::new();
        }

        // A command does not wait for a member that is still joining, as far as its node knows.
        let has_joined = |of: &InstanceId| {
            let settled = self.facts.settled.get(of);
            settled.is_some_and(|at| self.reaches(*of, *at, entry.instance, entry.call.called))
        };
        all.into_iter().filter(has_joined).collect()
    }

    /// Whether an instance is alive and in the core. The core can't know what only permanently cut-off nodes know.
    fn lives(&self, instance: InstanceId, core: &[NodeIdx]) -> bool {
        self.facts.life(instance).is_some_and(|life| life.to.is_none() && core.contains(&life.node))
    }

    /// Whether a live instance in the core must know of a command.
    fn survives(&self, entry: &Entry<'_>, core: &[NodeIdx]) -> bool {
        let knowers = self.knowledge.knowers(entry.instance, entry.done());
        let mut all = knowers.keys().copied().chain([entry.instance]).chain(self.witnesses(entry));
        all.any(|instance| self.lives(instance, core))
    }

    /// Whether the node that ended a child knew the version that a start or update created: it had just found that spec, which no other
    /// command had requested.
    fn proves(&self, end: &Entry<'_>, made: &Entry<'_>, all: &[Entry<'_>]) -> bool {
        let Some(spec) = made.may_have_made() else { return false };
        let is_only_one = all.iter().filter(|entry| entry.may_have_made() == Some(spec)).count() == 1;
        let has_found = |entry: &Entry<'_>| entry.instance == end.instance && entry.found(spec) && entry.precedes(end);
        is_only_one && all.iter().any(has_found)
    }

    /// Whether, between two runs of a child, a start may have created a second version with the same logical clock and spec, on a node
    /// that did not know of the first.
    pub(in crate::invariants) fn may_be_two_versions(&self, all: &[Entry<'_>], earlier: &Run, later: &Run) -> bool {
        let made = || all.iter().filter(|entry| entry.may_have_made() == Some(&*later.spec));
        let is_between = |entry: &&Entry<'_>| entry.done() >= earlier.began && entry.call.called <= later.began;
        made().filter(is_between).any(|second| {
            let before = made().filter(|first| first.call.request != second.call.request);
            before.filter(|first| first.call.called <= earlier.began).any(|first| !self.had_heard(second, first))
        })
    }

    /// Whether the node of a command must have known of an earlier command at the time.
    fn had_heard(&self, call: &Entry<'_>, earlier: &Entry<'_>) -> bool {
        self.reaches(earlier.instance, earlier.done(), call.instance, call.call.called)
    }

    /// Whether two commands may have been concurrent, each sent without knowledge of the other.
    pub(in crate::invariants) fn have_crossed(&self, one: &Entry<'_>, other: &Entry<'_>) -> bool {
        one.call.request != other.call.request && !self.had_heard(one, other) && !self.had_heard(other, one)
    }

    /// Whether a fault may have kept a command and a suspend or resume of its child from knowing of each other.
    fn has_crossed_toggle(&self, id: &ChildId, entry: &Entry<'_>) -> bool {
        toggles(self.facts.history, id).any(|toggle| {
            let Some(instance) = toggle.instance else { return false };
            let done = toggle.answer.as_ref().map_or(END, |(at, _)| *at);
            let since = toggle.called.min(entry.call.called) - self.facts.catch_up_time();
            self.facts.harmed(since, done.max(entry.done()))
                && !self.reaches(instance, done, entry.instance, entry.call.called)
                && !self.was_notified(entry, instance, toggle.called)
        })
    }

    /// Whether a start may have lost to another version whose end its node did not know of. That end is a terminate or a run in `done`.
    fn may_have_lost(&self, start: &Entry<'_>, all: &[Entry<'_>], done: &[&Run]) -> bool {
        let is_unheard = |run: &&Run| {
            !run.ended.is_some_and(|ended| self.reaches(run.instance, ended, start.instance, start.call.called))
        };
        let has_unheard_end = all.iter().any(|end| end.what == What::Terminate && !self.had_heard(start, end))
            || done.iter().any(is_unheard);
        has_unheard_end
            && all.iter().filter(|entry| entry.may_have_made().is_some()).any(|other| self.have_crossed(start, other))
    }

    /// Whether the node of `end` must have known of a start. It may have known the start itself, removed the only version there was, or
    /// known an update that replaced the start when that was the only one.
    fn covers(&self, end: &Entry<'_>, start: &Entry<'_>, all: &[Entry<'_>]) -> bool {
        let ended_the_only_version =
            || end.removed() && all.iter().filter(|entry| entry.may_have_made().is_some()).count() == 1;
        let knows = |entry: &Entry<'_>| {
            self.proves(end, entry, all)
                || entry.precedes(end) && self.was_notified(entry, end.instance, end.call.called)
        };
        let is_only_start = |update: &Entry<'_>| {
            let before = |other: &&Entry<'_>| other.may_have_written() && other.call.request < update.call.request;
            all.iter().filter(before).all(|other| other.call.request == start.call.request)
        };
        let mut updates =
            all.iter().filter(|entry| matches!(entry.what, What::Update(_)) && entry.may_have_made().is_some());
        knows(start)
            || start.precedes(end) && ended_the_only_version()
            || updates.any(|update| start.precedes(update) && is_only_start(update) && knows(update))
    }
}

/// The state at the end of a run.
struct AtEnd<'a> {
    /// The children that the core lists.
    listed: BTreeSet<&'a ChildId>,
    startup: &'a [ChildId],
    core: &'a [NodeIdx],
}

impl<'a> AtEnd<'a> {
    /// Returns `None` if the core has not converged.
    fn of(evidence: &Evidence<'a>) -> Option<Self> {
        let listed = evidence.converged?.iter().map(|child| &child.id).collect();
        Some(AtEnd { listed, startup: evidence.startup, core: evidence.core })
    }
}

/// Checks `no-start-lost` against the converged listing: an acknowledged start persists until something ends or replaces it.
pub(in crate::invariants) fn no_start_lost(evidence: &Evidence<'_>) -> Checked {
    let Some(end) = AtEnd::of(evidence) else { return Ok(Cases::default()) };
    acknowledged_starts_stand(&Facts::of(evidence.view, evidence.bounds), &end)
}

/// Checks `no-resurrection` against the converged listing: a child that was terminated by a node that knew it is gone.
pub(in crate::invariants) fn no_resurrection(evidence: &Evidence<'_>) -> Checked {
    let Some(end) = AtEnd::of(evidence) else { return Ok(Cases::default()) };
    terminated_children_are_gone(&Facts::of(evidence.view, evidence.bounds), &end)
}

/// Checks `terminated-stays-terminated`: no node that must know of a terminate begins a run of the terminated version.
pub(in crate::invariants) fn terminated_stays_terminated(evidence: &Evidence<'_>) -> Checked {
    no_run_of_a_terminated_version(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `takers-ask-anew`: a child is not taken over from a dead node if a member had already seen it terminated.
pub(in crate::invariants) fn new_owners_ask_again(evidence: &Evidence<'_>) -> Checked {
    takers_ask_anew(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `newcomers-know`: a joining node does not accept as new a child that all other nodes already had.
pub(in crate::invariants) fn newcomers_know_what_is_there(evidence: &Evidence<'_>) -> Checked {
    newcomers_know(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `read-your-writes`: a command sees the result of the previous command on the same node.
pub(in crate::invariants) fn read_your_writes(evidence: &Evidence<'_>) -> Checked {
    answers_follow_from_earlier_ones(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `runs-are-asked-for` for children that are not on demand: a command, a set or a start-up list has named the spec of each run.
pub(in crate::invariants) fn runs_are_asked_for(evidence: &Evidence<'_>) -> Checked {
    specs_were_asked_for(&evidence.view.history, evidence.view.journal.runs())
}

/// Checks that an acknowledged start persists. The exceptions: another command was concurrent or later, all nodes that knew of it
/// crashed, its node reported that it lost to a concurrent start, or its version is done. A start may also lose, across a split, to a
/// version that ends before the sides meet, and then no node is left to report it. So a start is not checked if its node may have missed
/// both another start and an end.
fn acknowledged_starts_stand(facts: &Facts<'_>, end: &AtEnd<'_>) -> Checked {
    let AtEnd { listed, startup, core } = end;
    let knowledge = Knowledge::new(facts);
    let mut cases = Cases::default();
    // A Temporary child is done once it stops running, however it ended, and its node may have been lost with it.
    let is_done = |run: &&Run| run.succeeded() || run.is_done() || run.spec.restart == Restart::Temporary;
    let mut done: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    for run in facts.journal.runs().iter().filter(is_done) {
        done.entry(&run.id).or_default().push(run);
    }
    let losses: Vec<&Report<'_>> =
        facts.reports.iter().filter(|report| matches!(report.event, Event::StartLost { .. })).collect();

    let calls = by_child(facts.history);
    if let Some(id) = startup.iter().find(|id| !listed.contains(id) && !calls.contains_key(id)) {
        let detail = format!("{id} is a start-up child and is gone, although it was never terminated");
        return Err(Violation::safety("no-start-lost", facts.now, detail).of(id));
    }

    for (id, entries) in calls {
        let done = done.get(id).map_or(&[][..], Vec::as_slice);
        let ends = || entries.iter().filter(|entry| entry.what == What::Terminate);
        let is_last = |start: &&Entry<'_>| {
            start.made()
                && ends().all(|end| end.done() < start.call.called)
                && !done.iter().any(|run| completes(run, start, &entries))
        };
        for start in entries.iter().filter(is_last) {
            let is_excused = losses.iter().any(|report| reports_loss(report, id, start))
                || !knowledge.survives(start, core)
                || knowledge.may_have_lost(start, &entries, done)
                || may_have_ended_unstarted(facts, id, start, &entries)
                || may_be_replaced(facts.history, id)
                || start.may_have_made().is_some_and(|spec| may_be_dropped(facts.history, &spec.kind));
            if cases.judges(is_excused) && !listed.contains(id) {
                let detail = format!("{id} is gone, although its start was acknowledged and it was never terminated");
                return Err(Violation::safety("no-start-lost", start.done(), detail).on(start.call.node).of(id));
            }
        }
    }
    Ok(cases)
}

/// Whether a version may be Temporary, and a fault may have kept it from starting on the node that the store has recorded for it. The
/// child is then removed for good. A fault that begins after that removal can't be its cause.
fn may_have_ended_unstarted(facts: &Facts<'_>, id: &ChildId, start: &Entry<'_>, all: &[Entry<'_>]) -> bool {
    let is_temporary =
        |entry: &&Entry<'_>| entry.may_have_made().is_some_and(|spec| spec.restart == Restart::Temporary);
    let removed = scope_of(&start.call.command).and_then(|scope| facts.row_ended(scope, id));
    // An earlier end is that of an earlier version, and this one has never reached the store.
    let until = removed.filter(|removed| *removed >= start.call.called).unwrap_or(facts.now);
    let is_disturbed = |from: Time| {
        let ends_meanwhile = |life: &Life| {
            life.to.is_some_and(|to| to >= from) && began_to_end(facts.history, life).is_some_and(|at| at <= until)
        };
        facts.history.lives.iter().any(ends_meanwhile)
            || facts.disturbed(from, until)
            || facts.has_store_failed(from, until)
    };
    let mut temporary = all.iter().filter(|entry| !entry.precedes(start)).filter(is_temporary);
    facts.has_store() && temporary.any(|entry| is_disturbed(entry.call.called))
}

/// Whether a completed run may belong to the version that a start created, or to a later one.
fn completes(run: &Run, start: &Entry<'_>, all: &[Entry<'_>]) -> bool {
    let mut made = all.iter().filter(|entry| !entry.precedes(start)).filter_map(Entry::may_have_made);
    run.ended.is_none_or(|ended| ended >= start.call.called) && made.any(|spec| *spec == *run.spec)
}

/// Whether the node that accepted a start reports that this particular start has lost.
fn reports_loss(report: &Report<'_>, child: &ChildId, start: &Entry<'_>) -> bool {
    let Event::StartLost { id, lost } = report.event else { return false };
    id == child
        && report.by == start.instance
        && report.at >= start.call.called
        && start.may_have_made() == Some(&**lost)
}

/// Checks that a child is gone once it was terminated by a node that must have known all its starts, and the terminate has spread. A
/// start-up child is one version however many nodes list it, so its terminate need not know any start. It may return if its entry has
/// changed in any list.
fn terminated_children_are_gone(facts: &Facts<'_>, end: &AtEnd<'_>) -> Checked {
    let AtEnd { listed, startup, core } = end;
    let knowledge = Knowledge::new(facts);
    let calls = by_child(facts.history);
    let ever_listed = startup_specs(facts.history);
    let sets = applied(facts.history);
    let mut cases = Cases::default();
    for id in listed.iter().chain(calls.keys()).copied().collect::<BTreeSet<_>>() {
        let entries = calls.get(id).map_or(&[][..], Vec::as_slice);
        let has_changed = has_entry_changed(facts.history, id);
        let starts = || entries.iter().filter(|entry| entry.may_have_made().is_some());
        let ended_all = |end: &&Entry<'_>| {
            end.removed()
                && starts().all(|start| knowledge.covers(end, start, entries))
                && knowledge.survives(end, core)
                && !knowledge.has_crossed_toggle(id, end)
        };

        let is_of_set = || sets.values().flatten().any(|(set, _)| set.children().iter().any(|child| child.id() == id));
        let is_started =
            || starts().next().is_some() || startup.contains(id) || ever_listed.contains_key(id) || is_of_set();
        if listed.contains(id) && !is_started() {
            let detail = format!("{id} exists, although it was never started");
            return Err(Violation::safety("no-resurrection", facts.now, detail).of(id));
        }

        let end = if has_changed { None } else { entries.iter().find(ended_all) };
        // A case is a child that was terminated and not started again.
        if entries.iter().any(|end| end.removed() && starts().all(|start| start.call.called <= end.done())) {
            cases.judges(end.is_none());
        }
        if let Some(end) = end
            && listed.contains(id)
        {
            let detail = format!("{id} was terminated by a node that knew all its starts, but is back");
            return Err(Violation::safety("no-resurrection", end.done(), detail).on(end.call.node).of(id));
        }
    }
    Ok(cases)
}

/// Checks that a version is over once a node that must have known it has terminated it: no instance that must know of the terminate
/// begins a run of it.
///
/// A version is identified by its logical clock and spec. Two starts with equal specs on nodes that did not know each other may share
/// both, so such versions are skipped.
fn no_run_of_a_terminated_version(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    let calls = by_child(facts.history);
    let mut runs: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    for run in facts.journal.runs() {
        runs.entry(&run.id).or_default().push(run);
    }

    for (id, entries) in calls.iter().filter(|(id, _)| !has_entry_changed(facts.history, id)) {
        let of_child = runs.get(id).map_or(&[][..], Vec::as_slice);
        for end in entries.iter().filter(|entry| entry.what == What::Terminate && entry.removed()) {
            let first_after = of_child.partition_point(|run| run.began <= end.done());
            let (before, after) = of_child.split_at(first_after);
            let knew = |run: &Run| {
                let is_same = |other: &&&Run| other.epoch.birth == run.epoch.birth && other.spec == run.spec;
                let was_known = |other: &&Run| {
                    let by = end.call.called;
                    // The order of events at the same instant is unknown here.
                    other.began < by && knowledge.reaches(other.instance, other.began, end.instance, by)
                };
                let starts = || entries.iter().filter(|entry| entry.may_have_made().is_some());
                // A suspend or a resume writes another version, even if the first one has never run.
                let is_only_version = || {
                    of_child.iter().all(|other| other.epoch.birth == run.epoch.birth)
                        && toggles(facts.history, id).all(|toggle| toggle.called > run.began)
                };
                let knew_all = || {
                    is_only_version()
                        && starts().next().is_some()
                        && starts().all(|start| knowledge.covers(end, start, entries))
                };
                before.iter().filter(is_same).any(was_known) || knew_all()
            };

            // A case is the terminate of a version that has run.
            if let Some(last) = before.last() {
                cases.judges(!knew(last) || !is_one_version(entries, last, &knowledge));
            }
            for run in after {
                if knew(run)
                    && knowledge.was_notified(end, run.instance, run.began)
                    && is_one_version(entries, run, &knowledge)
                {
                    let detail = format!("{id} ran again as {} after that version was terminated", run.epoch);
                    return Err(Violation::safety("terminated-stays-terminated", run.began, detail)
                        .on(run.node)
                        .of(id));
                }
            }
        }
    }
    Ok(cases)
}

/// Checks that a version is not taken over if it was terminated on another node before its host died. The new owner must have asked
/// that node again after the death, and so learnt of the terminate.
fn takers_ask_anew(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    let calls = by_child(facts.history);
    for dead in facts.journal.runs().iter().filter(|run| run.ending == Some(Ending::Killed)) {
        let (Some(gone), Some(entries)) = (dead.ended, calls.get(&dead.id)) else { continue };
        let starts = || entries.iter().filter(|entry| entry.may_have_made().is_some());
        let ended_version = |end: &&Entry<'_>| {
            end.removed()
                && end.done() < gone
                && end.call.called > dead.began
                && end.instance != dead.instance
                && starts().all(|start| knowledge.covers(end, start, entries))
        };
        for end in entries.iter().filter(ended_version) {
            cases.judged += 1;
            let mut runs = facts.journal.of(&dead.id);
            let takes_over = |run: &&Run| is_informed_takeover(facts, dead, gone, end, run);
            if let Some(run) = runs.find(takes_over) {
                let detail =
                    format!("{} was taken over from {}, although its terminate was known", dead.id, dead.instance);
                return Err(Violation::safety("takers-ask-anew", run.began, detail).on(run.node).of(&run.id));
            }
        }
    }
    Ok(cases)
}

/// Whether `run` took over the version of `dead`, whose node died at `gone`, after it must have asked the node of the terminate `end`.
fn is_informed_takeover(facts: &Facts<'_>, dead: &Run, gone: Time, end: &Entry<'_>, run: &Run) -> bool {
    if run.began <= gone || run.epoch.birth != dead.epoch.birth || run.instance == end.instance {
        return false;
    }
    // A node asks only its members, and stops waiting for those that are silent.
    let is_member = |at| facts.view(run.instance, end.instance, at) == Some(true);
    if !is_member(gone) || !is_member(run.began) || facts.is_unconfirmed_at_all(run.instance, &run.id, run.epoch) {
        return false;
    }
    // A node that declared the host down before it died may have asked before the terminate.
    if facts.held_down(run.instance, dead.instance, end.done()) {
        return false;
    }
    // A restart on a node where the child had failed is not a takeover.
    !facts.journal.of(&dead.id).any(|other| other.instance == run.instance && other.began < run.began)
}

/// Checks that a joining node learns the existing children before it accepts commands: unless a fault affected it, it never accepts as
/// new a child that all others must have known when it joined. No other node may have joined since the start, or it may have asked one
/// that knew as little. If another node is down, a seed must be up, or it may have found none to ask.
fn newcomers_know(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    for (id, entries) in by_child(facts.history) {
        for (place, second) in entries.iter().enumerate().filter(|(_, entry)| entry.done() != END) {
            let (What::Start(spec), Some(life)) = (second.what, facts.life(second.instance)) else { continue };
            // Its command may have waited for the node to settle, while others ended the version.
            let came_first = |other: usize, entry: &Entry<'_>| {
                let may_end = entry.instance != second.instance && !matches!(entry.what, What::Start(_));
                other < place || (may_end && other != place && entry.call.called < second.done())
            };
            let before = entries.iter().enumerate().filter(|(other, entry)| came_first(*other, entry));
            let others = before.filter(|(_, entry)| entry.may_have_written());
            // Only a child with exactly one earlier write has a state that is certain from outside.
            let [first] = others.map(|(_, entry)| entry).collect::<Vec<_>>()[..] else { continue };
            let is_permanent = first.may_have_made().is_some_and(|made| made.restart == Restart::Permanent);
            let stays = first.made() && first.done() <= life.from && is_permanent && spec.restart == Restart::Permanent;

            // The nodes have recovered from earlier faults by the time that this one joins.
            let from = first.call.called.max(life.from - facts.catch_up_time());
            let to = second.done();
            let others = || {
                let lives = facts.history.lives.iter().filter(|other| other.instance != second.instance);
                lives.filter(|other| other.from <= to && other.to.is_none_or(|end| end >= life.from))
            };
            let all_knew = || {
                others().all(|other| {
                    let knows =
                        other.instance == first.instance || knowledge.was_notified(first, other.instance, life.from);
                    knows && !facts.touched(other.node, from, to)
                })
            };
            let is_down = |gone: &Life| {
                gone.node != life.node && gone.from < life.from && others().all(|other| other.node != gone.node)
            };
            let is_live_seed = |other: &Life| {
                let is_remaining = began_to_end(facts.history, other).is_none_or(|at| at > to);
                facts.is_seed(other.node) && other.from <= from && is_remaining
            };
            let may_lack_seed = || facts.history.lives.iter().any(is_down) && !others().any(is_live_seed);
            let is_undisturbed = !facts.touched(life.node, life.from, to) && !may_lack_seed();
            if !stays || others().next().is_none() {
                continue;
            }
            if cases.judges(!is_undisturbed || !all_knew()) && second.made() {
                let detail = format!("{id} existed when {} joined, but a start there created it again", life.instance);
                return Err(Violation::safety("newcomers-know", to, detail).on(life.node).of(id));
            }
        }
    }
    Ok(cases)
}

/// Whether no two starts can have created versions with the spec and logical clock of this run.
fn is_one_version(entries: &[Entry<'_>], run: &Run, knowledge: &Knowledge<'_>) -> bool {
    let made: Vec<_> = entries.iter().filter(|entry| entry.may_have_made() == Some(&*run.spec)).collect();
    let differ = |one: &Entry<'_>, other: &Entry<'_>| {
        one.done() != END && knowledge.reaches(one.instance, one.done(), other.instance, other.call.called)
    };
    made.iter()
        .enumerate()
        .all(|(place, one)| made[..place].iter().all(|other| differ(other, one) || differ(one, other)))
}

/// Checks that of two consecutive commands about a child on one instance, the second sees the result of the first. A pair is checked if
/// no other command about the child was concurrent, the instance must have known all earlier ones, no version so far can end by itself, and
/// none of its starts has lost.
fn answers_follow_from_earlier_ones(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    let startup = startup_specs(facts.history);
    for (id, entries) in by_child(facts.history) {
        let is_relisted = startup.contains_key(id) && has_entry_changed(facts.history, id);
        for (place, read) in entries.iter().enumerate() {
            let Some(write) = entries[..place].iter().rev().find(|entry| entry.may_have_written()) else { continue };
            let follows = write.instance == read.instance && write.done() <= read.call.called;
            if !follows || read.done() == END {
                continue;
            }

            // A command that need not have arrived yet may do so at any later time, however long ago it was sent.
            let crosses = |other: &Entry<'_>| {
                let before = other.precedes(write)
                    && knowledge.reaches(other.instance, other.done(), write.instance, write.call.called);
                !before && other.call.called <= read.done()
            };
            let mut others = entries.iter().filter(|other| {
                let request = other.call.request;
                other.may_have_written() && request != write.call.request && request != read.call.request
            });
            let so_far = entries.iter().filter(|entry| entry.call.called <= read.done());
            let ends_itself = so_far.filter_map(Entry::may_have_made).any(|spec| spec.restart != Restart::Permanent);
            // A terminated start-up child starts again when its entry changes.
            let may_be_listed_anew = write.removed() && is_relisted;
            let is_excused = ends_itself || may_be_listed_anew || others.any(crosses);
            if cases.judges(is_excused)
                && let Some(wrong) = contradiction(write, read)
            {
                let detail = format!("{wrong} (request {} after {})", read.call.request.0, write.call.request.0);
                return Err(Violation::safety("read-your-writes", read.done(), detail).on(read.call.node).of(id));
            }
        }
    }
    Ok(cases)
}

/// Returns how a reply contradicts the previous command on the same instance, if it does.
fn contradiction(write: &Entry<'_>, read: &Entry<'_>) -> Option<&'static str> {
    let (_, reply) = read.call.answer.as_ref()?;
    let spec = if write.made() { write.may_have_made() } else { None };
    match (spec, read.what, reply) {
        (Some(_), What::Start(_), Reply::Started(Ok(true))) => Some("a child that was just started was created again"),
        (Some(held), What::Start(_), Reply::Started(Err(StartError::AlreadyStarted { existing }))) => {
            (**existing != *held).then_some("a child that was just started is reported with another spec")
        }
        (Some(_), What::Terminate, Reply::Terminated(Err(TerminateError::NotFound)))
        | (Some(_), What::Update(_), Reply::Updated(Err(UpdateError::NotFound))) => {
            Some("a child that was just started was not found")
        }
        (None, What::Start(_), Reply::Started(Ok(false) | Err(StartError::AlreadyStarted { .. }))) => {
            write.removed().then_some("a child that was just terminated was found")
        }
        (None, What::Terminate, Reply::Terminated(Ok(()))) | (None, What::Update(_), Reply::Updated(Ok(_))) => {
            write.removed().then_some("a child that was just terminated could be changed")
        }
        _ => None,
    }
}

/// Checks that the spec of every run was requested before the run began.
fn specs_were_asked_for(history: &History, runs: &[Run]) -> Checked {
    let calls = by_child(history);
    let startup = startup_specs(history);
    let sets = applied(history);
    let listed = |run: &Run| {
        let children = || sets.values().flatten().flat_map(|(set, _)| set.children());
        !sets.is_empty() && children().any(|child| *child.id() == run.id && *child.spec() == *run.spec)
    };
    for run in runs {
        let at_start = || startup.get(&run.id).is_some_and(|specs| specs.contains(&&*run.spec));
        let asked = calls.get(&run.id).is_some_and(|entries| {
            entries.iter().any(|entry| entry.call.called <= run.began && entry.may_have_made() == Some(&*run.spec))
        });
        if !asked && !at_start() && !listed(run) {
            let detail = format!("{} runs as {} with a spec that was never requested", run.id, run.epoch);
            return Err(Violation::safety("runs-are-asked-for", run.began, detail).on(run.node).of(&run.id));
        }
    }
    Ok(Cases::judged(runs.len()))
}

#[cfg(test)]
mod tests;
