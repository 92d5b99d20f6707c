//! A run as plain data for the reports: nodes, runs of children, faults, commands and violations. Times are microseconds since the
//! simulation began. Nodes, children and runs are indices into their lists.

mod fault_bands;
mod metrics;
mod spans;

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, ScopeId, Time};
use haulout::{ChildId, Event};
use serde::Serialize;

pub use metrics::Figures;
pub(crate) use spans::{Absence, absences};

use crate::checker::history::{FaultKind, scope_of};
use crate::checker::journal::Run;
use crate::checker::verdict::{Class, Violation};
use crate::cluster::Cluster;
use crate::results::describe::{self, EventDescription, Excuse, micros};

/// The facts about a run that the cluster does not have.
#[derive(Clone)]
pub struct Summary<'a> {
    /// The verdict line: `PASSED`, or `FAILED` with the reason.
    pub verdict: String,
    /// Every option of the run by name, including derived ones.
    pub options: Vec<(String, String)>,
    /// The command that reproduces the run.
    pub reproduce: String,
    /// The wall time of the run.
    pub wall: Duration,
    /// When the last fault ended.
    pub healed: Option<Time>,
    /// The time from then until all nodes agreed.
    pub converged_in: Option<Duration>,
    /// Describes the excuse for an overlap.
    pub excuse: Excuse<'a>,
}

impl Default for Summary<'_> {
    fn default() -> Self {
        Summary {
            verdict: String::new(),
            options: Vec::new(),
            reproduce: String::new(),
            wall: Duration::ZERO,
            healed: None,
            converged_in: None,
            excuse: &|_| None,
        }
    }
}

/// The recording of a whole run.
#[derive(Clone, Debug, Serialize)]
pub struct Recording {
    /// The verdict line.
    pub verdict: String,
    /// The seed.
    pub seed: u64,
    /// Every option by name.
    pub options: Vec<(String, String)>,
    /// The command that reproduces the run.
    pub reproduce: String,
    /// When the run ended.
    pub end: u64,
    /// When the last fault ended.
    pub healed: Option<u64>,
    /// The metrics of the run.
    pub figures: Figures,
    /// The ids of all children, sorted.
    pub children: Vec<String>,
    /// The nodes.
    pub nodes: Vec<Lane>,
    /// The faults, ordered by start.
    pub faults: Vec<Band>,
    /// The runs of children, ordered by start.
    pub runs: Vec<Bar>,
    /// When children ran twice.
    pub overlaps: Vec<Double>,
    /// When desired children ran nowhere.
    pub orphans: Vec<Orphan>,
    /// The moves of children from one node to another.
    pub moves: Vec<Move>,
    /// The users' commands.
    pub calls: Vec<CallMade>,
    /// The events of nodes, except those that the runs already show.
    pub events: Vec<Told>,
    /// The violations.
    pub violations: Vec<Broken>,
}

/// A node over time.
#[derive(Clone, Debug, Serialize)]
pub struct Lane {
    /// Its name.
    pub name: String,
    /// Its instances.
    pub lives: Vec<LifeSpan>,
    /// When it was paused.
    pub pauses: Vec<(u64, Option<u64>)>,
}

/// The lifetime of one instance of a node.
#[derive(Clone, Debug, Serialize)]
pub struct LifeSpan {
    /// When it started.
    pub from: u64,
    /// When it ended, if it did.
    pub to: Option<u64>,
    /// How it ended.
    pub end: Option<&'static str>,
}

/// A fault over time. Faults of many links that began and ended together count as one.
#[derive(Clone, Debug, Serialize)]
pub struct Band {
    /// The short name of its kind.
    pub kind: &'static str,
    /// A description.
    pub label: String,
    /// The nodes that it affects. Empty means all.
    pub nodes: Vec<usize>,
    /// When it began.
    pub from: u64,
    /// When it ended, if it did.
    pub to: Option<u64>,
}

/// One run of a child.
#[derive(Clone, Debug, Serialize)]
pub struct Bar {
    /// The child.
    pub child: usize,
    /// The node.
    pub node: usize,
    /// Its epoch.
    pub epoch: String,
    /// When its `init` began.
    pub began: u64,
    /// When its `init` returned.
    pub started: Option<u64>,
    /// When its node signalled it to stop, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signalled: Option<u64>,
    /// When its code stopped running.
    pub ended: Option<u64>,
    /// How it ended.
    pub ending: Option<String>,
    /// Whether it failed.
    pub failed: bool,
}

