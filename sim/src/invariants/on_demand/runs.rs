//! The runs of on-demand children: why they start and stop, and how many a node has.
//!
//! No command starts or ends these children, so each start must be explained by a call or a message, and each stop by the reason in its
//! stop signal.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::Time;
use haulout::{StopReason, StreamError};

use super::dormancy::{UNUSED_AFTER, woken_actors};
use super::room::may_need_room;
use super::{Demands, check, of_call, of_run};
use crate::checker::history::FaultKind;
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::store_log::{AccessKind, AccessResult, Effect, StoreFault};
use crate::checker::verdict::Violation;
use crate::invariants::commands::desired_state;
use crate::invariants::store::half_working::store_wait_deadline;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks that every run has a spec that was requested before it began: by a call or a durable message if it is on demand, and otherwise by
/// a command or a list.
pub(in crate::invariants) fn runs_are_asked_for(evidence: &Evidence<'_>) -> Checked {
    let mut cases = check(evidence, |all, cases| {
        let mut calls: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (_, ask, demand) in all.calls() {
            calls.entry(&ask.to.1).or_default().push((ask.asked, &demand.spec));
        }
        for sent in &all.cluster.messages.sent {
            if let Some(spec) = &sent.spec {
                calls.entry(&sent.to).or_default().push((sent.at, spec));
            }
        }
        for (_, run) in all.runs() {
            cases.judged += 1;
            let mut asked = calls.get(&run.id).into_iter().flatten();
            if !asked.any(|(at, spec)| *at <= run.began && **spec == run.spec) {
                return Err(of_run("runs-are-asked-for", run.began, run, "has a spec that no call has asked for"));
            }
        }
        Ok(())
    })?;

    // The check of the desired state would find no command for the on-demand runs, so it gets a journal without them.
    let View { cluster, scope, journal, history } = evidence.view;
    let journal = match cases.judged {
        0 => Cow::Borrowed(&**journal),
        _ => Cow::Owned(journal.filtered(|run| !run.spec.is_on_demand())),
    };
    let view = View { cluster, scope: *scope, journal, history: Cow::Borrowed(history) };
    cases += desired_state::runs_are_asked_for(&Evidence { view: &view, ..*evidence })?;
    Ok(cases)
}

/// Returns the runs that got a stop signal, each with the time and the reason.
fn stops<'a>(all: &Demands<'a>) -> impl Iterator<Item = (&'a Run, Time, &'a StopReason)> {
    let cluster = all.cluster;
    all.runs().filter_map(|(entry, run)| {
        // The end of a lease signals a stopping run again.
        let first = cluster.store_log().own_stops.get(&entry).map(|stop| stop.at);
        Some((run, first.or(run.signalled)?, cluster.stop_reason(entry)?))
    })
}

/// Whether a user had sent a terminate or delete of a child that this run may have been stopped for.
fn is_commanded(all: &Demands<'_>, run: &Run, stopped: Time) -> bool {
    // A fault may delay a command until after a later run has begun.
    let from = all.disturbances.began(run.began);
    all.is_being_ended(&run.id, from, stopped)
}

/// Checks that concurrent first calls agree on one run. If they did not, a run would be stopped as a duplicate or as replaced, so every
/// stop must be for idleness, a move or a leave.
pub(in crate::invariants) fn first_calls_agree(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (run, at, reason) in stops(all) {
            let is_planned = matches!(reason, StopReason::Idle | StopReason::Moved { .. } | StopReason::Leaving { .. });
            // A run is superseded if it acknowledges a message that an operator has deleted.
            let deletions = &all.cluster.messages.deletions;
            let is_edited = deletions.iter().any(|(when, id)| *id == run.id && (run.began..=at).contains(when));
            let is_excused = all.disturbances.affect(at, at)
                || is_edited
                || is_commanded(all, run, at)
                || has_met_other_kind(all, run, at)
                || *reason == StopReason::Updated && may_have_skipped_a_rival(all, run);
            if cases.judges(is_excused) && !is_planned {
                return Err(of_run("first-calls-agree", at, run, format_args!("was stopped: {reason}")));
            }
        }
        Ok(())
    })
}

