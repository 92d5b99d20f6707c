//! Overlaps: a child never runs on two nodes that can communicate. The check uses the start and end of runs, the members that each node
//! reported, and the injected faults. It never uses the internal state of a node.
//!
//! An overlap needs two things to be excused. One is a [`Cause`] that the nodes have reported, which shows that the protocol allowed the
//! second start. The other is an injected fault that explains that cause, so that a false suspicion in a healthy cluster still fails the
//! run.

use std::collections::BTreeMap;

use haulout::proto::{InstanceId, Time};
use haulout::{ChildId, Event, Outcome, Restart, StartReason};

use crate::base::trace::At;
use crate::checker::journal::{Ending, Overlap, Run};
use crate::checker::scope_view::View;
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Violation;
use crate::cluster::{ACCOUNT, Cluster, SAVES};
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// How many overlaps were excused, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Excuses {
    /// One node considered the other down when its run began.
    pub declared_down: usize,
    /// One node had left a start permission request from the other unanswered for `confirm_timeout`.
    pub unconfirmed: usize,
    /// At least one node had never heard of the other.
    pub strangers: usize,
}

/// Why two nodes may both run a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// One node considered the other down, and so did not ask it for permission.
    DeclaredDown,
    /// One node stopped waiting for the other's permission after `confirm_timeout`.
    Unconfirmed,
    /// The nodes did not know each other.
    Strangers,
    /// The later node had never heard of the earlier one, which counted it as a member.
    Unintroduced,
}

/// Counts the overlaps in all scopes, by excuse.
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

/// Checks `no-overlap`: two nodes run one child at the same time only with a recorded cause and a fault that explains it.
pub(in crate::invariants) fn no_overlap(evidence: &Evidence<'_>) -> Checked {
    overlaps_are_excused(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks `overlaps-end`: once two nodes that run one child can communicate, one of them stops it in time.
pub(in crate::invariants) fn overlaps_end(evidence: &Evidence<'_>) -> Checked {
    overlaps_are_resolved(&Facts::of(evidence.view, evidence.bounds))
}

/// Fails for the first overlap without an excuse, and otherwise counts the cases.
fn overlaps_are_excused(facts: &Facts<'_>) -> Checked {
    let chains = chains(facts.journal.runs());
    let is_wrong = |overlap: &&Overlap| excuse_of(facts, &chains, overlap).is_none();
    if let Some(overlap) = facts.journal.overlaps().iter().find(is_wrong) {
        let detail = format!("{}; no recorded cause excuses it", describe(overlap, facts));
        return Err(Violation::safety("no-overlap", overlap.from, detail).on(overlap.later).of(&overlap.id));
    }

    // A case is a run that follows one on another node. It is excused if an overlap of the two would have been.
    let runs = facts.journal.runs();
    let mut cases = Cases::default();
    let mut last: BTreeMap<&ChildId, usize> = BTreeMap::new();
    for (place, run) in runs.iter().enumerate() {
        let Some(before) = last.insert(&run.id, place) else { continue };
        if runs[before].instance != run.instance {
            cases.judges(excuse(facts, &chains, before, place, run.began).is_some());
        }
    }
    Ok(cases)
}

/// Returns, for each run that looks like a restart in place, the index of the run before it. A failed child restarts without a start
/// round, so the permission of an earlier run in such a chain may cover all later ones. Chains can't be identified with certainty from
/// outside, because a node may have yielded during backoff and been permitted again. So every run of a chain counts.
pub(in crate::invariants) fn chains(runs: &[Run]) -> Vec<Option<usize>> {
    let mut last: BTreeMap<(InstanceId, &ChildId), usize> = BTreeMap::new();
    let mut chains = Vec::with_capacity(runs.len());
    for (place, run) in runs.iter().enumerate() {
        let before = last.insert((run.instance, &run.id), place);
        chains.push(before.filter(|&before| is_restart_in_place(&runs[before], run)));
    }
    chains
}

/// Whether `run` may be the local restart of `before`, which is the previous run of its child on the same instance.
fn is_restart_in_place(before: &Run, run: &Run) -> bool {
    // A run whose saved state another run has loaded is stopped, and then restarts like one that failed.
    let may_be_superseded = [SAVES, ACCOUNT].iter().any(|word| before.spec.args.starts_with(word.as_bytes()))
        && run.reason == StartReason::Restarted { after: Outcome::Stopped };
    let failed = matches!(before.ending, Some(Ending::Exited(_))) && (before.signalled.is_none() || may_be_superseded);
    failed && before.spec == run.spec && before.ended.is_some_and(|ended| ended <= run.began)
}

fn excuse_of(facts: &Facts<'_>, chains: &[Option<usize>], overlap: &Overlap) -> Option<Cause> {
    let (earlier, later) = overlap.runs;
    excuse(facts, chains, earlier, later, overlap.from)
}

/// Returns the excuse for an overlap of the runs at these indices that begins at `from`: a recorded cause, and a fault that can have
/// led to it.
fn excuse(facts: &Facts<'_>, chains: &[Option<usize>], first: usize, second: usize, from: Time) -> Option<Cause> {
    /// For a child that keeps failing, the latest runs suffice.
    const LINKS_MAX: usize = 50;
    let runs = facts.journal.runs();
    let chain = |place| -> Vec<&Run> {
        let places = std::iter::successors(Some(place), |&place: &usize| chains[place]);
        places.take(LINKS_MAX).map(|place| &runs[place]).collect()
    };
    let ones = chain(first);
    let others = chain(second);
    // No fault hides a node's own run from it.
    if ones[0].instance == others[0].instance {
        return None;
    }

    let pairs = ones.iter().flat_map(|one| others.iter().map(move |other| (*one, *other)));
    let nodes = [ones[0].node, others[0].node];
    for (one, other) in pairs {
        let Some(cause) = cause(facts, one, other) else { continue };
        let later = one.began.max(other.began);
        let is_excused = match cause {
            // The nodes that could have introduced them may have been unreachable.
            Cause::Strangers => {
                facts.excused(nodes, later, from)
                    || [&ones[0], &others[0]].iter().any(|run| facts.is_still_alone(run.instance, later))
                    || facts.are_in_separate_groups([ones[0].instance, others[0].instance], later)
            }
            Cause::DeclaredDown | Cause::Unconfirmed => facts.kept_apart(nodes, later, from),
            // The nodes are on two sides of a partition, and one has not noticed it yet.
            Cause::Unintroduced => facts.is_link_faulty(nodes, later, later),
        };
        if is_excused {
            return Some(cause);
        }
    }
    None
}

/// Returns the recorded cause of an overlap, in either direction. The later node may have considered the earlier one down. Or the
/// earlier node considered the later one down while that still held an old permission. If the later node still counted the earlier one
/// as a member, this holds only for the lifetime of a permission.
fn cause<'a>(facts: &Facts<'a>, one: &'a Run, other: &'a Run) -> Option<Cause> {
    let either = |holds: &dyn Fn(&'a Run, &'a Run) -> bool| holds(one, other) || holds(other, one);
    let held_down = |by: &Run, of: &Run| facts.held_down(by.instance, of.instance, by.began);
    let silent = |by: &'a Run, of: &Run| facts.is_unconfirmed(by.instance, &by.id, by.epoch, of.instance);
    let had_met = |by: &Run, of: &Run| facts.had_met(by.instance, of.instance, by.began);
    // A new node that never received a member's record does not report its death. If the other side saw the new node go down, that
    // shows that they were separated.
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
    } else if !had_met(later, earlier) {
        Some(Cause::Unintroduced)
    } else if !had_met(earlier, later) && is_down_in_any_scope(facts, earlier, later) && may_use_old_permission() {
        Some(Cause::DeclaredDown)
    } else {
        None
    }
}

