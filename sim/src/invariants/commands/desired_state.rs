//! Desired state: what was acknowledged stays, what was terminated stays away, and a node reads what it wrote.
//!
//! That a replica keeps to the rules is shown by the reference model ([`crate::reference`]); here a run as a whole is
//! judged from the calls with their answers, the runs of the children and the faults.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::{InstanceId, Reply, Time};
use haulout::{ChildId, Event, Restart, StartError, TerminateError, UpdateError};

use super::sets::applied;
use crate::NodeIdx;
use crate::checker::history::{History, Life};
use crate::checker::journal::{Ending, Run};
use crate::checker::knowledge;
use crate::checker::verdict::Violation;
use crate::invariants::command_index::{Entry, What, by_child, has_entry_changed, startup_specs};
use crate::invariants::facts::{Facts, Told};
use crate::invariants::{Cases, Checked, END, Evidence};

/// Who must have heard of what by when.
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

    /// Whether `who` must know of a call by then: it could hear of it, or acknowledged it before the call was answered.
    fn told(&self, entry: &Entry<'_>, who: InstanceId, by: Time) -> bool {
        let has_acknowledged = || entry.done() <= by && self.witnesses(entry).contains(&who);
        self.reaches(entry.instance, entry.done(), who, by) || has_acknowledged()
    }

    /// Who has acknowledged a call to its node: all that it counted among the members, if so many had to.
    fn witnesses(&self, entry: &Entry<'_>) -> Vec<InstanceId> {
        if entry.done() == END || !(entry.made() || entry.removed()) || entry.replicated() == 0 {
            return Vec::new();
        }
        let holds = |of: &InstanceId, at: Time| self.facts.view(entry.instance, *of, at) == Some(true);
        let all: Vec<InstanceId> = self
            .facts
            .history
            .lives
            .iter()
            .map(|life| life.instance)
            .filter(|of| holds(of, entry.call.called))
            .collect();
        if all.len() > entry.replicated() || all.iter().any(|of| !holds(of, entry.done())) { Vec::new() } else { all }
    }

    /// Whether an instance lives among those who have converged: what only those know who stay cut off from them for
    /// ever, they can't have heard of.
    fn lives(&self, instance: InstanceId, core: &[NodeIdx]) -> bool {
        self.facts.life(instance).is_some_and(|life| life.to.is_none() && core.contains(&life.node))
    }

    /// Whether an instance that lives now among those who have converged must know of a call.
    fn survives(&self, entry: &Entry<'_>, core: &[NodeIdx]) -> bool {
        let knowers = self.knowledge.knowers(entry.instance, entry.done());
        let mut all = knowers.keys().copied().chain([entry.instance]).chain(self.witnesses(entry));
        all.any(|instance| self.lives(instance, core))
    }

    /// Whether whoever ended a child knew the life that a start or an update has made: it had found that spec just
    /// before, which nobody else had asked for.
    fn proves(&self, end: &Entry<'_>, made: &Entry<'_>, all: &[Entry<'_>]) -> bool {
        let Some(spec) = made.may_have_made() else { return false };
        let is_only_one = all.iter().filter(|entry| entry.may_have_made() == Some(spec)).count() == 1;
        let has_found = |entry: &Entry<'_>| entry.instance == end.instance && entry.found(spec) && entry.precedes(end);
        is_only_one && all.iter().any(has_found)
    }

    /// Whether between two runs of one child a start may have made a second life of the same birth and the same spec: on a
    /// node that had not heard of the first.
    pub(in crate::invariants) fn may_be_two_lives(&self, all: &[Entry<'_>], earlier: &Run, later: &Run) -> bool {
        let made = || all.iter().filter(|entry| entry.may_have_made() == Some(&*later.spec));
        let is_between = |entry: &&Entry<'_>| entry.done() >= earlier.began && entry.call.called <= later.began;
        made().filter(is_between).any(|second| {
            let before = made().filter(|first| first.call.request != second.call.request);
            before.filter(|first| first.call.called <= earlier.began).any(|first| !self.had_heard(second, first))
        })
    }

    /// Whether the node of a call must have known of an earlier one when it was made.
    fn had_heard(&self, call: &Entry<'_>, earlier: &Entry<'_>) -> bool {
        self.reaches(earlier.instance, earlier.done(), call.instance, call.call.called)
    }

    /// Whether two calls may each have been made without knowledge of the other.
    pub(in crate::invariants) fn have_crossed(&self, one: &Entry<'_>, other: &Entry<'_>) -> bool {
        one.call.request != other.call.request && !self.had_heard(one, other) && !self.had_heard(other, one)
    }

    /// Whether a start may have lost to another one whose end, by a terminate or by a run that is `done`, its node had not heard of.
    fn may_have_lost(&self, start: &Entry<'_>, all: &[Entry<'_>], done: &[&Run]) -> bool {
        let is_unheard = |run: &&Run| {
            !run.ended.is_some_and(|ended| self.reaches(run.instance, ended, start.instance, start.call.called))
        };
        let has_unheard_end = all.iter().any(|end| end.what == What::Terminate && !self.had_heard(start, end))
            || done.iter().any(is_unheard);
        has_unheard_end
            && all.iter().filter(|entry| entry.may_have_made().is_some()).any(|other| self.have_crossed(start, other))
    }

    /// Whether whoever made a call must have known of a start: itself, because it ended a life and there was no other
    /// one, or as what an update replaced that it knew of, made when that start was all there was.
    fn covers(&self, end: &Entry<'_>, start: &Entry<'_>, all: &[Entry<'_>]) -> bool {
        let ended_the_only_life =
            || end.removed() && all.iter().filter(|entry| entry.may_have_made().is_some()).count() == 1;
        let knows = |entry: &Entry<'_>| {
            self.proves(end, entry, all) || entry.precedes(end) && self.told(entry, end.instance, end.call.called)
        };
        let is_only_start = |update: &Entry<'_>| {
            let before = |other: &&Entry<'_>| other.may_have_written() && other.call.request < update.call.request;
            all.iter().filter(before).all(|other| other.call.request == start.call.request)
        };
        let mut updates =
            all.iter().filter(|entry| matches!(entry.what, What::Update(_)) && entry.may_have_made().is_some());
        knows(start)
            || start.precedes(end) && ended_the_only_life()
            || updates.any(|update| start.precedes(update) && is_only_start(update) && knows(update))
    }
}

