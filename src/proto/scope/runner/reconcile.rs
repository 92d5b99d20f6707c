//! Brings what this node does with a child in line with what the cluster wants.
//!
//! A record, an owner or a claim can change in any order, and a handler for each change would have to know about all the others. So a
//! change only marks its child, and one function, `decide`, derives the next step from the child's record, its owner, the claims on it and
//! its local state. The periodic audit asks that same function, and so finds a child whose mark was missed.

use std::time::Duration;

use super::fitness::Course;
use super::{Decisions, Runner};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Record};
use crate::proto::scope::table::{Child, Local, Phase, Run, StartCondition};
use crate::proto::{Dot, InstanceId, Rule};
use crate::spec::Restart;
use crate::status::reasons::{StartReason, StopReason};

/// What should happen to a child on this node.
#[derive(Debug)]
enum Action {
    /// Nothing, until something changes.
    Wait,
    /// It has no record and no run, so its entry goes.
    Forget,
    /// It should not start here.
    Yield(Yield),
    /// It is idle and should start here, unless its kind fails on this node.
    TakeOver,
    /// Its round is for an outdated version.
    RestartRound,
    /// It is temporary, and no other node can run it any more. Its new owner would never permit the start.
    StartRecorded,
    Stop(StopReason),
    /// Its run has the right spec, and continues under this new version.
    Adopt(Dot),
    /// Its run continues, unless a duplicate on another member wins.
    Run,
}

/// Why a child should not start here.
#[derive(Debug, PartialEq, Eq)]
enum Yield {
    NotOwner,
    Unplaced,
    WaitsForNode,
    /// It may end its process, and is not to be tried yet.
    Suspect,
    StaysElsewhere,
    /// It is an actor that nothing has asked for.
    NotWanted,
    Suspended,
}

