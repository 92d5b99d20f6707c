//! Decides whether this node is at fault for its failing loads and saves.
//!
//! If the database is down for all nodes, moving children only interrupts them. If only this node is cut off from it, they would stay down
//! beside healthy nodes. Every member publishes whether its requests work, so this node blames itself when its own have failed for some
//! seconds while those of another succeed. It then declines the kinds that use the store, until its requests have worked for a while (F1 to
//! F4).

use std::sync::Arc;
use std::time::Duration;

use super::{Blame, Cause, Course, Record};
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::base::backoff::Backoff;
use crate::proto::base::sort::sort_by;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Kinds, Runner, RunnerState};
use crate::proto::scope::store_client::Health;
use crate::proto::{Rule, RunId, Time};
use crate::spec::{Kind, Restart};
use crate::status::reasons::StopReason;

/// How long this node must fail while another works. In an outage of the database, the others notice and say so within this time.
const GRACE: Duration = Duration::from_secs(6);
/// For how long its requests must succeed before it takes children again: the first time, and after many relapses.
const HEALTHY: Backoff = Backoff { min: Duration::from_secs(5), max: Duration::from_secs(320) };
/// A failure this long after a recovery is not a relapse.
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);
/// How often the store is probed during the healthy period.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether this node is at fault for its failing loads and saves, and what it has held back or given up because of them.
#[derive(Debug, Default)]
pub(super) struct StoreFitness {
    standing: Standing,
    /// The last healthy period, and when it ended.
    recovered: Option<(Duration, Time)>,
    /// Whether takeovers wait for a request to succeed.
    pub(super) has_deferred: bool,
    /// Whether this node has been unfit for so long that the work of its runs is better repeated elsewhere.
    gives_up_work: bool,
}

#[derive(Debug, Default)]
enum Standing {
    /// Requests succeed, or no other member is better off.
    #[default]
    Fit,
    /// Requests have failed since this time, while another member has said that its own succeed.
    Suspect(Time),
    /// This node has been `Suspect` for too long. It is fit again when its requests have succeeded for `period`.
    Unfit { error: StoreError, since: Time, healthy_since: Option<Time>, period: Duration },
}

impl RunnerState {
    /// Whether this node is at fault, and has not been healthy for long enough since.
    pub(crate) fn is_unfit_for_store(&self) -> bool {
        matches!(self.fitness.store.standing, Standing::Unfit { .. })
    }
}

