//! Calls to on-demand children: they succeed, keep their order, and reach the right run.
//!
//! An on-demand child stops when it is idle and starts when it is called. A caller must not notice that, even if its call arrives just as a
//! run ends.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::rpc::LINGER;
use haulout::proto::{Command, Reply, Time};
use haulout::{CallError, InDoubt, Undelivered};

use super::jobs::is_lingering;
use super::room::{had_lacked_room, lacked_room, settled_at};
use super::{Demands, answered, check, of_call};
use crate::checker::history::{Life, LifeEnd};
use crate::checker::store_log::AccessResult;
use crate::cluster::Ask;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::{Checked, END, Evidence};

/// Checks that every on-demand call succeeds, although runs end and begin. `NotFound` has no excuse, because such a call starts its child
/// if there is none.
pub(in crate::invariants) fn ends_go_unnoticed(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (_, ask, demand) in all.calls() {
            let Some((ended, result)) = &ask.ended else { continue };
            let is_excused = match result {
                Err(CallError::Undelivered(Undelivered::NotFound)) => false,
                _ if may_fail(all, ask, *ended) => true,
                Err(CallError::InDoubt(InDoubt::Lost | InDoubt::Superseded)) => has_stalled(all, ask, *ended),
                Err(CallError::Undelivered(Undelivered::NotReached)) if awaits_departed_seed(all, ask, *ended) => true,
                Err(CallError::Undelivered(Undelivered::Overloaded)) if had_lacked_room(all, ask, demand, *ended) => {
                    true
                }
                Err(CallError::InDoubt(InDoubt::TimeUp) | CallError::Undelivered(_)) => lacked_room(all, ask, demand),
                _ => false,
            };

            if cases.judges(is_excused)
                && let Err(error) = result
            {
                return Err(of_call("ends-go-unnoticed", ask, format_args!("failed: {error}")));
            }
        }
        Ok(())
    })
}

/// Whether the caller's node had no store and had not settled when the call ended, and may still have waited for a seed that had left.
fn awaits_departed_seed(all: &Demands<'_>, ask: &Ask, ended: Time) -> bool {
    const AWAITED_FOR: Duration = Duration::from_secs(10);
    let lives = &all.cluster.history().lives;
    let Some(own) = lives.iter().find(|life| life.instance == ask.instance) else { return false };
    if all.cluster.lease_of(ask.instance).is_some() {
        return false;
    }

    let has_departed =
        |life: &Life| life.to.is_some_and(|to| (own.from..=ended).contains(&to) && ask.asked <= to + AWAITED_FOR);
    let mut seeds = lives.iter().filter(|life| life.node.0 < all.cluster.options().seed_nodes);
    seeds.any(has_departed) && settled_at(all, ask.instance) >= ended
}

/// Whether something other than the start or stop of a run explains any error of a call that ended at `ended`.
fn may_fail(all: &Demands<'_>, ask: &Ask, ended: Time) -> bool {
    let (_, id) = &ask.to;
    // A leaving node has to serve calls only while it waits for its own tasks.
    let is_caller_leaving = all.is_leaving(ask.instance, ended) && !is_lingering(all, ask.instance, ended);
    // The child may have been deleted, may exist as another kind, or may have failed with the request.
    let is_child_unavailable =
        all.is_being_ended(id, ask.asked, ended) || all.is_ambiguous(id, ended) || all.is_failing(id, ask.asked, ended);
    all.disturbances.affect(ask.asked, ended) || is_caller_leaving || is_child_unavailable
}

/// Whether TCP held up a connection of the caller for [`LINGER`]. A move or a leave waits no longer than that for a silent connection,
/// so the reply may be lost.
fn has_stalled(all: &Demands<'_>, ask: &Ask, ended: Time) -> bool {
    all.cluster.stalled(ask.node, ask.asked, ended) >= LINGER
}