impl Runner<'_> {
    /// Brings the local state of a child in line with its record and its owner.
    pub(crate) fn reconcile(&mut self, cx: &mut Context, key: &ChildKey) {
        // These four follow the same changes as the child does, and have no marks of their own.
        self.transfers().drop_outdated_state(cx, key);
        self.permissions().update_parking(cx, key);
        self.placement.update_hold(cx, self.table, self.roster, key);
        self.offers().update_offer(cx, key);

        let Some(entry) = self.table.entry(key) else { return };
        let Some(child) = entry.child() else { return };
        let record = entry.record();
        let action = self.decisions().decide(cx, key, child, record);
        let is_idle = matches!(child.local(), Local::Idle(_));
        let was_dormant = child.dormant_since().is_some();
        if let (Action::Yield(Yield::Unplaced), Some(record)) = (&action, record) {
            self.state.expiry.note_unplaced(&record.value.spec);
        }
        if let Some(record) = record
            && is_idle
            && self.sync.is_settled()
        {
            let version = record.dot;
            self.kinds().withdraw_stale_decline(cx, key, Some(version));
            self.permissions().drop_prepared_unless_for(cx, key, version);
        }

        self.state.unplaced_since.set(cx.now(), key, matches!(action, Action::Yield(Yield::Unplaced)));
        // An actor that another member still runs is not dormant, and its record must not expire.
        let is_dormant = matches!(action, Action::Yield(Yield::NotWanted)) && !self.table.is_claimed_elsewhere(key);
        match (was_dormant, is_dormant) {
            (false, true) => self.expiry().begin_dormancy(cx, key),
            (true, false) => self.expiry().end_dormancy(cx, key),
            (false, false) | (true, true) => {}
        }

        match action {
            Action::Wait => {}
            Action::Forget if is_idle => {
                self.permissions().drop_prepared(cx, key);
                self.table.remove_child(key);
                self.placement.forget_staying(key);
                self.kinds().withdraw_stale_decline(cx, key, None);
            }
            Action::Forget => {
                self.stop_waiting(cx, key);
                self.table.remove_child(key);
            }
            Action::Yield(reason) => {
                if reason == Yield::StaysElsewhere {
                    self.placement.note_staying(self.table, key);
                }
                if is_idle {
                    self.permissions().drop_prepared(cx, key)
                } else {
                    self.stop_waiting(cx, key)
                }
                if reason == Yield::Suspended {
                    self.transfers().copy_suspended_state(cx, key);
                }
                if is_idle && reason == Yield::Unplaced {
                    self.kinds().withdraw_last_decline(cx, key);
                }
            }
            // The result of the decoding continues the start.
            Action::TakeOver if self.state.preparations.is_decoding(key) => {}
            Action::TakeOver => self.take_over_or_decline(cx, key),
            Action::RestartRound => {
                // A start that has waited holds its room and its lock for the old version.
                let waiting_run = self.table.round_mut(key).and_then(|round| round.waiting_run.take());
                if let Some(run) = &waiting_run {
                    self.release_run(cx, key, run);
                }
                self.begin_round(cx, key);
            }
            Action::StartRecorded => self.start_recorded(cx, key),
            Action::Stop(reason) => self.stop_run(cx, key, reason),
            Action::Adopt(version) => {
                if let Some(run) = self.table.run_mut(key) {
                    run.adopt(version);
                }
                self.claims().reassert_claim(cx, key);
                self.table.mark(key);
            }
            Action::Run => {
                self.resolve_duplicate(cx, key);
                self.hurry_if_awaited(cx, key);
                self.pass_on_if_misplaced(cx, key);
            }
        }
    }

    fn take_over_or_decline(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(record) = self.table.record(key) else { return };
        let version = record.dot;
        let spec = record.value.spec.clone();
        match self.kinds().course(cx, key, &spec, version) {
            Course::Take => self.prepare(cx, key, version, &spec),
            Course::Defer => {}
            Course::Decline(error) => {
                cx.count().failing_declined += 1;
                self.decline_for_now(cx, key, error);
            }
        }
    }

    /// Decides which run stays if another member claims a child that runs here.
    fn resolve_duplicate(&mut self, cx: &mut Context, key: &ChildKey) {
        if !self.table.is_claimed_elsewhere(key) {
            if let Some(history) = self.table.run_mut(key).and_then(|run| run.past_mut()) {
                history.duplicate_since = None;
            }
            return;
        }

        let is_owner = self.table.is_owner(key);
        let since_ms = self.decisions().duplicate_claims(cx, key).map(|(_, claim)| claim.since_ms).min();
        let Some(run) = self.table.run_mut(key) else { return };
        if let Some(since_ms) = since_ms
            && run.duplicate_since().is_none()
        {
            if is_owner {
                cx.count().claim_conflicts += 1;
            }
            // The other member's clock may be wrong, so the duplicate counts as no older than this run.
            let ago = Duration::from_millis(cx.wall_ms().saturating_sub(since_ms));
            run.history().duplicate_since = Some((cx.now() - ago).max(run.started()));
        }

        // A temporary child is not challenged, so its lock stays with the node that runs it.
        let is_waiting_temporary = run.spec().restart == Restart::Temporary && run.start_wait().is_some();
        let phase = run.phase();
        // Only the owner can have the other run stopped, and it may never ask: for example, if its own starts fail.
        let awaits_foreign_lock =
            phase == Phase::Waiting(StartCondition::Store) && !is_owner && cx.obeys(Rule::OnlyOwnersAwaitHeldLocks);
        let waits_in_vain = is_waiting_temporary || awaits_foreign_lock;
        let restart = run.spec().restart;
        let mine = (run.epoch(), self.table.me());
        let decisions = self.decisions();
        let running = || decisions.duplicate_claims(cx, key).filter(|(_, claim)| claim.state == ClaimState::Running);
        let is_later = |(instance, claim): &(InstanceId, &Claim)| (claim.epoch, *instance) > mine;
        let later = running().find(is_later).map(|(instance, _)| instance);
        if let Some(later) = later
            && !phase.is_waiting()
            && cx.obeys(Rule::YieldToLaterRun)
        {
            // The epoch of this run may be fenced off already, so the later run stays until the owner starts a still later one. Even a
            // temporary child yields to a run that exists, or both would stay.
            cx.count().yields += 1;
            self.stop_run(cx, key, StopReason::Superseded { by: Some(self.roster.display_name(later)) });
        } else if running().next().is_some() && (decisions.would_fail_again(key) || waits_in_vain) {
            // The child is up elsewhere and not here, so giving it up interrupts nothing.
            self.end_run(cx, key);
        } else if is_owner && restart != Restart::Temporary && cx.obeys(Rule::Challenge) {
            self.challenge(cx, key);
        }
    }
}