/// Whether a run began on a node that skips slow members, while another node had an open call for the child with other arguments. Only the
/// answer of that node would have revealed its version.
fn may_have_skipped_a_rival(all: &Demands<'_>, run: &Run) -> bool {
    if !all.cluster.skips_slow_members(run.node) {
        return false;
    }
    all.calls().any(|(_, ask, demand)| {
        let is_rival = ask.to.1 == run.id && ask.node != run.node && demand.spec.args != run.spec.args;
        let was_open = ask.asked <= run.began && ask.ended.as_ref().is_none_or(|(ended, _)| *ended >= run.began);
        is_rival && was_open
    })
}

/// Whether a run was stopped because the store refused its load, after an earlier run of another kind under the same id.
fn has_met_other_kind(all: &Demands<'_>, run: &Run, stopped: Time) -> bool {
    let journal = all.cluster.journal();
    let is_other_kind = |earlier: &Run| earlier.began < run.began && earlier.spec.kind != run.spec.kind;
    if !all.is_ambiguous(&run.id, stopped) || !journal.of(&run.id).any(is_other_kind) {
        return false;
    }

    let mut answered = all.cluster.store_log().accesses.iter().filter(|access| access.answered == Some(stopped));
    answered.any(|access| {
        let is_refused = access.result == AccessResult::Failed && !access.has_store_failed;
        access.kind == AccessKind::Load && is_refused && journal.runs()[access.run].id == run.id
    })
}

/// Checks that a run gets the stop reason `Terminated` only after a user's terminate or delete. An idle end elsewhere must not look like
/// one, even during a fault.
pub(in crate::invariants) fn idle_is_not_terminated(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        for (run, at, reason) in stops(all) {
            if cases.judges(is_commanded(all, run, at)) && *reason == StopReason::Terminated {
                return Err(of_run("idle-is-not-terminated", at, run, "was told that it was terminated"));
            }
        }
        Ok(())
    })
}

/// Checks that a run that was stopped as idle had taken no request for its idle timeout, and had no open stream. A jump of the node's clock
/// excuses the first, because it ends the timeout early, and so does a node that needs the room.
pub(in crate::invariants) fn idle_runs_are_idle(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        let cluster = all.cluster;
        let jumps = cluster.history().faults.iter().filter(|fault| matches!(fault.kind, FaultKind::ClockJump(_)));
        let jumps: Vec<_> = jumps.collect();
        let mut crowded = BTreeMap::new();
        for (number, ask, _) in all.calls() {
            let Some(&(taken, entry)) = ask.taken.first() else { continue };
            let run = &cluster.journal().runs()[entry];
            let Some(stopped) = run.signalled else { continue };
            if cluster.stop_reason(entry) != Some(&StopReason::Idle) {
                continue;
            }

            let is_unused = cluster.was_stopped_in_place_of_move(entry);
            let timeout = if is_unused { UNUSED_AFTER } else { cluster.idle_timeout_of(&run.spec).unwrap_or_default() };
            let may_be_evicted =
                !is_unused && *crowded.entry(entry).or_insert_with(|| may_need_room(all, run, stopped));
            // The node measures the timeout on its own clock.
            let rate = 1.0 + f64::from(cluster.drift_ppm(run.node)) / 1e6;
            let unused = stopped.since(taken).mul_f64(rate) + Duration::from_micros(1);
            let has_jumped =
                jumps.iter().any(|fault| fault.touches(run.node) && (taken..=stopped).contains(&fault.from));
            let ended = cluster.subscriptions().get(&number).and_then(|stream| stream.ended.as_ref());
            let had_stream = matches!(ended, Some((_, Some(StreamError::Stopped(_)))));
            let is_early = cases.judges(has_jumped || may_be_evicted) && unused < timeout;
            if is_early || had_stream {
                return Err(of_call("idle-runs-are-idle", ask, "did not keep its run from being idle"));
            }
        }
        Ok(())
    })
}

