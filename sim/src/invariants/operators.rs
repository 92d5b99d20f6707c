//! What nodes tell an operator, compared with where children have really run. A statement is judged only in a cluster that has come to
//! rest after its last change.
//!
//! Plans and explanations are exact only when every earlier change has taken effect. So [`Steps`] lists everything that may move children,
//! each with the time that it may take, and the checks excuse whatever overlaps another step or a fault.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use haulout::admin::Verdict;
use haulout::proto::{Command, InstanceId, Reply, ScopeSetup, Time};
use haulout::{ChildId, Epoch};

use super::children::blame::RESERVE_MAX;
use super::children::blame::flapping::returns_as_reserve;
use super::children::blame::killers::has_suspects;
use super::children::supervision;
use super::disturbances::Disturbances;
use super::{Cases, Checked, Evidence};
use crate::NodeIdx;
use crate::checker::history::{Call, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::cluster::{Change, Inspection, Planned};

/// How long a change may take that has nothing to wait for.
pub(crate) const SOON: Duration = Duration::from_secs(5);
/// How long a change of members may take. It is longer than the waits for a node, and for the place of an older one.
pub(crate) const SETTLED: Duration = Duration::from_secs(40);

/// Something that may move, start or end children.
#[derive(Clone, Copy, PartialEq)]
enum Step<'a> {
    Joins(InstanceId),
    Goes,
    Drain(bool),
    Restart(&'a ChildId),
    Other,
}

impl Step<'_> {
    /// Returns how long the step may take to have its full effect.
    fn takes(self) -> Duration {
        if matches!(self, Step::Joins(_) | Step::Goes) { SETTLED } else { SOON }
    }
}

/// A step, with its time and its node.
#[derive(Clone, Copy)]
struct TimedStep<'a> {
    at: Time,
    node: NodeIdx,
    step: Step<'a>,
}

/// The steps of a run, in order.
struct Steps<'a> {
    view: &'a View<'a>,
    all: Vec<TimedStep<'a>>,
    /// Crashes are steps, so they are not among these.
    faults: Disturbances,
}

impl<'a> Steps<'a> {
    /// Returns `None` outside the main scope.
    fn of(evidence: &Evidence<'a>) -> Option<Self> {
        let view = evidence.view;
        if view.scope != view.cluster.scope() {
            return None;
        }

        let mut all = Vec::new();
        for call in &view.history.calls {
            let step = match &call.command {
                Command::Leave { .. } => Step::Goes,
                Command::Drain { is_drained } => Step::Drain(*is_drained),
                Command::Restart { id, .. } => Step::Restart(id),
                Command::Start { .. } | Command::Update { .. } | Command::Apply { .. } => Step::Other,
                Command::Terminate { .. } | Command::Delete { .. } | Command::Override { .. } => Step::Other,
                _ => continue,
            };
            all.push(TimedStep { at: call.called, node: call.node, step });
        }
        for life in &view.history.lives {
            all.push(TimedStep { at: life.from, node: life.node, step: Step::Joins(life.instance) });
        }
        for life in view.history.lives.iter().filter(|life| life.end != Some(LifeEnd::Left)) {
            if let Some(crashed) = life.to {
                all.push(TimedStep { at: crashed, node: life.node, step: Step::Goes });
            }
        }
        // A run that fails, completes or becomes idle changes where children run without any command.
        let acts_alone =
            |run: &&Run| run.spec.is_on_demand() || run.signalled.is_none() && run.ending != Some(Ending::Killed);
        for run in view.journal.runs().iter().filter(acts_alone) {
            if let Some(ended) = run.ended {
                all.push(TimedStep { at: ended, node: run.node, step: Step::Other });
            }
        }

        all.sort_by_key(|timed| timed.at);
        let mut faults = Disturbances::without_crashes(view.cluster, evidence.bounds);
        // A plan can't foresee that a node comes back as a reserve, or when that ends.
        for back in returns_as_reserve(&view.history) {
            faults.add(back, back + RESERVE_MAX);
        }
        Some(Steps { view, all, faults })
    }

    /// Whether all steps up to `to` had taken effect by `from`, apart from those that `is_own` selects.
    fn rest(&self, from: Time, to: Time, is_own: impl Fn(Time, Step<'a>) -> bool) -> bool {
        // A fault may get a member declared down. Its return is a change of members, and takes as long as any other.
        if to >= self.view.cluster.now() || self.faults.affect(from - SETTLED, to) {
            return false;
        }
        let mut earlier = self.all.iter().take_while(|timed| timed.at <= to);
        earlier.all(|&TimedStep { at, step, .. }| at + step.takes() <= from || is_own(at, step))
    }

    /// Returns the node and the epoch of each child that was running at a time.
    fn places(&self, at: Time) -> BTreeMap<&'a ChildId, (&'a str, Epoch)> {
        let runs =
            self.view.journal.runs().iter().filter(|run| run.began < at && run.ended.is_none_or(|end| end >= at));
        runs.map(|run| (&run.id, (self.view.cluster.name(run.node), run.epoch))).collect()
    }

