//! Healing: once faults are over, all nodes agree, every child runs exactly once, and nothing is pending.
//!
//! The cluster has converged and then been idle for a while before these checks run. Most of them repeat the test for convergence, and so
//! show that it has lasted. They have no cases if the cluster did not converge, which is reported as `converges`.

use std::collections::BTreeSet;

use haulout::MemberInfo;
use haulout::proto::{Command, InstanceId, Time};

use crate::NodeIdx;
use crate::checker::convergence::Pending;
use crate::checker::history::{Call, History};
use crate::checker::journal::Journal;
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Violation;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks that each node of the core sees exactly the core as members.
pub(in crate::invariants) fn members_agree(evidence: &Evidence<'_>) -> Checked {
    if_converged("members-agree", evidence, |evidence| {
        evidence.view.cluster.members_agree(evidence.core, evidence.view.scope)
    })
}

/// Checks that the nodes of the core have the same hash of their replicated state.
pub(in crate::invariants) fn states_agree(evidence: &Evidence<'_>) -> Checked {
    if_converged("states-agree", evidence, |evidence| {
        evidence.view.cluster.roots_agree(evidence.core, evidence.view.scope)
    })
}

/// Checks that each child of the agreed listing runs exactly once, on the listed node, and that nothing else runs.
pub(in crate::invariants) fn runs_once(evidence: &Evidence<'_>) -> Checked {
    let listed = evidence.converged.unwrap_or_default();
    let scope = evidence.view.scope;
    if_converged("runs-once", evidence, |evidence| evidence.view.cluster.runs_agree(evidence.core, scope, listed))
}

/// Runs one stage of the test for convergence as the invariant `name`. Each node of the core is a case.
fn if_converged(
    name: &'static str,
    evidence: &Evidence<'_>,
    check: impl Fn(&Evidence<'_>) -> Result<(), Pending>,
) -> Checked {
    if evidence.converged.is_none() {
        return Ok(Cases::default());
    }
    check(evidence).map_err(|pending| Violation::liveness(name, evidence.view.cluster.now(), pending.to_string()))?;
    Ok(Cases::judged(evidence.core.len()))
}

/// Checks that no node of the core is still starting or stopping a child, or waiting for a start permission.
pub(in crate::invariants) fn nothing_pending(evidence: &Evidence<'_>) -> Checked {
    if evidence.converged.is_none() {
        return Ok(Cases::default());
    }
    let cluster = evidence.view.cluster;
    let busy = |node: &crate::NodeIdx| cluster.node(*node).is_some_and(|node| !node.is_quiet());
    match evidence.core.iter().find(|node| busy(node)) {
        Some(&node) => {
            let detail = format!("{} is still waiting for something", cluster.name(node));
            Err(Violation::liveness("nothing-pending", cluster.now(), detail).on(node))
        }
        None => Ok(Cases::judged(evidence.core.len())),
    }
}

/// Checks that no node's periodic audit has repaired a child. The audit is a safety net, and a repair would hide a bug from all other
/// invariants.
pub(in crate::invariants) fn audit_finds_nothing(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    match cluster.nodes().find(|&node| cluster.stats(node).audit_repairs > 0) {
        Some(node) => {
            let detail = format!("the audit repaired {} children", cluster.stats(node).audit_repairs);
            Err(Violation::safety("audit-finds-nothing", cluster.now(), detail).on(node))
        }
        None => Ok(Cases::judged(cluster.total_stats().audited as usize)),
    }
}

/// Checks that every command to a node that is still alive has been answered.
pub(in crate::invariants) fn calls_are_answered(evidence: &Evidence<'_>) -> Checked {
    if evidence.converged.is_none() {
        return Ok(Cases::default());
    }
    match unanswered(&evidence.view.history).find(|call| !is_stranded(evidence, call.node)) {
        Some(call) => {
            let detail = format!("{:?} was never answered", call.command);
            Err(Violation::liveness("calls-are-answered", call.called, detail).on(call.node))
        }
        None => {
            let history = &evidence.view.history;
            let mut cases = Cases::judged(history.calls.iter().filter(|call| call.answer.is_some()).count());
            cases += Cases::excused(unanswered(history).count());
            Ok(cases)
        }
    }
}

/// Whether a node was cut off permanently before it settled. It keeps waiting for the members it knows, and so do its callers.
fn is_stranded(evidence: &Evidence<'_>, node: NodeIdx) -> bool {
    let cluster = evidence.view.cluster;
    let scope = evidence.view.scope;
    let has_settled = |member: &MemberInfo| *member.name == *cluster.name(node) && member.settled;
    !evidence.core.contains(&node) && !cluster.members_in(node, scope).iter().any(has_settled)
}

/// Returns the commands that were never answered although their node is still alive.
pub fn unanswered(history: &History) -> impl Iterator<Item = &Call> {
    let alive: BTreeSet<InstanceId> =
        history.lives.iter().filter(|life| life.to.is_none()).map(|life| life.instance).collect();
    history.calls.iter().filter(move |call| {
        let waits = call.answer.is_none() && !call.cancelled && call.instance.is_some_and(|at| alive.contains(&at));
        // A wait for a child that never runs rightly has no answer.
        waits && !matches!(call.command, Command::WaitUntilRunning { .. })
    })
}

/// Checks `rests`: no run begins or ends in a converged cluster.
pub(in crate::invariants) fn rests(evidence: &Evidence<'_>) -> Checked {
    match evidence.converged {
        Some(_) => nothing_changes(&evidence.view.journal, evidence.core, evidence.bounds, evidence.view.cluster.now()),
        None => Ok(Cases::default()),
    }
}

/// Checks that no run begins or ends in the idle core. Nodes that stay cut off are exempt, because they keep detecting deaths.
fn nothing_changes(journal: &Journal, core: &[NodeIdx], bounds: &Bounds, now: Time) -> Checked {
    let since = now - bounds.rest;
    for run in journal.runs().iter().filter(|run| core.contains(&run.node)) {
        let (what, at) = match run.ended {
            _ if run.began > since => ("began", run.began),
            Some(ended) if ended > since => ("ended", ended),
            _ => continue,
        };
        let detail = format!("{} {what} in a converged cluster", run.id);
        return Err(Violation::liveness("rests", at, detail).on(run.node).of(&run.id));
    }
    Ok(Cases::judged(journal.alive().filter(|run| core.contains(&run.node)).count()))
}

#[cfg(test)]
mod tests;
