//! What a cluster with a store achieves in time: it agrees with the store, stays one cluster, is cheap when idle, keeps its leases, and
//! moves its locks.
//!
//! Each node has a *session* in the store, which it renews to keep its lease. A *slot* holds the token and the saved state of one child.
//! The checks read the store's tables at the end of the run, and the log of its requests.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::proto::{InstanceId, ScopeId, Time};
use haulout::{ChildId, ChildInfo, ChildState, Event, Outcome, StoreStatus};

use super::exclusive::holders;
use super::{has_outsider, is_only_slow, is_process_disturbed, life_of};
use crate::NodeIdx;
use crate::base::trace::At;
use crate::checker::history::{FaultKind, Life, LifeEnd};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::store_log::{Effect, Issue, NEVER, SessionLog};
use crate::checker::verdict::Violation;
use crate::cluster::Cluster;
use crate::invariants::disturbances::{Disturbances, catch_up_time};
use crate::invariants::{Cases, Checked, Evidence};

/// A session is alive for a new node if it is renewed at least this often.
const RENEWED_WITHIN: Duration = Duration::from_millis(1_500);
/// The outage that a lease of at least the default length survives.
const OUTAGE_MAX: Duration = Duration::from_secs(4);
/// The longest downtime of an exclusive child in a planned move, and beyond the lease after a crash.
const MOVED_WITHIN: Duration = Duration::from_millis(900);
const FAILED_OVER_WITHIN: Duration = Duration::from_secs(2);
/// Those limits apply if nothing else has happened for this long, which exceeds the usual leases.
const CALM_FOR: Duration = Duration::from_secs(13);
/// How soon after the end of a run its node has released the lock. It does so with a renewal, which it sends at least once a second.
const RELEASED_WITHIN: Duration = Duration::from_secs(3);

/// Returns how the store differs from the nodes in `core`, which agree on `children`.
pub(crate) fn difference(
    cluster: &Cluster,
    scope: ScopeId,
    core: &[NodeIdx],
    children: &[ChildInfo],
) -> Option<String> {
    let with_store = |nodes: &[NodeIdx]| -> BTreeSet<InstanceId> {
        let instances = cluster.taking_part(nodes, scope).into_iter().filter_map(|node| cluster.instance(node));
        instances.filter(|instance| cluster.lease_of(*instance).is_some()).collect()
    };
    let alive = with_store(&cluster.up());
    // A node that stays cut off from the others still uses the store.
    if alive.is_empty() || alive != with_store(core) {
        return None;
    }

    let stored = cluster.stored(scope);
    let sessions: Vec<InstanceId> = stored.sessions.values().map(|session| session.instance).collect();
    if sessions.len() != alive.len() || BTreeSet::from_iter(sessions.clone()) != alive {
        return Some(format!("the store has sessions of {sessions:?}, and the nodes are {alive:?}"));
    }

    let live = stored.rows.iter().filter(|(_, row)| !row.record.is_ended());
    let live: BTreeSet<&ChildId> = live.map(|(key, _)| key.id()).collect();
    let listed: BTreeSet<&ChildId> = children.iter().map(|child| &child.id).collect();
    if let Some(id) = live.symmetric_difference(&listed).next() {
        return Some(format!("only {} {id}", if live.contains(id) { "the store has" } else { "the nodes have" }));
    }
    for (key, row) in &stored.rows {
        let run = cluster.journal().of(key.id()).find(|run| run.is_alive() && run.scope == scope);
        if run.is_some_and(|run| run.spec != row.record.value.spec) {
            return Some(format!("{} runs with another spec than the store has", key.id()));
        }
        let is_unready = |child: &ChildInfo| child.state == ChildState::Unplaced(haulout::Unplaced::NotReady);
        if children.iter().any(|child| child.id == *key.id() && is_unready(child)) {
            return Some(format!("{} has no node with a lease", key.id()));
        }
    }

    let status = |node: &NodeIdx| Some((*node, cluster.node(*node)?.store_status(scope)?));
    let is_working = |status: &StoreStatus| matches!(status, StoreStatus::Durable | StoreStatus::Partial { .. });
    let (node, status) = core.iter().filter_map(status).find(|(_, status)| !is_working(status))?;
    Some(format!("{} says: {status}", cluster.name(node)))
}