/// Checks that the calls of one node to one child are taken in order, even by different runs. Each call is compared with the previous one
/// that was taken.
pub(in crate::invariants) fn order_outlasts_runs(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        // Calls that reach different runs of a moving child may overtake each other. Children move after each join and during each leave.
        let mut disturbances = Disturbances::of(all.cluster, evidence.bounds);
        for life in &all.cluster.history().lives {
            if life.from > Time::ZERO {
                disturbances.add(life.from, life.from + evidence.bounds.settling);
            }
            if let Some(&told) = all.leaves.get(&life.instance) {
                disturbances.add(told, life.to.unwrap_or(END));
            }
        }

        let mut last = BTreeMap::new();
        for (_, ask, _) in all.calls() {
            let Some(&(taken, _)) = ask.taken.first() else { continue };
            let Some((asked, before)) = last.insert((ask.instance, &ask.to), (ask.asked, taken)) else { continue };
            let is_excused = disturbances.affect(asked, before.max(taken));
            if cases.judges(is_excused) && taken < before {
                return Err(of_call("order-outlasts-runs", ask, "overtook an earlier one"));
            }
        }
        Ok(())
    })
}

/// Checks that a call is taken only by a run of the kind that it has named, if one id was called with several kinds. That is promised only
/// for kinds that stand for types.
pub(in crate::invariants) fn kinds_do_not_mix(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (_, ask, demand) in all.calls().filter(|(_, ask, _)| all.ambiguous.contains_key(&ask.to.1)) {
            let taken_by = ask.taken.first().map(|(_, run)| &all.cluster.journal().runs()[*run].spec.kind);
            if cases.judges(!all.cluster.are_kinds_types())
                && let Some(other) = taken_by.filter(|kind| **kind != demand.spec.kind)
            {
                let what = format!("for the kind {} was taken by a run of the kind {other}", demand.spec.kind);
                return Err(of_call("kinds-do-not-mix", ask, what));
            }
        }
        Ok(())
    })
}

/// Checks that a call made after a delete has returned does not reach a run that has loaded a save from before the delete.
///
/// After a fault or a crash, a node may not have learnt of the delete, and its run may answer from memory. Faults of the store excuse
/// nothing, except a restore, which may bring the state back.
pub(in crate::invariants) fn deletes_are_final(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        let history = all.cluster.history();
        let log = all.cluster.store_log();
        for (_, ask, _) in all.calls() {
            let deletes = all.ends.get(&ask.to.1).into_iter().flatten().filter(|call| {
                matches!((&call.command, &call.answer), (Command::Delete { .. }, Some((_, Reply::Terminated(Ok(()))))))
            });
            let delete = deletes.filter(|call| answered(call) < ask.asked).max_by_key(|call| call.called);
            let Some(delete) = delete else { continue };
            let Some(&(taken, run)) = ask.taken.first() else { continue };
            let mut accesses =
                log.accesses.iter().filter(|access| access.run == run && access.answered.is_some_and(|at| at <= taken));
            let last_load = accesses.rfind(|access| matches!(access.result, AccessResult::Loaded(_)));
            let Some(AccessResult::Loaded(loaded)) = last_load.map(|access| access.result) else { continue };

            let since = delete.called - evidence.bounds.reach;
            let has_crashed =
                |life: &Life| life.end != Some(LifeEnd::Left) && life.to.is_some_and(|to| since < to && to <= taken);
            let is_unsteady = |life: &Life| has_crashed(life) || all.cluster.lease_of(life.instance).is_none();
            let is_excused = history.faults_between(since, taken).next().is_some()
                || history.lives.iter().any(is_unsteady)
                || log.may_be_lost(delete.called, taken);

            if cases.judges(is_excused)
                && loaded.is_some_and(|save| log.accesses[save].answered.is_some_and(|at| at < delete.called))
            {
                return Err(of_call("deletes-are-final", ask, "was taken by a run that has the deleted state"));
            }
        }
        Ok(())
    })
}