    fn members(&self, at: Time) -> impl Iterator<Item = (&'a str, InstanceId)> {
        let lives =
            self.view.history.lives.iter().filter(move |life| life.from <= at && life.to.is_none_or(|to| to > at));
        lives.map(|life| (self.view.cluster.name(life.node), life.instance))
    }

    /// Returns the settings with which an instance has joined the scope.
    fn setup(&self, instance: InstanceId) -> Option<&'a ScopeSetup> {
        self.view.history.calls.iter().filter(|call| call.instance == Some(instance)).find_map(|call| {
            match &call.command {
                Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) => Some(setup),
                _ => None,
            }
        })
    }

    /// Returns by when a plan must have come true, if its change was made next, and nothing else happened.
    fn due(&self, plan: &Planned) -> Option<Time> {
        let &TimedStep { at, node, step } = self.all.iter().find(|timed| timed.at > plan.at)?;
        let member = |name: &str| self.members(plan.at).find(|(other, _)| *other == name).map(|(_, instance)| instance);
        let placed_by = |instance| self.setup(instance).map(|setup| (&setup.kinds, &setup.labels, setup.weight));
        let (name, is_planned) = match (&plan.change, step) {
            (Change::Without(name), _) => (name, matches!(step, Step::Goes | Step::Drain(true))),
            (Change::With { name, like: Some(like) }, Step::Joins(new)) => {
                (name, member(like).and_then(placed_by) == placed_by(new))
            }
            (Change::With { name, like }, _) => (name, like.is_none() && step == Step::Drain(false)),
        };

        let due = at + step.takes();
        let is_alone = self.all.iter().filter(|other| other.at == at).count() == 1;
        let is_made = is_planned && is_alone && self.view.cluster.name(node) == name;
        // Suspects are placed apart, wherever placement would put them.
        let has_suspects = [plan.at, due].iter().any(|at| has_suspects(self.view, *at));
        (is_made && !has_suspects && self.rest(plan.at, due, |other, _| other == at)).then_some(due)
    }

    /// Returns the inspections of a cluster at rest, and counts the others.
    fn inspections(&self, cases: &mut Cases) -> Vec<&'a Inspection> {
        let all = self.view.cluster.operator.inspections.iter();
        let (judged, excused): (Vec<_>, Vec<_>) =
            all.partition(|inspection| self.rest(inspection.at, inspection.at, |_, _| false));
        *cases += Cases::excused(excused.len());
        judged
    }
}

/// Checks that a Temporary or staying child is never stopped in order to move it. An operator may stop one with a restart, a drain, a
/// suspend or a move, so those runs are removed from the journal before the general check.
pub(super) fn temporary_stays(evidence: &Evidence<'_>) -> Checked {
    let View { cluster, scope, journal, history } = evidence.view;
    let is_operators = |call: &&Call| {
        matches!(call.command, Command::Drain { .. } | Command::Restart { .. } | Command::Override { .. })
    };
    let commands: Vec<&Call> = history.calls.iter().filter(is_operators).collect();
    if commands.is_empty() {
        return supervision::temporary_stays(evidence);
    }

    let is_ordered = |run: &Run| {
        let mut before =
            commands.iter().filter(|call| call.instance == Some(run.instance) && Some(call.called) <= run.signalled);
        let drain = before.clone().rfind(|call| matches!(call.command, Command::Drain { .. }));
        let is_overridden = |call: &&Call| {
            Some(call.called) <= run.signalled && matches!(&call.command, Command::Override { id, .. } if *id == run.id)
        };
        drain.is_some_and(|call| matches!(call.command, Command::Drain { is_drained: true }))
            || commands.iter().any(is_overridden)
            || before.any(|call| {
                call.called >= run.began && matches!(&call.command, Command::Restart { id, .. } if *id == run.id)
            })
    };
    let journal = Cow::Owned(journal.filtered(|run| !is_ordered(run)));
    let view = View { cluster, scope: *scope, journal, history: Cow::Borrowed(history) };
    supervision::temporary_stays(&Evidence { view: &view, ..*evidence })
}