/// A child that ran twice.
#[derive(Clone, Debug, Serialize)]
pub struct Double {
    /// The child.
    pub child: usize,
    /// The node of the run that began first.
    pub earlier: usize,
    /// The node of the run that began second.
    pub later: usize,
    /// When the overlap began.
    pub from: u64,
    /// When it ended, if it did.
    pub to: Option<u64>,
    /// Its excuse.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excuse: Option<String>,
}

/// A desired child that ran nowhere.
#[derive(Clone, Debug, Serialize)]
pub struct Orphan {
    /// The child.
    pub child: usize,
    /// When the downtime began.
    pub from: u64,
    /// When the child ran again, if it did.
    pub to: Option<u64>,
    /// The previous run, or `None` if the child had not run since it was started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<usize>,
}

/// A move from one run of a child to the next, on another node.
#[derive(Clone, Debug, Serialize)]
pub struct Move {
    /// The earlier run.
    pub from: usize,
    /// The later run.
    pub to: usize,
    /// The kind of move: `handed over`, `failed over`, or `taken over` while the earlier run continued.
    pub why: &'static str,
}

/// A command from a user.
#[derive(Clone, Debug, Serialize)]
pub struct CallMade {
    /// The node that it was sent to.
    pub node: usize,
    /// The child concerned, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub child: Option<usize>,
    /// A description of the command.
    pub asked: String,
    /// When it was sent.
    pub at: u64,
    /// When it was answered.
    pub answered: Option<u64>,
    /// A description of the reply.
    pub answer: Option<String>,
}

/// An event of a node.
#[derive(Clone, Debug, Serialize)]
pub struct Told {
    /// When it was emitted.
    pub at: u64,
    /// The node.
    pub node: usize,
    /// The name of the event.
    pub kind: String,
    /// The child concerned, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub child: Option<usize>,
    /// A description.
    pub text: String,
}

/// A violation of an invariant.
#[derive(Clone, Debug, Serialize)]
pub struct Broken {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// `safety` or `liveness`.
    pub class: &'static str,
    /// When it happened.
    pub at: u64,
    /// The node concerned, if any.
    pub node: Option<usize>,
    /// The child concerned, if any.
    pub child: Option<usize>,
    /// A description.
    pub detail: String,
}

impl Recording {
    /// Records everything that the reports show.
    pub fn of(cluster: &Cluster, violations: &[Violation], summary: &Summary<'_>) -> Self {
        let children = Children::of(cluster, violations);
        let journal = cluster.journal();
        let history = cluster.history();
        let absences: Vec<Absence> = absences(cluster);
        let moves = spans::moves(journal.runs());
        let faults = fault_bands::bands(cluster);
        Recording {
            verdict: summary.verdict.clone(),
            seed: cluster.options().seed,
            options: summary.options.clone(),
            reproduce: summary.reproduce.clone(),
            end: micros(cluster.now()),
            healed: summary.healed.map(micros),
            figures: Figures::of(cluster, summary, &faults, &absences, &moves),
            nodes: lanes(cluster),
            faults,
            runs: journal.runs().iter().map(|run| bar(&children, run)).collect(),
            overlaps: doubles(cluster, &children, summary.excuse),
            orphans: absences.iter().map(|absence| orphan(&children, absence)).collect(),
            moves,
            calls: history.calls.iter().filter_map(|call| made(&children, call)).collect(),
            events: events(cluster, &children),
            violations: violations.iter().map(|violation| broken(cluster, &children, violation)).collect(),
            children: children.names,
        }
    }
}

/// The indices of the children of all scopes.
struct Children {
    places: BTreeMap<(ScopeId, ChildId), usize>,
    names: Vec<String>,
}

impl Children {
    fn of(cluster: &Cluster, violations: &[Violation]) -> Self {
        let scope = cluster.scope();
        let ran = cluster.journal().runs().iter().map(|run| (run.scope, run.id.clone()));
        let called = cluster.history().calls.iter().filter_map(|call| key_of(&call.command));
        let of = |violation: &Violation| violation.scope.unwrap_or(scope);
        let broken = violations.iter().filter_map(|violation| Some((of(violation), violation.child.clone()?)));
        let reported = cluster.nodes().flat_map(|node| cluster.events(node));
        let reported = reported.filter_map(|(_, scope, event)| Some((*scope, describe::event(cluster, event).child?)));

        let keys: std::collections::BTreeSet<_> = ran.chain(called).chain(broken).chain(reported).collect();
        let mut keys: Vec<_> = keys.into_iter().collect();
        keys.sort_by_key(|(_, id)| natural(&id.to_string()));
        let names = keys.iter().map(|(scope, id)| describe::child_in(cluster, *scope, id)).collect();
        Children { places: keys.into_iter().zip(0..).collect(), names }
    }

