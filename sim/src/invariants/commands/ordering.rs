//! Calls keep their order: for each child there is an order of the answered calls about it in which every answer is right, and
//! which agrees with the times at which they were made.
//!
//! Of two calls the first must come first in it if it was answered before the other one was made, and users may rely on it: it
//! was a terminate, an update or an awaited start, or the end of a child that was told; or the second one is a terminate; or both
//! were made on one node. Where faults, or members that came and went, may have kept somebody from knowing, nothing is asked.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::{Command, InstanceId, Reply, Time};
use haulout::{ChildId, Event, Spec, StartError, TerminateError, UpdateError};

use crate::NodeIdx;
use crate::checker::history::Call;
use crate::checker::verdict::Violation;
use crate::invariants::command_index::startup_specs;
use crate::invariants::facts::{END, Facts};
use crate::invariants::{Cases, Checked, Evidence};

/// More calls about one child are not put in order, and the case counts as undecided.
const CALLS_MAX: usize = 128;
/// After so many attempts the search gives up, and the case counts as undecided.
const ATTEMPTS_MAX: usize = 100_000;

/// What a call did to a child, as its answer says.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Did<'a> {
    Started(&'a Spec),
    /// It was there.
    Found(&'a Spec),
    /// It was there with another spec than the one that was asked for.
    FoundOther(&'a Spec),
    Updated(&'a Spec),
    Removed,
    FoundNothing,
    Awaited,
}

#[derive(Clone, Copy, Debug)]
struct Op<'a> {
    did: Did<'a>,
    on: (NodeIdx, InstanceId),
    called: Time,
    answered: Time,
    /// The place among the calls, to tell those of one instant apart.
    place: u64,
    /// Whether every later call is to see it.
    is_seen: bool,
    /// Whether it is to see every earlier call.
    sees_all: bool,
}

impl<'a> Op<'a> {
    /// `None` if the answer is not known, or says nothing of the child.
    fn of(call: &'a Call) -> Option<(&'a ChildId, Option<Self>)> {
        let (id, spec) = match &call.command {
            Command::Start { spec, .. } | Command::Update { spec, .. } => (spec.id(), Some(spec.spec())),
            Command::Terminate { id, .. } | Command::WaitUntilRunning { id, .. } => (id, None),
            _ => return None,
        };
        let instance = call.instance?;
        if call.answer.is_none() && matches!(call.command, Command::WaitUntilRunning { .. }) {
            return None;
        }
        let did = call.answer.as_ref().and_then(|(answered, reply)| {
            let did = match (reply, spec) {
                (Reply::Started(Ok(true)), Some(spec)) => Did::Started(spec),
                (Reply::Started(Ok(false)) | Reply::Updated(Ok(false)), Some(spec)) => Did::Found(spec),
                (Reply::Started(Err(StartError::AlreadyStarted { existing })), _) => Did::FoundOther(existing),
                (Reply::Updated(Ok(true)), Some(spec)) => Did::Updated(spec),
                (Reply::Updated(Err(UpdateError::NotFound)), _)
                | (Reply::Terminated(Err(TerminateError::NotFound)), _) => Did::FoundNothing,
                (Reply::Terminated(Ok(())), _) => Did::Removed,
                (Reply::Running(Ok(_)), _) => Did::Awaited,
                _ => return None,
            };
            Some((*answered, did))
        });
        let op = did.map(|(answered, did)| Op {
            did,
            on: (call.node, instance),
            called: call.called,
            answered,
            place: call.request.0,
            is_seen: !matches!(call.command, Command::Start { .. }),
            sees_all: matches!(call.command, Command::Terminate { .. }),
        });
        Some((id, op))
    }

    fn changes(&self) -> bool {
        matches!(self.did, Did::Started(_) | Did::Updated(_) | Did::Removed)
    }

    fn is_before(&self, later: &Op<'_>) -> bool {
        // In one moment only one node can know what came first.
        let is_over = self.answered < later.called
            || self.answered == later.called && self.place < later.place && self.on == later.on;
        is_over && (self.is_seen || later.sees_all || self.on == later.on)
    }
}

/// What a child is like at one point of an order, and which operation made it so.
#[derive(Clone, Copy, Debug, Default)]
struct State<'a> {
    spec: Option<&'a Spec>,
    by: Option<usize>,
}

/// When a member may have been lost, cut off or new, so that a later call need not see an earlier one.
pub(in crate::invariants) struct Unrest<'a> {
    facts: &'a Facts<'a>,
    changes: Vec<Time>,
}

