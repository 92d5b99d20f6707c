//! Commands keep their order. For each child, some order of the answered commands makes every reply correct and agrees with the times
//! of the commands.
//!
//! A command must precede another in that order if it was answered before the other was sent, and users may rely on that: the first is
//! a terminate, an update, an awaited start or a reported completion, or the second is a terminate, or both were sent to the same node.
//! No order is required where faults or membership changes may have hidden the first command.
//!
//! The check is a search like that for linearizability, with the weaker constraints above. It tries the orders depth first, and remembers
//! the states that have led nowhere.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::{Command, InstanceId, Reply, Time};
use haulout::{ChildId, Event, Restart, Spec, StartError, TerminateError, UpdateError};

use crate::NodeIdx;
use crate::checker::history::{Call, Life};
use crate::checker::verdict::Violation;
use crate::invariants::command_index::startup_specs;
use crate::invariants::facts::{END, Facts};
use crate::invariants::{Cases, Checked, Evidence};

/// With more commands about one child, the case counts as undecided.
const CALLS_MAX: usize = 128;
/// After this many attempts the search gives up, and the case counts as undecided.
const ATTEMPTS_MAX: usize = 100_000;

/// What a command did to a child, according to its reply.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Did<'a> {
    Started(&'a Spec),
    /// The child existed.
    Found(&'a Spec),
    /// The child existed with a different spec than the requested one.
    FoundOther(&'a Spec),
    Updated(&'a Spec),
    Removed,
    FoundNothing,
    Awaited,
}

/// An answered command or a reported completion, as one step of an order.
#[derive(Clone, Copy, Debug)]
struct Op<'a> {
    did: Did<'a>,
    node: NodeIdx,
    instance: InstanceId,
    called: Time,
    answered: Time,
    /// The index of the command, which orders commands at the same instant.
    place: u64,
    /// Whether every later command must see it.
    is_seen: bool,
    /// Whether it must see every earlier command.
    sees_all: bool,
}

impl<'a> Op<'a> {
    /// Returns `None` for the operation if the reply is unknown or says nothing about the child.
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

        let Some((answered, reply)) = &call.answer else { return Some((id, None)) };
        let did = match (reply, spec) {
            (Reply::Started(Ok(true)), Some(spec)) => Did::Started(spec),
            (Reply::Started(Ok(false)) | Reply::Updated(Ok(false)), Some(spec)) => Did::Found(spec),
            (Reply::Started(Err(StartError::AlreadyStarted { existing })), _) => Did::FoundOther(existing),
            (Reply::Updated(Ok(true)), Some(spec)) => Did::Updated(spec),
            (Reply::Updated(Err(UpdateError::NotFound)), _) | (Reply::Terminated(Err(TerminateError::NotFound)), _) => {
                Did::FoundNothing
            }
            (Reply::Terminated(Ok(())), _) => Did::Removed,
            (Reply::Running(Ok(_)), _) => Did::Awaited,
            _ => return Some((id, None)),
        };
        let op = Op {
            did,
            node: call.node,
            instance,
            called: call.called,
            answered: *answered,
            place: call.request.0,
            is_seen: !matches!(call.command, Command::Start { .. }),
            sees_all: matches!(call.command, Command::Terminate { .. }),
        };
        Some((id, Some(op)))
    }

    fn changes(&self) -> bool {
        matches!(self.did, Did::Started(_) | Did::Updated(_) | Did::Removed)
    }

    /// Whether users may rely on `later` seeing this operation, provided that the members were stable.
    fn is_before(&self, later: &Op<'_>) -> bool {
        let is_same_node = self.node == later.node && self.instance == later.instance;
        // At the same instant, the order is known only within one node.
        let is_over =
            self.answered < later.called || self.answered == later.called && self.place < later.place && is_same_node;
        is_over && (self.is_seen || later.sees_all || is_same_node)
    }
}

/// The state of a child at one point in an order, and the operation that produced it.
#[derive(Clone, Copy, Debug, Default)]
struct State<'a> {
    spec: Option<&'a Spec>,
    by: Option<usize>,
}

/// The times when a member may have been lost, cut off or new, so that a later command need not see an earlier one.
pub(in crate::invariants) struct Instability<'a> {
    facts: &'a Facts<'a>,
    changes: Vec<Time>,
}

