//! Groups of children are spread evenly, exactly as the placement function says.
//!
//! The owner of a child in a group depends on the other children of that group, so the check of single children can't judge it. This one
//! recomputes the spread of each whole group in the converged cluster.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::placement::spreading::spread;
use haulout::proto::placement::{Candidate, hash_key};
use haulout::{ChildId, ChildState, GROUP_CHILDREN_MAX, MemberInfo, Spec};

use super::placement::{is_able, is_never_moved};
use crate::checker::journal::{Ending, Run};
use crate::checker::verdict::Violation;
use crate::invariants::command_index::{Entry, by_child};
use crate::invariants::overrides::may_be_moved;
use crate::invariants::{Cases, Checked, Evidence};

/// Whether two children can be spread together.
fn fit(one: &Spec, other: &Spec) -> bool {
    one.kind == other.kind && one.node_selector == other.node_selector
}

/// Returns where the children of each group run. Groups that can't be checked from outside are left out: those with a child that does
/// not run, can't move, was declined, or is exclusive and has failed somewhere, and those whose children do not match or are too many.
fn groups<'a>(evidence: &Evidence<'a>, members: &[MemberInfo]) -> BTreeMap<&'a str, BTreeMap<&'a ChildId, &'a Run>> {
    let Some(converged) = evidence.converged else { return BTreeMap::new() };
    let runs = evidence.view.journal.runs();
    let is_ours = |run: &&Run| run.is_alive() && members.iter().any(|member| member.instance == run.instance);
    let alive: BTreeMap<&ChildId, &Run> = runs.iter().filter(is_ours).map(|run| (&run.id, run)).collect();

    let mut unclear: BTreeSet<&str> = BTreeSet::new();
    let down: BTreeSet<&ChildId> =
        converged.iter().filter(|child| child.state != ChildState::Running).map(|child| &child.id).collect();
    for (id, entries) in by_child(&evidence.view.history) {
        if down.contains(id) {
            unclear.extend(entries.iter().filter_map(Entry::may_have_made).filter_map(Spec::group));
        }
    }
    let failing: BTreeSet<_> = evidence.view.journal.failing().into_iter().map(|(_, kind)| kind).collect();
    let is_odd = |run: &&Run| {
        run.ending == Some(Ending::Declined) || run.spec.is_exclusive() && failing.contains(&run.spec.kind)
    };
    unclear.extend(runs.iter().filter(is_odd).filter_map(|run| run.spec.group()));

    let mut groups: BTreeMap<&str, BTreeMap<&ChildId, &Run>> = BTreeMap::new();
    for (id, run) in alive {
        if let Some(group) = run.spec.group() {
            groups.entry(group).or_default().insert(id, run);
        }
    }
    groups.retain(|name, children| {
        let are_alike = children.values().zip(children.values().skip(1)).all(|(one, next)| fit(&one.spec, &next.spec));
        let may_move = children.values().all(|run| !is_never_moved(&run.spec));
        !unclear.contains(name) && are_alike && may_move && children.len() <= GROUP_CHILDREN_MAX
    });
    groups
}

/// Checks that each member has its weighted share of a group to within one child, and that each child runs where the placement function for
/// groups puts it. The first part does not use that function, so it also finds a bug in it.
pub(in crate::invariants) fn groups_are_even(evidence: &Evidence<'_>) -> Checked {
    let Some(&node) = evidence.core.first() else { return Ok(Cases::default()) };
    let view = evidence.view;
    let members = view.members(node);
    let names: BTreeSet<&str> = members.iter().map(|member| &*member.name).collect();
    // Of two members with the same name only one owns children.
    let is_excused = names.len() < members.len();
    let groups = if is_excused { BTreeMap::new() } else { groups(evidence, members) };
    let running: BTreeSet<&str> = view.journal.alive().filter_map(|run| run.spec.group()).collect();
    let mut cases = Cases::excused(running.len() - groups.len());

    let moved = may_be_moved(view, Some(evidence));
    for (name, children) in groups {
        // A moved child keeps its seat, so all others must still be where the function puts them.
        let has_moved = children.keys().any(|id| moved.contains(id));
        cases.judged += 1;
        let Some(spec) = children.values().next().map(|run| &run.spec) else { continue };
        let able = members.iter().filter(|member| member.settled && !member.draining && is_able(spec, member));
        let mut able: Vec<&MemberInfo> = able.collect();
        // A member that waits to take the place of an older one gets children only if no other member can run them.
        if able.iter().any(|member| !member.waits_for_place) {
            able.retain(|member| !member.waits_for_place);
        }

        let weight: usize = able.iter().map(|member| usize::from(member.weight)).sum();
        let broken = |id: &ChildId, wrong: String| {
            Err(Violation::safety("groups-are-even", view.cluster.now(), format!("group {name}: {wrong}")).of(id))
        };
        for member in &able {
            let has = children.values().filter(|run| run.instance == member.instance).count();
            // Both sides are multiplied by the total weight to avoid fractions, so a difference of `weight` is one child.
            let share = children.len() * usize::from(member.weight);
            let had = has * weight;
            if share.abs_diff(had) >= weight
                && !has_moved
                && let Some(id) = children.keys().next()
            {
                return broken(id, format!("{} has {has} of {} children", member.name, children.len()));
            }
        }

        let hashes: Vec<_> = children.keys().map(|id| hash_key(id.as_bytes())).collect();
        let candidates: Vec<_> =
            able.iter().map(|member| Candidate::new(member.place.clone(), member.weight)).collect();
        let owners = spread(&hashes, &candidates.iter().collect::<Vec<_>>(), |_, _| false);
        for ((id, run), owner) in children.iter().zip(owners) {
            let owner = owner.map(|owner| able[owner]);
            if owner.is_some_and(|owner| owner.instance != run.instance) && !moved.contains(id) {
                let owner = owner.map(|owner| &owner.name);
                return broken(id, format!("{id} runs on {:?}, but belongs on {owner:?}", run.node));
            }
        }
    }
    Ok(cases)
}
