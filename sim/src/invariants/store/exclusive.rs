//! Exclusive children: one authorised run at a time, rising tokens, and no grant for a job that is done.
//!
//! A run is *authorised* from the grant of its lock until it ends, is revoked, or its lease runs out. The simulator records these periods
//! in true time, so the checks do not depend on the clock of any node. A *job* here is a Transient child, which is done once it has
//! succeeded.

use std::collections::BTreeMap;

use haulout::ChildId;
use haulout::proto::{Command, Reply, Time};

use super::has_outsider;
use crate::base::trace::At;
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::store_log::{Authority, Issue, NEVER};
use crate::checker::verdict::Violation;
use crate::invariants::{Cases, Checked, Evidence};

/// A period of authority, with its run and the grant of its token.
pub(super) struct Holder<'a> {
    pub(super) period: &'a Authority,
    pub(super) run: &'a Run,
    pub(super) grant: Option<&'a Issue>,
}

impl Holder<'_> {
    /// Returns when the authority ended, which is at the latest with the run.
    fn to(&self) -> Time {
        self.period.to.min(self.run.ended.unwrap_or(NEVER))
    }

    /// Returns when the store granted the lock, or the start of the period if the grant is unknown.
    fn granted(&self) -> Time {
        self.grant.map_or(self.period.from, |grant| grant.at)
    }
}

/// Returns the periods of authority of each child, in the order in which they began.
pub(super) fn holders<'a>(view: &View<'a>) -> BTreeMap<&'a ChildId, Vec<Holder<'a>>> {
    let log = view.cluster.store_log();
    let mut by_child = BTreeMap::<_, Vec<_>>::new();
    for period in &log.authorities {
        let run = &view.cluster.journal().runs()[period.run];
        if run.scope == view.scope && view.cluster.lease_of(run.instance).is_some() {
            let grant = log.issue_of(&run.id, run.instance, period.token, run.began).map(|issue| &log.issues[issue]);
            by_child.entry(&run.id).or_default().push(Holder { period, run, grant });
        }
    }
    by_child
}

/// Checks that every exclusive run has a token, and that no two periods of authority of one child overlap.
pub(in crate::invariants) fn one_authorised_run(evidence: &Evidence<'_>) -> Checked {
    let cluster = evidence.view.cluster;
    let mut cases = Cases::default();
    let log = cluster.store_log();
    let runs = cluster.journal().runs();
    let wrong =
        |run: &Run, at, detail: String| Violation::safety("one-authorised-run", at, detail).of(&run.id).on(run.node);
    for (index, run) in runs.iter().enumerate().filter(|(_, run)| run.spec.is_exclusive()) {
        if log.authorities.iter().all(|period| period.run != index) {
            return Err(wrong(run, run.began, "an exclusive run has no token".into()));
        }
    }

    for holders in holders(evidence.view).values() {
        for (place, later) in holders.iter().enumerate().skip(1) {
            let from = later.period.from;
            let other = holders[..place].iter().find(|earlier| from < earlier.to().min(later.to()));
            let earlier = other.unwrap_or(&holders[place - 1]);
            // The lost commits may be the earlier grant, a renewal after it, or an expiry before the later grant.
            let is_excused = log.may_be_lost(earlier.granted().min(later.granted()), from);
            if cases.judges(is_excused) && other.is_some() {
                let detail =
                    format!("the run on {} is authorised until {}", cluster.name(earlier.run.node), At(earlier.to()));
                return Err(wrong(later.run, from, detail));
            }
        }
    }
    Ok(cases)
}