/// Checks that after healing, the store has exactly the children of the converged listing and one session for each node, and that every
/// node reports it as working.
pub(in crate::invariants) fn store_agrees(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let cluster = evidence.view.cluster;
    let Some(children) = evidence.converged else { return Ok(Cases::default()) };
    if !cluster.has_store() {
        return Ok(Cases::default());
    }
    match difference(cluster, view.scope, evidence.core, children) {
        Some(detail) => Err(Violation::liveness("store-agrees", cluster.now(), detail)),
        None => Ok(Cases::judged(1)),
    }
}

/// Checks that no slot with neither a state nor a run is left at the end. Each issued token is a case.
///
/// Only a node that knows the token of a slot deletes it. So the slot stays if its node has died, or if a pause, a fault of the store or a
/// restore may have kept the token or the delete from arriving. Nothing deletes it later, so that excuse lasts, but only for the slots that
/// the node was using at the time.
pub(in crate::invariants) fn empty_slots_go(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let cluster = view.cluster;
    let log = view.cluster.store_log();
    if evidence.converged.is_none() || !cluster.has_store() {
        return Ok(cases);
    }

    let stored = cluster.stored(view.scope);
    for issue in log.issues.iter().filter(|issue| issue.scope == view.scope) {
        let Some(life) = life_of(view, issue.instance) else { continue };
        let is_left = stored.slots.iter().any(|(key, (slot, state))| {
            *key.id() == issue.id
                && slot.token == issue.token
                && state.is_none()
                && !view.journal.of(&issue.id).any(Run::is_alive)
        });
        if cases.judges(may_stay_empty(evidence, issue, life)) && is_left {
            let detail = format!("its slot from {} has neither a run nor a state", At(issue.at));
            return Err(Violation::liveness("empty-slots-go", cluster.now(), detail).of(&issue.id).on(life.node));
        }
    }
    Ok(cases)
}

/// Whether a fault may have kept the node that got a token from deleting the slot.
fn may_stay_empty(evidence: &Evidence<'_>, issue: &Issue, life: &Life) -> bool {
    let view = evidence.view;
    let log = view.cluster.store_log();
    // A run begins after the grant of its lock, but before its first load.
    let mut own_runs = view.journal.of(&issue.id).filter(|run| run.instance == issue.instance);
    let holder = match issue.grant {
        Some(_) => own_runs.find(|run| run.began >= issue.at),
        None => own_runs.filter(|run| run.began <= issue.at).last(),
    };
    let used_until = holder.map_or(issue.at, |run| run.ended.unwrap_or(NEVER).max(issue.at));

    let mut faults = Disturbances::none(view.cluster, evidence.bounds);
    for fault in log.faults_of(life.node, issue.sent, NEVER) {
        faults.add(fault.from, fault.to);
    }
    for pause in
        view.history.faults_between(issue.sent, NEVER).filter(|fault| fault.kind == FaultKind::Paused(life.node))
    {
        faults.add(pause.from, pause.end());
    }
    // The node may never get the token, be wrong about whether there is a state, or lose the lock before it has released it.
    if faults.affect(issue.sent, used_until + RELEASED_WITHIN) {
        return true;
    }

    // The node repeats a delete that fails, so a later fault matters only if the node does not outlive it. By this time the delete is
    // committed, and in every later backup.
    let due = faults.deadline(used_until, catch_up_time(view.cluster, evidence.bounds));
    let is_cut_short =
        |ended: Time| ended <= due && (life.end != Some(LifeEnd::Left) || faults.affect(used_until, ended));
    // A node discards the grants of the renewal that shows it a restore.
    let session = issue.grant.and_then(|(_, session)| log.sessions.get(&session));
    let renewed = session.and_then(|session| session.renewals.iter().copied().rfind(|at| *at < issue.at));
    life.to.is_some_and(is_cut_short) || log.may_be_lost(renewed.unwrap_or(issue.at), due)
}

