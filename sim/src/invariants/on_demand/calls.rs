//! Calls to on-demand children: they succeed, keep their order, and reach the right run.

use std::collections::BTreeMap;

use haulout::proto::rpc::LINGER;
use haulout::proto::{Command, Reply, Time};
use haulout::{CallError, InDoubt, Undelivered};

use super::jobs::is_lingering;
use super::room::lacked_room;
use super::{Demands, answered, check, of_call};
use crate::checker::history::{Life, LifeEnd};
use crate::checker::store_log::AccessResult;
use crate::cluster::Ask;
use crate::invariants::disturbances::Disturbances;
use crate::invariants::{Checked, END, Evidence};

pub(in crate::invariants) fn ends_go_unnoticed(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (_, ask, demand) in all.calls() {
            let Some((ended, result)) = &ask.ended else { continue };
            let is_disturbed = all.disturbances.affect(ask.asked, *ended)
                || all.is_leaving(ask.instance, *ended) && !is_lingering(all, ask.instance, *ended)
                || all.is_being_ended(&ask.to.1, ask.asked, *ended)
                || all.is_ambiguous(&ask.to.1, *ended)
                || all.is_failing(&ask.to.1, ask.asked, *ended);
            let is_excused = match result {
                Err(CallError::Undelivered(Undelivered::NotFound)) => false,
                _ if is_disturbed => true,
                Err(CallError::InDoubt(InDoubt::Lost | InDoubt::Superseded)) => is_overtaken(all, ask, *ended),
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

/// Whether TCP held up a connection of the caller for as long as a leaving node, or a move, waits for a silent one.
fn is_overtaken(all: &Demands<'_>, ask: &Ask, ended: Time) -> bool {
    all.cluster.stalled(ask.node, ask.asked, ended) >= LINGER
}

pub(in crate::invariants) fn order_outlasts_runs(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        // A child that moves may get its calls in another order.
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

/// Faults of the store excuse nothing here, except a restore.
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
