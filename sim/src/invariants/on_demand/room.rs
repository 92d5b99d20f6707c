//! Decides whether `on_demand_max` explains that a call has timed out, or that a run was stopped before its idle timeout.
//!
//! A full node stops an idle child within milliseconds to make room, so being full explains no timeout. It does only if that very node
//! had no idle child of the kind for much of the time that the call waited.
//!
//! A run is not idle while it has a stream, a call of its own or a *job*, which stands for an actor's task.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::proto::placement::{Candidate, beats, hash_key};
use haulout::proto::{InstanceId, Time};
use haulout::{Event, MemberInfo, StopReason};

use super::Demands;
use crate::checker::history::Life;
use crate::checker::journal::Run;
use crate::cluster::{Ask, Demand};
use crate::invariants::END;

/// At how many evenly spaced moments of a call's wait the nodes are looked at.
const SAMPLES: u32 = 20;
/// How long a new run keeps its room for a first request that does not come.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);
/// How long a new node may take to settle, and so to own children.
const SETTLED_WITHIN: Duration = Duration::from_secs(3);
/// How long a new child waits for room before it is removed.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(5);

/// Whether the node of a run may have had more children of its kind than its limit allows at `at`, so that it had to stop an idle one.
///
/// A child that waits for room has no run yet. So this also counts those that start there soon afterwards, and those without a run that
/// something had just asked for.
pub(super) fn may_need_room(all: &Demands<'_>, run: &Run, at: Time) -> bool {
    let kind = &run.spec.kind;
    let Some(max) = all.limit(run.instance, kind) else { return false };
    // After a fault, a child may hold room or wait for it long after it was asked for, and never start.
    if all.disturbances.affect(at, at) {
        return true;
    }

    let since = at - ROOM_WAIT_MAX;
    let mut here = BTreeSet::new();
    let mut elsewhere = BTreeSet::new();
    let mut wanted = BTreeSet::new();
    for (entry, other) in all.runs().filter(|(_, other)| other.spec.kind == *kind) {
        let ended = other.ended.unwrap_or(END);
        if other.instance == run.instance && other.began <= at + ROOM_WAIT_MAX && ended >= at {
            here.insert(&other.id);
        } else if is_alive(other, at) {
            elsewhere.insert(&other.id);
        }
        // A child that has moved or failed starts again without a call.
        let has_just_ended = (since..=at).contains(&ended) && all.cluster.stop_reason(entry) != Some(&StopReason::Idle);
        if has_just_ended || all.is_failing(&other.id, since, at) {
            wanted.insert(&other.id);
        }
    }
    for (_, ask, demand) in all.calls() {
        let was_open = ask.asked <= at && ask.ended.as_ref().is_none_or(|(ended, _)| *ended >= since);
        if demand.spec.kind == *kind && was_open && ask.taken.first().is_none_or(|(taken, _)| *taken >= at) {
            wanted.insert(&ask.to.1);
        }
    }
    for call in &all.cluster.messages.wake_calls {
        if call.kind.as_ref() == Some(kind) && (since..=at).contains(&call.at) {
            wanted.insert(&call.to);
        }
    }
    here.extend(wanted.difference(&elsewhere));
    here.len() > max
}

/// Whether a call was held up by a lack of room for at least half of its wait. A call on a new node first waits for that node to settle,
/// which does not count.
pub(super) fn lacked_room(all: &Demands<'_>, ask: &Ask, demand: &Demand) -> bool {
    let from = ask.asked.max(settled_at(all, ask.instance));
    if from >= ask.until {
        return false;
    }
    let step = ask.until.since(from) / SAMPLES;
    let moments = (0..SAMPLES).map(|number| from + step * number);
    let blocked = moments.filter(|at| is_blocked(all, ask, demand, *at));
    blocked.count() as u32 * 2 >= SAMPLES
}

/// Whether the node of a call's child had lacked room for at least half of such a wait, when it refused the call at `refused`. A refusal is
/// a forecast from the recent past, so room that comes free afterwards does not make it wrong.
pub(super) fn had_lacked_room(all: &Demands<'_>, ask: &Ask, demand: &Demand, refused: Time) -> bool {
    let step = ask.until.since(ask.asked) / SAMPLES;
    let mut hosts = all.cluster.history().lives.iter().filter(|life| may_own(all, life, ask, refused));
    hosts.any(|host| {
        let moments = (0..SAMPLES).map(|number| refused - step * number);
        let full = moments.filter(|at| is_full_of_busy_runs(all, host.instance, demand, *at));
        full.count() as u32 * 2 >= SAMPLES
    })
}