impl<'a> Unrest<'a> {
    pub(in crate::invariants) fn new(facts: &'a Facts<'a>) -> Self {
        Unrest { facts, changes: facts.changes() }
    }

    pub(in crate::invariants) fn was_between(&self, from: Time, to: Time) -> bool {
        let since = from - self.facts.bounds.reach;
        let next = self.changes.partition_point(|at| *at < since);
        self.changes.get(next).is_some_and(|at| *at <= to) || self.facts.harmed(since, to)
    }
}

/// The search has made [`ATTEMPTS_MAX`] attempts without a result.
struct GaveUp;

/// The operations on one child, and which must come before which.
struct Search<'a> {
    ops: Vec<Op<'a>>,
    /// Of each, those before it.
    before: Vec<u128>,
    /// Whether the child is there in the end, if that follows from the operations.
    is_there: Option<bool>,
    tried: BTreeSet<(u128, Option<usize>)>,
}

impl<'a> Search<'a> {
    fn new(mut ops: Vec<Op<'a>>, unrest: &Unrest<'_>, is_there: Option<bool>) -> Self {
        ops.sort_by_key(|op| (op.answered, op.place));
        let mut before: Vec<u128> = Vec::new();
        for later in &ops {
            // Whoever was answered before is further in front.
            let earlier = ops
                .iter()
                .enumerate()
                .filter(|(_, earlier)| earlier.is_before(later) && !unrest.was_between(earlier.called, later.called));
            let before_it = earlier.fold(0, |all, (place, _)| all | 1 << place | before.get(place).unwrap_or(&0));
            before.push(before_it);
        }
        Search { ops, before, is_there, tried: BTreeSet::new() }
    }

    /// Whether an operation may have come right after whatever led to this state. What an earlier one did that need not have been
    /// known yet may be overlooked.
    fn fits(&self, state: State<'a>, place: usize) -> bool {
        let is_known = state.by.is_some_and(|by| self.before[place] & 1 << by != 0);
        match self.ops[place].did {
            Did::Started(_) => state.spec.is_none() || !is_known,
            Did::Found(spec) | Did::FoundOther(spec) => state.spec == Some(spec),
            Did::Updated(_) | Did::Removed => state.spec.is_some() || state.by.is_some() && !is_known,
            Did::FoundNothing => state.spec.is_none(),
            Did::Awaited => state.spec.is_some(),
        }
    }

