//! Placement: children run where the placement function puts them, and no more of them move than necessary.
//!
//! Placement is a pure function of the members and the child. So the checks recompute the owner from the members that the converged cluster
//! lists, and compare it with where the child runs. They skip children whose node also depends on history, such as those that never move.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::placement::{Candidate, hash_key, owner};
use haulout::proto::{InstanceId, Time};
use haulout::{ChildId, ChildInfo, ChildState, Kind, MemberInfo, Restart, Spec};

use crate::NodeIdx;
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::invariants::command_index::{Entry, by_child, startup_specs};
use crate::invariants::overrides::may_be_moved;
use crate::invariants::{Cases, Checked, Evidence};

/// How long a new node may wait to take the place of an older one, plus time for the moves that follow.
pub(crate) const PLACED_WITHIN: Duration = Duration::from_secs(40);

/// Checks that each child of the converged listing runs on its owner, or is unplaced because no member can run it.
pub(in crate::invariants) fn children_run_where_they_belong(evidence: &Evidence<'_>) -> Checked {
    let Some(converged) = evidence.converged else { return Ok(Cases::default()) };
    let Some(&node) = evidence.core.first() else { return Ok(Cases::default()) };
    let view = evidence.view;
    let members = Members::new(view.members(node));
    // Which of two members with the same name loses depends on which settled first, and that is not visible from outside.
    if members.share_names {
        return Ok(Cases::excused(converged.len()));
    }

    let mut runs = Runs::new(view.journal.runs(), members.all);
    runs.failing = view.journal.failing();
    runs.asked = startup_specs(&view.history);
    for (id, entries) in by_child(&view.history) {
        runs.asked.entry(id).or_default().extend(entries.iter().filter_map(Entry::may_have_made));
    }

    let moved = may_be_moved(view, Some(evidence));
    let mut cases = Cases::default();
    for child in converged {
        let place = if moved.contains(&child.id) { None } else { check_place(child, &members, &runs) };
        cases.judges(place.is_none());
        if let Some(Err(wrong)) = place {
            return Err(Violation::safety("placement", view.cluster.now(), wrong).of(&child.id));
        }
    }
    Ok(cases)
}

/// The members, with their placement candidates.
struct Members<'a> {
    all: &'a [MemberInfo],
    candidates: Vec<Candidate>,
    /// The candidates by name, for children that wait for their node.
    homes: Vec<Candidate>,
    share_names: bool,
}

impl<'a> Members<'a> {
    fn new(all: &'a [MemberInfo]) -> Self {
        let names: BTreeSet<&str> = all.iter().map(|member| &*member.name).collect();
        let candidates = all.iter().map(|member| Candidate::new(member.place.clone(), member.weight)).collect();
        let homes = all.iter().map(|member| Candidate::new(member.name.clone(), member.weight)).collect();
        Members { all, candidates, homes, share_names: names.len() < all.len() }
    }

    /// Returns the member that placement chooses for a child. A member that waits to take the place of an older one is chosen only if no
    /// other is eligible, unless the child is placed by the names of nodes.
    fn owner(
        &self,
        id: &ChildId,
        has_home: bool,
        declined: &[&MemberInfo],
        is_able: impl Fn(&MemberInfo) -> bool,
    ) -> Option<&'a MemberInfo> {
        let is_eligible =
            |member: &MemberInfo| member.settled && !member.draining && is_able(member) && !declined.contains(&member);
        let candidates = if has_home { &self.homes } else { &self.candidates };
        let eligible = self.all.iter().zip(candidates).filter(|(member, _)| is_eligible(member));
        let first_of = |waits: bool| {
            let some = eligible.clone().filter(|(member, _)| has_home || member.waits_for_place == waits);
            owner(hash_key(id.as_bytes()), some.map(|(member, candidate)| (candidate, member)))
        };
        first_of(false).or_else(|| first_of(true))
    }
}

/// Whether a member has the kind of a spec, and the labels that it selects.
pub(in crate::invariants) fn is_able(spec: &Spec, member: &MemberInfo) -> bool {
    member.kinds.contains(&spec.kind) && spec.selects(&member.labels)
}