impl Decisions<'_> {
    /// Decides what should happen to a child. This is the only place that does, and it changes nothing.
    fn decide(&self, cx: &Context, key: &ChildKey, child: &Child, record: Option<&Record<Desired>>) -> Action {
        let (record, run) = match (record, child.local()) {
            // The removal may be the idle end of a duplicate. A run that is told it was terminated may delete its state.
            (None, Local::Active(run)) if run.may_have_ended_elsewhere() => {
                // A node without a run may also have removed it as dormant, so a stop keeps waiting for its save. If a duplicate has
                // loaded the state, the store refuses that save.
                if run.phase() == Phase::Stopping && cx.obeys(Rule::IdleEndsKeepLastSaves) {
                    return Action::Wait;
                }
                return Action::Stop(StopReason::Superseded { by: None });
            }
            (None, Local::Active(_)) => return Action::Stop(StopReason::Terminated),
            (None, Local::Idle(_) | Local::Waiting(_)) => return Action::Forget,
            // Before it has settled, this node may lack records and members, and would compute wrong owners.
            _ if !self.sync.is_settled() => return Action::Wait,
            (Some(record), Local::Active(run)) => (record, Some(run)),
            (Some(record), _) => (record, None),
        };
        let spec = &record.value.spec;
        let is_owner = child.owner() == Some(self.table.me());
        // A racing call with other arguments is not an update, so a stop keeps waiting for its save.
        let may_save = |run: &Run| run.phase() == Phase::Stopping && spec.is_on_demand();
        let is_suspended = spec.is_suspended() && cx.obeys(Rule::SuspendedChildrenDoNotRun);
        match (run, child.local()) {
            (Some(_), _) if is_suspended => Action::Stop(StopReason::Suspended),
            (None, _) if is_suspended => Action::Yield(Yield::Suspended),
            (Some(run), _) if !spec.is_same(run.spec()) && !may_save(run) && cx.obeys(Rule::UpdateEndsRun) => {
                Action::Stop(if record.is_ended() { StopReason::Terminated } else { StopReason::Updated })
            }
            (Some(run), _) if run.phase() == Phase::Stopping && self.stops.is_save_outdated(self.table, key, run) => {
                Action::Stop(StopReason::Superseded { by: None })
            }
            (Some(run), _) if run.phase() == Phase::Stopping => Action::Wait,
            (Some(_), _) if !is_owner && cx.lacks(Rule::StopOnlyWhenAsked) => {
                Action::Stop(StopReason::Superseded { by: None })
            }
            (Some(run), _) if run.version() != record.dot => Action::Adopt(record.dot),
            // A run continues after the owner has changed until that owner asks, or the child would run nowhere for a while.
            (Some(_), _) => Action::Run,
            (_, Local::Waiting(round))
                if !is_owner
                    && round.version == record.dot
                    && self.may_be_runner(key)
                    && !self.table.is_claimed_elsewhere(key) =>
            {
                Action::StartRecorded
            }
            _ if child.owner().is_none() => Action::Yield(Yield::Unplaced),
            _ if !is_owner => Action::Yield(Yield::NotOwner),
            _ if self.placement.is_held_for_node(key) => Action::Yield(Yield::WaitsForNode),
            _ if self.placement.is_held_as_suspect(key) => Action::Yield(Yield::Suspect),
            _ if self.owners().stays_elsewhere(key, spec, record.dot) => Action::Yield(Yield::StaysElsewhere),
            (_, Local::Waiting(round)) if round.version != record.dot => Action::RestartRound,
            (_, Local::Waiting(_)) => Action::Wait,
            _ if self.lacks_demand(cx, key, record) => Action::Yield(Yield::NotWanted),
            _ => Action::TakeOver,
        }
    }

    /// Returns the claims of other members whose runs may exist beside the one here.
    ///
    /// A member that has permitted this run had ended its own by then. Gossip may bring any claim of that earlier run only afterwards, and
    /// before its release.
    pub(super) fn duplicate_claims(&self, cx: &Context, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Claim)> {
        let run = self.table.run(key).filter(|_| cx.obeys(Rule::EndedRunsAreNoDuplicates));
        let confirmation = run.and_then(Run::confirmation);
        self.table.foreign_claims(key).filter(move |(instance, claim)| {
            let Some(confirmation) = confirmation else { return true };
            // A member that has come up since, for example after a partition, was not asked.
            let was_asked = cx.has_been_active_since(*instance, confirmation.at);
            let has_permitted = was_asked && !confirmation.missing.contains(instance);
            !has_permitted || claim.epoch > confirmation.last_epoch
        })
    }

    /// Whether a child is an actor that has run before, and that no call waits for and no member has offered.
    fn lacks_demand(&self, cx: &Context, key: &ChildKey, record: &Record<Desired>) -> bool {
        self.owners().awaits_demand(record)
            && (self.waiters.demand().wanted_level(cx.now(), key).is_none() || cx.lacks(Rule::CallsWakeDormantActors))
            && !self.state.is_offered(cx.now(), key)
            && cx.obeys(Rule::IdleActorsStayDormant)
    }

    /// Checks up to `count` entries of the table from a position on. Returns how many there were, and the children in a wrong state.
    pub(crate) fn find_wrong(&self, cx: &Context, position: usize, count: usize) -> (usize, Vec<ChildKey>) {
        let mut checked = 0;
        let mut wrong = Vec::new();
        for (key, entry) in self.table.iter_from(position).take(count) {
            checked += 1;
            if entry.child().is_some_and(|child| !self.is_right(cx, key, child, entry.record())) {
                wrong.push(key.clone());
            }
        }
        (checked, wrong)
    }

    /// Whether a child has the right owner, and reconciling it would change nothing.
    fn is_right(&self, cx: &Context, key: &ChildKey, child: &Child, record: Option<&Record<Desired>>) -> bool {
        let is_placed = record.is_none_or(|record| {
            let spec = &record.value.spec;
            let owners = self.owners();
            owners.is_spread(key, spec) || child.owner() == owners.find(key, spec, record.dot)
        });
        if !is_placed {
            return false;
        }

        match self.decide(cx, key, child, record) {
            Action::Wait | Action::Run => true,
            Action::Yield(_) => matches!(child.local(), Local::Idle(_)),
            Action::Stop(_) => matches!(child.local(), Local::Active(run) if run.phase() == Phase::Stopping),
            Action::TakeOver => {
                let may_defer = record.is_some_and(|record| self.may_defer(key, &record.value.spec));
                self.state.preparations.contains(key) || may_defer && self.table.is_claimed_elsewhere(key)
            }
            Action::Forget | Action::RestartRound | Action::StartRecorded | Action::Adopt(_) => false,
        }
    }

    /// Whether a start is that of an actor which no run passes on to this node.
    pub(super) fn wakes_from_dormancy(&self, cx: &Context, key: &ChildKey, reason: &StartReason) -> bool {
        let Some(run) = self.table.run(key) else { return false };
        // Neither sign is enough alone: an unused actor has been stopped too, and one that only waits for room is offered too.
        let was_stopped =
            matches!(reason, StartReason::Moved { .. } | StartReason::Updated | StartReason::Restarted { .. });
        let was_in_use = run.predecessor().is_some() || self.state.is_offered(cx.now(), key);
        let is_passed_on = was_stopped && was_in_use;
        self.owners().may_be_dormant(run.spec()) && !is_passed_on && cx.obeys(Rule::DormantActorsWaitForRoom)
    }
}