    /// Whether the rest can be put in order after `done`.
    fn goes_on(&mut self, mut done: u128, state: State<'a>) -> Result<bool, GaveUp> {
        let is_free = |search: &Self, done: u128, place: usize| {
            done & 1 << place == 0 && search.before[place] & !done == 0 && search.fits(state, place)
        };
        // Whoever changes nothing and fits here keeps nobody from anything.
        while let Some(place) =
            (0..self.ops.len()).find(|&place| !self.ops[place].changes() && is_free(self, done, place))
        {
            done |= 1 << place;
        }
        if done.count_ones() as usize == self.ops.len() {
            return Ok(self.is_there.is_none_or(|is_there| is_there == state.spec.is_some()));
        }
        if self.tried.len() >= ATTEMPTS_MAX {
            return Err(GaveUp);
        }
        if !self.tried.insert((done, state.by)) {
            return Ok(false);
        }
        for place in (0..self.ops.len()).filter(|&place| is_free(self, done, place)).collect::<Vec<_>>() {
            let done = done | 1 << place;
            let spec = match self.ops[place].did {
                Did::Started(spec) | Did::Updated(spec) => Some(spec),
                _ => None,
            };
            if self.goes_on(done, State { spec, by: Some(place) })? {
                return Ok(true);
            }
            // Of two starts that cross either may be the one that stays.
            let crosses = matches!(self.ops[place].did, Did::Started(_)) && state.spec.is_some();
            if crosses && self.goes_on(done, state)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The ends of children that nodes have told.
fn ends<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (&'a ChildId, Op<'a>)> {
    facts.told.iter().filter_map(|told| {
        let Event::ChildCompleted { id, .. } = told.event else { return None };
        let runs = facts.journal.of(id).filter(|run| run.instance == told.by);
        let ended = runs.filter_map(|run| run.ended).filter(|ended| *ended <= told.at).max()?;
        let op = Op {
            did: Did::Removed,
            on: (told.node, told.by),
            called: ended,
            answered: told.at,
            place: u64::MAX,
            is_seen: true,
            sees_all: false,
        };
        Some((id, op))
    })
}

pub(in crate::invariants) fn calls_keep_order(evidence: &Evidence<'_>) -> Checked {
    let facts = Facts::of(evidence.view, evidence.bounds);
    let listed: Option<BTreeSet<&ChildId>> =
        evidence.converged.map(|listed| listed.iter().map(|child| &child.id).collect());
    orders_exist(&facts, listed.as_ref())
}

fn orders_exist(facts: &Facts<'_>, listed: Option<&BTreeSet<&ChildId>>) -> Checked {
    let mut cases = Cases::default();
    let startup = startup_specs(facts.history);
    let mut children: BTreeMap<&ChildId, Option<Vec<Op<'_>>>> = BTreeMap::new();
    for (id, op) in facts.history.calls.iter().filter_map(Op::of) {
        let ops = children.entry(id).or_insert_with(|| Some(Vec::new()));
        match op {
            Some(op) => ops.iter_mut().for_each(|ops| ops.push(op)),
            // It may have done anything.
            None => *ops = None,
        }
    }
    for (id, op) in ends(facts) {
        children.entry(id).or_default().iter_mut().for_each(|ops| ops.push(op));
    }
    let unrest = Unrest::new(facts);
    for (id, ops) in children {
        let Some(ops) = ops.filter(|_| !startup.contains_key(id)) else {
            cases.excused += 1;
            continue;
        };
        if ops.len() > CALLS_MAX {
            cases.undecided += 1;
            continue;
        }
        let Some(first) = ops.iter().map(|op| op.called).min() else { continue };
        let is_there = listed.filter(|_| !unrest.was_between(first, facts.now)).map(|listed| listed.contains(id));
        let last = ops.iter().map(|op| (op.answered, op.on.0)).max();
        let mut search = Search::new(ops, &unrest, is_there);
        let Ok(has_order) = search.goes_on(0, State::default()) else {
            cases.undecided += 1;
            continue;
        };
        // Where unrest frees every call from every other one, and from the last listing, little can be wrong.
        cases.judges(is_there.is_none() && search.before.iter().all(|before| *before == 0));
        if !has_order {
            let detail = format!(
                "the calls about {id} were answered as if they had been made in another order: {}",
                told(&search.ops, facts)
            );
            let (at, node) = last.unwrap_or((END, NodeIdx(0)));
            return Err(Violation::safety("calls-keep-order", at, detail).on(node).of(id));
        }
    }
    Ok(cases)
}

/// The operations in the order of their answers, for whoever looks for the fault.
fn told(ops: &[Op<'_>], facts: &Facts<'_>) -> String {
    let args = |spec: &Spec| String::from_utf8_lossy(&spec.args).chars().take(8).collect::<String>();
    let word = |did: &Did<'_>| match did {
        Did::Started(spec) => format!("started as {:?}", args(spec)),
        Did::Found(spec) | Did::FoundOther(spec) => format!("found as {:?}", args(spec)),
        Did::Updated(spec) => format!("updated to {:?}", args(spec)),
        Did::Removed => "removed".to_owned(),
        Did::FoundNothing => "not found".to_owned(),
        Did::Awaited => "seen running".to_owned(),
    };
    let all = ops.iter().map(|op| {
        let (called, answered) = (op.called.since(Time::ZERO), op.answered.since(Time::ZERO));
        format!("{} by {} ({called:?} to {answered:?})", word(&op.did), facts.name(op.on.0))
    });
    all.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