/// What a run has come to.
struct AtEnd<'a> {
    /// The children that the core lists.
    listed: BTreeSet<&'a ChildId>,
    startup: &'a [ChildId],
    core: &'a [NodeIdx],
}

impl<'a> AtEnd<'a> {
    /// `None` if the core has not converged.
    fn of(evidence: &Evidence<'a>) -> Option<Self> {
        let listed = evidence.converged?.iter().map(|child| &child.id).collect();
        Some(AtEnd { listed, startup: evidence.startup, core: evidence.core })
    }
}

pub(in crate::invariants) fn no_start_lost(evidence: &Evidence<'_>) -> Checked {
    AtEnd::of(evidence)
        .map_or(Ok(Cases::default()), |end| acknowledged_starts_stand(&Facts::of(evidence.view, evidence.bounds), &end))
}

pub(in crate::invariants) fn no_resurrection(evidence: &Evidence<'_>) -> Checked {
    AtEnd::of(evidence).map_or(Ok(Cases::default()), |end| {
        terminated_children_are_gone(&Facts::of(evidence.view, evidence.bounds), &end)
    })
}

pub(in crate::invariants) fn terminated_stays_terminated(evidence: &Evidence<'_>) -> Checked {
    no_run_of_a_terminated_life(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn whoever_takes_over_asks_anew(evidence: &Evidence<'_>) -> Checked {
    takers_ask_anew(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn newcomers_know_what_is_there(evidence: &Evidence<'_>) -> Checked {
    newcomers_know(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn read_your_writes(evidence: &Evidence<'_>) -> Checked {
    answers_follow_from_earlier_ones(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn runs_are_asked_for(evidence: &Evidence<'_>) -> Checked {
    specs_were_asked_for(&evidence.view.history, evidence.view.journal.runs())
}

/// An acknowledged start stands unless a call crossed it or came later, its knowers crashed, it lost to a concurrent
/// start (its node says so), or its life is done. Where it lost, beyond a split, to a life that ended before
/// the two sides met, nobody is left who could say so: a start whose node need not have heard of another start nor of an
/// end is not judged.
fn acknowledged_starts_stand(facts: &Facts<'_>, end: &AtEnd<'_>) -> Checked {
    let AtEnd { listed, startup, core } = end;
    let (knowledge, mut cases) = (Knowledge::new(facts), Cases::default());
    // A Temporary child that has run is done when it does not run any more, however it ended, and whoever runs it may
    // have been lost with it.
    let is_done = |run: &&Run| run.succeeded() || run.is_done() || run.spec.restart == Restart::Temporary;
    let mut done: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    facts.journal.runs().iter().filter(is_done).for_each(|run| done.entry(&run.id).or_default().push(run));
    let losses: Vec<&Told<'_>> =
        facts.told.iter().filter(|told| matches!(told.event, Event::StartLost { .. })).collect();
    let calls = by_child(facts.history);
    if let Some(id) = startup.iter().find(|id| !listed.contains(id) && !calls.contains_key(id)) {
        let detail = format!("{id} is a start-up child and gone, though nobody terminated it");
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
            let is_excused = losses.iter().any(|told| reports_loss(told, id, start))
                || !knowledge.survives(start, core)
                || knowledge.may_have_lost(start, &entries, done);
            if cases.judges(is_excused) && !listed.contains(id) {
                let detail = format!("{id} was started and acknowledged, nobody terminated it, and it is gone");
                return Err(Violation::safety("no-start-lost", start.done(), detail).on(start.call.node).of(id));
            }
        }
    }
    Ok(cases)
}

/// Whether a run that is done may have been one of the life that a start made, or of a life that was written after it.
fn completes(run: &Run, start: &Entry<'_>, all: &[Entry<'_>]) -> bool {
    let mut made = all.iter().filter(|entry| !entry.precedes(start)).filter_map(Entry::may_have_made);
    run.ended.is_none_or(|ended| ended >= start.call.called) && made.any(|spec| *spec == *run.spec)
}

/// Whether the node that accepted a start reports that this very start has lost.
fn reports_loss(told: &Told<'_>, child: &ChildId, start: &Entry<'_>) -> bool {
    let Event::StartLost { id, lost } = told.event else { return false };
    id == child && told.by == start.instance && told.at >= start.call.called && start.may_have_made() == Some(&**lost)
}

/// A child is gone once somebody terminated it who must have known of every start of it and who has been heard. A
/// start-up child is one life however many nodes bring it along, so for that one nobody has to be asked. One whose entry was changed
/// since, in whatever list, may be back.
fn terminated_children_are_gone(facts: &Facts<'_>, end: &AtEnd<'_>) -> Checked {
    let AtEnd { listed, startup, core } = end;
    let knowledge = Knowledge::new(facts);
    let (calls, ever_listed) = (by_child(facts.history), startup_specs(facts.history));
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
        };
        let is_of_set = || sets.values().flatten().any(|(set, _)| set.children().iter().any(|child| child.id() == id));
        let is_started =
            || starts().next().is_some() || startup.contains(id) || ever_listed.contains_key(id) || is_of_set();
        if listed.contains(id) && !is_started() {
            let detail = format!("{id} is there, and nobody started it");
            return Err(Violation::safety("no-resurrection", facts.now, detail).of(id));
        }
        let end = entries.iter().filter(|_| !has_changed).find(ended_all);
        // A case is a child that was terminated and not started again.
        if entries.iter().any(|end| end.removed() && starts().all(|start| start.call.called <= end.done())) {
            cases.judges(end.is_none());
        }
        if let Some(end) = end.filter(|_| listed.contains(id)) {
            let detail = format!("{id} was terminated by a node that knew every start of it, and is back");
            return Err(Violation::safety("no-resurrection", end.done(), detail).on(end.call.node).of(id));
        }
    }
    Ok(cases)
}

/// A life that its terminator must have known is over: no instance that must know of the terminate begins a run of it.
///
/// A life is told by its birth and its spec. Two starts with equal specs on nodes that did not know of each other may
/// share both, so lives of which that may be so are left out.
fn no_run_of_a_terminated_life(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    let calls = by_child(facts.history);
    let mut runs: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    facts.journal.runs().iter().for_each(|run| runs.entry(&run.id).or_default().push(run));
    for (id, entries) in calls.iter().filter(|(id, _)| !has_entry_changed(facts.history, id)) {
        let of_child = runs.get(id).map_or(&[][..], Vec::as_slice);
        for end in entries.iter().filter(|entry| entry.what == What::Terminate && entry.removed()) {
            let first_after = of_child.partition_point(|run| run.began <= end.done());
            let (before, after) = of_child.split_at(first_after);
            let knew = |run: &Run| {
                let is_same = |other: &&&Run| other.epoch.birth == run.epoch.birth && other.spec == run.spec;
                let was_known = |other: &&Run| {
                    let by = end.call.called;
                    // Of what happens in one moment nobody can say here what came first.
                    other.began < by && knowledge.reaches(other.instance, other.began, end.instance, by)
                };
                let starts = || entries.iter().filter(|entry| entry.may_have_made().is_some());
                let is_only_life = || of_child.iter().all(|other| other.epoch.birth == run.epoch.birth);
                let knew_all = || {
                    is_only_life()
                        && starts().next().is_some()
                        && starts().all(|start| knowledge.covers(end, start, entries))
                };
                before.iter().filter(is_same).any(was_known) || knew_all()
            };
            // A case is the terminate of a life that has run.
            if let Some(last) = before.last() {
                cases.judges(!knew(last) || !is_one_life(entries, last, &knowledge));
            }
            for run in after {
                if knew(run) && knowledge.told(end, run.instance, run.began) && is_one_life(entries, run, &knowledge) {
                    let detail = format!("{id} ran again as {} after that life was terminated", run.epoch);
                    return Err(Violation::safety("terminated-stays-terminated", run.began, detail)
                        .on(run.node)
                        .of(id));
                }
            }
        }
    }
    Ok(cases)
}

/// A life that was ended on a node which its runner did not outlive by a word is not taken over: whoever does so has
/// asked that node anew after the runner was gone, and has heard that it is over.
fn takers_ask_anew(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    let calls = by_child(facts.history);
    for dead in facts.journal.runs().iter().filter(|run| run.ending == Some(Ending::Killed)) {
        let (Some(gone), Some(entries)) = (dead.ended, calls.get(&dead.id)) else { continue };
        let starts = || entries.iter().filter(|entry| entry.may_have_made().is_some());
        let ended_it = |end: &&Entry<'_>| {
            end.removed()
                && end.done() < gone
                && end.call.called > dead.began
                && end.instance != dead.instance
                && starts().all(|start| knowledge.covers(end, start, entries))
        };
        for end in entries.iter().filter(ended_it) {
            cases.judged += 1;
            let mut runs = facts.journal.of(&dead.id);
            let takes_over = |run: &&Run| {
                let counts = |at| facts.view(run.instance, end.instance, at) == Some(true);
                run.began > gone
                    && run.epoch.birth == dead.epoch.birth
                    && run.instance != end.instance
                    && counts(gone)
                    && counts(run.began)
                    // Whoever had given the runner up before it died may have asked before its child was ended.
                    && !facts.held_down(run.instance, dead.instance, end.done())
                    && !facts.is_unconfirmed_at_all(run.instance, &run.id, run.epoch)
                    // Whoever starts it again where it had failed takes nothing over.
                    && !facts.journal.of(&dead.id).any(|other| other.instance == run.instance && other.began < run.began)
            };
            if let Some(run) = runs.find(takes_over) {
                let detail = format!("{} was taken over from {}, and its end was known", dead.id, dead.instance);
                return Err(Violation::safety("takers-ask-anew", run.began, detail).on(run.node).of(&run.id));
            }
        }
    }
    Ok(cases)
}

/// Whoever joins learns what is there before it accepts anything: it never accepts anew what all others must have known
/// when it came, unless a fault touched it. Nobody may have joined since the start but itself, or it may have asked
/// somebody who knew as little; and no other node may be down, or it may have found nobody to ask, for want of a seed.
fn newcomers_know(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let knowledge = Knowledge::new(facts);
    for (id, entries) in by_child(facts.history) {
        for (place, second) in entries.iter().enumerate().filter(|(_, entry)| entry.done() != END) {
            let (What::Start(spec), Some(life)) = (second.what, facts.life(second.instance)) else { continue };
            // Its call may have waited until it had settled, while others wrote what ends a life.
            let came_first = |other: usize, entry: &Entry<'_>| {
                let may_end = entry.instance != second.instance && !matches!(entry.what, What::Start(_));
                other < place || (may_end && other != place && entry.call.called < second.done())
            };
            let before = entries.iter().enumerate().filter(|(other, entry)| came_first(*other, entry));
            let others = before.filter(|(_, entry)| entry.may_have_written());
            let [first] = others.map(|(_, entry)| entry).collect::<Vec<_>>()[..] else { continue };
            let stays = first.made() && first.done() <= life.from && spec.restart == Restart::Permanent;
            let (from, to) = (first.call.called, second.done());
            let others = || {
                let lives = facts.history.lives.iter().filter(|other| other.instance != second.instance);
                lives.filter(|other| other.from <= to && other.to.is_none_or(|end| end >= life.from))
            };
            let all_knew = || {
                others().all(|other| {
                    let knows = other.instance == first.instance || knowledge.told(first, other.instance, life.from);
                    knows && !facts.touched(other.node, from, to)
                })
            };
            let is_down = |gone: &Life| {
                gone.node != life.node && gone.from < life.from && others().all(|other| other.node != gone.node)
            };
            let may_lack_seed = || facts.history.lives.iter().any(is_down);
            let is_at_rest = !facts.touched(life.node, life.from, to) && !may_lack_seed();
            if stays && others().next().is_some() && cases.judges(!is_at_rest || !all_knew()) && second.made() {
                let detail = format!("{id} was there when {} joined, and could be started there anew", life.instance);
                return Err(Violation::safety("newcomers-know", to, detail).on(life.node).of(id));
            }
        }
    }
    Ok(cases)
}

/// Whether no two starts can have made lives with the spec and the birth of this run.
fn is_one_life(entries: &[Entry<'_>], run: &Run, knowledge: &Knowledge<'_>) -> bool {
    let made: Vec<_> = entries.iter().filter(|entry| entry.may_have_made() == Some(&*run.spec)).collect();
    let differ = |one: &Entry<'_>, other: &Entry<'_>| {
        one.done() != END && knowledge.reaches(one.instance, one.done(), other.instance, other.call.called)
    };
    made.iter()
        .enumerate()
        .all(|(place, one)| made[..place].iter().all(|other| differ(other, one) || differ(one, other)))
}

/// Two calls about one child on one instance, the second made after the first was answered, with nothing in between:
/// the second must find what the first has left. It may be judged if no other call on the child crossed the two and the
/// instance must have known of every earlier one, if the child never ends by itself, and if no start of it was beaten.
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
            let crosses = |other: &Entry<'_>| {
                let before = other.precedes(write)
                    && knowledge.reaches(other.instance, other.done(), write.instance, write.call.called);
                !before && other.call.called <= read.done()
            };
            let others = entries.iter().filter(|other| {
                let request = other.call.request;
                other.may_have_written() && request != write.call.request && request != read.call.request
            });
            let ends_itself =
                entries.iter().filter_map(Entry::may_have_made).any(|spec| spec.restart != Restart::Permanent);
            // A list starts a terminated start-up child again when its entry changes.
            let may_be_listed_anew = write.removed() && is_relisted;
            if cases.judges(ends_itself || may_be_listed_anew || others.clone().any(crosses))
                && let Some(wrong) = contradiction(write, read)
            {
                let detail = format!("{wrong} (request {} after {})", read.call.request.0, write.call.request.0);
                return Err(Violation::safety("read-your-writes", read.done(), detail).on(read.call.node).of(id));
            }
        }
    }
    Ok(cases)
}

