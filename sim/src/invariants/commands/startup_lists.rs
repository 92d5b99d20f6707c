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
    // After a recent change of members, a list may not have taken effect yet.
    if last_change.is_some_and(|at| now.since(at) < FOLLOWED_WITHIN) {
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
        if !listing.contains(id) && !is_users(id) && spec.restart == Restart::Permanent {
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
