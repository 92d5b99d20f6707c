//! Checks that a child starts promptly if the `init` of another child waits for it.
//!
//! A node limits how many children start at once. If callers held all of those slots while the child that they call waited for one, none of
//! them would ever finish. So the called child must not have to wait for a slot.

use std::time::Duration;

use haulout::Restart;
use haulout::proto::Time;

use super::blame::killers::{HELD_MAX, RELATED_WITHIN, has_related_crashes};
use crate::checker::history::Life;
use crate::checker::journal::{Ending, Run};
use crate::checker::verdict::Violation;
use crate::cluster::InitCall;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence, command_index};

/// A called child must have begun to start within this time, which allows for some round trips and retries.
const BEGUN_WITHIN: Duration = Duration::from_secs(3);

/// Checks that the target of each call from an `init` has a run within [`BEGUN_WITHIN`], unless the call has ended by then.
pub(in crate::invariants) fn called_children_start(evidence: &Evidence<'_>) -> Checked {
    let facts = Facts::of(evidence.view, evidence.bounds);
    let mut cases = Cases::default();
    // Calls to a child that was already running prove nothing.
    let has_waited =
        |call: &&InitCall| call.scope == evidence.view.scope && call.ended.is_some_and(|at| at > call.from);
    for call in evidence.view.cluster.init_calls().iter().filter(has_waited) {
        let due = call.from + BEGUN_WITHIN;
        let is_alive = |run: &Run| run.began <= due && run.ended.is_none_or(|ended| ended >= call.from);
        let is_late = || call.ended > Some(due) && !facts.journal.of(&call.to).any(is_alive);
        if cases.judges(is_excused(&facts, call, due)) && is_late() {
            let detail =
                format!("an init on {} waits for {}, which has not begun to start", facts.name(call.node), call.to);
            return Err(Violation::safety("called-children-start", due, detail).on(call.node).of(&call.to));
        }
    }
    Ok(cases)
}

/// Whether something other than the start budget may delay the child.
fn is_excused(facts: &Facts<'_>, call: &InitCall, due: Time) -> bool {
    let runs = || facts.journal.of(&call.to);
    let last = runs().filter(|run| run.began <= call.from).last();
    // A child that has failed waits for its backoff, and one with `wait_for_node` for its node, whoever calls it.
    let backs_off = last.is_some_and(|run| run.signalled.is_none() && matches!(run.ending, Some(Ending::Exited(_))));
    let awaits_node = runs().any(|run| run.spec.waits_for_node().is_some());
    // `locks-move` checks how long the lock of a dead node is waited for.
    let awaits_lock = awaits_dead_holder(facts, call, due);
    // Exclusive and Temporary children start only after a commit. A command may have made the child one of those since its last run.
    let needs_store = || {
        last.is_none_or(|run| {
            let commands = command_index::by_child(facts.history).remove(&call.to).unwrap_or_default();
            let later = commands.iter().filter(|entry| entry.done() >= run.began && entry.call.called <= due);
            let mut specs = later.filter_map(|entry| entry.may_have_made()).chain([&*run.spec]);
            specs.any(|spec| spec.is_exclusive() || spec.restart == Restart::Temporary)
        })
    };
    // Nothing starts while a dead member is still asked for permission.
    let is_missed = |life: &Life| {
        life.to.is_some_and(|to| to <= due)
            && facts.view(call.instance, life.instance, due - BEGUN_WITHIN / 2) == Some(true)
    };

    // After two related crashes, a child that may have caused them can be held for its trial. A decline does not end that.
    let last_tried = runs().filter(|run| run.began <= call.from && run.ending != Some(Ending::Declined)).last();
    let is_suspect = last_tried.is_none_or(|run| run.ending == Some(Ending::Killed))
        && has_related_crashes(facts.history, due, HELD_MAX);

    // A suspect stays one if its last run is stopped, and even if it is terminated and started again. Deploys that kill their processes
    // make suspects too, because no node can tell them from crashes.
    let kills =
        runs().filter(|run| run.ending == Some(Ending::Killed)).filter_map(|run| run.ended.filter(|at| *at <= due));
    let was_in_two_crashes = Vec::from_iter(kills)
        .array_windows()
        .any(|[first, second]| second.since(*first) <= RELATED_WITHIN && due.since(*second) <= HELD_MAX);

    if backs_off || is_suspect || was_in_two_crashes || awaits_node || awaits_lock {
        return true;
    }

    let since = call.from - facts.bounds.reach;
    if facts.has_store_failed(since, due) && needs_store() {
        return true;
    }
    facts.harmed(since, due) || facts.history.lives.iter().any(is_missed)
}

/// Whether the called child is exclusive, and its last exclusive run has ended with its process. The lock of that run is held until its
/// lease expires, even if versions in between were not exclusive.
fn awaits_dead_holder(facts: &Facts<'_>, call: &InitCall, due: Time) -> bool {
    let earlier = || facts.journal.of(&call.to).filter(|run| run.began <= call.from);
    let Some(holder) = earlier().filter(|run| run.spec.is_exclusive()).last() else { return false };
    let Some(last) = earlier().last() else { return false };
    if holder.ending != Some(Ending::Killed) {
        return false;
    }
    if last.spec.is_exclusive() {
        return true;
    }

    let commands = command_index::by_child(facts.history).remove(&call.to).unwrap_or_default();
    let later = commands.iter().filter(|entry| entry.done() >= last.began && entry.call.called <= due);
    later.filter_map(|entry| entry.may_have_made()).any(|spec| spec.is_exclusive())
}