/// What is wrong with an answer right after another one on the same instance.
fn contradiction(write: &Entry<'_>, read: &Entry<'_>) -> Option<&'static str> {
    let (_, reply) = read.call.answer.as_ref()?;
    let spec = write.may_have_made().filter(|_| write.made());
    match (spec, read.what, reply) {
        (Some(_), What::Start(_), Reply::Started(Ok(true))) => Some("a child just started could be started anew"),
        (Some(held), What::Start(_), Reply::Started(Err(StartError::AlreadyStarted { existing }))) => {
            (**existing != *held).then_some("a child just started is said to have another spec")
        }
        (Some(_), What::Terminate, Reply::Terminated(Err(TerminateError::NotFound)))
        | (Some(_), What::Update(_), Reply::Updated(Err(UpdateError::NotFound))) => {
            Some("a child just started is said not to be there")
        }
        (None, What::Start(_), Reply::Started(Ok(false) | Err(StartError::AlreadyStarted { .. }))) => {
            write.removed().then_some("a child just terminated is said to be there")
        }
        (None, What::Terminate, Reply::Terminated(Ok(()))) | (None, What::Update(_), Reply::Updated(Ok(_))) => {
            write.removed().then_some("a child just terminated could be changed")
        }
        _ => None,
    }
}

/// A run's spec is one that somebody asked for before it began.
fn specs_were_asked_for(history: &History, runs: &[Run]) -> Checked {
    let (calls, startup) = (by_child(history), startup_specs(history));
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
            let detail = format!("{} runs as {} with a spec that nobody asked for", run.id, run.epoch);
            return Err(Violation::safety("runs-are-asked-for", run.began, detail).on(run.node).of(&run.id));
        }
    }
    Ok(Cases::judged(runs.len()))
}

#[cfg(test)]
mod tests;
