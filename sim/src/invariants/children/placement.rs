//! Placement: children run where the pure function puts them, and no more of them move than have to.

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
use crate::invariants::{Cases, Checked, Evidence};

/// How long a newcomer may wait for the place of an older node, with some time for the moves that follow.
pub(crate) const PLACED_WITHIN: Duration = Duration::from_secs(40);

pub(in crate::invariants) fn children_run_where_they_belong(evidence: &Evidence<'_>) -> Checked {
    let Some(converged) = evidence.converged else { return Ok(Cases::default()) };
    let Some(&node) = evidence.core.first() else { return Ok(Cases::default()) };
    let view = evidence.view;
    let members = Members::new(view.members(node));
    // Who loses of two members with one name depends on who settled first, which nobody tells from outside.
    if members.share_names {
        return Ok(Cases::excused(converged.len()));
    }
    let mut runs = Runs::new(view.journal.runs(), members.all);
    runs.is_mixed = view.cluster.has_first_release();
    runs.failing = view.journal.failing();
    runs.asked = startup_specs(&view.history);
    for (id, entries) in by_child(&view.history) {
        runs.asked.entry(id).or_default().extend(entries.iter().filter_map(Entry::may_have_made));
    }
    let mut cases = Cases::default();
    for child in converged {
        let place = judge_place(child, &members, &runs);
        cases.judges(place.is_none());
        if let Some(Err(wrong)) = place {
            return Err(Violation::safety("placement", view.cluster.now(), wrong).of(&child.id));
        }
    }
    Ok(cases)
}

/// The members with what placement asks of them.
struct Members<'a> {
    all: &'a [MemberInfo],
    candidates: Vec<Candidate>,
    /// The same by their names, for children that wait for their node.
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

pub(in crate::invariants) fn is_able(spec: &Spec, member: &MemberInfo) -> bool {
    member.kinds.contains(&spec.kind) && spec.selects(&member.labels)
}

/// What the journal and the calls add to a listing: the spec of what runs, which members refused to run it, and what it
/// was asked for with.
struct Runs<'a> {
    /// Whether there are nodes of the first release, which run no child that has options.
    is_mixed: bool,
    asked: BTreeMap<&'a ChildId, Vec<&'a Spec>>,
    /// Where starts of a kind have failed: such a member may leave its children to others, and takes them back only when one
    /// that has to start anyway is up there.
    failing: BTreeSet<(InstanceId, &'a Kind)>,
    alive: BTreeMap<&'a ChildId, &'a Run>,
    declined: BTreeMap<&'a ChildId, Vec<(&'a Run, &'a MemberInfo)>>,
}

impl<'a> Runs<'a> {
    fn new(runs: &'a [Run], members: &'a [MemberInfo]) -> Self {
        let mut declined: BTreeMap<&ChildId, Vec<(&Run, &MemberInfo)>> = BTreeMap::new();
        for run in runs.iter().filter(|run| run.ending == Some(Ending::Declined)) {
            let by = members.iter().find(|member| member.instance == run.instance);
            by.into_iter().for_each(|member| declined.entry(&run.id).or_default().push((run, member)));
        }
        // Whoever is cut off to the end may run another life of it.
        let is_ours = |run: &&Run| members.iter().any(|member| member.instance == run.instance);
        let alive = runs.iter().filter(|run| run.is_alive()).filter(is_ours).map(|run| (&run.id, run)).collect();
        Runs { is_mixed: false, asked: BTreeMap::new(), failing: BTreeSet::new(), alive, declined }
    }