/// What the journal and the commands add to a listing: the specs of running children, the members that declined them, and the specs
/// that were requested.
struct Runs<'a> {
    asked: BTreeMap<&'a ChildId, Vec<&'a Spec>>,
    /// The instances on which runs of a kind have failed. Such a host takes its children back only after a test, and a test never stops an
    /// exclusive or staying child.
    failing: BTreeSet<(InstanceId, &'a Kind)>,
    alive: BTreeMap<&'a ChildId, &'a Run>,
    declined: BTreeMap<&'a ChildId, Vec<(&'a Run, &'a MemberInfo)>>,
}

impl<'a> Runs<'a> {
    fn new(runs: &'a [Run], members: &'a [MemberInfo]) -> Self {
        let mut declined: BTreeMap<&ChildId, Vec<(&Run, &MemberInfo)>> = BTreeMap::new();
        for run in runs.iter().filter(|run| run.ending == Some(Ending::Declined)) {
            let by = members.iter().find(|member| member.instance == run.instance);
            if let Some(member) = by {
                declined.entry(&run.id).or_default().push((run, member));
            }
        }

        // A node that stays cut off may run another version of the child.
        let is_ours = |run: &&Run| members.iter().any(|member| member.instance == run.instance);
        let alive = runs.iter().filter(|run| run.is_alive()).filter(is_ours).map(|run| (&run.id, run)).collect();
        Runs { asked: BTreeMap::new(), failing: BTreeSet::new(), alive, declined }
    }

    /// Returns the members that declined each version that a run may belong to, beginning with the version it was started for. If
    /// another version with the same spec has won since, the run continued as that one, but its epoch still shows the first.
    fn versions(&self, run: &'a Run) -> impl Iterator<Item = Vec<&'a MemberInfo>> {
        let all = self.declined.get(&run.id).map_or(&[][..], Vec::as_slice);
        // Two concurrent starts may have the same logical clock. A member that declined one and then ran the other has not declined
        // this one.
        let ran_since = |declined: &Run| declined.instance == run.instance && declined.began < run.began;
        let counts = move |declined: &Run| declined.spec == run.spec && !ran_since(declined);
        let later = all.iter().filter(move |(declined, _)| counts(declined)).map(|(declined, _)| declined.epoch.birth);
        let clocks: BTreeSet<u64> = later.filter(|birth| *birth > run.epoch.birth).chain([run.epoch.birth]).collect();
        clocks.into_iter().map(move |birth| {
            let same = all.iter().filter(|(declined, _)| declined.epoch.birth == birth && counts(declined));
            same.map(|(_, member)| *member).collect()
        })
    }
}

/// Whether a child is placed by the names of nodes, regardless of the places they have taken over.
pub(in crate::invariants) fn has_home(spec: &Spec) -> bool {
    spec.waits_for_node().is_some() && spec.restart != Restart::Temporary
}

/// Whether a child stays where it runs, wherever placement would put it.
pub(in crate::invariants) fn is_never_moved(spec: &Spec) -> bool {
    spec.restart == Restart::Temporary || spec.stays()
}

/// Checks where a child runs, or that it rightly runs nowhere. Returns `None` if that can't be checked.
fn check_place(child: &ChildInfo, members: &Members<'_>, runs: &Runs<'_>) -> Option<Result<(), String>> {
    let all = runs.declined.get(&child.id).map_or(&[][..], Vec::as_slice);
    match &child.state {
        ChildState::Running => {
            let run = runs.alive.get(&child.id)?;
            // The placement of a child in a group depends on the others. `groups` checks it.
            if is_never_moved(&run.spec) || run.spec.group().is_some() {
                return None;
            }

            let may_refuse = |member: &MemberInfo| {
                (run.spec.is_exclusive() || run.spec.stays())
                    && member.instance != run.instance
                    && runs.failing.contains(&(member.instance, &run.spec.kind))
            };
            let owner = |life: Vec<&MemberInfo>| {
                members.owner(&child.id, has_home(&run.spec), &life, |member| is_able(&run.spec, member))
            };
            let owners: Vec<_> = runs.versions(run).map(owner).collect();
            // A host on which the kind has failed takes such a child back only when it has to start anyway, so the child may run on any
            // other node.
            if owners.iter().flatten().any(|owner| may_refuse(owner)) {
                return None;
            }
            let names: Vec<_> = owners.iter().map(|owner| owner.map(|member| &*member.name)).collect();
            if names.contains(&child.node.as_deref()) {
                return Some(Ok(()));
            }
            Some(Err(format!("{} runs on {:?}, but belongs on {:?}", child.id, child.node, names[0])))
        }
        // The listing does not say which version is unplaced. So exclude members that declined any version, and require what any
        // version requires of its node.
        ChildState::Unplaced(reason) => {
            let declined: Vec<_> = all.iter().map(|(_, member)| *member).collect();
            let asked = runs.asked.get(&child.id).map_or(&[][..], Vec::as_slice);
            let fits_specs =
                |member: &MemberInfo| asked.iter().all(|spec| spec.kind != child.kind || is_able(spec, member));
            let is_able = |member: &MemberInfo| member.kinds.contains(&child.kind) && fits_specs(member);
            Some(match members.owner(&child.id, false, &declined, is_able) {
                None => Ok(()),
                Some(owner) => Err(format!("{} is unplaced ({reason}), but {} could run it", child.id, owner.name)),
            })
        }
        _ => None,
    }
}

/// A converged scope at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The time of the snapshot.
    pub at: Time,
    /// The members that all nodes agreed on.
    pub members: Vec<MemberInfo>,
    /// The children that all nodes agreed on.
    pub children: Vec<ChildInfo>,
    /// The specs that they ran with.
    pub specs: BTreeMap<ChildId, Arc<Spec>>,
}

