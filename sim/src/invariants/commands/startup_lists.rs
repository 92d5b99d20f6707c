//! Checks that start-up children follow the lists of the members.
//!
//! Each node joins with its own list, and the lists differ during a deploy. A child must run while any member lists it. Its spec, and the
//! removal of an unlisted child, are decided only once all lists agree.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::Command;
use haulout::{ChildId, ChildState, Restart, Spec};

use crate::checker::verdict::Violation;
use crate::invariants::children::singletons::is_singleton;
use crate::invariants::command_index::{by_child, startup_specs};
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// Longer than all members must agree on a list before it takes effect, including the intervals between checks.
pub(crate) const FOLLOWED_WITHIN: Duration = Duration::from_secs(10);

type List<'a> = BTreeMap<&'a ChildId, &'a Spec>;

/// Returns the start-up list of each node in the core.
fn lists<'a>(evidence: &Evidence<'a>) -> Vec<List<'a>> {
    let view = evidence.view;
    let present: BTreeSet<_> = evidence.core.iter().filter_map(|node| view.cluster.instance(*node)).collect();
    let joined = view.history.calls.iter().filter(|call| call.instance.is_some_and(|one| present.contains(&one)));
    let setups = joined.filter_map(|call| match &call.command {
        Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _)
            if haulout::proto::ScopeId::of(&setup.name) == view.scope =>
        {
            Some(setup)
        }
        _ => None,
    });
    setups.map(|setup| setup.children.iter().map(|child| (child.id(), child.spec())).collect()).collect()
}

/// Whether nodes whose list lacks a child stopped it while a node of 0.1.0 was hidden from them. When that node is gone, nobody can
/// tell this from a terminate.
fn was_removed_early(evidence: &Evidence<'_>, id: &ChildId) -> bool {
    let view = evidence.view;
    let facts = Facts::of(evidence.view, evidence.bounds);
    let joins_without_child = |command: &Command| {
        let (Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _)) = command else { return false };
        haulout::proto::ScopeId::of(&setup.name) == view.scope && setup.children.iter().all(|child| child.id() != id)
    };
    let lacks_child = |instance| {
        view.history.calls.iter().any(|call| call.instance == Some(instance) && joins_without_child(&call.command))
    };

    // The side of the old node may run the child until the removal reaches it.
    let last_start = view.journal.of(id).map(|run| run.began).max();
    let old = || {
        let lives = view.history.lives.iter().filter(|life| view.cluster.is_first_release(life.instance));
        lives.filter(|life| life.to.is_none() || life.to > last_start)
    };
    view.journal.of(id).filter(|run| lacks_child(run.instance)).any(|run| {
        let is_hidden = |at| {
            old().any(|life| {
                life.to.is_none_or(|to| to > at) && facts.view(run.instance, life.instance, at) != Some(true)
            })
        };
        run.signalled.is_some_and(is_hidden)
    })
}

/// Compares the converged listing with the lists of the core. A child that users have sent commands about is excused, because those may
/// override the lists.
pub(in crate::invariants) fn lists_are_followed(evidence: &Evidence<'_>) -> Checked {
    let Some(converged) = evidence.converged else { return Ok(Cases::default()) };
    let view = evidence.view;
    let now = evidence.view.cluster.now();
    let lives = &view.history.lives;
    let last_change = lives.iter().map(|life| life.to.unwrap_or(life.from)).max();
    let lists = lists(evidence);
    let calls = by_child(&view.history);
    let ever = startup_specs(&view.history);
    // Beside a node of 0.1.0, lists may behave as in that release. After a recent change of members, a list may not have taken effect yet.
    if view.cluster.has_first_release() || last_change.is_some_and(|at| now.since(at) < FOLLOWED_WITHIN) {
        return Ok(Cases::excused(ever.len()));
    }

    let listing: BTreeSet<&ChildId> = converged.iter().map(|child| &child.id).collect();
    let is_users = |id: &ChildId| calls.contains_key(id);
    let mut cases = Cases::default();
    for id in ever.keys() {
        cases.judges(is_users(id));
    }

    let broken =
        |id: &ChildId, what: &str| Err(Violation::safety("lists-are-followed", now, format!("{id} {what}")).of(id));
    for (id, spec) in lists.iter().flatten() {
        if !listing.contains(id)
            && !is_users(id)
            && spec.restart == Restart::Permanent
            && !was_removed_early(evidence, id)
        {
            return broken(id, "is listed by a member but does not run");
        }
    }

    let Some(first) = lists.first() else { return Ok(cases) };
    if lists.iter().any(|list| list != first) {
        return Ok(cases);
    }
    // A suspended child outlasts its list, and `singletons-are-followed` knows when a singleton does.
    let may_outlast = |id: &ChildId| {
        let child = converged.iter().find(|child| child.id == *id);
        child.is_some_and(|child| is_singleton(&child.kind) || matches!(child.state, ChildState::Suspended(_)))
    };
    for id in ever.keys().filter(|id| listing.contains(**id) && !is_users(id)) {
        let Some(listed) = first.get(*id) else {
            if may_outlast(id) {
                continue;
            }
            return broken(id, "runs, but no member lists it any more");
        };
        let mut runs = view.journal.alive().filter(|run| evidence.core.contains(&run.node) && run.id == **id);
        if runs.any(|run| *run.spec != **listed) {
            return broken(id, "runs with a spec that differs from what every member lists");
        }
    }
    Ok(cases)
}
