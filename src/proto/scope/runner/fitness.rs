//! Which kinds this node can run. It takes no children of a kind that is *broken* here, and declines those that have failed.
//!
//! A kind is broken if its starts fail here while other members run it, or if it uses the store and only other members reach that
//! (`store_failures`). Children that run stay where they are in both cases. Deferring a takeover needs no message, because a child is
//! stopped only when its owner asks. So the node also takes over only a few running children of a kind before it has shown that it can
//! start that kind.

use std::sync::Arc;
use std::time::Duration;

use super::supervision::start_error;
use super::{Kinds, Runner, RunnerState};
use crate::logging::line;
use crate::proto::base::backoff::Backoff;
use crate::proto::base::ordered::{OrdMap, OrdSet};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::scope::roster::Roster;
use crate::proto::scope::table::{Entry, Local};
use crate::proto::{Dot, Rule, Time};
use crate::spec::{Kind, Restart, Spec};

mod declines;
mod store_failures;

use store_failures::StoreFitness;

/// How many consecutive starts must fail. One may have hit a broken connection, and two a database failover.
const FAILURES_MAX: u32 = 3;
/// How many running children of a kind are taken over before one of them is up here. A host that can start none interrupts these, so they
/// are few. There is more than one because a single child may be faulty itself.
pub(super) const TRIED_MAX: usize = 3;
/// How many children are declined while no other member runs any of the kind, to see whether others can start them. Declining all would
/// only move them around, since what they need is probably down for every node.
const PROBES_MAX: usize = 3;
/// How long a kind that has run here must fail before this node considers itself at fault. If a shared dependency is down, the children
/// on other members fail too within this time.
const PROVEN_GRACE: Duration = Duration::from_secs(30);
/// The first and the longest pause between two trial starts of a kind that is broken here.
const TRIAL_PAUSE: Backoff = Backoff { min: Duration::from_secs(5), max: Duration::from_secs(60) };
/// How long it is cached whether other members run a kind. Finding out may walk the whole table.
const CACHED_FOR: Duration = Duration::from_secs(5);
/// How many children are remembered as having failed elsewhere too. Further ones are treated as healthy.
const FAULTY_MAX: usize = 1_024;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Fitness {
    kinds: OrdMap<Kind, KindHealth>,
    store: StoreFitness,
    /// The on-demand children that this node has declined because of their saved state, with the time of that.
    unreadable: OrdMap<ChildKey, Time>,
    has_deferred: bool,
    /// Whether another member has started a kind that is broken here, so that children that back off here may have somewhere to go.
    needs_recheck: bool,
}

/// How the starts of one kind have gone on this node.
#[derive(Debug, Default)]
struct KindHealth {
    /// Whether a child has been up here, and the kind has not been found broken since.
    is_proven: bool,
    /// Consecutive failed starts, of any children.
    failures: u32,
    failing_since: Option<Time>,
    /// The running children that were taken over first, as a trial.
    tried: Vec<ChildKey>,
    /// Whether further takeovers were deferred because those are enough.
    has_deferred: bool,
    /// Children that had failed on their previous member. Their failures here say nothing about this node.
    faulty: OrdSet<ChildKey>,
    /// Whether other members run any, and when that was found.
    runs_elsewhere: Option<(Time, bool)>,
    broken: Option<Broken>,
    /// The children that are declined until the kind works here. Others are declined for as long as their version lasts.
    declined: OrdSet<ChildKey>,
}

/// This node can't run a kind that other members can.
#[derive(Debug)]
struct Broken {
    error: Arc<str>,
    cause: Cause,
}

/// Why a kind is broken, which decides how the node finds out that this is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// Its starts fail. One child is tried at `next_trial`, and the one after it a `pause` later.
    Starts { next_trial: Time, pause: Duration },
    /// Loads and saves fail. The store is probed.
    Store,
}

/// What to do with an idle child that this node owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// Start it as soon as all members permit that.
    Take,
    /// Leave it where it runs for now.
    Defer,
    /// Let the next member in order start it, because of this error.
    Decline(Arc<str>),
}

impl RunnerState {
    /// Whether this node may own children that it leaves on other members for now.
    pub(crate) fn has_deferred(&self, roster: &Roster) -> bool {
        roster.has_staged_leave() || self.fitness.has_deferred || self.fitness.store.has_deferred
    }