impl<'a> Instability<'a> {
    pub(in crate::invariants) fn new(facts: &'a Facts<'a>) -> Self {
        Instability { facts, changes: facts.changes() }
    }

    /// Whether the members were unstable in this interval, or so shortly before it that the nodes may not have caught up.
    pub(in crate::invariants) fn was_between(&self, from: Time, to: Time) -> bool {
        let since = from - self.facts.bounds.reach;
        let next = self.changes.partition_point(|at| *at < since);
        self.changes.get(next).is_some_and(|at| *at <= to)
            || self.facts.harmed(since, to)
            || self.facts.has_store_failed(since, to)
    }
}

/// The search has made [`ATTEMPTS_MAX`] attempts without a result.
struct GaveUp;

/// The operations on one child, and the constraints on their order.
struct Search<'a> {
    ops: Vec<Op<'a>>,
    /// For each operation, the set of those that must precede it.
    before: Vec<u128>,
    /// Whether the child exists at the end, if the operations must explain that.
    is_there: Option<bool>,
    /// The states that were searched already: the set of ordered operations, and the one that decided the state of the child.
    tried: BTreeSet<(u128, Option<usize>)>,
}

impl<'a> Search<'a> {
    fn new(mut ops: Vec<Op<'a>>, unrest: &Instability<'_>, is_there: Option<bool>) -> Self {
        ops.sort_by_key(|op| (op.answered, op.place));
        let mut before: Vec<u128> = Vec::new();
        for later in &ops {
            // Operations that were answered earlier have lower indices.
            let mut predecessors = 0;
            for (place, earlier) in ops.iter().enumerate() {
                if earlier.is_before(later) && !unrest.was_between(earlier.called, later.called) {
                    predecessors |= 1 << place | before.get(place).unwrap_or(&0);
                }
            }
            before.push(predecessors);
        }
        Search { ops, before, is_there, tried: BTreeSet::new() }
    }

    /// Whether an operation can directly follow this state. It may ignore an earlier operation that it need not have known of.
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

    /// Whether a terminate that is ordered already may remove the present version too. A terminate removes each version that it meets
    /// until it is answered, so other commands can see the child gone, back again, and gone.
    fn removes_again(&self, terminate: usize, done: u128, state: State<'a>) -> bool {
        let op = &self.ops[terminate];
        let Some(writer) = state.by.filter(|_| state.spec.is_some()) else { return false };
        let is_followed =
            (0..self.ops.len()).any(|place| done & 1 << place != 0 && self.before[place] & 1 << terminate != 0);
        let is_terminate = op.did == Did::Removed && op.sees_all;
        is_terminate && done & 1 << terminate != 0 && self.ops[writer].called < op.answered && !is_followed
    }

