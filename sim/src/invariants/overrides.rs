//! Suspended and moved children, compared with what operators have asked for.
//!
//! Commands for one child that overlap may take effect in any order, so a command is judged only until the next one may have acted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::{Command, Override, Reply, Time};
use haulout::{ChildId, ChildInfo, ChildState, StartReason};

use super::children::placement::is_able;
use super::command_index::is_refused_override;
use super::disturbances::Disturbances;
use super::{Cases, Checked, END, Evidence};
use crate::checker::history::{Call, Life};
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;

/// How long a new process may take to have the state of the scope.
const INFORMED_AFTER: Duration = Duration::from_secs(10);

/// What a command does with its child.
#[derive(Clone, Copy, PartialEq)]
enum Change<'a> {
    Suspend,
    Resume,
    MoveTo(&'a str),
    MoveBack,
    Terminate,
}

/// A command that may have taken effect.
#[derive(Clone, Copy)]
struct Order<'a> {
    change: Change<'a>,
    called: Time,
    /// When it was acknowledged, if it was.
    confirmed: Option<Time>,
    /// By when it has had any effect that it has.
    done: Time,
}

impl<'a> Order<'a> {
    fn of(call: &'a Call, view: &View<'_>) -> Option<(&'a ChildId, Self)> {
        let (id, change) = match &call.command {
            Command::Override { id, change: Override::Suspend, .. } => (id, Change::Suspend),
            Command::Override { id, change: Override::Resume, .. } => (id, Change::Resume),
            Command::Override { id, change: Override::Move(to), .. } => {
                (id, to.as_deref().map_or(Change::MoveBack, Change::MoveTo))
            }
            Command::Terminate { id, .. } => (id, Change::Terminate),
            _ => return None,
        };
        if is_refused_override(call) {
            return None;
        }
        let confirmed = match &call.answer {
            Some((at, Reply::Overridden(Ok(_)) | Reply::Terminated(Ok(())))) => Some(*at),
            _ => None,
        };
        // What a node has sent before its end may still be on its way.
        let life = view.history.lives.iter().find(|life| Some(life.instance) == call.instance)?;
        let done = confirmed.or(life.to.map(|to| to + INFORMED_AFTER)).unwrap_or(END);
        Some((id, Order { change, called: call.called, confirmed, done }))
    }
}

/// The commands of one scope by child, in the order in which they were given.
struct Orders<'a> {
    view: &'a View<'a>,
    by_child: BTreeMap<&'a ChildId, Vec<Order<'a>>>,
    faults: Disturbances,
}

impl<'a> Orders<'a> {
    /// Returns `None` if no operator has suspended or moved anything.
    fn of(evidence: &Evidence<'a>) -> Option<Self> {
        let view = evidence.view;
        view.history.calls.iter().find(|call| matches!(call.command, Command::Override { .. }))?;
        let mut by_child: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, order) in view.history.calls.iter().filter_map(|call| Order::of(call, view)) {
            by_child.entry(id).or_default().push(order);
        }
        Some(Orders { view, by_child, faults: Disturbances::without_crashes(view.cluster, evidence.bounds) })
    }

    /// Whether some informed process has outlived each one that has ended in a period.
    fn has_survivors(&self, from: Time, to: Time) -> bool {
        let lives = &self.view.history.lives;
        let outlives = |life: &Life, end: Time| {
            life.from + INFORMED_AFTER <= end && life.to.is_none_or(|own| own > end + Duration::from_secs(1))
        };
        let mut ends = lives.iter().filter_map(|life| life.to).filter(|end| (from..=to).contains(end));
        ends.all(|end| lives.iter().any(|life| outlives(life, end)))
    }

    /// Whether nothing has happened in a period by which the record of a child may have been lost or overwritten.
    fn keeps_records(&self, from: Time, to: Time) -> bool {
        !self.faults.affect(from, to) && (self.view.cluster.has_store() || self.has_survivors(from, to))
    }

    /// Returns the last command of some kinds, if it was acknowledged, met no fault and overlaps no other.
    fn last(&self, id: &ChildId, counts: impl Fn(Change<'_>) -> bool) -> Option<Order<'a>> {
        let mut orders = self.by_child.get(id)?.iter().rev().filter(|order| counts(order.change));
        let last = *orders.next()?;
        let is_clear = !self.faults.affect(last.called, last.confirmed?);
        (is_clear && orders.all(|earlier| earlier.done < last.called)).then_some(last)
    }
}

fn is_about_suspension(change: Change<'_>) -> bool {
    matches!(change, Change::Suspend | Change::Resume | Change::Terminate)
}

fn is_about_place(change: Change<'_>) -> bool {
    matches!(change, Change::MoveTo(_) | Change::MoveBack | Change::Terminate)
}

/// Returns the children that may prefer a place at the end, because an operator or the balancer may have moved them. Only with the
/// evidence does it leave out those whose move was undone.
pub(super) fn may_be_moved<'a>(view: &'a View<'_>, evidence: Option<&Evidence<'_>>) -> BTreeSet<&'a ChildId> {
    let orders = evidence.and_then(Orders::of);
    let is_undone = |id: &ChildId| {
        let last = orders.as_ref().and_then(|orders| orders.last(id, is_about_place));
        last.is_some_and(|last| !matches!(last.change, Change::MoveTo(_)))
    };
    let mut moved: BTreeSet<&ChildId> = view.cluster.loads.of.keys().collect();
    for call in &view.history.calls {
        if let Command::Override { id, change: Override::Move(Some(_)), .. } = &call.command
            && !is_undone(id)
        {
            moved.insert(id);
        }
    }
    moved
}