    /// Who declined the life that a run belongs to, for each life that it may be, first that which it was started for:
    /// where another life of the same spec has won since, the run went on as that one, and its number tells the first.
    fn lives(&self, run: &'a Run) -> impl Iterator<Item = Vec<&'a MemberInfo>> {
        let all = self.declined.get(&run.id).map_or(&[][..], Vec::as_slice);
        // Two concurrent starts may have one birth. Whoever declined one and then ran the other declined not this.
        let ran_since = |declined: &Run| declined.instance == run.instance && declined.began < run.began;
        let counts = move |declined: &Run| declined.spec == run.spec && !ran_since(declined);
        let later = all.iter().filter(move |(declined, _)| counts(declined)).map(|(declined, _)| declined.epoch.birth);
        let births: BTreeSet<u64> = later.filter(|birth| *birth > run.epoch.birth).chain([run.epoch.birth]).collect();
        births.into_iter().map(move |birth| {
            let same = all.iter().filter(|(declined, _)| declined.epoch.birth == birth && counts(declined));
            same.map(|(_, member)| *member).collect()
        })
    }
}

/// Whether nodes of the first release do not run a child.
fn has_options(spec: &Spec) -> bool {
    spec.waits_for_node().is_some()
        || spec.group().is_some()
        || spec.stays()
        || spec.inits_first()
        || spec.leave_stage() != 0
}

/// Whether a child belongs to nodes by their names, whichever places they have taken.
pub(in crate::invariants) fn has_home(spec: &Spec) -> bool {
    spec.waits_for_node().is_some() && spec.restart != Restart::Temporary
}

/// Whether a child stays where it runs, wherever placement would put it.
pub(in crate::invariants) fn is_never_moved(spec: &Spec) -> bool {
    spec.restart == Restart::Temporary || spec.stays()
}

/// What is wrong with where a child runs, or with its running nowhere; `None` if that can't be judged.
fn judge_place(child: &ChildInfo, members: &Members<'_>, runs: &Runs<'_>) -> Option<Result<(), String>> {
    let all = runs.declined.get(&child.id).map_or(&[][..], Vec::as_slice);
    match &child.state {
        ChildState::Running => {
            let run = runs.alive.get(&child.id)?;
            // Where a child of a group runs depends on the others, which `groups` looks at.
            let may_lack_owner = runs.is_mixed && has_options(&run.spec);
            if is_never_moved(&run.spec) || run.spec.group().is_some() || may_lack_owner {
                return None;
            }
            let may_refuse = |member: &MemberInfo| {
                member.instance != run.instance && runs.failing.contains(&(member.instance, &run.spec.kind))
            };
            let owner = |life: Vec<&MemberInfo>| {
                members.owner(&child.id, has_home(&run.spec), &life, |member| is_able(&run.spec, member))
            };
            let owners: Vec<_> = runs.lives(run).map(owner).collect();
            // Such an owner leaves children where they run, whoever would come next.
            if owners.iter().flatten().any(|owner| may_refuse(owner)) {
                return None;
            }
            let names: Vec<_> = owners.iter().map(|owner| owner.map(|member| &*member.name)).collect();
            Some(match names.contains(&child.node.as_deref()) {
                true => Ok(()),
                false => Err(format!("{} runs on {:?}, and belongs to {:?}", child.id, child.node, names[0])),
            })
        }
        // Which life it is that nobody runs is not told, so whoever declined any is left out, and whatever was asked of
        // its node in any.
        ChildState::Unplaced(reason) => {
            let declined: Vec<_> = all.iter().map(|(_, member)| *member).collect();
            let asked = runs.asked.get(&child.id).map_or(&[][..], Vec::as_slice);
            if runs.is_mixed && asked.iter().any(|spec| has_options(spec)) {
                return None;
            }
            let is_able =
                |member: &MemberInfo| asked.iter().all(|spec| spec.kind != child.kind || is_able(spec, member));
            let is_able = |member: &MemberInfo| member.kinds.contains(&child.kind) && is_able(member);
            Some(match members.owner(&child.id, false, &declined, is_able) {
                None => Ok(()),
                Some(owner) => Err(format!("{} is unplaced ({reason}), and {} could run it", child.id, owner.name)),
            })
        }
        _ => None,
    }
}

/// What a converged scope looked like at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// When.
    pub at: Time,
    /// The members that all agreed on.
    pub members: Vec<MemberInfo>,
    /// The children that all agreed on.
    pub children: Vec<ChildInfo>,
    /// The specs with which they ran.
    pub specs: BTreeMap<ChildId, Arc<Spec>>,
}

impl Snapshot {
    /// A scope that has converged to these children, without those that placement alone does not decide about:
    /// those that are not moved, those that somebody declined, those of a kind whose starts have failed somewhere, and those of
    /// groups, of which a few more move.
    pub fn of(view: &View<'_>, core: &[NodeIdx], children: &[ChildInfo]) -> Self {
        let runs = view.journal.runs();
        let stays = |run: &&Run| is_never_moved(&run.spec) || run.ending == Some(Ending::Declined);
        let failing: BTreeSet<&Kind> = view.journal.failing().into_iter().map(|(_, kind)| kind).collect();
        let is_mixed = view.cluster.has_first_release();
        let is_odd = |spec: &Spec| spec.group().is_some() || is_mixed && has_options(spec);
        let stays = |run: &&Run| stays(run) || failing.contains(&run.spec.kind) || is_odd(&run.spec);
        let exempt: BTreeSet<&ChildId> = runs.iter().filter(stays).map(|run| &run.id).collect();
        let members = core.first().map_or(Vec::new(), |&node| view.members(node).to_vec());
        let is_ours = |run: &&Run| run.is_alive() && members.iter().any(|member| member.instance == run.instance);
        let specs = runs.iter().filter(is_ours).map(|run| (run.id.clone(), run.spec.clone())).collect();
        let children = children.iter().filter(|child| !exempt.contains(&child.id)).cloned().collect();
        Snapshot { at: view.cluster.now(), members, children, specs }
    }
}

/// Whether, between two moments between which nothing happened but a planned join or leave, exactly those children
/// moved that the change of the members moves.
///
/// # Errors
/// The first child that moved without need, or did not move.
pub fn minimum_moves(before: &Snapshot, after: &Snapshot) -> Result<(), Violation> {
    let (members, later) = (Members::new(&before.members), Members::new(&after.members));
    let now: BTreeMap<&ChildId, &ChildInfo> = after.children.iter().map(|child| (&child.id, child)).collect();
    for was in &before.children {
        // What did not run has nothing to move.
        let (Some(is), Some(spec)) = (now.get(&was.id), before.specs.get(&was.id)) else { continue };
        let is_able = |member: &MemberInfo| is_able(spec, member);
        let owners = [&members, &later]
            .map(|members| members.owner(&was.id, has_home(spec), &[], is_able).map(|it| it.instance));
        let has_moved = was.node != is.node;
        let was_restarted = !has_moved && was.epoch != is.epoch && was.restarts == is.restarts;
        let wrong = match owners[0] == owners[1] {
            true if has_moved => format!("{} moved from {:?} to {:?} without need", was.id, was.node, is.node),
            true if was_restarted => format!("{} began anew on {:?} without need", was.id, is.node),
            false if !has_moved && owners[1].is_some() && was.state == ChildState::Running => {
                format!("{} stayed on {:?}, and belongs elsewhere now", was.id, was.node)
            }
            _ => continue,
        };
        return Err(Violation::safety("minimum-moves", after.at, wrong).of(&was.id));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