/// Whether the node of one run had last reported the node of another as down when that first run began. Membership is common to all
/// scopes, but a node reports a death only in those for which it has received the member's record.
fn is_down_in_any_scope(facts: &Facts<'_>, by: &Run, of: &Run) -> bool {
    let Some(cluster) = facts.cluster else { return false };
    let Some(life) = facts.life(by.instance) else { return false };
    let mut is_down = false;
    for (_, _, event) in cluster.events(by.node).iter().skip(life.told_before).take_while(|(at, ..)| *at <= by.began) {
        match event {
            Event::MemberUp(member) if member.instance == of.instance => is_down = false,
            Event::MemberDown(member) if member.instance == of.instance => is_down = true,
            _ => {}
        }
    }
    is_down
}

/// Checks that a duplicate ends once its nodes can communicate: one run is signalled to stop within the bound. A Temporary child never
/// moves, so its duplicates stay.
fn overlaps_are_resolved(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let runs = facts.journal.runs();
    for overlap in facts.journal.overlaps() {
        let (earlier, later) = overlap.runs;
        let pair = [&runs[earlier], &runs[later]];
        let is_temporary = pair.iter().any(|run| run.spec.restart == Restart::Temporary);
        let stops = pair.iter().filter_map(|run| facts.journal.first_signal(run).into_iter().chain(run.ended).min());
        let stopped = stops.min().unwrap_or(facts.now);
        let talk = facts.undisturbed_since([overlap.earlier, overlap.later], overlap.from, stopped);
        if cases.judges(is_temporary || talk.is_none())
            && let Some(talk) = talk
            && stopped.since(talk) > facts.bounds.resolving
        {
            let detail = format!(
                "{}; nothing has disturbed them since {}, and neither was signalled to stop within {:?}",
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
    let (earlier, later) = overlap.runs;
    let earlier = &runs[earlier];
    let later = &runs[later];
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