/// Returns when an instance settled, or [`END`] if it never did.
pub(super) fn settled_at(all: &Demands<'_>, instance: InstanceId) -> Time {
    let Some(life) = all.cluster.history().lives.iter().find(|life| life.instance == instance) else { return END };
    let events = all.cluster.events(life.node).iter().skip(life.told_before);
    let mut own = events.take_while(|(at, ..)| life.to.is_none_or(|to| *at <= to));
    own.find(|(_, scope, event)| *scope == all.cluster.scope() && *event == Event::Settled).map_or(END, |(at, ..)| *at)
}

/// Whether at `at` the child of a call had no run and no room for one, or its run was waiting for a child that had none.
fn is_blocked(all: &Demands<'_>, ask: &Ask, demand: &Demand, at: Time) -> bool {
    if let Some((entry, _)) = all.runs().find(|(_, run)| run.id == ask.to.1 && is_alive(run, at)) {
        let mut inner_calls = all.calls().filter(|(_, inner, demand)| demand.by == Some(entry) && is_open(inner, at));
        return inner_calls.any(|(_, inner, demand)| is_blocked(all, inner, demand, at));
    }
    let mut hosts = all.cluster.history().lives.iter().filter(|life| may_own(all, life, ask, at));
    hosts.any(|host| is_full_of_busy_runs(all, host.instance, demand, at))
}

/// Whether placement may have given the child of a call to this instance at `at`: no instance that was sure to take children ranks higher.
fn may_own(all: &Demands<'_>, host: &Life, ask: &Ask, at: Time) -> bool {
    let lives_then = |life: &Life| life.from <= at && life.to.is_none_or(|to| to > at);
    if !lives_then(host) {
        return false;
    }
    let Some(own) = candidate(all, host.instance) else { return true };

    let hash = hash_key(ask.to.1.as_bytes());
    for other in all.cluster.history().lives.iter().filter(|other| other.instance != host.instance) {
        let takes_children =
            lives_then(other) && other.from + SETTLED_WITHIN <= at && !all.is_leaving(other.instance, at);
        if takes_children && candidate(all, other.instance).is_some_and(|rival| beats(hash, &rival, &own)) {
            return false;
        }
    }
    true
}

/// Returns the place and weight of an instance, as the others first reported them. An instance that was always alone has none.
fn candidate(all: &Demands<'_>, instance: InstanceId) -> Option<Candidate> {
    for node in all.cluster.nodes() {
        for (_, scope, event) in all.cluster.events(node) {
            if let Event::MemberUp(MemberInfo { instance: member, place, weight, .. }) = event
                && *member == instance
                && *scope == all.cluster.scope()
            {
                return Some(Candidate::new(place.clone(), *weight));
            }
        }
    }
    None
}

/// Whether an instance had as many runs of a kind as its limit allows, and could stop none of them.
fn is_full_of_busy_runs(all: &Demands<'_>, instance: InstanceId, demand: &Demand, at: Time) -> bool {
    let Some(max) = all.limit(instance, &demand.spec.kind) else { return false };
    let is_there = |run: &Run| run.instance == instance && run.spec.kind == demand.spec.kind && is_alive(run, at);
    let busy = all.runs().filter(|(entry, run)| is_there(run) && is_busy(all, *entry, run, at));
    // A child that another one calls may exceed the limit by an eighth, or the callers could take all room and wait for ever.
    let extra = if demand.by.is_some() { max.div_ceil(8) } else { 0 };
    busy.count() >= max + extra
}

/// Whether a run had a stream, a job or a call of its own at `at`, or still expected its first request.
fn is_busy(all: &Demands<'_>, entry: usize, run: &Run, at: Time) -> bool {
    let has_taken = |ask: &Ask| ask.taken.first().is_some_and(|(taken, by)| *by == entry && *taken <= at);
    let has_stream = all.cluster.subscriptions().iter().any(|(number, stream)| {
        let over = stream.dropped.or(stream.ended.as_ref().map(|(ended, _)| *ended)).unwrap_or(END);
        has_taken(&all.cluster.asks()[*number]) && at <= over
    });
    let has_job = all.cluster.jobs.get(&entry).is_some_and(|jobs| {
        let asked = jobs.asked.partition_point(|asked| *asked <= at);
        let ended = jobs.ended.partition_point(|ended| *ended < at);
        asked > ended
    });
    let is_calling = || all.calls().any(|(_, ask, demand)| demand.by == Some(entry) && is_open(ask, at));
    let expects_request = || at <= run.began + FIRST_REQUEST_WAIT && !all.calls().any(|(_, ask, _)| has_taken(ask));
    has_stream || has_job || is_calling() || expects_request()
}

fn is_alive(run: &Run, at: Time) -> bool {
    run.began <= at && run.ended.is_none_or(|ended| ended > at)
}

fn is_open(ask: &Ask, at: Time) -> bool {
    ask.asked <= at && ask.ended.as_ref().is_none_or(|(ended, _)| *ended > at)
}