/// The moves that operators have asked for.
pub(super) struct Moves<'a>(Option<Orders<'a>>);

impl<'a> Moves<'a> {
    pub(super) fn of(evidence: &Evidence<'a>) -> Self {
        Moves(Orders::of(evidence))
    }

    /// Whether a move of a child may have been in effect at some time from `from` to `to`.
    pub(super) fn may_apply(&self, id: &ChildId, from: Time, to: Time) -> bool {
        let Some(orders) = &self.0 else { return false };
        let Some(of_child) = orders.by_child.get(id) else { return false };
        let undoes = |end: &Order<'_>, moved: &Order<'_>| {
            matches!(end.change, Change::MoveBack | Change::Terminate)
                && moved.done < end.called
                && end.confirmed.is_some_and(|confirmed| confirmed < from)
                && !orders.faults.affect(end.called, end.done)
        };
        let mut moves = of_child.iter().filter(|order| matches!(order.change, Change::MoveTo(_)) && order.called <= to);
        moves.any(|moved| !of_child.iter().any(|end| undoes(end, moved)))
    }
}

/// Checks `suspended-stays-down`: when a suspend returns, every run has been told to stop, and none begins until a resume or a terminate.
pub(super) fn suspended_stays_down(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let Some(orders) = Orders::of(evidence) else { return Ok(cases) };
    let view = evidence.view;
    for (id, of_child) in &orders.by_child {
        for suspend in of_child.iter().filter(|order| order.change == Change::Suspend) {
            let Some(confirmed) = suspend.confirmed else { continue };
            let ends = of_child.iter().filter(|order| matches!(order.change, Change::Resume | Change::Terminate));
            let until = ends.filter(|end| end.done >= suspend.called).map(|end| end.called).min().unwrap_or(END);
            if until <= confirmed {
                cases.excused += 1;
                continue;
            }
            // The runs before a fault are still checked, but the case counts as judged only if every run would have been.
            cases.judges(!orders.keeps_records(suspend.called, until.min(view.cluster.now())));

            let goes_on = |run: &&Run| {
                run.began < until
                    && view.journal.first_signal(run).is_none_or(|signalled| signalled > confirmed)
                    && run.ended.is_none_or(|ended| ended > confirmed)
                    && orders.keeps_records(suspend.called, run.began.max(confirmed))
            };
            if let Some(run) = view.journal.of(id).find(goes_on) {
                let detail = format!("{id} runs as {}, although it is suspended", run.epoch);
                return Err(Violation::safety("suspended-stays-down", run.began.max(confirmed), detail)
                    .on(run.node)
                    .of(id));
            }
        }
    }
    Ok(cases)
}

/// Whether a list may have removed a start-up child, because a process that lacks it was up after `since`.
fn may_be_unlisted(view: &View<'_>, id: &ChildId, since: Time) -> bool {
    let mut lists = Vec::new();
    for call in &view.history.calls {
        if let Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) = &call.command {
            lists.push((call, setup.children.iter().any(|child| child.id() == id)));
        }
    }
    let is_up_later = |call: &Call| {
        let life = view.history.lives.iter().find(|life| Some(life.instance) == call.instance);
        life.is_some_and(|life| life.to.is_none_or(|to| to >= since))
    };
    let is_listed = lists.iter().any(|(_, has_it)| *has_it);
    is_listed && lists.iter().any(|(call, has_it)| !has_it && is_up_later(call))
}