/// Checks that children run where a plan has said, once the planned change has been made. It applies the moves of the plan to the places at
/// the time of the plan, and compares the result with the journal.
pub(super) fn plans_come_true(evidence: &Evidence<'_>) -> Checked {
    let plans = &evidence.view.cluster.operator.plans;
    let mut cases = Cases::default();
    if plans.is_empty() {
        return Ok(cases);
    }
    let Some(steps) = Steps::of(evidence) else { return Ok(cases) };

    for plan in plans {
        let due = steps.due(plan);
        cases.judges(due.is_none());
        let Some(due) = due else { continue };
        let violation = |detail| Violation::safety("plans-come-true", due, detail).on(plan.node);
        let moves = plan.moves.as_ref().ok_or_else(|| violation(format!("it refused to plan {:?}", plan.change)))?;
        let nodes = |at| -> BTreeMap<_, _> { steps.places(at).into_iter().map(|(id, (node, _))| (id, node)).collect() };
        let mut expected = nodes(plan.at);
        let after = nodes(due);
        for planned in moves {
            match &planned.to {
                Some(to) => {
                    expected.insert(&planned.id, to);
                }
                // A child that has nowhere to go keeps running on a drained node, and ends with a node that leaves.
                None if steps.members(due).any(|(name, _)| planned.from.as_deref() == Some(name)) => {}
                None => {
                    expected.remove(&planned.id);
                }
            }
        }

        if let Some(id) = expected.keys().chain(after.keys()).find(|id| expected.get(*id) != after.get(*id)) {
            let is = after.get(id);
            let said = expected.get(id);
            return Err(violation(format!("{id} runs on {is:?}, but the plan {:?} said {said:?}", plan.change)).of(id));
        }
    }
    Ok(cases)
}

/// Checks that a drained node lists exactly the children that still run on it, each with the reason why it can't move.
pub(super) fn drains_name_what_stays(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    let mut cases = Cases::default();
    if cluster.operator.inspections.is_empty() {
        return Ok(cases);
    }
    let Some(steps) = Steps::of(evidence) else { return Ok(cases) };

    for inspection in steps.inspections(&mut cases) {
        for (&node, stuck) in &inspection.drained {
            cases.judged += 1;
            let running = steps.places(inspection.at).into_iter().filter(|(_, (name, _))| *name == cluster.name(node));
            if !running.map(|(id, _)| id).eq(stuck.keys()) || stuck.values().any(Option::is_none) {
                let detail = format!("it lists {stuck:?}");
                return Err(Violation::safety("drains-name-what-stays", inspection.at, detail).on(node));
            }
        }
    }
    Ok(cases)
}

/// Checks that an explanation lists every member, that its first eligible candidate is called the owner, and that a child that may move
/// runs there. Without such a candidate, the child may run only on a drained node.
pub(super) fn explanations_are_true(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    let mut cases = Cases::default();
    if cluster.operator.inspections.is_empty() {
        return Ok(cases);
    }
    let Some(steps) = Steps::of(evidence) else { return Ok(cases) };

    for Inspection { at, node, explained, drained } in steps.inspections(&mut cases) {
        let places = steps.places(*at);
        for child in explained {
            cases.judged += 1;
            let runs_on = places.get(&child.id).map(|(node, _)| *node);
            let mut candidates = child.candidates.iter();
            let first = candidates.find(|candidate| matches!(candidate.verdict, Verdict::Owner | Verdict::Eligible));
            let is_true = match first {
                Some(first) => first.verdict == Verdict::Owner && (child.stays || runs_on == Some(&first.node)),
                None => runs_on.is_none_or(|name| drained.keys().any(|node| cluster.name(*node) == name)),
            };
            if !is_true || child.candidates.len() != steps.members(*at).count() {
                let detail = format!("{} runs on {runs_on:?}, but its candidates are {:?}", child.id, child.candidates);
                return Err(Violation::safety("explanations-are-true", *at, detail).on(*node).of(&child.id));
            }
        }
    }
    Ok(cases)
}

/// Checks that an accepted restart raises the run number of a child by exactly one, and that a refused one changes nothing. Another restart
/// of the child or another step at that time is an excuse, because it may begin a run too.
pub(super) fn restarts_run_again(evidence: &Evidence<'_>) -> Checked {
    let mut steps = None;
    let mut cases = Cases::default();
    for call in &evidence.view.history.calls {
        let Command::Restart { id, .. } = &call.command else { continue };
        let Some(steps) = steps.get_or_insert_with(|| Steps::of(evidence)) else { break };
        let called = call.called;
        let due = call.called + SOON;
        let Some(&(_, epoch)) = steps.places(called).get(id) else { continue };

        let is_near = |at: Time| at + SOON > called && at <= due;
        let is_once =
            steps.all.iter().filter(|timed| is_near(timed.at) && timed.step == Step::Restart(id)).count() == 1;
        let is_accepted = matches!(call.answer, Some((_, Reply::Restarting(Ok(())))));
        let next = steps.places(due).get(id).map(|(_, epoch)| *epoch);
        // A suspect moves once more when its trial ends.
        let has_suspects = has_suspects(steps.view, called);
        let is_excused =
            !is_once || has_suspects || !steps.rest(called, due, |_, step| matches!(step, Step::Restart(_)));
        let expected = if is_accepted { Epoch { run: epoch.run + 1, ..epoch } } else { epoch };
        if cases.judges(is_excused) && next != Some(expected) {
            let detail = format!("run {epoch} of {id} is followed by {next:?}");
            return Err(Violation::safety("restarts-run-again", due, detail).on(call.node).of(id));
        }
    }
    Ok(cases)
}