/// Checks that each authorised run has a higher token than the one before it, so that other systems can use it for fencing.
pub(in crate::invariants) fn tokens_rise(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let log = view.cluster.store_log();
    for holders in holders(view).values() {
        // A grant may arrive after a later one has been used. Such a run is never authorised.
        let mut authorised: Vec<&Holder<'_>> =
            holders.iter().filter(|holder| holder.period.from < holder.to()).collect();
        authorised.dedup_by_key(|holder| holder.period.run);
        for (earlier, later) in authorised.iter().zip(authorised.iter().skip(1)) {
            let knows_earlier = later
                .grant
                .is_some_and(|grant| grant.instance == earlier.run.instance && earlier.run.began <= grant.sent);
            // A restore loses the counter of tokens. They then keep rising only through the store's clock, or because the node knows the
            // earlier token and asks for a higher one.
            let has_no_floor = log.clock_steps_back.iter().any(|at| *at <= later.granted()) && !knows_earlier;
            let may_repeat = has_no_floor && log.may_be_lost(Time::ZERO, later.granted());
            // Around a restore, the run with the older grant may be authorised second.
            let is_restored = log.may_be_lost(earlier.granted().min(later.granted()), later.period.from);
            let is_excused = may_repeat || (is_restored && later.granted() < earlier.granted());
            if cases.judges(is_excused) && later.period.token <= earlier.period.token {
                let detail = format!("its token is {}, after {}", later.period.token, earlier.period.token);
                return Err(Violation::safety("tokens-rise", later.period.from, detail)
                    .of(&later.run.id)
                    .on(later.run.node));
            }
        }
    }
    Ok(cases)
}

/// Checks that the lock of a version is not granted again after a run of it has succeeded.
///
/// If the node loses its session before it has stored the completion, the store never learns of it, and may rightly grant the lock again.
/// So a grant is wrong only while that session lasts, or after the version was removed.
pub(in crate::invariants) fn jobs_are_granted_once(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let log = view.cluster.store_log();
    for (id, holders) in holders(view) {
        let rows = log.rows.get(&(view.scope, id.clone())).map_or(&[][..], Vec::as_slice);
        for holder in holders.iter().filter(|holder| holder.run.succeeded() && holder.run.is_done()) {
            let Some((version, session)) = holder.grant.and_then(|issue| issue.grant) else { continue };
            let Some(ended) = holder.run.ended else { continue };
            let lost_at = log.sessions.get(&session).map_or(NEVER, |session| session.ended);
            let is_held = |at: Time| {
                let last = rows.iter().rfind(|change| change.at <= at);
                last.and_then(|change| change.record.as_ref()).is_some_and(|record| record.dot == version)
            };
            let was_removed = |at: Time| rows.iter().any(|change| change.at < at && is_held(change.at)) && !is_held(at);
            let is_again = |issue: &&Issue| {
                issue.scope == view.scope
                    && issue.id == *id
                    && issue.grant.is_some_and(|(granted, _)| granted == version)
            };

            let mut grants = log.issues.iter().filter(is_again);
            let again = grants.find(|issue| issue.sent > ended && (issue.at < lost_at || was_removed(issue.at)));
            if cases.judges(log.may_be_lost(holder.granted(), again.map_or(ended, |again| again.at)))
                && let Some(again) = again
            {
                let detail = format!("it is granted again, although it succeeded at {}", At(ended));
                return Err(Violation::safety("jobs-are-granted-once", again.at, detail).of(id).on(holder.run.node));
            }
        }
    }
    Ok(cases)
}

/// Checks that when a delete succeeds, each exclusive run that was granted its lock before the delete has been told to stop or has lost its
/// authority.
pub(in crate::invariants) fn deletes_stop_exclusive_runs(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let by_child = holders(view);
    let mut cases = Cases::default();
    for call in &view.history.calls {
        let Command::Delete { id, .. } = &call.command else { continue };
        let Some((answered, Reply::Terminated(Ok(())))) = call.answer else { continue };
        let is_earlier = |holder: &&Holder<'_>| holder.period.from < call.called && holder.to() > call.called;
        for holder in by_child.get(id).into_iter().flatten().filter(is_earlier) {
            let is_excused = view.cluster.store_log().may_be_lost(holder.granted(), answered)
                || has_outsider(view, call.called, answered);
            let stopped = holder.to().min(view.journal.first_signal(holder.run).unwrap_or(NEVER));
            if cases.judges(is_excused) && stopped > answered {
                let detail =
                    format!("the delete of {id} has returned, and an earlier exclusive run still serves requests");
                return Err(Violation::safety("deletes-stop-exclusive-runs", answered, detail)
                    .of(id)
                    .on(holder.run.node));
            }
        }
    }
    Ok(cases)
}
