//! Decides whether this node is at fault for its failing loads and saves.
//!
//! If the database is down for all nodes, moving children only interrupts them. If only this node is cut off from it, they would stay down
//! beside healthy nodes. Every member publishes whether its requests work, so this node blames itself when its own have failed for some
//! seconds while those of another succeed. It then declines the kinds that use the store, until its requests have worked for a while (F1 to
//! F4).
//!
//! - **F2** If a node fails for 6 s while another member works, its kinds that use the store are broken there. It declines their children
//!   that have to start or restart, and stops and declines those that wait for their first load. Other runs stay, because they may hold
//!   unsaved state. Without this rule, children stay down beside healthy nodes.
//! - **F3** A node whose loads and saves fail declines a child only if a member that works may own it. So if all nodes fail, nothing moves.
//!   Without this rule, an outage of the database moves children in circles. See `next_with_store` in `src/proto/scope/placement.rs`.
//! - **F4** A node that declines children under F2 probes every second, and takes children again when its requests have succeeded for a
//!   healthy period, or at once if no other member works. The period is 5 s, and doubles with each relapse within 10 minutes, up to 320 s.
//!   Without this rule, an unstable route moves children back and forth.
//! - **F5** One lease after F2 has begun, T5 ends for the runs whose child a working member may own. Their commits fail, and F2 declines
//!   them. The delay allows for a node that is the last to find the new server after a failover. Without this rule, an actor with a task
//!   stays for ever on a node that is cut off from the store.
//! - **T5** A run reports whether it has work: tasks that are running or due, or results that are not committed. While it has, its saves,
//!   fetches and reads are repeated without limit, also those that began earlier. T3 applies again from its stop signal, under F5, and to
//!   an error that the content may have caused (`Database`, `Corrupt`) while the lease is renewed. A read fails when it has failed for a
//!   lease in which loads, saves and probes have not. L6, S3 and V1 end the run as any other. Without this rule, a failover of the database
//!   repeats every task. See `expire` in `src/proto/scope/store_client/reads.rs`.

use std::sync::Arc;
use std::time::Duration;

use super::{Blame, Blamed, Cause, Course, Fitness, FitnessState, Record};
use crate::base::backoff::Backoff;
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::Health;
use crate::proto::scope::table::Run;
use crate::proto::{InstanceId, Rule, RunId, Time};
use crate::spec::{Kind, Restart};
use crate::status::reasons::StopReason;

/// How long this node must fail while another works. In an outage of the database, the others notice and say so within this time.
const GRACE: Duration = Duration::from_secs(6);
/// For how long its requests must succeed before it takes children again: the first time, and after many relapses.
const HEALTHY: Backoff = Backoff { min: Duration::from_secs(5), max: Duration::from_secs(320) };
/// A failure this long after a recovery is not a relapse.
const RELAPSE_WITHIN: Duration = Duration::from_mins(10);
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

/// What the runner has to do because this node can't load or save.
#[derive(Debug)]
#[must_use]
pub(in super::super) struct Unfit {
    /// The kinds that have just been blamed. Their children that have no run are to be declined.
    pub(in super::super) blamed: Vec<Blamed>,
    /// The error, while requests still fail. The runs that wait for their first load are then to be given up.
    pub(in super::super) failure: Option<StoreError>,
}

impl FitnessState {
    /// Whether this node is at fault, and has not been healthy for long enough since.
    pub(crate) fn is_unfit_for_store(&self) -> bool {
        matches!(self.store.standing, Standing::Unfit { .. })
    }
}