    /// The number of kinds that this node can't run although other members can.
    pub(crate) fn broken_kinds_len(&self) -> usize {
        self.fitness.kinds.values().filter(|health| health.broken.is_some()).count()
    }
}

impl Fitness {
    fn is_proven(&self, kind: &Kind) -> bool {
        self.kinds.get(kind).is_some_and(|health| health.is_proven)
    }

    fn cause(&self, kind: &Kind) -> Option<Cause> {
        Some(self.kinds.get(kind)?.broken.as_ref()?.cause)
    }

    fn of(&mut self, kind: &Kind) -> &mut KindHealth {
        self.kinds.entry(kind.clone()).or_default()
    }

    fn kinds_where(&self, filter: impl Fn(&KindHealth) -> bool) -> Vec<Kind> {
        self.kinds.iter().filter(|(_, health)| filter(health)).map(|(kind, _)| kind.clone()).collect()
    }
}

fn is_of_kind(entry: &Entry, kind: &Kind) -> bool {
    entry.record().is_some_and(|record| record.value.spec.kind == *kind)
}

impl Runner<'_> {
    /// Records a failed start, and declines the child if another member should try it. Returns whether it has.
    pub(super) fn decline_if_failing(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(run) = self.table.run_mut(key) else { return false };
        let spec = run.spec().clone();
        let version = run.version();
        let restarts = run.restarts();
        let history = run.history();
        history.failed_starts = history.failed_starts.saturating_add(1);
        // With more failures than restarts, it has never been up here.
        let failures = history.failed_starts;
        let was_up = history.failed_starts <= restarts;

        // The members say whether their store fails, so no child has to move to find that out.
        if self.kinds().is_store_failing_for(&spec.kind) {
            return self.decline_if_unfit(cx, key);
        }

        let health = self.state.fitness.of(&spec.kind);
        if !health.faulty.contains(key) {
            health.failures = health.failures.saturating_add(1);
            health.failing_since.get_or_insert(cx.now());
        }
        // A temporary child gets only one run, so no other member could try it.
        if cx.lacks(Rule::FailingIsDeclined) || spec.restart == Restart::Temporary {
            return false;
        }
        self.decline_if_broken(cx, &spec.kind, Some(key));
        if self.table.run(key).is_none() {
            return true;
        }

        // A child that has also failed on another member is probably at fault itself, and would keep moving through the cluster.
        let is_declined = failures >= FAILURES_MAX
            && !was_up
            && !self.kinds().has_failed_elsewhere(cx, key, version)
            && (self.state.fitness.of(&spec.kind).declined.len() < PROBES_MAX
                || self.kinds().others_run(cx.now(), &spec.kind))
            && self.owners().has_other_owner(key, &spec, version);
        if is_declined {
            self.decline_failing(cx, key, None);
        }
        is_declined
    }

    /// Declines the children that back off here only because no other member could take them before.
    pub(crate) fn recheck_broken_kinds(&mut self, cx: &mut Context) {
        let needs_recheck = std::mem::take(&mut self.state.fitness.needs_recheck);
        if needs_recheck && !cx.lacks(Rule::FailingIsDeclined) {
            for kind in self.state.fitness.kinds_where(|health| health.broken.is_some()) {
                self.decline_if_broken(cx, &kind, None);
            }
        }
    }

    /// If starts of a kind fail here while other members run it, this node is at fault. It then declines the children that back off,
    /// and the one whose start has just `failed`.
    fn decline_if_broken(&mut self, cx: &mut Context, kind: &Kind, failed: Option<&ChildKey>) {
        let was_broken = self.state.fitness.of(kind).broken.is_some();
        if !was_broken && !self.kinds().fails_only_here(cx, kind) {
            return;
        }

        let mut failing: Vec<ChildKey> = failed.cloned().into_iter().collect();
        // Children of a broken kind that still back off here had nowhere to go. Another failure does not change that.
        if !was_broken || failed.is_none() {
            let unstable = self.table.unstable().into_iter();
            let is_failing =
                |key: &ChildKey| self.table.run(key).is_some_and(|run| run.spec().kind == *kind && run.is_failing());
            failing.extend(unstable.filter(is_failing));
        }
        if !was_broken {
            self.report_failing_starts(cx, kind, &failing);
        }
        for key in &failing {
            self.decline_of_broken(cx, key);
        }
    }

    /// Declines a child that has no run at the moment and whose kind is broken, if it has somewhere to go. Returns whether it has.
    fn decline_of_broken(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(run) = self.table.run(key) else { return false };
        if run.spec().restart == Restart::Temporary {
            return false;
        }
        let spec = run.spec().clone();
        let version = run.version();
        if !self.kinds().has_fitter_owner(key, &spec, version) {
            return false;
        }

        let broken = self.state.fitness.kinds.get(&spec.kind).and_then(|health| health.broken.as_ref());
        let error = match broken {
            Some(Broken { error, cause: Cause::Store }) => Some(error.clone()),
            _ => None,
        };
        self.decline_failing(cx, key, error);
        true
    }

    /// Declines a child that has failed here, with this error or else its own.
    fn decline_failing(&mut self, cx: &mut Context, key: &ChildKey, error: Option<Arc<str>>) {
        let Some(run) = self.table.run(key) else { return };
        cx.count().failing_declined += 1;
        self.decline_for_now(cx, key, error.unwrap_or_else(|| start_error(run.last_error())));
    }

    fn report_failing_starts(&mut self, cx: &mut Context, kind: &Kind, failing: &[ChildKey]) {
        let error = failing.iter().rev().find_map(|key| self.table.run(key)?.last_error().cloned());
        let error = error.unwrap_or_else(|| Arc::from("its starts fail"));
        line!(
            SCOPE,
            [scope = self.table.scope_name(), kind, error],
            warn!(
                scope = &*scope, %kind, %error,
                "this node can start no child of a kind that others run, so they stay on other nodes; see the error"
            )
        );
        let cause = Cause::Starts { next_trial: cx.now() + TRIAL_PAUSE.min, pause: TRIAL_PAUSE.nth(1) };
        self.mark_broken(cx, kind, Broken { error, cause });
    }

    fn mark_broken(&mut self, cx: &mut Context, kind: &Kind, broken: Broken) {
        let health = self.state.fitness.of(kind);
        health.is_proven = false;
        health.tried = Vec::new();
        health.faulty.clear();
        health.broken = Some(broken);
        // Children that have not been stopped for this node yet stay where they run.
        for key in self.table.waiting() {
            if self.table.record(&key).is_some_and(|record| record.value.spec.kind == *kind) {
                self.stop_waiting(cx, &key);
                self.table.mark(&key);
            }
        }
    }

    /// Whether this node may leave a child that it owns on another member.
    pub(super) fn may_defer(&self, spec: &Spec) -> bool {
        spec.restart == Restart::Temporary
            || !self.state.fitness.is_proven(&spec.kind)
            || self.state.fitness.store.has_deferred
    }

    /// Whether a child waits for its next start here, and none of its kind has been up here.
    pub(super) fn would_fail_again(&self, key: &ChildKey) -> bool {
        let run = self.table.run(key).filter(|run| run.phase().is_waiting());
        run.is_some_and(|run| !self.state.fitness.is_proven(&run.spec().kind))
    }
}