    fn place(&self, scope: ScopeId, id: &ChildId) -> Option<usize> {
        self.places.get(&(scope, id.clone())).copied()
    }
}

/// Returns a sort key by which `child-10` comes after `child-9`.
fn natural(name: &str) -> (String, u64, String) {
    let text = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (text.to_owned(), name[text.len()..].parse().unwrap_or_default(), name.to_owned())
}

/// Returns the scope and the child that a command is about.
pub(crate) fn key_of(command: &Command) -> Option<(ScopeId, ChildId)> {
    Some((scope_of(command)?, describe::child_called(command)?.clone()))
}

fn lanes(cluster: &Cluster) -> Vec<Lane> {
    let history = cluster.history();
    let mut lanes: Vec<Lane> = cluster
        .nodes()
        .map(|node| Lane { name: cluster.name(node).to_owned(), lives: Vec::new(), pauses: Vec::new() })
        .collect();
    for life in &history.lives {
        let span = LifeSpan { from: micros(life.from), to: life.to.map(micros), end: life.end.map(describe::life_end) };
        lanes[life.node.0].lives.push(span);
    }
    for fault in &history.faults {
        if let FaultKind::Paused(node) = fault.kind {
            lanes[node.0].pauses.push((micros(fault.from), fault.to.map(micros)));
        }
    }
    lanes
}

/// Returns the index of a child. Every child with a run or a command has one, so the fallback of 0 is never used.
fn place(children: &Children, scope: ScopeId, id: &ChildId) -> usize {
    children.place(scope, id).unwrap_or_default()
}

fn bar(children: &Children, run: &Run) -> Bar {
    Bar {
        child: place(children, run.scope, &run.id),
        node: run.node.0,
        epoch: run.epoch.to_string(),
        began: micros(run.began),
        started: run.started.map(micros),
        signalled: run.signalled.map(micros),
        ended: run.ended.map(micros),
        ending: run.ending.as_ref().map(describe::ending),
        failed: spans::failed(run),
    }
}

fn doubles(cluster: &Cluster, children: &Children, excuse: Excuse<'_>) -> Vec<Double> {
    let double = |overlap: &crate::checker::journal::Overlap| Double {
        child: place(children, overlap.scope, &overlap.id),
        earlier: overlap.earlier.0,
        later: overlap.later.0,
        from: micros(overlap.from),
        to: overlap.to.map(micros),
        excuse: excuse(overlap),
    };
    cluster.journal().overlaps().iter().map(double).collect()
}

fn orphan(children: &Children, absence: &Absence) -> Orphan {
    Orphan {
        child: place(children, absence.scope, &absence.id),
        from: micros(absence.from),
        to: absence.to.map(micros),
        after: absence.after,
    }
}

/// Converts a command, unless it is a listing. The checker's own listings would drown out the rest.
fn made(children: &Children, call: &crate::checker::history::Call) -> Option<CallMade> {
    if matches!(call.command, Command::WhichChildren { .. }) {
        return None;
    }
    let key = key_of(&call.command);
    Some(CallMade {
        node: call.node.0,
        child: key.and_then(|(scope, id)| children.place(scope, &id)),
        asked: describe::command(&call.command),
        at: micros(call.called),
        answered: call.answer.as_ref().map(|(at, _)| micros(*at)),
        answer: call.answer.as_ref().map(|(_, reply)| describe::reply(reply)),
    })
}

fn events(cluster: &Cluster, children: &Children) -> Vec<Told> {
    let mut all = Vec::new();
    for node in cluster.nodes() {
        for (at, scope, event) in cluster.events(node) {
            if matches!(event, Event::ChildStarted { .. } | Event::ChildExited { .. }) {
                continue;
            }
            let EventDescription { name: kind, child, text } = describe::event(cluster, event);
            let child = child.and_then(|id| children.place(*scope, &id));
            all.push(Told { at: micros(*at), node: node.0, kind, child, text });
        }
    }
    all.sort_by_key(|event| event.at);
    all
}

fn broken(cluster: &Cluster, children: &Children, violation: &Violation) -> Broken {
    let scope = violation.scope.unwrap_or(cluster.scope());
    Broken {
        invariant: violation.invariant,
        class: match violation.class {
            Class::Safety => "safety",
            Class::Liveness => "liveness",
        },
        at: micros(violation.at),
        node: violation.node.map(|node| node.0),
        child: violation.child.as_ref().and_then(|id| children.place(scope, id)),
        detail: violation.detail.clone(),
    }
}

#[cfg(test)]
pub(crate) mod tests;