/// Checks that no run is stopped as idle during an outage of the store, in which it could not save its state.
pub(in crate::invariants) fn idle_stops_await_the_store(evidence: &Evidence<'_>) -> Checked {
    /// An answer may be on its way when the outage begins.
    const IN_FLIGHT: Duration = Duration::from_millis(20);
    check(evidence, |all, cases| {
        let history = all.cluster.history();
        let log = all.cluster.store_log();
        for (run, at, _) in stops(all).filter(|(.., reason)| **reason == StopReason::Idle) {
            let Some(lease) = all.cluster.lease_of(run.instance) else { continue };
            let faults = || log.faults_of(run.node, at - lease, at);
            // A node that is paused or overloaded, or whose store answers late, may act on an answer from before the outage.
            let late = [FaultKind::Paused(run.node), FaultKind::Slow(run.node)];
            let is_late = faults().any(|fault| fault.effect != Effect::Outage)
                || history.faults_between(at - lease, at).any(|fault| late.contains(&fault.kind));
            let is_down = |fault: &StoreFault| fault.from + IN_FLIGHT < at && at < fault.to;
            // A leave that has waited long enough stops its idle actors without the store.
            let is_forced = at >= store_wait_deadline(evidence.view, run);
            if cases.judges(is_late || is_forced) && faults().any(is_down) {
                return Err(of_run(
                    "idle-stops-await-the-store",
                    at,
                    run,
                    "was stopped as idle while the store was down",
                ));
            }
        }
        Ok(())
    })
}

/// Checks `on_demand_max` whenever a new child or a dormant actor starts, by counting such runs of its kind on that instance.
///
/// A child that moves or restarts may exceed the limit, so it is not counted. One that another child calls may exceed it by an eighth,
/// because a node that is full of its callers would otherwise deadlock.
pub(in crate::invariants) fn nodes_keep_their_limit(evidence: &Evidence<'_>) -> Checked {
    check(evidence, |all, cases| {
        let awaited: BTreeSet<_> =
            all.calls().filter(|(.., demand)| demand.by.is_some()).map(|(_, ask, _)| &ask.to.1).collect();
        let mut alive: BTreeMap<_, Vec<&Run>> = BTreeMap::new();
        let woken = woken_actors(all);
        for (_, run) in all.runs().filter(|(entry, run)| run.epoch.run == 1 || woken.contains(entry)) {
            let Some(max) = all.limit(run.instance, &run.spec.kind) else { continue };
            let others = alive.entry((run.instance, &run.spec.kind)).or_default();
            others.retain(|other| other.ended.is_none_or(|at| at > run.began));
            let (count, max) = match awaited.contains(&run.id) {
                true => (others.len(), max + max.div_ceil(8)),
                false => (others.iter().filter(|other| !awaited.contains(&other.id)).count(), max),
            };

            cases.judged += 1;
            if count >= max {
                return Err(of_run(
                    "nodes-keep-their-limit",
                    run.began,
                    run,
                    format_args!("started beside {count} others"),
                ));
            }
            others.push(run);
        }
        Ok(())
    })
}

/// Checks that on-demand children leave nothing behind in the converged cluster: no child with an idle timeout is still listed, and no node
/// keeps a call, a reply, a stream, or an inbox without a run.
pub(in crate::invariants) fn nothing_is_left(evidence: &Evidence<'_>) -> Checked {
    let Some(listing) = evidence.converged else { return Ok(Cases::default()) };
    check(evidence, |all, cases| {
        let cluster = all.cluster;
        let violation = |detail: String| Violation::liveness("nothing-is-left", cluster.now(), detail);
        // Other children have records, claims and placeholders.
        let are_all_on_demand =
            listing.is_empty() && evidence.view.journal.runs().iter().all(|run| run.spec.is_on_demand());
        for child in listing {
            let mut specs =
                all.calls().filter(|(_, ask, _)| ask.to.1 == child.id).map(|(.., demand)| &demand.spec).peekable();
            if specs.peek().is_some() && specs.all(|spec| cluster.idle_timeout_of(spec).is_some()) {
                return Err(violation(format!("{} is still {}", child.id, child.state)).of(&child.id));
            }
        }

        for &node in evidence.core {
            cases.judged += 1;
            let inboxes = cluster.journal().alive().filter(|run| run.node == node).count();
            let kept = cluster.call_state_len(node);
            let metrics = cluster.node(node).and_then(|node| node.measured_scope(cluster.scope()));
            let records = metrics.map_or(0, |metrics| metrics.records);
            let has_stale_records = are_all_on_demand && records > cluster.nodes().count() as u64;
            if kept != [0, inboxes, 0, 0] || has_stale_records {
                let detail = format!("it keeps {records} records, and {kept:?} calls, inboxes, replies and streams");
                return Err(violation(detail).on(node));
            }
        }
        Ok(())
    })
}