impl Kinds<'_> {
    /// Decides what to do with an idle child that this node owns.
    pub(super) fn course(&mut self, cx: &Context, key: &ChildKey, spec: &Spec, version: Dot) -> Course {
        let doubts_store = self.doubts_store_for(cx, &spec.kind);
        let health = self.state.fitness.kinds.get(&spec.kind);
        if health.is_some_and(|health| health.is_proven) && !doubts_store {
            return Course::Take;
        }

        let elsewhere = self.state_elsewhere(key);
        if elsewhere != Some(ClaimState::Running) && self.table.foreign_claims(key).nth(1).is_some() {
            // Two members keep starting it. Unlike two runs, neither yields until the owner asks.
            return Course::Take;
        }
        let course = match (health.and_then(|health| health.broken.as_ref()), elsewhere) {
            (Some(Broken { cause: Cause::Starts { next_trial, .. }, .. }), None | Some(ClaimState::Backoff))
                if spec.restart != Restart::Temporary && cx.now() >= *next_trial =>
            {
                Course::Take
            }
            (Some(broken), None) if self.has_fitter_owner(key, spec, version) => Course::Decline(broken.error.clone()),
            (_, None) => Course::Take,
            (_, Some(_)) if doubts_store => return self.defer_for_store(cx),
            (None, Some(ClaimState::Backoff)) => self.take_faulty(key, &spec.kind),
            (None, Some(_)) if cx.lacks(Rule::FewAreTried) => Course::Take,
            // Only a few running children are taken over at first, so that a host that can't start them does not interrupt its share.
            (None, Some(ClaimState::Running)) => self.take_as_trial(key, &spec.kind),
            (_, Some(_)) => Course::Defer,
        };

        if course == Course::Defer {
            self.state.fitness.has_deferred = true;
            self.state.fitness.of(&spec.kind);
        }
        if course == Course::Take
            && let Some(broken) = self.state.fitness.kinds.get_mut(&spec.kind).and_then(|health| health.broken.as_mut())
            && let Cause::Starts { next_trial, pause } = &mut broken.cause
            && cx.now() >= *next_trial
        {
            *next_trial = cx.now() + *pause;
            *pause = TRIAL_PAUSE.after(*pause);
        }
        course
    }

    /// Whether another member may own a child of a broken kind, and is not known to have the same fault.
    fn has_fitter_owner(&self, key: &ChildKey, spec: &Spec, version: Dot) -> bool {
        match self.state.fitness.cause(&spec.kind) {
            Some(Cause::Store) => self.owners().next_with_store(key, spec, version).is_some(),
            Some(Cause::Starts { .. }) | None => self.owners().has_other_owner(key, spec, version),
        }
    }

    /// A child that is backing off elsewhere loses nothing by a move.
    fn take_faulty(&mut self, key: &ChildKey, kind: &Kind) -> Course {
        let faulty = &mut self.state.fitness.of(kind).faulty;
        if faulty.len() < FAULTY_MAX {
            faulty.insert(key.clone());
        }
        Course::Take
    }

    /// A running child is taken over only if it is one of the first few.
    fn take_as_trial(&mut self, key: &ChildKey, kind: &Kind) -> Course {
        let has_room = self.has_room_for_trial(kind);
        let health = self.state.fitness.of(kind);
        if !has_room {
            health.has_deferred = true;
            return Course::Defer;
        }
        health.tried.push(key.clone());
        Course::Take
    }

    /// Returns the state of a child on the member that has it; `None` if it has to start anyway, because no member has it or that
    /// member is stopping it or leaving.
    fn state_elsewhere(&self, key: &ChildKey) -> Option<ClaimState> {
        let stays = |instance| !self.roster.get(instance).is_some_and(|member| member.is_leaving());
        let states =
            self.table.foreign_claims(key).filter(|(instance, _)| stays(*instance)).map(|(_, claim)| claim.state);
        states.filter(|state| *state != ClaimState::Stopping).min_by_key(|state| *state != ClaimState::Running)
    }

    fn has_room_for_trial(&mut self, kind: &Kind) -> bool {
        let mut tried = std::mem::take(&mut self.state.fitness.of(kind).tried);
        tried.retain(|key| !self.table.is_idle(key) || self.state.preparations.contains(key));
        let has_room = tried.len() < TRIED_MAX;
        self.state.fitness.of(kind).tried = tried;
        has_room
    }

    /// Records that a child of this kind is up here. The node withdraws its declines, and takes over what it has deferred.
    pub(super) fn kind_works(&mut self, cx: &mut Context, kind: &Kind) {
        if let Some(health) = self.state.fitness.kinds.get_mut(kind).filter(|health| health.is_proven) {
            health.failures = 0;
            health.failing_since = None;
            return;
        }

        let cause = self.state.fitness.cause(kind);
        if cause == Some(Cause::Store) {
            // It may only be about to load.
            return;
        } else if cause.is_some() {
            line!(
                SCOPE,
                [kind],
                info!(%kind, "children of this kind can start here again, so this node takes its share")
            );
        }
        self.restore(cx, kind, true);
    }

    /// Forgets the failures of a kind, and takes its children again. Unless it `is_proven`, the first are taken as a trial.
    fn restore(&mut self, cx: &mut Context, kind: &Kind, is_proven: bool) {
        let before = std::mem::replace(self.state.fitness.of(kind), KindHealth { is_proven, ..KindHealth::default() });
        for key in &before.declined {
            self.withdraw_decline(cx, key);
        }
        let fitness = &mut self.state.fitness;
        if fitness.has_deferred {
            fitness.has_deferred = fitness.kinds.values().any(|health| !health.is_proven);
            self.mark_deferred(|other| other == kind);
        }
    }

    /// Marks the idle children of some kinds that this node owns.
    fn mark_deferred(&mut self, is_marked: impl Fn(&Kind) -> bool) {
        let me = Some(self.table.me());
        let deferred = self.table.iter().filter(|(_, entry)| {
            entry.child().is_some_and(|child| child.owner() == me && matches!(child.local(), Local::Idle(_)))
                && entry.record().is_some_and(|record| is_marked(&record.value.spec.kind))
        });
        let deferred: Vec<ChildKey> = deferred.map(|(key, _)| key.clone()).collect();
        self.table.mark_all(deferred);
    }

    /// Takes over further children as a trial, if the first ones were terminated before they showed anything.
    pub(crate) fn continue_trials(&mut self) {
        if !self.state.fitness.has_deferred {
            return;
        }
        for kind in self.state.fitness.kinds_where(|health| !health.is_proven && health.broken.is_none()) {
            if !self.has_room_for_trial(&kind) {
                continue;
            }
            let health = self.state.fitness.of(&kind);
            if health.has_deferred {
                health.has_deferred = false;
                self.mark_deferred(|other| *other == kind);
            }
        }
    }

    /// Whether another member has declined a child after trying it. A decline without a try says more about that member.
    fn has_failed_elsewhere(&self, cx: &Context, key: &ChildKey, version: Dot) -> bool {
        let has_failed =
            |claim: &Claim| claim.state == ClaimState::Declined && claim.version == version && claim.restarts > 0;
        !cx.lacks(Rule::TroubleStays)
            && self.table.claims(key).any(|(instance, claim)| instance != self.table.me() && has_failed(claim))
    }

    /// Whether another member runs a child of this kind.
    fn others_run(&mut self, now: Time, kind: &Kind) -> bool {
        if let Some((at, runs)) = self.state.fitness.of(kind).runs_elsewhere
            && now.since(at) < CACHED_FOR
        {
            return runs;
        }
        let runs = self.runs_any(kind, false);
        self.state.fitness.of(kind).runs_elsewhere = Some((now, runs));
        runs
    }

    /// Whether this node, or else another one, claims to run a child of this kind. Walks the whole table.
    fn runs_any(&self, kind: &Kind, here: bool) -> bool {
        let mut claims =
            self.table.iter().filter(|(_, entry)| is_of_kind(entry, kind)).flat_map(|(_, entry)| entry.claims());
        claims.any(|(instance, claim)| claim.state == ClaimState::Running && (instance == self.table.me()) == here)
    }

    /// Records that another member runs this child, if its kind is failing here.
    pub(super) fn note_running_elsewhere(&mut self, now: Time, key: &ChildKey) {
        let Fitness { kinds, needs_recheck, .. } = &mut self.state.fitness;
        let mut failing = kinds.iter_mut().filter(|(_, health)| health.failures >= FAILURES_MAX);
        let is_its_kind = |kind: &Kind| self.table.record(key).is_some_and(|record| record.value.spec.kind == *kind);
        let Some((_, health)) = failing.find(|(kind, _)| is_its_kind(kind)) else { return };
        let before = health.runs_elsewhere.replace((now, true));
        if health.broken.is_some() {
            *needs_recheck |= before.is_none_or(|(at, _)| now.since(at) >= CACHED_FOR);
        } else if !matches!(before, Some((_, true))) {
            // Until now the others failed too. What they lacked may be back for all nodes, so only later failures count.
            health.failures = 0;
        }
    }

    /// Whether starts of a kind fail here, none of it runs here, and another member runs some.
    fn fails_only_here(&mut self, cx: &Context, kind: &Kind) -> bool {
        let health = self.state.fitness.of(kind);
        let lasted = health.failing_since.map_or(Duration::ZERO, |since| cx.now().since(since));
        let is_proven = health.is_proven;
        let is_in_grace = is_proven && lasted < PROVEN_GRACE;
        if health.failures < FAILURES_MAX || is_in_grace || !self.others_run(cx.now(), kind) {
            return false;
        }
        let runs_here = is_proven && self.runs_any(kind, true);
        if runs_here {
            // The next check would walk the whole table again.
            self.state.fitness.of(kind).failing_since = Some(cx.now());
        }
        !runs_here
    }
}
