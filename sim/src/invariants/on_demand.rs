//! On-demand children and streams. These children start and end without a command, so the model of the desired state does not cover
//! them.
//!
//! The checks in the submodules share [`Demands`], which indexes the calls and the usual excuses: faults, leaves, commands that end a
//! child, and failures of the child itself.
//!
//! A *job* in these modules is a piece of work that a simulated run does, and stands for an actor's task. Elsewhere, a job is a child that
//! ends by itself.

pub(super) mod calls;
pub(super) mod dormancy;
pub(super) mod jobs;
mod room;
pub(super) mod runs;
pub(super) mod streams;

use std::collections::BTreeMap;

use haulout::proto::{Command, InstanceId, Reply, Time};
use haulout::{ChildId, Kind, Unavailable};

use super::disturbances::Disturbances;
use super::facts::Spans;
use super::{Cases, Checked, END, Evidence};
use crate::checker::history::Call;
use crate::checker::journal::{Ending, Run};
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Violation;
use crate::cluster::{Ask, Cluster, Demand};

/// The evidence about on-demand children.
struct Demands<'a> {
    cluster: &'a Cluster,
    disturbances: Disturbances,
    /// When each instance was told to leave.
    leaves: BTreeMap<InstanceId, Time>,
    /// The terminates and deletes of each child.
    ends: BTreeMap<&'a ChildId, Vec<&'a Call>>,
    /// The children that were called with more than one kind, and since when.
    ambiguous: BTreeMap<&'a ChildId, Time>,
    /// For each child, the periods from the start of a run that has ended by itself until the end of its backoff.
    failures: BTreeMap<&'a ChildId, Spans>,
}

/// Runs a check, unless there were no on-demand calls or durable messages in this scope.
fn check<'a>(
    evidence: &Evidence<'a>,
    check: impl FnOnce(&Demands<'a>, &mut Cases) -> Result<(), Violation>,
) -> Checked {
    let cluster = evidence.view.cluster;
    let mut cases = Cases::default();
    if evidence.view.scope == cluster.scope() && !(cluster.demands().is_empty() && cluster.messages.sent.is_empty()) {
        check(&Demands::of(cluster, evidence.bounds), &mut cases)?;
    }
    Ok(cases)
}

impl<'a> Demands<'a> {
    fn of(cluster: &'a Cluster, bounds: &Bounds) -> Self {
        let history = cluster.history();
        let mut leaves = BTreeMap::new();
        let mut ends = BTreeMap::<_, Vec<_>>::new();
        for call in &history.calls {
            let Some(instance) = call.instance else { continue };
            match &call.command {
                Command::Leave { .. } => {
                    leaves.entry(instance).or_insert(call.called);
                }
                Command::Terminate { id, .. } | Command::Delete { id, .. } => ends.entry(id).or_default().push(call),
                _ => {}
            }
        }

        let mut kinds = BTreeMap::new();
        let mut ambiguous = BTreeMap::new();
        for (number, demand) in cluster.demands() {
            let ask = &cluster.asks()[*number];
            let (_, id) = &ask.to;
            let first_kind = *kinds.entry(id).or_insert(&demand.spec.kind);
            if *first_kind != demand.spec.kind {
                ambiguous.entry(id).or_insert(ask.asked);
            }
        }

        let disturbances = Disturbances::of(cluster, bounds);
        Demands { cluster, disturbances, leaves, ends, ambiguous, failures: failures(cluster, bounds) }
    }

    /// Whether a child had been called with two kinds by `at`.
    fn is_ambiguous(&self, id: &ChildId, at: Time) -> bool {
        self.ambiguous.get(id).is_some_and(|since| *since <= at)
    }

    /// Whether a child had a run that failed, or was backing off, at any time from `from` to `to`.
    fn is_failing(&self, id: &ChildId, from: Time, to: Time) -> bool {
        self.failures.get(id).is_some_and(|failures| failures.meets(from, to))
    }

    /// Returns the on-demand calls, each with its index among all calls.
    fn calls(&self) -> impl Iterator<Item = (usize, &'a Ask, &'a Demand)> + use<'a> {
        let cluster = self.cluster;
        cluster.demands().iter().map(|(number, demand)| (*number, &cluster.asks()[*number], demand))
    }

    /// Returns the on-demand runs, each with its index in the journal.
    fn runs(&self) -> impl Iterator<Item = (usize, &'a Run)> + use<'a> {
        let cluster = self.cluster;
        let runs = cluster.journal().runs().iter().enumerate();
        runs.filter(|(_, run)| run.spec.is_on_demand() && !cluster.is_stranger(run.node))
    }

    /// Whether an instance had been told to leave by `at`.
    fn is_leaving(&self, instance: InstanceId, at: Time) -> bool {
        self.leaves.get(&instance).is_some_and(|since| *since <= at)
    }

    /// Whether a terminate or delete of a child was in progress at any time from `from` to `to`.
    fn is_being_ended(&self, id: &ChildId, from: Time, to: Time) -> bool {
        self.ends.get(id).into_iter().flatten().any(|call| call.called <= to && from <= in_effect_by(call))
    }

    /// Returns the `on_demand_max` of an instance for a kind.
    fn limit(&self, instance: InstanceId, kind: &Kind) -> Option<usize> {
        let mut calls = self.cluster.history().calls.iter().filter(|call| call.instance == Some(instance));
        let setup = calls.find_map(|call| match &call.command {
            Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) => Some(setup),
            _ => None,
        });
        setup?.on_demand_max.iter().find(|(limited, _)| limited == kind).map(|(_, max)| *max)
    }
}

/// Returns, for each child, the periods in which its calls may fail through its own fault.
fn failures<'a>(cluster: &'a Cluster, bounds: &Bounds) -> BTreeMap<&'a ChildId, Spans> {
    // Jitter adds up to a quarter.
    let backoff_max = bounds.backoff_max.mul_f64(1.25);
    let mut failures: BTreeMap<_, Spans> = BTreeMap::new();
    let mut next_starts = BTreeMap::new();
    for run in cluster.journal().runs().iter().rev() {
        let next_start = next_starts.insert(&run.id, run.began).unwrap_or(END);
        let Some(ended) = run.ended else { continue };
        let has_ended_by_itself = run.signalled.is_none() && run.ending != Some(Ending::Killed);
        if has_ended_by_itself {
            // During a partition, the next run may begin before this one ends.
            let backoff_end = next_start.clamp(ended, ended + backoff_max);
            failures.entry(&run.id).or_default().insert(run.began, backoff_end);
        }
    }
    failures
}

/// Returns when a command was answered, or `END` if it never was.
fn answered(call: &Call) -> Time {
    call.answer.as_ref().map_or(END, |(at, _)| *at)
}

/// Returns by when a command has taken effect, if it ever does. One that the end of its node's leave has cut off is in doubt, and the other
/// nodes may act on it after its answer.
fn in_effect_by(call: &Call) -> Time {
    match call.answer {
        Some((at, Reply::Unavailable(Unavailable::NodeGone))) if at > call.called => END,
        _ => answered(call),
    }
}

/// Returns a violation of the invariant `name` by a call.
fn of_call(name: &'static str, ask: &Ask, what: impl std::fmt::Display) -> Violation {
    Violation::safety(name, ask.asked, format!("the call to {} {what}", ask.to.1)).on(ask.node).of(&ask.to.1)
}

/// Returns a violation of the invariant `name` by a run.
fn of_run(name: &'static str, at: Time, run: &Run, what: impl std::fmt::Display) -> Violation {
    Violation::safety(name, at, format!("run {} of {} {what}", run.epoch, run.id)).on(run.node).of(&run.id)
}
