//! A store that is slow, or works for only some nodes or requests, costs no state and keeps no child down.
//!
//! Two things could go wrong. A node could stop a child of its own accord when that child can't save, or it could keep a child that another
//! node could serve. The checks compare each stop, load and save with the faults of the store at that time.
//!
//! A *job* here is a piece of work that a simulated run does, and stands for an actor's task.

use std::time::Duration;

use haulout::proto::crdt::{Desired, Record};
use haulout::proto::{Command, Time};
use haulout::{Restart, Shutdown};

use super::{has_outsider, is_only_slow, is_process_disturbed, life_of};
use crate::base::trace::At;
use crate::checker::history::{Life, scope_of};
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::store_log::{AccessKind, AccessResult, Effect, NEVER, StoreFault};
use crate::checker::verdict::Violation;
use crate::cluster::SAVES;
use crate::invariants::{Cases, Checked, Evidence};
use crate::results::describe::child_called;

/// How old the last committed save or probe may be at a stop: 10 ms on a clock that is 5 % slow.
const COMMITTED_WITHIN: Duration = Duration::from_millis(11);
/// For how long a request that an earlier fault has lost may hold up later ones.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// A child that can't load on its node has loaded on another one after this time.
const SERVES_WITHIN: Duration = Duration::from_secs(25);
/// For how long a leave keeps an actor running because the store is down.
pub(in crate::invariants) const ACTORS_AWAIT_STORE_FOR: Duration = Duration::from_secs(10);

/// Returns when the leave of a run's node may have timed out, on a clock that is 5 % fast.
pub(in crate::invariants) fn leave_deadline(view: &View<'_>, run: &Run) -> Time {
    let calls = view.cluster.history().calls.iter().filter(|call| call.instance == Some(run.instance));
    let deadlines = calls.filter_map(|call| match call.command {
        Command::Leave { timeout } => Some(call.called + timeout.mul_f64(0.95)),
        _ => None,
    });
    deadlines.min().unwrap_or(NEVER)
}

/// Returns when a run's node was told to leave.
fn leave_of(view: &View<'_>, run: &Run) -> Option<Time> {
    let mut calls = view.cluster.history().calls.iter().filter(|call| call.instance == Some(run.instance));
    let leave = calls.find(|call| matches!(call.command, Command::Leave { .. }))?;
    Some(leave.called)
}

/// The same, if the run is an actor.
fn leave_of_actor(view: &View<'_>, run: &Run) -> Option<Time> {
    view.cluster.actor_timeout(run.node)?;
    leave_of(view, run)
}

/// Whether a run's node may have taken itself for the only one that can't save, between the start of a save and its end. It then gives
/// the save up, so that the child can run elsewhere.
fn may_be_cut_off(evidence: &Evidence<'_>, run: &Run, asked: Time, answered: Time) -> bool {
    let view = evidence.view;
    let mut faults = view.cluster.store_log().faults_of(run.node, asked - TIMEOUT_MAX, answered);
    let has_failed_alone = faults.any(|fault| !is_shared_by_all(view, fault, answered));
    // After a fault of the network or of a process, the node may wrongly believe that another member can save.
    let lacks_news = view.history.faults_between(asked - evidence.bounds.reach, answered).next().is_some();
    has_failed_alone || lacks_news
}

/// Returns from when a leave may stop a run although the store is down, on a clock that is 5 % fast.
pub(in crate::invariants) fn store_wait_deadline(view: &View<'_>, run: &Run) -> Time {
    let of_actor = leave_of_actor(view, run).map_or(NEVER, |leave| leave + ACTORS_AWAIT_STORE_FOR.mul_f64(0.95));
    of_actor.min(leave_deadline(view, run))
}

/// Whether a command may have ended or changed the child of a run at any time from `from` to `to`.
fn is_commanded(view: &View<'_>, run: &Run, from: Time, to: Time) -> bool {
    view.history.calls.iter().any(|call| {
        let may_act = match &call.command {
            // The one that has led to this run may be answered after the run has begun.
            Command::Start { spec, .. } | Command::Update { spec, .. } if *spec.spec() == *run.spec => {
                call.called >= from
            }
            Command::Start { .. }
            | Command::Update { .. }
            | Command::Terminate { .. }
            | Command::Delete { .. }
            | Command::Override { .. }
            | Command::Restart { .. } => call.answer.as_ref().is_none_or(|(at, _)| *at >= from),
            _ => false,
        };
        let is_about_child = child_called(&call.command) == Some(&run.id) && scope_of(&call.command) == Some(run.scope);
        may_act && is_about_child && call.called <= to
    })
}