/// Checks that no node begins a cluster of its own while the store shows a live one: a session that was renewed regularly from the start of
/// that node until then. A restore may have lost that session.
pub(in crate::invariants) fn one_cluster(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let log = view.cluster.store_log();
    for founding in log.foundings.iter().filter(|founding| founding.scope == view.scope && !founding.had_members) {
        let Some(life) = life_of(view, founding.instance) else { continue };
        let is_alive = |session: &&SessionLog| {
            let Some(first) = session.renewals.partition_point(|at| *at <= life.from).checked_sub(1) else {
                return false;
            };
            let renewals = &session.renewals[first..];
            let times: Vec<Time> =
                renewals.iter().copied().filter(|at| *at < founding.at).chain([founding.at]).collect();
            let is_renewed = times.array_windows().all(|[last, next]| next.since(*last) <= RENEWED_WITHIN);
            let lives = life_of(view, session.instance).is_some_and(|life| life.to.is_none_or(|to| to > founding.at));
            session.scope == view.scope && session.ended > founding.at && is_renewed && lives
        };
        // A restore removes the sessions that are younger than its backup, until their nodes have opened new ones.
        if cases.judges(log.may_be_lost(life.from - evidence.bounds.reach, founding.at))
            && let Some(session) = log.sessions.values().find(is_alive)
            && let Some(other) = life_of(view, session.instance)
        {
            let detail = format!("it began a cluster while {} renewed its session", view.cluster.name(other.node));
            return Err(Violation::safety("one-cluster", founding.at, detail).on(life.node));
        }
    }
    Ok(cases)
}

/// Checks that an idle node sends the store no more than its periodic requests: renewals, claims of due messages, and sweeps. All nodes
/// together may check for messages from outside as often as one would. It counts the requests in the idle period at the end of the run.
pub(in crate::invariants) fn store_rests(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    let rest = evidence.bounds.rest;
    let mut cases = Cases::default();
    if evidence.converged.is_none() {
        return Ok(cases);
    }

    for &node in evidence.core {
        let Some(instance) = cluster.instance(node) else { continue };
        let Some(lease) = cluster.lease_of(instance) else { continue };
        let requests = cluster.store_log().requests.get(&(evidence.view.scope, instance));
        let sent = requests.into_iter().flatten().filter(|at| cluster.now().since(**at) < rest).count();
        let rate = 1.0 + f64::from(cluster.drift_ppm(node)) / 1e6;
        let renewals = rest.mul_f64(rate).div_duration_f64((lease / 10).min(Duration::from_secs(1)));
        let claims = if cluster.uses_messages(instance) { rest.mul_f64(rate).as_secs() as usize + 1 } else { 0 };
        // Once a minute, or in two steps after a delete.
        let sweeps = if cluster.sweeps(node, instance) { 2 + rest.mul_f64(rate).as_secs() as usize / 60 } else { 0 };

        cases.judged += 1;
        if sent > renewals as usize + 1 + claims + sweeps {
            let detail = format!("it sent {sent} requests in {rest:?}, with a lease of {lease:?}");
            return Err(Violation::liveness("store-rests", cluster.now(), detail).on(node));
        }
    }

    // The period can begin just as a member has settled. Until the others have learnt that, two nodes may check.
    let rest = rest / 2;
    let checks = cluster.store_log().outside_checks.iter().filter(|at| cluster.now().since(**at) < rest).count();
    let fastest_ppm = evidence.core.iter().map(|node| cluster.drift_ppm(*node)).max().unwrap_or(0);
    let checks_of_one =
        rest.mul_f64(1.0 + f64::from(fastest_ppm) / 1e6).div_duration_f64(Cluster::OUTSIDE_CHECK_INTERVAL);
    if checks > checks_of_one as usize + 1 {
        let detail = format!("the nodes have checked for messages from outside {checks} times in {rest:?}");
        return Err(Violation::liveness("store-rests", cluster.now(), detail));
    }
    Ok(cases)
}

