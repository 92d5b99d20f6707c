//! Checks children that wait for their node to come back.
//!
//! Such a child stays down for the time in its spec when its node goes, so that a restart of the node does not move it. The check compares
//! each pair of consecutive runs on different instances.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::placement::{Candidate, beats, hash_key};
use haulout::proto::{Command, InstanceId, Time};
use haulout::{ChildId, Event, MemberInfo};

use super::placement::{has_home, is_able};
use crate::base::trace::At;
use crate::checker::journal::{Ending, Run};
use crate::checker::verdict::Violation;
use crate::invariants::facts::Facts;
use crate::invariants::overrides::Moves;
use crate::invariants::{Cases, Checked, Evidence};

/// Every member knows after this time which node runs a child.
const KNOWN_AFTER: Duration = Duration::from_secs(3);

/// Checks `nodes-are-awaited`: a child that waits for its node starts elsewhere only after that wait, unless the node was drained.
pub(in crate::invariants) fn nodes_are_awaited(evidence: &Evidence<'_>) -> Checked {
    let moves = Moves::of(evidence);
    // An operator who moves a waiting child wants it to start there.
    let is_moved = |before: &Run, run: &Run| moves.may_apply(&run.id, before.ended.unwrap_or(run.began), run.began);
    nobody_starts_what_waits(&Facts::of(evidence.view, evidence.bounds), is_moved)
}

