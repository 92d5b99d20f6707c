//! Checks that singletons, listers and rows follow the roles and releases of the members, and leave a faulty host.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, InstanceId, ScopeSetup, Time};
use haulout::{ChildId, ChildInfo, ChildSpec, ChildState, Kind};

use crate::checker::history::{Call, History, Life, LifeEnd};
use crate::checker::journal::Run;
use crate::checker::verdict::Violation;
use crate::cluster::roles::{LISTER_PREFIX, ROW_PREFIX, SINGLETON_PREFIX};
use crate::invariants::disturbances::Disturbances;
use crate::invariants::{Cases, Checked, Evidence, FOLLOWED_WITHIN};

/// How long a singleton may keep failing on its first host. It needs three failures, and may have to wait for a second member.
const FAILING_MAX: Duration = Duration::from_secs(40);
/// How long a new process may take to know the members of its scope.
const KNOWS_MEMBERS_AFTER: Duration = Duration::from_secs(4);

/// Whether a kind is that of a singleton or a lister.
pub(in crate::invariants) fn is_singleton(kind: &Kind) -> bool {
    kind.as_str().starts_with(SINGLETON_PREFIX) || kind.as_str().starts_with(LISTER_PREFIX)
}

/// Whether a kind belongs to a role or a release, and some process has joined without it.
pub(in crate::invariants) fn is_lacked(history: &History, kind: &Kind) -> bool {
    let is_declared = is_singleton(kind) || kind.as_str().starts_with(ROW_PREFIX);
    is_declared && setups(history).values().any(|setup| !setup.kinds.contains(kind))
}

/// Whether the children of a kind are rows that may have been removed with their lister. A process without the lister must not do that
/// while it misses a member that was lost, so a process with the lister must have left, or have ended before the other one joined.
pub(in crate::invariants) fn may_be_dropped(history: &History, kind: &Kind) -> bool {
    if !kind.as_str().starts_with(ROW_PREFIX) || !is_lacked(history, kind) {
        return false;
    }
    let setups = setups(history);
    let has_kind = |instance: InstanceId| setups.get(&instance).is_some_and(|setup| setup.kinds.contains(kind));
    let leaves = |call: &Call| matches!(call.command, Command::Leave { .. }) && call.instance.is_some_and(has_kind);
    let first_end = history.lives.iter().filter(|life| has_kind(life.instance)).filter_map(|life| life.to).min();
    let is_unaware =
        |life: &Life| !has_kind(life.instance) && first_end.is_some_and(|end| life.from + KNOWS_MEMBERS_AFTER >= end);
    history.calls.iter().any(leaves) || history.lives.iter().any(is_unaware)
}

/// Whether a child that a user has started may have been replaced by a singleton, which a later release may have dropped.
pub(in crate::invariants) fn may_be_replaced(history: &History, id: &ChildId) -> bool {
    let mut declared = setups(history).into_values().flat_map(|setup| &setup.children);
    declared.any(|child| child.id() == id && is_singleton(&child.spec().kind))
}

/// Returns how each process has joined the scope of a history.
fn setups(history: &History) -> BTreeMap<InstanceId, &ScopeSetup> {
    let mut setups = BTreeMap::new();
    for call in &history.calls {
        if let Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) = &call.command
            && let Some(instance) = call.instance
        {
            setups.insert(instance, setup);
        }
    }
    setups
}

/// Checks `singletons-are-followed` at the end of a run. A case is a singleton or a lister that a member declares, or a child of such a
/// kind or of a row that no member declares.
pub(in crate::invariants) fn singletons_are_followed(evidence: &Evidence<'_>) -> Checked {
    let Some(converged) = evidence.converged else { return Ok(Cases::default()) };
    let view = evidence.view;
    let now = view.cluster.now();
    let setups = setups(&view.history);
    let present = evidence.core.iter().filter_map(|node| setups.get(&view.cluster.instance(*node)?));
    let members: Vec<&ScopeSetup> = present.copied().collect();

    let lives = &view.history.lives;
    let last_change = lives.iter().map(|life| life.to.unwrap_or(life.from)).max();
    let is_unsettled = last_change.is_some_and(|at| now.since(at) < FOLLOWED_WITHIN);
    // After a loss, nothing is removed or taken from a user for 10 minutes. Any fault may look like a loss to some member.
    let has_loss = lives.iter().any(|life| life.end.is_some_and(|end| end != LifeEnd::Left))
        || Disturbances::of(view.cluster, evidence.bounds).affect(Time::ZERO, now);

    let mut cases = Cases::default();
    let broken = |id: &ChildId, what: &str| {
        Err(Violation::safety("singletons-are-followed", now, format!("{id} {what}")).of(id))
    };
    for child in converged {
        if let Some(declared) = agreed_entry(&members, &child.id) {
            let is_users = child.kind != declared.spec().kind;
            let may_stay = is_users && (has_loss || members.iter().any(|member| member.kinds.contains(&child.kind)));
            let mut runs = view.journal.alive().filter(|run| evidence.core.contains(&run.node) && run.id == child.id);
            if cases.judges(is_unsettled || may_stay) && (is_users || runs.any(|run| *run.spec != *declared.spec())) {
                return broken(&child.id, "differs from what all members with its kind declare");
            }
        } else if is_dropped(&members, child)
            && cases.judges(is_unsettled || has_loss || is_kept_as_suspended(converged, child))
        {
            return broken(&child.id, "is still listed, although no member declares it");
        }
    }
    Ok(cases)
}