/// Whether the store had another version of a run's child at this time, or none.
fn is_replaced(view: &View<'_>, run: &Run, at: Time) -> bool {
    let changes = view.cluster.store_log().rows.get(&(run.scope, run.id.clone()));
    let last = changes.into_iter().flatten().rfind(|change| change.at <= at);
    let is_other =
        |record: &Record<Desired>| record.is_ended() || record.value.spec != run.spec || record.birth > run.epoch.birth;
    last.is_some_and(|last| last.record.as_ref().is_none_or(is_other))
}

/// Checks that a node stops a run that has loaded for idleness, a move or a leave only just after a commit has shown that the store works.
/// The run could otherwise lose what it has not saved.
pub(in crate::invariants) fn stops_await_the_store(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    for (entry, stop) in view.cluster.store_log().own_stops.iter().filter(|(_, stop)| stop.has_loaded) {
        let run = &view.cluster.journal().runs()[*entry];
        if run.scope != view.scope {
            continue;
        }
        let deadline = leave_deadline(view, run);
        // A leave waits for the store only for a limited time, and not at all for a `Brutal` child, which gets no time to save. A paused or
        // overloaded node may act on a commit long after it has learnt of it.
        let is_excused = stop.at >= store_wait_deadline(view, run)
            || deadline != NEVER && run.spec.shutdown == Shutdown::Brutal
            || is_process_disturbed(view, run.node, stop.at - COMMITTED_WITHIN, stop.at);
        if cases.judges(is_excused)
            && stop.committed.is_none_or(|committed| stop.at.since(committed) > COMMITTED_WITHIN)
        {
            let last = stop.committed.map_or("never".into(), |at| format!("last at {}", At(at)));
            let detail = format!("it was stopped although its node had saved or probed {last}");
            return Err(Violation::safety("stops-await-the-store", stop.at, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Checks that the save which a run makes because of such a stop is answered, and does not fail for the store.
pub(in crate::invariants) fn stops_await_their_save(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    for (entry, stop) in &log.own_stops {
        let run = &view.cluster.journal().runs()[*entry];
        let Some(save) = stop.last_save.map(|index| &log.accesses[index]) else { continue };
        let Some(ended) = save.answered.or(run.ended) else { continue };
        if run.scope != view.scope {
            continue;
        }

        let is_duplicate = |other: &Run| {
            let overlaps = other.began <= ended && other.ended.is_none_or(|at| at > run.began);
            overlaps && other.instance != run.instance
        };
        // Other nodes have taken its children over, so it stops them at once.
        let was_declared_down = || {
            is_process_disturbed(view, run.node, stop.at, ended)
                && view
                    .events(run.node)
                    .any(|(_, at, event)| *event == haulout::Event::Rejoined && (stop.at..=ended).contains(&at))
        };
        // Only a save suspends the shutdown timeout.
        let has_timed_out_in_load = || {
            let Shutdown::Timeout(timeout) = run.spec.shutdown else { return false };
            let mut loads =
                log.accesses.iter().filter(|access| access.run == *entry && access.kind == AccessKind::Load);
            loads.any(|load| load.asked <= stop.at && load.answered.is_none_or(|at| at >= stop.at + timeout))
        };
        let is_out_of_time = ended >= leave_deadline(view, run) || has_timed_out_in_load();
        // A run can't wait any longer once its process has died or its lease has ended.
        let is_cut_short =
            run.ending == Some(Ending::Killed) || log.lease_stops.get(entry).is_some_and(|revoked| *revoked <= ended);
        // The stop is no longer the node's own choice if a command or another run has replaced this one.
        let is_superseded = || {
            was_declared_down()
                || is_commanded(view, run, run.began, ended)
                || is_replaced(view, run, ended)
                || view.journal.of(&run.id).any(is_duplicate)
        };
        // An actor does not wait on a leaving node that alone can't save, because it could run on another.
        let moves_on = || {
            leave_of_actor(view, run).is_some_and(|leave| leave <= ended)
                && may_be_cut_off(evidence, run, save.asked, ended)
        };
        let is_excused =
            is_out_of_time || is_cut_short || is_superseded() || moves_on() || log.may_be_lost(run.began, ended);
        if cases.judges(is_excused) && (save.has_store_failed || save.answered.is_none()) {
            let detail = format!("it was stopped at {}, and its last save was given up", At(stop.at));
            return Err(Violation::safety("stops-await-their-save", ended, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Checks that a run on a leaving node does not give up a save while the store is away for all nodes, until the leave times out or the
/// lease ends.
pub(in crate::invariants) fn leaves_await_commits(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    for save in log.accesses.iter().filter(|access| access.kind != AccessKind::Load) {
        let run = &view.cluster.journal().runs()[save.run];
        // An account also commits to fetch its messages, and the log does not tell those commits from changes.
        if run.scope != view.scope || !run.spec.args.starts_with(SAVES.as_bytes()) {
            continue;
        }
        let Some(leave) = leave_of(view, run) else { continue };
        let Some(answered) = save.answered.filter(|answered| *answered > leave) else { continue };

        // Only an outage is waited for. A store that answers with an error would do so again.
        let mut faults = log.faults_of(run.node, save.asked - TIMEOUT_MAX, answered);
        let is_excused = answered >= leave_deadline(view, run)
            || faults.any(|fault| fault.effect != Effect::Outage)
            || may_be_cut_off(evidence, run, save.asked, answered)
            || is_process_disturbed(view, run.node, leave, answered)
            || log.lease_stops.get(&save.run).is_some_and(|revoked| *revoked <= answered);
        if cases.judges(is_excused) && save.has_store_failed {
            let detail = format!("its node was leaving, and its save from {} was given up", At(save.asked));
            return Err(Violation::safety("leaves-await-commits", answered, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Checks that no load or save fails while the store is only slow. A case is one that has met a fault of the store. It is excused if a
/// worse fault came shortly before, because a request that was lost then may still hold it up.
pub(in crate::invariants) fn slow_is_not_down(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    for access in &log.accesses {
        let run = &view.cluster.journal().runs()[access.run];
        if run.scope != view.scope {
            continue;
        }
        let Some(lease) = view.cluster.lease_of(run.instance) else { continue };
        let from = access.asked - lease * 2 - TIMEOUT_MAX;
        let to = access.answered.unwrap_or(view.cluster.now());
        if log.faults_of(run.node, access.asked, to).next().is_none() {
            continue;
        }

        // A first load also waits for the lock of an earlier, exclusive version.
        let is_locked = || {
            view.journal
                .of(&run.id)
                .any(|other| other.began <= to && other.spec.is_exclusive() && other.spec != run.spec)
        };
        let is_excused = !log.faults_of(run.node, from, to).all(|fault| is_only_slow(fault, lease))
            || is_process_disturbed(view, run.node, from, to)
            || access.kind == AccessKind::Load && is_locked();
        if cases.judges(is_excused) && access.has_store_failed {
            let detail = format!("its {:?} from {} failed, and the store was only slow", access.kind, At(access.asked));
            return Err(Violation::liveness("slow-is-not-down", to, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Checks that a child whose node can't load states has loaded on another node within [`SERVES_WITHIN`]. A case is an unsuccessful load on
/// a node that stays in that condition for so long.
pub(in crate::invariants) fn children_run_where_they_can_save(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    let runs = view.cluster.journal().runs();
    for load in log.accesses.iter().filter(|access| access.kind == AccessKind::Load && access.token.is_none()) {
        let run = &runs[load.run];
        let from = load.asked;
        let to = load.asked + SERVES_WITHIN;
        let is_blocked = log
            .faults_of(run.node, from, to)
            .any(|fault| fault.effect == Effect::NoStates && fault.from <= from && to <= fault.to);
        let has_loaded = |until: Time, is_relevant: &dyn Fn(&Run) -> bool| {
            let loads = log.accesses.iter().filter(|access| matches!(access.result, AccessResult::Loaded(_)));
            loads
                .filter(|access| access.answered.is_some_and(|at| at <= until))
                .any(|access| is_relevant(&runs[access.run]))
        };
        if !is_blocked || run.scope != view.scope || to > view.cluster.now() {
            continue;
        }
        // A run that has loaded stays, because it may hold unsaved state.
        if has_loaded(from, &|other| std::ptr::eq(other, run)) || has_ended_as_unused(view, run, to) {
            continue;
        }

        let is_later = |other: &Run| other.id == run.id && other.scope == run.scope && other.began >= run.began;
        if cases.judges(!has_somewhere_to_go(evidence, run, from, to)) && !has_loaded(to, &is_later) {
            let detail = format!("it has not loaded since {}, beside a node whose store works", At(from));
            return Err(Violation::liveness("children-can-save", to, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Checks that the save of a run with a job does not fail while the store is down for all nodes. No other node could do better, so giving
/// up would only repeat the work. A case is a save that has failed, or has waited for a whole lease.
pub(in crate::invariants) fn work_outlasts_outages(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    for save in view.cluster.jobs.values().flat_map(|jobs| &jobs.saves).map(|index| &log.accesses[*index]) {
        let run = &view.cluster.journal().runs()[save.run];
        if run.scope != view.scope {
            continue;
        }
        let Some(lease) = view.cluster.lease_of(run.instance) else { continue };
        let Some(answered) = save.answered else { continue };
        if !save.has_store_failed && answered.since(save.asked) < lease {
            continue;
        }

        if cases.judges(may_be_cut_off(evidence, run, save.asked, answered)) && save.has_store_failed {
            let detail = format!("it had work, and its save from {} was given up", At(save.asked));
            return Err(Violation::safety("work-outlasts-outages", answered, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Whether a fault has kept every node from saving for as long as it has lasted, up to `until`.
fn is_shared_by_all(view: &View<'_>, fault: &StoreFault, until: Time) -> bool {
    let blocks = |fault: &StoreFault| matches!(fault.effect, Effect::Outage | Effect::NoStates);
    let is_shared = |life: &Life| {
        let from = fault.from.max(life.from);
        let to = fault.to.min(until).min(life.to.unwrap_or(NEVER));
        let mut own = view.cluster.store_log().faults_of(life.node, from, to);
        from >= to || own.any(|own| blocks(own) && own.from <= from && to <= own.to)
    };
    fault.node.is_none() || view.history.lives.iter().all(is_shared)
}

/// Checks the converse of [`work_outlasts_outages`]: if only its own node can't save, a run with jobs gives up its save in time, so that
/// the work can continue on another node.
pub(in crate::invariants) fn cut_off_work_ends(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let mut cases = Cases::default();
    for save in log.accesses.iter().filter(|access| access.kind != AccessKind::Load) {
        let run = &view.cluster.journal().runs()[save.run];
        if run.scope != view.scope {
            continue;
        }
        let Some(lease) = view.cluster.lease_of(run.instance) else { continue };
        let to = save.asked + SERVES_WITHIN + lease;
        let mut faults = log.faults_of(run.node, save.asked, to);
        let is_cut_off = faults.any(|fault| fault.node.is_some() && fault.from <= save.asked && to <= fault.to);
        if !view.cluster.jobs.contains_key(&save.run) || !is_cut_off || to > view.cluster.now() {
            continue;
        }

        // A stop waits for its save, wherever else the child could run.
        let is_stopping = view.journal.first_signal(run).is_some_and(|at| at <= to);
        let is_excused = is_stopping || !has_somewhere_to_go(evidence, run, save.asked, to);
        if cases.judges(is_excused) && save.answered.or(run.ended).is_none_or(|at| at > to) {
            let detail = format!("its save from {} still waits, beside a node whose store works", At(save.asked));
            return Err(Violation::liveness("cut-off-work-ends", to, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}

/// Whether the child of a run is on demand, and the store has recorded its end by then. Nothing needs to load its state.
fn has_ended_as_unused(view: &View<'_>, run: &Run, by: Time) -> bool {
    if !run.spec.is_on_demand() {
        return false;
    }
    let log = view.cluster.store_log();
    let Some(versions) = log.versions.get(&(run.scope, run.id.clone())) else { return false };
    let mut own = versions.iter().filter(|version| version.birth == run.epoch.birth);
    own.any(|version| log.removals.get(&(run.scope, version.dot)).is_some_and(|at| *at <= by))
}

/// Whether the child of a run may move, another node has a working store from `from` to `to`, and nothing else happens.
fn has_somewhere_to_go(evidence: &Evidence<'_>, run: &Run, from: Time, to: Time) -> bool {
    let view = evidence.view;
    let log = view.cluster.store_log();
    let since = from - evidence.bounds.reach;
    let mut lives = view.history.lives.iter().filter(|life| life.from <= to && life.to.is_none_or(|end| end >= since));
    let is_healthy = |node| view.cluster.takes_part(node, run.scope) && log.faults_of(node, since, to).next().is_none();
    let is_joined = |instance| life_of(view, instance).is_some_and(|life| life.entered.is_some_and(|at| at <= from));
    let has_healthy_node = lives.clone().any(|life| is_healthy(life.node) && is_joined(life.instance));
    if run.spec.restart != Restart::Permanent || !has_healthy_node {
        return false;
    }

    // Anything else that happens may delay the move, or end the child.
    let do_members_stay = lives.all(|life| life.to.is_none_or(|end| end > to)) && leave_deadline(view, run) == NEVER;
    let is_other_store_fault =
        |fault: &StoreFault| fault.effect != Effect::NoStates && fault.to >= since && fault.from <= to;
    let has_other_fault = log.faults.iter().any(is_other_store_fault)
        || log.may_be_lost(since, to)
        || view.history.faults_between(since, to).next().is_some();
    do_members_stay && !has_other_fault && !is_commanded(view, run, run.began, to) && !has_outsider(view, since, to)
}
