//! Hand-over: a child is never on two nodes that can talk. Judged from when its runs began and ended, from whom each
//! node told its users to be a member, and from the injected faults; never from the books of a node.

use std::collections::BTreeMap;

use haulout::proto::{InstanceId, Time};
use haulout::{ChildId, Restart};

use crate::base::trace::At;
use crate::checker::journal::{Ending, Overlap, Run};
use crate::checker::scope_view::View;
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Violation;
use crate::cluster::Cluster;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// How many overlaps were excused, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Excuses {
    /// One of the two held the other for down when it began.
    pub declared_down: usize,
    /// One of the two had left an Ask of the other unanswered for `confirm_timeout`.
    pub unconfirmed: usize,
    /// One of the two had never heard of the other, or neither of the other.
    pub strangers: usize,
}

/// Why two nodes may both run a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    DeclaredDown,
    Unconfirmed,
    Strangers,
    /// The later one had never heard of the earlier one, which counted it as a member.
    Unintroduced,
}

/// How many overlaps there were in all scopes, by what excuses them.
pub fn excuses(cluster: &Cluster, bounds: &Bounds) -> Excuses {
    let mut excuses = Excuses::default();
    for view in View::all(cluster) {
        let facts = Facts::of(&view, bounds);
        let chains = chains(facts.journal.runs());
        for overlap in facts.journal.overlaps() {
            match excuse_of(&facts, &chains, &overlap) {
                Some(Cause::DeclaredDown) => excuses.declared_down += 1,
                Some(Cause::Unconfirmed) => excuses.unconfirmed += 1,
                Some(Cause::Strangers | Cause::Unintroduced) => excuses.strangers += 1,
                None => {}
            }
        }
    }
    excuses
}

pub(in crate::invariants) fn no_overlap(evidence: &Evidence<'_>) -> Checked {
    overlaps_are_excused(&Facts::of(evidence.view, evidence.bounds))
}

pub(in crate::invariants) fn overlaps_end(evidence: &Evidence<'_>) -> Checked {
    overlaps_are_resolved(&Facts::of(evidence.view, evidence.bounds))
}

fn overlaps_are_excused(facts: &Facts<'_>) -> Checked {
    let chains = chains(facts.journal.runs());
    if let Some(overlap) = facts.journal.overlaps().iter().find(|overlap| excuse_of(facts, &chains, overlap).is_none())
    {
        let detail = format!("{}; no recorded cause excuses it", describe(overlap, facts));
        return Err(Violation::safety("no-overlap", overlap.from, detail).on(overlap.later).of(&overlap.id));
    }
    // A case is a run that follows one on another node: would an overlap of the two have been excused?
    let (runs, mut cases) = (facts.journal.runs(), Cases::default());
    let mut last: BTreeMap<&ChildId, usize> = BTreeMap::new();
    for (place, run) in runs.iter().enumerate() {
        if let Some(before) = last.insert(&run.id, place).filter(|before| runs[*before].instance != run.instance) {
            cases.judges(excuse(facts, &chains, (before, place), run.began).is_some());
        }
    }
    Ok(cases)
}

/// The place of the run before, where a run looks like a restart in place: a child that failed is restarted without
/// asking anybody, so whatever permitted an earlier run of such a chain may permit all later ones. From outside a chain
/// can't be told for certain (a node may have yielded while it backed off, and have been permitted anew), so every run
/// of it counts.
pub(in crate::invariants) fn chains(runs: &[Run]) -> Vec<Option<usize>> {
    let mut last: BTreeMap<(InstanceId, &ChildId), usize> = BTreeMap::new();
    let before = |(place, run): (usize, _)| {
        let run: &Run = run;
        let before = last.insert((run.instance, &run.id), place);
        before.filter(|&before| is_restart_in_place(&runs[before], run))
    };
    runs.iter().enumerate().map(before).collect()
}

fn is_restart_in_place(before: &Run, run: &Run) -> bool {
    let failed = matches!(before.ending, Some(Ending::Exited(_))) && before.signalled.is_none();
    failed && before.spec == run.spec && before.ended.is_some_and(|ended| ended <= run.began)
}

fn excuse_of(facts: &Facts<'_>, chains: &[Option<usize>], overlap: &Overlap) -> Option<Cause> {
    excuse(facts, chains, overlap.runs, overlap.from)
}