/// Checks `suspensions-end`: a child is listed as suspended at the end only if no resume or terminate has followed its last suspend.
pub(super) fn suspensions_end(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let (Some(orders), Some(converged)) = (Orders::of(evidence), evidence.converged) else { return Ok(cases) };
    let now = evidence.view.cluster.now();
    for child in converged.iter().filter(|child| orders.by_child.contains_key(&child.id)) {
        let Some(last) = orders.last(&child.id, is_about_suspension).filter(|last| last.change != Change::Suspend)
        else {
            continue;
        };
        // A node that was cut off may bring back an update that it has made to the suspended child.
        if cases.judges(orders.faults.affect(last.called, now)) && matches!(child.state, ChildState::Suspended(_)) {
            let detail = format!("{} is suspended, although it was resumed or terminated", child.id);
            return Err(Violation::liveness("suspensions-end", now, detail).of(&child.id));
        }
    }
    Ok(cases)
}

/// Checks `suspended-states-are-kept`: a resumed child gets the state that its last run has handed over, whoever has left meanwhile.
pub(super) fn suspended_states_are_kept(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let Some(orders) = Orders::of(evidence) else { return Ok(cases) };
    // The indices of runs refer to the journal of the whole cluster.
    let journal = evidence.view.cluster.journal();
    let faults = Disturbances::of(evidence.view.cluster, evidence.bounds);
    let mut last_runs: BTreeMap<&ChildId, usize> = BTreeMap::new();
    for (index, run) in journal.runs().iter().enumerate().filter(|(_, run)| run.scope == evidence.view.scope) {
        let Some(before) = last_runs.insert(&run.id, index) else { continue };
        let last = &journal.runs()[before];
        if run.reason != StartReason::Resumed || !journal.has_left(before) {
            continue;
        }
        let is_replaced = |call: &Call| {
            let is_about_it = match &call.command {
                Command::Update { spec, .. } => *spec.id() == run.id,
                Command::Terminate { id, .. } => *id == run.id,
                _ => false,
            };
            is_about_it && call.called <= run.began && call.answer.as_ref().is_none_or(|(at, _)| *at >= last.began)
        };
        let is_excused = faults.affect(last.began, run.began)
            || !orders.has_survivors(last.began, run.began)
            || evidence.view.history.calls.iter().any(is_replaced);
        if cases.judges(is_excused) && journal.inherited(index) != Some(before) {
            let detail = format!("{} was resumed without the state of {}", run.id, last.epoch);
            return Err(Violation::safety("suspended-states-are-kept", run.began, detail).on(run.node).of(&run.id));
        }
    }
    Ok(cases)
}

/// Whether a member ran a later version at a time, and so may have had the place of a member that it replaced. A child is moved to a
/// place, and stays with that place when the version is rolled back.
fn may_have_had_another_place(view: &View<'_>, name: &str, at: Time) -> bool {
    for call in &view.history.calls {
        let (Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _)) = &call.command else { continue };
        let Some(life) = view.history.lives.iter().find(|life| Some(life.instance) == call.instance) else { continue };
        let was_up = life.from <= at && life.to.is_none_or(|to| to >= at);
        if was_up && setup.version != "1" && view.cluster.name(life.node) == name {
            return true;
        }
    }
    false
}

/// Checks `moves-are-followed`: at the end, a child runs on the member to which it was last moved, if that one can run it.
pub(super) fn moves_are_followed(evidence: &Evidence<'_>) -> Checked {
    let mut cases = Cases::default();
    let (Some(orders), Some(converged)) = (Orders::of(evidence), evidence.converged) else { return Ok(cases) };
    let Some(&first) = evidence.core.first() else { return Ok(cases) };
    let view = evidence.view;
    let members = view.members(first);
    // Which member had which place at the time of a move is not recorded.
    let has_versions = members.iter().any(|member| member.place != member.name || member.version != "1");
    let failing = view.journal.failing();

    for ChildInfo { id, node, .. } in converged.iter().filter(|child| child.state == ChildState::Running) {
        let Some(Order { change: Change::MoveTo(to), called, .. }) = orders.last(id, is_about_place) else { continue };
        let Some(run) = view.journal.of(id).find(|run| run.is_alive()) else { continue };
        let target = members.iter().find(|member| &*member.name == to && is_able(&run.spec, member));
        let now = view.cluster.now();
        let is_excused = has_versions
            || may_have_had_another_place(view, to, called)
            || target.is_none_or(|target| failing.contains(&(target.instance, &run.spec.kind)))
            || !orders.has_survivors(called, now)
            || orders.faults.affect(called, now)
            || may_be_unlisted(view, id, called);
        if cases.judges(is_excused) && node.as_deref() != Some(to) {
            let detail = format!("{id} runs on {node:?}, although it was moved to {to}");
            return Err(Violation::liveness("moves-are-followed", now, detail).of(id));
        }
    }
    Ok(cases)
}