impl Snapshot {
    /// Takes a snapshot of a scope that has converged to these children. It leaves out children that placement alone does not decide:
    /// those that never move, were moved or declined, are exclusive and of a kind that has failed somewhere, or belong to a group, where a few
    /// more move.
    pub fn of(view: &View<'_>, core: &[NodeIdx], children: &[ChildInfo]) -> Self {
        let runs = view.journal.runs();
        let stays = |run: &&Run| is_never_moved(&run.spec) || run.ending == Some(Ending::Declined);
        let failing: BTreeSet<&Kind> = view.journal.failing().into_iter().map(|(_, kind)| kind).collect();
        let may_be_left = |spec: &Spec| spec.is_exclusive() && failing.contains(&spec.kind);
        let is_exempt = |run: &&Run| stays(run) || may_be_left(&run.spec) || run.spec.group().is_some();
        let mut exempt: BTreeSet<&ChildId> = runs.iter().filter(is_exempt).map(|run| &run.id).collect();
        exempt.extend(may_be_moved(view, None));

        let members = core.first().map_or(Vec::new(), |&node| view.members(node).to_vec());
        let is_ours = |run: &&Run| run.is_alive() && members.iter().any(|member| member.instance == run.instance);
        let specs = runs.iter().filter(is_ours).map(|run| (run.id.clone(), run.spec.clone())).collect();
        let children = children.iter().filter(|child| !exempt.contains(&child.id)).cloned().collect();
        Snapshot { at: view.cluster.now(), members, children, specs }
    }
}

/// Checks that a planned join or leave between two snapshots moved exactly the children whose owner it changed. Nothing else may have
/// happened in between.
///
/// # Errors
/// Returns the first child that moved unnecessarily, or did not move.
pub fn minimum_moves(before: &Snapshot, after: &Snapshot) -> Result<(), Violation> {
    let members = Members::new(&before.members);
    let later = Members::new(&after.members);
    let now: BTreeMap<&ChildId, &ChildInfo> = after.children.iter().map(|child| (&child.id, child)).collect();
    for was in &before.children {
        // A child that did not run can't move.
        let (Some(is), Some(spec)) = (now.get(&was.id), before.specs.get(&was.id)) else { continue };
        let is_able = |member: &MemberInfo| is_able(spec, member);
        let owners = [&members, &later].map(|members| members.owner(&was.id, has_home(spec), &[], is_able));
        let [old_owner, new_owner] = owners.map(|owner| owner.map(|owner| owner.instance));
        let has_moved = was.node != is.node;
        let was_restarted = !has_moved && was.epoch != is.epoch && was.restarts == is.restarts;
        let wrong = match old_owner == new_owner {
            true if has_moved => format!("{} moved from {:?} to {:?} unnecessarily", was.id, was.node, is.node),
            true if was_restarted => format!("{} restarted on {:?} unnecessarily", was.id, is.node),
            false if !has_moved && new_owner.is_some() && was.state == ChildState::Running => {
                let [old, new] = owners.map(|owner| owner.map(|owner| &owner.name));
                format!("{} stayed on {:?}, although its owner changed from {old:?} to {new:?}", was.id, was.node)
            }
            _ => continue,
        };
        return Err(Violation::safety("minimum-moves", after.at, wrong).of(&was.id));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