/// Returns the singleton with this id, if all members that have its kind have the same list.
fn agreed_entry<'a>(members: &[&'a ScopeSetup], id: &ChildId) -> Option<&'a ChildSpec> {
    let declared = |member: &&'a ScopeSetup| member.children.iter().find(|child| child.id() == id);
    let (member, entry) = members.iter().find_map(|member| Some((member, declared(member)?)))?;
    let kind = &entry.spec().kind;
    let mut able = members.iter().filter(|other| other.kinds.contains(kind));
    (is_singleton(kind) && able.all(|other| other.children == member.children)).then_some(entry)
}

/// Whether a child is a singleton, a lister or a row whose kind no member has, and all members with a list agree on it.
fn is_dropped(members: &[&ScopeSetup], child: &ChildInfo) -> bool {
    let lists = Vec::from_iter(members.iter().map(|member| &member.children).filter(|list| !list.is_empty()));
    let is_agreed = lists.array_windows().all(|[last, next]| last == next);
    let follows_lists = is_singleton(&child.kind) || child.kind.as_str().starts_with(ROW_PREFIX);
    follows_lists && is_agreed && !members.iter().any(|member| member.kinds.contains(&child.kind))
}

/// Whether a child or its lister is suspended.
fn is_kept_as_suspended(listing: &[ChildInfo], child: &ChildInfo) -> bool {
    let lister = child.kind.as_str().strip_prefix(ROW_PREFIX).map(str::as_bytes);
    let mut keepers = listing.iter().filter(|other| other.id == child.id || Some(other.id.as_bytes()) == lister);
    keepers.any(|keeper| matches!(keeper.state, ChildState::Suspended(_)))
}

/// Checks `singletons-move-on`. A case is a singleton whose first runs have failed, or a lister whose first run has had failing attempts.
pub(in crate::invariants) fn singletons_move_on(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut by_child: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
    for run in view.journal.runs().iter().filter(|run| is_singleton(&run.spec.kind)) {
        by_child.entry(&run.id).or_default().push(run);
    }

    let setups = setups(&view.history);
    let faults = Disturbances::of(view.cluster, evidence.bounds);
    let is_bad = |run: &Run| run.has_failed() || view.cluster.has_stalled(run.node, run.began);
    let mut cases = Cases::default();
    for (id, runs) in by_child {
        let Some(position) = runs.iter().position(|run| is_bad(run)) else { continue };
        let first = runs[position];
        let deadline = first.began + FAILING_MAX;
        let could_take_it = |instance: InstanceId| {
            let life = view.history.lives.iter().find(|life| life.instance == instance);
            let is_up = life.is_some_and(|life| life.from <= first.began && life.to.is_none_or(|to| to > deadline));
            is_up && instance != first.instance && setups[&instance].kinds.contains(&first.spec.kind)
        };
        let is_excused =
            faults.affect(first.began, deadline) || !setups.keys().any(|instance| could_take_it(*instance));
        let there = runs[position..].iter().take_while(|run| run.instance == first.instance && is_bad(run));
        let has_stayed = there.last().is_some_and(|last| last.ended.unwrap_or(view.cluster.now()) > deadline);
        if cases.judges(is_excused) && has_stayed {
            let detail = format!("{id} has kept failing on one host, and was not tried on another that has its kind");
            return Err(Violation::safety("singletons-move-on", deadline, detail).on(first.node).of(id));
        }
    }
    Ok(cases)
}