    /// Whether the remaining operations can be ordered after `done`.
    fn goes_on(&mut self, mut done: u128, state: State<'a>) -> Result<bool, GaveUp> {
        let is_free = |search: &Self, done: u128, place: usize| {
            done & 1 << place == 0 && search.before[place] & !done == 0 && search.fits(state, place)
        };
        // An operation that fits here and changes nothing can't block any other.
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

        for terminate in 0..self.ops.len() {
            if self.removes_again(terminate, done, state)
                && self.goes_on(done, State { spec: None, by: Some(terminate) })?
            {
                return Ok(true);
            }
        }

        let free: Vec<usize> = (0..self.ops.len()).filter(|&place| is_free(self, done, place)).collect();
        for place in free {
            let done = done | 1 << place;
            let spec = match self.ops[place].did {
                Did::Started(spec) | Did::Updated(spec) => Some(spec),
                _ => None,
            };
            if self.goes_on(done, State { spec, by: Some(place) })? {
                return Ok(true);
            }
            // Either of two concurrent starts may win.
            let crosses = matches!(self.ops[place].did, Did::Started(_)) && state.spec.is_some();
            if crosses && self.goes_on(done, state)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the completions of children that nodes have reported.
fn ends<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (&'a ChildId, Op<'a>)> {
    facts.reports.iter().filter_map(|report| {
        let Event::ChildCompleted { id, .. } = report.event else { return None };
        let runs = facts.journal.of(id).filter(|run| run.instance == report.by);
        let ended = runs.filter_map(|run| run.ended).filter(|ended| *ended <= report.at).max()?;
        let op = Op {
            did: Did::Removed,
            node: report.node,
            instance: report.by,
            called: ended,
            answered: report.at,
            place: u64::MAX,
            is_seen: true,
            sees_all: false,
        };
        Some((id, op))
    })
}

/// Checks `calls-keep-order`: the replies to the commands about each child fit an order that respects the promised constraints.
pub(in crate::invariants) fn calls_keep_order(evidence: &Evidence<'_>) -> Checked {
    let facts = Facts::of(evidence.view, evidence.bounds);
    let listed: Option<BTreeSet<&ChildId>> =
        evidence.converged.map(|listed| listed.iter().map(|child| &child.id).collect());
    orders_exist(&facts, listed.as_ref(), evidence.core)
}

/// Whether the operations on a child alone decide if the core lists it at the end.
fn is_listing_decided(ops: &[Op<'_>], unrest: &Instability<'_>, core: &[NodeIdx]) -> bool {
    let facts = unrest.facts;
    let Some(first) = ops.iter().map(|op| op.called).min() else { return false };
    if !unrest.was_between(first, facts.now) {
        return true;
    }

    // A child that can end by itself may do so in a later fault, without a report.
    let may_end =
        |op: &Op<'_>| matches!(op.did, Did::Started(spec) | Did::Updated(spec) if spec.restart != Restart::Permanent);
    // Once every member has the result, later faults can't change it as long as one of those members is left.
    let known = ops.iter().map(|op| op.answered).fold(first, Time::max) + facts.gossip_time();
    let keeps_result = |life: &Life| life.from < first && life.to.is_none() && core.contains(&life.node);
    !ops.iter().any(may_end) && !unrest.was_between(first, known) && facts.history.lives.iter().any(keeps_result)
}

/// Searches for an order of the commands about each child. If the members were stable while those commands spread, that order must also
/// explain whether the child is `listed` at the end.
fn orders_exist(facts: &Facts<'_>, listed: Option<&BTreeSet<&ChildId>>, core: &[NodeIdx]) -> Checked {
    let mut cases = Cases::default();
    let startup = startup_specs(facts.history);
    let mut children: BTreeMap<&ChildId, Option<Vec<Op<'_>>>> = BTreeMap::new();
    for (id, op) in facts.history.calls.iter().filter_map(Op::of) {
        let ops = children.entry(id).or_insert_with(|| Some(Vec::new()));
        match op {
            Some(op) => {
                if let Some(ops) = ops {
                    ops.push(op);
                }
            }
            // The command may have done anything.
            None => *ops = None,
        }
    }
    for (id, op) in ends(facts) {
        if let Some(ops) = children.entry(id).or_default() {
            ops.push(op);
        }
    }

    let unrest = Instability::new(facts);
    for (id, ops) in children {
        // A command with an unknown result can't be placed in an order, and a start-up child comes and goes without a command.
        let ops = match ops {
            Some(ops) if !startup.contains_key(id) => ops,
            _ => {
                cases.excused += 1;
                continue;
            }
        };
        if ops.len() > CALLS_MAX {
            cases.undecided += 1;
            continue;
        }

        if ops.is_empty() {
            continue;
        }
        let is_there = match listed {
            Some(listed) if is_listing_decided(&ops, &unrest, core) => Some(listed.contains(id)),
            _ => None,
        };
        let last = ops.iter().map(|op| (op.answered, op.node)).max();
        let mut search = Search::new(ops, &unrest, is_there);
        let Ok(has_order) = search.goes_on(0, State::default()) else {
            cases.undecided += 1;
            continue;
        };
        // Little can be wrong if disturbances remove every constraint between the commands and on the final listing.
        cases.judges(is_there.is_none() && search.before.iter().all(|before| *before == 0));
        if !has_order {
            let detail = format!(
                "the commands about {id} were answered as if they had been sent in another order: {}",
                describe_ops(&search.ops, facts)
            );
            let (at, node) = last.unwrap_or((END, NodeIdx(0)));
            return Err(Violation::safety("calls-keep-order", at, detail).on(node).of(id));
        }
    }
    Ok(cases)
}

/// Describes the operations in the order of their replies, for the violation message.
fn describe_ops(ops: &[Op<'_>], facts: &Facts<'_>) -> String {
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
        let called = op.called.since(Time::ZERO);
        let answered = op.answered.since(Time::ZERO);
        format!("{} by {} ({called:?} to {answered:?})", word(&op.did), facts.name(op.node))
    });
    all.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