/// Checks that no exclusive run is stopped for its lease without a sufficient fault in the two leases before. A lease must survive slow
/// answers and failures of loads and saves, and one of the default length a single short outage.
pub(in crate::invariants) fn leases_hold(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let log = view.cluster.store_log();
    for holder in holders(view).values().flatten() {
        let run = holder.run;
        let stopped = log.lease_stops.get(&holder.period.run);
        let at = stopped.copied().or(run.ended).unwrap_or(view.cluster.now());
        let lease = view.cluster.lease_of(run.instance).unwrap_or_default();
        let from = at - lease * 2;
        let outage_max = if lease >= crate::STORE.lease { OUTAGE_MAX } else { Duration::ZERO };
        let is_survivable = match log.faults_of(run.node, from, at).collect::<Vec<_>>()[..] {
            [fault] if fault.effect == Effect::Outage => fault.to.since(fault.from) <= outage_max,
            ref faults => faults.iter().all(|fault| fault.effect == Effect::NoStates || is_only_slow(fault, lease)),
        };
        let is_excused = !is_survivable || log.may_be_lost(from, at) || is_process_disturbed(view, run.node, from, at);
        if cases.judges(is_excused) && stopped.is_some() {
            let detail = format!("it was stopped for its lease of {lease:?}, which should have held");
            return Err(Violation::liveness("leases-hold", at, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Checks the downtime between two runs of an exclusive child on different nodes. After a stop the lock is released, so the next run
/// follows at once. After a crash it must first wait for the lease.
pub(in crate::invariants) fn locks_move(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let all = holders(view);
    let pairs = all.values().flat_map(|holders| holders.windows(2)).map(|pair| (pair[0].run, pair[1].run));
    for (old, new) in pairs.filter(|(old, new)| old.node != new.node && old.epoch.birth == new.epoch.birth) {
        let lease = view.cluster.lease_of(old.instance).unwrap_or_default();
        let within = match old.ending {
            Some(Ending::Exited(Outcome::Stopped)) => MOVED_WITHIN,
            Some(Ending::Killed) => lease + FAILED_OVER_WITHIN,
            _ => continue,
        };
        let ended = old.ended.unwrap_or(NEVER);
        let Some(needed) = needed_from(view, new, ended) else { continue };
        if cases.judges(old.spec != new.spec || is_disturbed(evidence, old, new)) && new.began.since(needed) > within {
            let detail = format!("it has had no run since {}, more than {within:?} before", At(needed));
            return Err(Violation::liveness("locks-move", new.began, detail).of(&new.id).on(new.node));
        }
    }
    Ok(cases)
}

/// Returns since when a child has needed the run `new`, given that the run before it ended at `ended`. An actor may be dormant until it is
/// called, so the result is `None` if no call has waited for it.
fn needed_from(view: &View<'_>, new: &Run, ended: Time) -> Option<Time> {
    if !new.spec.is_on_demand() || view.cluster.actor_timeout(new.node).is_none() {
        return Some(ended);
    }
    let calls = view.cluster.asks().iter().filter(|ask| ask.to.1 == new.id && ask.asked <= new.began);
    let waiting = calls.filter(|ask| ask.ended.as_ref().is_none_or(|(answered, _)| *answered >= new.began));
    waiting.map(|ask| ask.asked.max(ended)).min()
}

/// Whether anything but the end of one run may have delayed the next.
fn is_disturbed(evidence: &Evidence<'_>, old: &Run, new: &Run) -> bool {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let ended = old.ended.unwrap_or(NEVER);
    let from = ended - CALM_FOR;
    let to = new.began;
    // The end of the old node is the case under test, unless it lost power: a silent node takes longer to detect than a crashed one.
    let is_other_end = |life: &crate::history::Life| {
        let is_expected = life.instance == old.instance && life.end != Some(LifeEnd::PowerLost);
        life.to.is_some_and(|end| from <= end && end <= to) && !is_expected
    };
    let is_other_run = |run: &Run| run.began > old.began && run.began < new.began;
    // The new node may have had to wait for a start slot, or to settle.
    if evidence.bounds.are_starts_held || settled_at(view, new) > ended {
        return true;
    }

    let has_store_trouble = has_outsider(view, from, to)
        || log.may_be_lost(from, to)
        || log.faults.iter().any(|fault| fault.from <= to && from <= fault.to);
    let has_fault = view.history.faults_between(ended - evidence.bounds.reach, to).next().is_some();
    let has_other_change = view.history.lives.iter().any(is_other_end) || view.journal.of(&old.id).any(is_other_run);
    has_store_trouble || has_fault || has_other_change
}

/// Returns when the node of a run settled.
fn settled_at(view: &View<'_>, run: &Run) -> Time {
    let settled = view.events(run.node).filter(|(_, at, event)| *at <= run.began && matches!(event, Event::Settled));
    settled.last().map_or(NEVER, |(_, at, _)| at)
}
