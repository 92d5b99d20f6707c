//! Checks that a child that can't start on one host moves to one where it can.
//!
//! From outside, the only proof that another host could take the child is that it runs a child with the same requirements. So a streak of
//! failed starts is judged only while such a sibling runs elsewhere.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{InstanceId, Time};
use haulout::{ChildId, Restart};

use crate::base::trace::At;
use crate::checker::journal::{Ending, Run};
use crate::checker::verdict::Violation;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// A node may fail this many starts in a row only if no other node could take the child. So many attempts take longer than the node needs
/// to learn about the others.
const FAILURES_MAX: usize = 8;
/// How long the claim on a run may take to reach the failing node.
const CLAIMED_WITHIN: Duration = Duration::from_secs(1);
/// How long a node that has found no working run waits before a failure makes it look again.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// Checks `failing-moves-on`: a child whose starts fail on one node is tried on another node that runs children of its kind.
pub(in crate::invariants) fn failing_starts_move_on(evidence: &Evidence<'_>) -> Checked {
    what_fails_moves_on(&Facts::of(evidence.view, evidence.bounds))
}

/// Checks that a child is not retried indefinitely on one node while a mutually known member runs another child of its kind, and no
/// fault affects the two. This applies if the version has never started, and has not failed or been declined elsewhere.
fn what_fails_moves_on(facts: &Facts<'_>) -> Checked {
    let mut cases = Cases::default();
    let mut failing: BTreeMap<(&ChildId, u64), (InstanceId, Vec<&Run>)> = BTreeMap::new();
    for run in facts.journal.runs().iter().filter(|run| run.spec.restart != Restart::Temporary) {
        let (instance, failed) = failing.entry((&run.id, run.epoch.birth)).or_insert((run.instance, Vec::new()));
        let is_elsewhere = *instance != run.instance;
        if is_elsewhere || run.started.is_some() || run.ending == Some(Ending::Declined) {
            // The version has been up, declined or tried elsewhere, so other rules decide where it goes. Replacing the instance makes all
            // its later runs count as elsewhere, which skips them.
            *instance = InstanceId::LOWEST;
            continue;
        }

        if run.failed_to_start() {
            failed.push(run);
            // A case is a child whose first start failed. Whether it must move is known only after the last allowed failure.
            if failed.len() == 1 {
                cases.judges(runs_its_kind(facts, failed).is_none());
            }
        }
        if failed.len() >= FAILURES_MAX
            && let Some(able) = runs_its_kind(facts, failed)
        {
            let detail = format!(
                "{} has failed {} times on {} since {}, and never elsewhere; {} on {} ran throughout",
                run.id,
                failed.len(),
                facts.name(run.node),
                At(failed[0].began),
                able.id,
                facts.name(able.node)
            );
            return Err(Violation::safety("failing-moves-on", run.began, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Returns a run of another child with the same requirements, on a member that could have taken this one.
fn runs_its_kind<'a>(facts: &Facts<'a>, failed: &[&Run]) -> Option<&'a Run> {
    let first = failed.first()?;
    let last = failed.last()?;
    let from = first.began;
    let to = last.began;
    // One failure finds a working run, the next sees that it has stayed up, and only the run after that is one too many.
    let may_have_searched_again = failed.iter().rev().nth(2).is_some_and(|run| run.began >= from + SEARCH_INTERVAL);
    // The node searches once for all children of a kind, so the failure of a sibling may have taken the turn of the first one.
    let is_sibling =
        |run: &&Run| run.instance == first.instance && run.spec.kind == first.spec.kind && run.failed_to_start();
    let siblings = facts.journal.runs().iter().filter(is_sibling).map(|run| run.began);
    let searched = siblings.filter(|began| *began + SEARCH_INTERVAL > from).fold(from, Time::min);
    facts.journal.runs().iter().find(|run| {
        let is_alike = run.spec.kind == first.spec.kind && run.spec.node_selector == first.spec.node_selector;
        let was_found =
            |started: Time| started + CLAIMED_WITHIN <= searched || started <= from && may_have_searched_again;
        let ran = run.started.is_some_and(was_found)
            && run.signalled.is_none_or(|signalled| signalled > to)
            && run.ended.is_none_or(|ended| ended > to);
        // A member that ends soon afterwards may have been leaving, and then takes no children.
        let stays =
            || facts.life(run.instance).is_some_and(|life| life.to.is_none_or(|end| end > to + facts.bounds.aftermath));
        let is_known = || {
            let sees = |observer, member| [from, to].iter().all(|at| facts.view(observer, member, *at) == Some(true));
            sees(first.instance, run.instance) && sees(run.instance, first.instance)
        };
        // A fault may keep the two nodes from learning about each other. A node whose store fails takes no children that use it.
        let touched = || {
            [run.node, first.node].iter().any(|node| facts.touched(*node, from, to)) || facts.has_store_failed(from, to)
        };
        is_alike && ran && run.instance != first.instance && stays() && is_known() && !touched()
    })
}