impl Fitness<'_> {
    /// Whether a child that would have to start again here can only be loaded on other members.
    pub(in super::super) fn is_unfit_for(&self, key: &ChildKey) -> bool {
        let is_blamed = |run: &Run| self.state.cause(&run.spec().kind) == Some(Cause::Store);
        self.state.is_unfit_for_store() && self.table.run(key).is_some_and(is_blamed)
    }

    /// Follows a change of this node's requests, or of what the members say about theirs. Returns `None` if this node is fit.
    pub(in super::super) fn review_store(&mut self, cx: &mut Context) -> Option<Unfit> {
        if cx.obeys(Rule::StoreFailuresAreDeclined) {
            self.update_standing(cx);
        }
        self.review_work(cx);

        let Standing::Unfit { error, healthy_since, .. } = &self.state.store.standing else {
            if self.state.store.has_deferred && self.health().is_some_and(|health| health.is_confirmed(cx.now())) {
                self.state.store.has_deferred = false;
                let roster = self.roster;
                self.mark_deferred(|kind| roster.kinds().uses_store(kind));
            }
            return None;
        };
        let error = error.clone();
        let is_failing = healthy_since.is_none();
        let blamed = self.break_kinds(cx, &error);
        if let Some(store) = &mut self.store {
            // With its children gone, this node sends no requests that would show its recovery.
            store.saves.health.probe_at(cx.now() + PROBE_INTERVAL);
        }
        Some(Unfit { blamed, failure: is_failing.then_some(error) })
    }

    /// Blames this node for its kinds that use the store. Returns those for which it was not blamed yet.
    fn break_kinds(&mut self, cx: &mut Context, error: &StoreError) -> Vec<Blamed> {
        let Some(me) = self.roster.get(self.table.me()) else { return Vec::new() };
        let kinds = self.roster.kinds().using_store().filter(|kind| me.record.kinds.binary_search(kind).is_ok());
        let new: Vec<&Kind> = kinds.filter(|kind| self.state.cause(kind) != Some(Cause::Store)).collect();
        if new.is_empty() {
            return Vec::new();
        }

        // The text goes into the decline of every child, so it is kept short.
        let mut error = format!("its node can't load or save: {error}");
        error.truncate(error.floor_char_boundary(256));
        let error = Arc::<str>::from(error);
        let mut blamed = Vec::new();
        for kind in new {
            blamed.push(self.blame_host(cx, kind, Blame { error: error.clone(), cause: Cause::Store }));
        }
        blamed
    }

    /// Returns the runs that wait for their first load and could go to a member whose store works, each with the reason for its stop.
    /// They have no state to lose.
    pub(in super::super) fn loads_to_give_up(&self) -> Vec<(RunId, ChildKey, StopReason)> {
        let Some(store) = &self.store else { return Vec::new() };
        let mut given_up = Vec::new();
        for (run, key) in store.saves.first_loads() {
            if let Some(next) = self.next_with_store(&key) {
                given_up.push((run, key, StopReason::Moved { to: self.roster.display_name(next) }));
            }
        }
        given_up
    }

    /// Decides whether the saves and reads of a run are repeated for as long as the store is away (T5).
    pub(in super::super) fn update_patience(&mut self, cx: &Context, run: RunId) {
        let is_given_up = self.state.store.gives_up_work && self.can_restart_elsewhere(run);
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
        self.table.child_of(run).is_some_and(|key| self.next_with_store(key).is_some())
    }

    /// Returns the member with a working store that would get a child which runs here. A temporary child gets no second run.
    fn next_with_store(&self, key: &ChildKey) -> Option<InstanceId> {
        let run = self.table.run(key).filter(|run| run.spec().restart != Restart::Temporary)?;
        self.owners().next_with_store(key, run.spec(), run.version())
    }

    /// Lets the saves of runs with work fail once this node has been unfit for a lease (F5). After a failover, it may only be the last
    /// to find the new server.
    pub(crate) fn review_work(&mut self, cx: &Context) {
        let Some(store) = &mut self.store else { return };
        let fitness = &mut self.state.store;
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
        self.state.store.has_deferred = true;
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
        let fitness = &mut self.state.store;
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
        for kind in self.state.kinds_where(is_broken) {
            self.restore(cx, &kind, false);
        }
        // The children that have stayed elsewhere without a decline are marked with the next successful request.
        self.state.store.has_deferred = true;
    }
}