/// Checks that a child whose node is gone starts elsewhere only after the wait in its spec.
fn nobody_starts_what_waits(facts: &Facts<'_>, is_moved: impl Fn(&Run, &Run) -> bool) -> Checked {
    let mut cases = Cases::default();
    let mut members: BTreeMap<InstanceId, &MemberInfo> = BTreeMap::new();
    for report in &facts.reports {
        if let Event::MemberUp(member) | Event::MemberDown(member) = report.event {
            members.insert(member.instance, member);
        }
    }

    let mut last: BTreeMap<&ChildId, &Run> = BTreeMap::new();
    for run in facts.journal.runs() {
        let Some(before) = last.insert(&run.id, run) else { continue };
        let Some(until) = waits_until(facts, before, run) else { continue };
        let ends = [before, run].map(|run| members.get(&run.instance));
        let [Some(gone), Some(next)] = ends else { continue };
        let home = |member: &MemberInfo| Candidate::new(member.name.clone(), member.weight);
        // A child waits only for a node that would get it back: one that can run it, and ranks above the next node.
        let may_return = is_able(&run.spec, gone) && beats(hash_key(run.id.as_bytes()), &home(gone), &home(next));
        if may_return && cases.judges(is_moved(before, run) || is_excused(facts, before, run)) && run.began < until {
            let detail = format!(
                "{} started on {} although it had to wait for {} until {}",
                run.id,
                facts.name(run.node),
                facts.name(before.node),
                At(until)
            );
            return Err(Violation::safety("nodes-are-awaited", run.began, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Returns until when a child waits for the node of its last run, or `None` if it does not wait, as after a drain.
fn waits_until(facts: &Facts<'_>, before: &Run, run: &Run) -> Option<Time> {
    let wait = run.spec.waits_for_node()?;
    if !has_home(&run.spec) {
        return None;
    }
    // A new node takes over the age of an absence from another member, so any clock may have measured a part of the wait.
    let wait = wait.div_f64(facts.clock_rate_max());

    let is_same = before.instance != run.instance && before.spec == run.spec && before.epoch.birth == run.epoch.birth;
    let ended = before.ended?;
    if !is_same || ended > run.began {
        return None;
    }
    let gone = facts.life(before.instance)?.to?;
    let mut commands =
        facts.history.calls.iter().filter(|call| call.instance == Some(before.instance) && call.called <= ended);
    if commands.clone().any(|call| matches!(call.command, Command::Drain { is_drained: true })) {
        return None;
    }
    // A node that stays may lose a child for other reasons, for example as a reserve.
    if gone > run.began && !commands.any(|call| matches!(call.command, Command::Leave { .. })) {
        return None;
    }

    // The next node does not wait for a node that, in its view, takes longer to leave than the child waits.
    let by = run.began.min(ended + wait);
    let is_gone = gone <= by && facts.view(run.instance, before.instance, by) != Some(true);
    let since = if is_gone { gone } else { ended };
    Some(since + wait)
}

/// Whether a fault may have kept the next node from knowing which node the child waits for, or that node has been back.
fn is_excused(facts: &Facts<'_>, before: &Run, run: &Run) -> bool {
    let Some(ended) = before.ended else { return true };
    let since = ended - facts.bounds.reach;
    // A crash counts as a fault of its node, but it is the very case that the child waits for. So the interval ends just before it.
    let moment = Duration::from_nanos(1);
    let until = facts.life(before.instance).and_then(|life| life.to).map_or(ended, |to| to.min(run.began)) - moment;
    let is_back = facts.history.lives.iter().any(|life| {
        life.node == before.node && life.instance != before.instance && life.from >= ended && life.from <= run.began
    });
    // The claim of a run may be lost with a process that dies just after the start.
    let may_be_unknown = |started: Time| before.ending == Some(Ending::Killed) && started + KNOWN_AFTER > ended;

    // A child does not wait for a node on which it has not come up, or which has declined it.
    before.started.is_none_or(may_be_unknown)
        || is_back
        || facts.touched(before.node, since, until)
        || facts.touched(run.node, since, run.began)
        || facts.declined(before.instance, &run.id, Time::ZERO, run.began)
}

#[cfg(test)]
mod tests {
    use haulout::Outcome;

    use super::*;
    use crate::checker::history::{FaultKind, LifeEnd};
    use crate::invariants::testing::{Fixture, at, epoch, instance, spec};
    use crate::{NodeIdx, Scenario};

    /// Goal: a child that does not wait is detected, unless a fault explains it. Method: its node leaves at second 100, and it starts
    /// on a node that placement ranks lower.
    #[test]
    fn a_child_that_does_not_wait_is_detected() {
        let check = |began: u64, wait: u64, fault: Option<FaultKind>| {
            // Choose an id for which placement prefers the first node.
            let is_first =
                |id: &&String| beats(hash_key(id.as_bytes()), &Candidate::new("n0", 100), &Candidate::new("n1", 100));
            let ids: Vec<String> = (0..9).map(|number| format!("x{number}")).collect();
            let id = ids.iter().find(is_first).expect("an id");
            let child = spec(id).wait_for_node(Duration::from_secs(wait)).expect("room for it");
            let mut fixture = Fixture::new(2);
            fixture.up(0, 1, 1).up(1, 0, 1);
            fixture.history.end_life(instance(0), at(100), LifeEnd::Left);
            fixture.run_of(&child, 0, epoch(1, 1), 10, 100, Outcome::Stopped);
            fixture.run_of(&child, 1, epoch(1, 2), began, 0, Outcome::Stopped);
            if let Some(fault) = fault {
                fixture.fault(fault, 99, 99);
            }
            nobody_starts_what_waits(&fixture.facts(), |_, _| false).is_ok()
        };
        assert!(!check(101, 30, None) && !check(128, 30, None));
        assert!(check(130, 30, None) && check(101, 1, None));
        assert!(check(101, 30, Some(FaultKind::Paused(NodeIdx(1)))));
    }

    /// Goal: only a move that is in effect excuses a child that does not wait. Method: no child waits, and its node crashes at second 20.
    #[test]
    fn only_a_move_in_effect_is_an_excuse() {
        let violated = |moves: &[&str]| {
            let moves = moves.join(",");
            let text = format!(
                "duration = '30s'
                cluster = {{ count = 3, seeds = 3, without = ['NodesAreAwaited'] }}
                events = [
                    {{ at = '3s', do = 'start', id = 'e', on = 'node-0', spec.node_selector.'haulout:node-wait' = '20000' }},
                    {{ at = '20s', do = 'down', node = 'node-2', for = '9s' }},
                    {moves}
                ]"
            );
            let scenario: Scenario = text.parse().expect("a scenario");
            scenario.run().verdict.broken()
        };
        let moved = "{ at = '5s', do = 'move', id = 'e', on = 'node-0', to = 'node-1' }";
        let moved_back = "{ at = '7s', do = 'move', id = 'e', on = 'node-0' }";
        let moved_in_time = "{ at = '20001ms', do = 'move', id = 'e', on = 'node-0', to = 'node-1' }";
        let moved_too_late = "{ at = '28s', do = 'move', id = 'e', on = 'node-0', to = 'node-1' }";
        for moves in [&[][..], &[moved, moved_back], &[moved_too_late]] {
            assert_eq!(violated(moves), Some("nodes-are-awaited"), "{moves:?}");
        }
        assert_eq!(violated(&[moved, moved_back, moved_in_time]), None);
    }
}