/// What excuses an overlap of the runs at these places that begins at `from`: a cause that is on record and a fault that can
/// have led to it.
fn excuse(facts: &Facts<'_>, chains: &[Option<usize>], places: (usize, usize), from: Time) -> Option<Cause> {
    /// Of a child that fails all the time the latest runs say enough.
    const LINKS_MAX: usize = 50;
    let runs = facts.journal.runs();
    let chain = |place| -> Vec<&Run> {
        let places = std::iter::successors(Some(place), |&place: &usize| chains[place]);
        places.take(LINKS_MAX).map(|place| &runs[place]).collect()
    };
    let (ones, others) = (chain(places.0), chain(places.1));
    if ones[0].instance == others[0].instance {
        return None;
    }
    let pairs = ones.iter().flat_map(|one| others.iter().map(move |other| (*one, *other)));
    let mut causes = pairs.filter_map(|(one, other)| Some((cause(facts, one, other)?, one.began.max(other.began))));
    let nodes = [ones[0].node, others[0].node];
    causes.find_map(|(cause, later)| {
        let is_excused = match cause {
            // Whoever could have told them of each other may have been out of reach.
            Cause::Strangers => {
                facts.excused(nodes, later, from)
                    || [ones[0], others[0]].iter().any(|run| facts.is_still_alone(run.instance, later))
                    || facts.were_founded_apart([ones[0].instance, others[0].instance], later)
            }
            Cause::DeclaredDown | Cause::Unconfirmed => facts.kept_apart(nodes, later, from),
            // Two sides of a partition, of which one has not noticed it yet.
            Cause::Unintroduced => facts.is_link_faulty(nodes, later, later),
        };
        is_excused.then_some(cause)
    })
}

/// Each direction counts: whoever began later may have held the other for down, and so may whoever began earlier,
/// while the other still held the permission that it had been given before; but only as long as such a permission
/// lives, if it went on counting the earlier one among the members.
fn cause<'a>(facts: &Facts<'a>, one: &'a Run, other: &'a Run) -> Option<Cause> {
    let either = |holds: &dyn Fn(&'a Run, &'a Run) -> bool| holds(one, other) || holds(other, one);
    let held_down = |by: &Run, of: &Run| facts.held_down(by.instance, of.instance, by.began);
    let silent = |by: &'a Run, of: &Run| facts.is_unconfirmed(by.instance, &by.id, by.epoch, of.instance);
    let had_met = |by: &Run, of: &Run| facts.had_met(by.instance, of.instance, by.began);
    // A newcomer that has not learnt what a member says of itself tells nobody of its death; that the other side has
    // seen the newcomer go shows that they were apart.
    let lost_newcomer = |by: &Run, of: &Run| {
        of.began <= by.began && !had_met(by, of) && facts.held_down(of.instance, by.instance, by.began)
    };
    let (earlier, later) = if one.began <= other.began { (one, other) } else { (other, one) };
    let may_use_old_permission = || {
        let counts_it = facts.view(later.instance, earlier.instance, later.began) == Some(true);
        !counts_it || later.began.since(earlier.began) <= facts.bounds.permission
    };
    let declared_down = held_down(later, earlier) || held_down(earlier, later) && may_use_old_permission();
    if declared_down {
        Some(Cause::DeclaredDown)
    } else if either(&silent) {
        Some(Cause::Unconfirmed)
    } else if either(&lost_newcomer) || !either(&had_met) {
        Some(Cause::Strangers)
    } else {
        (!had_met(later, earlier)).then_some(Cause::Unintroduced)
    }
}

/// A duplicate ends once its nodes can talk: one of them is told to stop within the bound. A Temporary child is never
/// moved, so its duplicates stay.
fn overlaps_are_resolved(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let runs = facts.journal.runs();
    for overlap in facts.journal.overlaps() {
        let pair = [&runs[overlap.runs.0], &runs[overlap.runs.1]];
        let is_temporary = pair.iter().any(|run| run.spec.restart == Restart::Temporary);
        let stops = pair.iter().filter_map(|run| run.signalled.into_iter().chain(run.ended).min());
        let stopped = stops.min().unwrap_or(facts.now);
        let talk = facts.undisturbed_since([overlap.earlier, overlap.later], overlap.from, stopped);
        if cases.judges(is_temporary || talk.is_none())
            && let Some(talk) = talk
            && stopped.since(talk) > facts.bounds.resolving
        {
            let detail = format!(
                "{}; nothing has disturbed them since {}, and neither was told to stop within {:?}",
                describe(&overlap, facts),
                At(talk),
                facts.bounds.resolving
            );
            let at = talk + facts.bounds.resolving;
            return Err(Violation::liveness("overlaps-end", at, detail).on(overlap.later).of(&overlap.id));
        }
    }
    Ok(cases)
}

fn describe(overlap: &Overlap, facts: &Facts<'_>) -> String {
    let runs = facts.journal.runs();
    let [earlier, later] = [overlap.runs.0, overlap.runs.1].map(|place| &runs[place]);
    format!(
        "{} ran on {} ({}, from {}) and on {} ({}, from {}) for {:?}",
        overlap.id,
        facts.name(earlier.node),
        earlier.epoch,
        At(earlier.began),
        facts.name(later.node),
        later.epoch,
        At(later.began),
        overlap.lasted(facts.now)
    )
}

#[cfg(test)]
mod tests;