impl Runner<'_> {
    /// Declines a child that would have to start again, if only other members can load it. Returns whether it has.
    pub(in super::super) fn decline_if_unfit(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        if !self.state.is_unfit_for_store() {
            return false;
        }
        let Some(run) = self.table.run(key) else { return false };
        if self.state.fitness.cause(&run.spec().kind) != Some(Cause::Store) {
            return false;
        }
        self.pass_on(cx, key)
    }

    /// Acts on a change of this node's requests, or of what the members say about theirs.
    pub(crate) fn review_store(&mut self, cx: &mut Context) {
        if cx.obeys(Rule::StoreFailuresAreDeclined) {
            self.kinds().update_standing(cx);
        }
        self.kinds().review_work(cx);

        if let Standing::Unfit { error, healthy_since, .. } = &self.state.fitness.store.standing {
            let error = error.clone();
            let is_failing = healthy_since.is_none();
            self.break_kinds(cx, &error);
            if is_failing {
                self.give_up_loads(cx, &error);
            }
            if let Some(store) = &mut self.store {
                // With its children gone, this node sends no requests that would show its recovery.
                store.saves.health.probe_at(cx.now() + PROBE_INTERVAL);
            }
        } else if self.state.fitness.store.has_deferred
            && self.kinds().health().is_some_and(|health| health.is_confirmed(cx.now()))
        {
            self.state.fitness.store.has_deferred = false;
            let roster = self.roster;
            self.kinds().mark_deferred(|kind| roster.kinds().uses_store(kind));
        }
    }

    /// Marks this node's kinds that use the store as broken, and declines their children that have no run.
    fn break_kinds(&mut self, cx: &mut Context, error: &StoreError) {
        let Some(me) = self.roster.get(self.table.me()) else { return };
        let kinds = self.roster.kinds().using_store().filter(|kind| me.record.kinds.binary_search(kind).is_ok());
        let new: Vec<&Kind> = kinds.filter(|kind| self.state.fitness.cause(kind) != Some(Cause::Store)).collect();
        if new.is_empty() {
            return;
        }

        // The text goes into the decline of every child, so it is kept short.
        let mut error = format!("its node can't load or save: {error}");
        error.truncate(error.floor_char_boundary(256));
        let error = Arc::<str>::from(error);
        for kind in new {
            self.blame_host(cx, kind, Blame { error: error.clone(), cause: Cause::Store });
        }
        for key in self.table.unstable() {
            if self.table.run(&key).is_some_and(|run| run.phase().is_waiting()) {
                self.decline_if_unfit(cx, &key);
            }
        }
    }

    /// Stops the runs that wait for their first load, which have no state to lose. Their children are declined when they have ended.
    fn give_up_loads(&mut self, cx: &mut Context, error: &StoreError) {
        let mut given_up = self.store.as_ref().map(|store| store.saves.first_loads()).unwrap_or_default();
        given_up.retain(|(_, key)| {
            let Some(run) = self.table.run(key) else { return false };
            if run.spec().restart == Restart::Temporary {
                return false;
            }
            let Some(next) = self.owners().next_with_store(key, run.spec(), run.version()) else { return false };
            self.stop_run(cx, key, StopReason::Moved { to: self.roster.display_name(next) });
            true
        });

        sort_by(&mut given_up, Ord::cmp);
        if let Some(store) = &mut self.store
            && !given_up.is_empty()
        {
            let is_given_up = |run| given_up.binary_search_by_key(&run, |(run, _)| *run).is_ok();
            store.saves.fail_loads(cx, is_given_up, error);
        }
    }
}

impl Kinds<'_> {
    /// Decides whether the saves and reads of a run are repeated for as long as the store is away (T5).
    pub(in super::super) fn update_patience(&mut self, cx: &Context, run: RunId) {
        let is_given_up = self.state.fitness.store.gives_up_work && self.can_restart_elsewhere(run);
        let outlasts_outages = self.stops.has_work(run) && !is_given_up && cx.obeys(Rule::WorkOutlastsOutages);
        if let Some(store) = &mut self.store {
            store.saves.set_outlasts_outages(run, outlasts_outages);
        }
    }

    /// Whether a run should end if it can't have its token checked. On a node that is cut off from the store, it would otherwise fail its
    /// calls for as long as that lasts, although another member could serve them (V6).
    pub(in super::super) fn is_better_off_elsewhere(&self, run: RunId) -> bool {
        let Some(store) = &self.store else { return false };
        store.saves.is_cut_off() && !store.saves.outlasts_outages(run) && self.can_restart_elsewhere(run)
    }

    /// Whether the child of a run would go to a member whose loads and saves work, if the run failed.
    fn can_restart_elsewhere(&self, run: RunId) -> bool {
        let Some(key) = self.table.child_of(run) else { return false };
        let run = self.table.run(key).filter(|run| run.spec().restart != Restart::Temporary);
        run.is_some_and(|run| self.owners().next_with_store(key, run.spec(), run.version()).is_some())
    }

    /// Lets the saves of runs with work fail once this node has been unfit for a lease (F5). After a failover, it may only be the last
    /// to find the new server.
    pub(crate) fn review_work(&mut self, cx: &Context) {
        let Some(store) = &mut self.store else { return };
        let fitness = &mut self.state.fitness.store;
        let gives_up = match fitness.standing {
            Standing::Unfit { since, healthy_since: None, .. } => {
                cx.now().since(since) >= store.lease.length() && cx.obeys(Rule::CutOffWorkEnds)
            }
            _ => false,
        };
        // A save is repeated for a lease in any case, so a leave needs no further delay.
        store.saves.set_cut_off(matches!(fitness.standing, Standing::Unfit { healthy_since: None, .. }));
        let gave_up = std::mem::replace(&mut fitness.gives_up_work, gives_up);
        // While this node gives up work, the patience of each run depends on the other members, which may begin to fail too.
        if gives_up || gave_up {
            for run in self.stops.runs_with_work() {
                self.update_patience(cx, run);
            }
        }
    }

    fn health(&self) -> Option<&Health> {
        self.store.as_ref().map(|store| &store.saves.health)
    }

    pub(super) fn is_store_failing_for(&self, kind: &Kind) -> bool {
        let is_failing = self.state.is_unfit_for_store() || self.health().is_some_and(Health::has_failure);
        is_failing && self.roster.kinds().uses_store(kind)
    }

    /// Whether a child of this kind might not be able to load here now.
    pub(super) fn doubts_store_for(&self, cx: &Context, kind: &Kind) -> bool {
        self.health().is_some_and(|health| !health.is_confirmed(cx.now()) || self.state.is_unfit_for_store())
            && self.roster.kinds().uses_store(kind)
            && cx.obeys(Rule::MovesAwaitStore)
    }

    /// Leaves a child where it is until a request to the store has succeeded.
    pub(super) fn defer_for_store(&mut self, cx: &Context) -> Course {
        self.state.fitness.store.has_deferred = true;
        if !self.state.is_unfit_for_store()
            && let Some(store) = &mut self.store
        {
            store.saves.health.probe_at(cx.now());
        }
        Course::Defer
    }

    fn update_standing(&mut self, cx: &mut Context) {
        let Some(health) = self.store.as_ref().map(|store| &store.saves.health) else { return };
        let other_works = || self.roster.others().any(|(_, member)| member.is_candidate() && member.is_store_working());
        let now = cx.now();
        let fitness = &mut self.state.fitness.store;
        match (&mut fitness.standing, health.failing()) {
            (Standing::Unfit { healthy_since, .. }, _) if health.has_failure() => *healthy_since = None,
            (Standing::Unfit { healthy_since, period, .. }, _) => {
                let healthy_since = *healthy_since.get_or_insert(now);
                if now.since(healthy_since) >= *period || !other_works() {
                    fitness.recovered = Some((*period, now));
                    fitness.standing = Standing::Fit;
                    self.restore_kinds(cx);
                }
            }
            (standing, failing) if failing.is_none() || !other_works() => *standing = Standing::Fit,
            (Standing::Fit, _) => fitness.standing = Standing::Suspect(now),
            // A request from before the other member was known to work may have failed in an outage that is over.
            (Standing::Suspect(since), Some((error, sent))) if now.since(*since) >= GRACE && sent >= *since => {
                // The period doubles with each relapse, or an unstable route would move children back and forth.
                let relapse = fitness.recovered.filter(|(_, at)| now.since(*at) < RELAPSE_WITHIN);
                let period = relapse.map_or(HEALTHY.min, |(period, _)| HEALTHY.after(period));
                fitness.standing = Standing::Unfit { error: error.clone(), since: now, healthy_since: None, period };
                line!(
                    SCOPE,
                    [scope = self.table.scope_name(), error = error.clone()],
                    warn!(
                        scope = &*scope, %error,
                        "loads and saves fail on this node and not on others, so children that use the store go there; see the error"
                    )
                );
            }
            (Standing::Suspect(_), _) => {}
        }
    }

    fn restore_kinds(&mut self, cx: &mut Context) {
        line!(
            SCOPE,
            [scope = self.table.scope_name()],
            info!(scope = &*scope, "loads and saves work again, so this node takes its share")
        );
        let is_broken = |record: &Record| record.blame.as_ref().is_some_and(|blame| blame.cause == Cause::Store);
        for kind in self.state.fitness.kinds_where(is_broken) {
            self.restore(cx, &kind, false);
        }
        // The children that have stayed elsewhere without a decline are marked with the next successful request.
        self.state.fitness.store.has_deferred = true;
    }
}
