//! Decides what should happen to a child, given its record, its owner, the claims on it and its local state. The audit checks
//! periodically that no such decision was missed.

use std::sync::Arc;
use std::time::Duration;

use super::Runner;
use super::declines::Course;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Record};
use crate::proto::scope::table::{Child, Local, Phase};
use crate::proto::{Dot, InstanceId, Rule};
use crate::spec::{Restart, Spec};
use crate::status::reasons::StopReason;

/// How many children one audit checks. At the default interval it passes 100,000 children in under two hours, and adds little to the
/// cost of an idle node.
const AUDIT_CHILDREN_MAX: usize = 80;
/// Placement costs one score per child and member, so beyond 10 members the audit checks fewer children.
const AUDIT_SCORES_MAX: usize = 800;

impl Runner<'_> {
    /// Brings the local state of a child in line with its record and its owner.
    pub(crate) fn reconcile(&mut self, cx: &mut Context, key: &ChildKey) {
        self.transfers().drop_outdated_state(cx, key);
        self.update_parking(cx, key);
        self.placement.update_hold(cx, self.table, self.roster, key);
        let version = self.table.record(key).map(|record| (record.dot, record.value.spec.clone()));
        let is_held = self.placement.is_held_for_node(key);
        let Some(child) = self.table.child(key) else { return };
        if !self.sync.is_settled() && version.is_some() {
            return;
        }
        let (is_owner, is_unplaced) = (child.owner() == Some(self.table.me()), child.owner().is_none());
        match (child.local(), version) {
            (Local::Idle(_), None) => {
                self.drop_prepared(cx, key);
                self.table.remove_child(key);
                self.placement.forget_staying(key);
                self.withdraw_stale_decline(cx, key, None);
            }
            (Local::Idle(_), Some((dot, spec))) => {
                self.withdraw_stale_decline(cx, key, Some(dot));
                self.drop_prepared_unless_for(cx, key, dot);
                if self.state.argument_checks.contains(key) {
                    // It is reconciled again when the check has ended.
                } else if is_owner && !is_held && !self.lets_stay(key, &spec, dot) {
                    match self.course(cx, key, &spec, dot) {
                        Course::Take => self.take_over(cx, key, dot, &spec),
                        Course::Defer => {}
                        Course::Decline => self.decline_untried(cx, key),
                    }
                } else {
                    self.drop_prepared(cx, key);
                    if is_unplaced {
                        self.withdraw_last_decline(cx, key);
                    }
                }
            }
            (Local::Waiting(_), None) => {
                self.stop_waiting(cx, key);
                self.table.remove_child(key);
            }
            (Local::Waiting(round), Some((dot, spec))) => {
                let is_current = round.version == dot;
                if !is_owner || is_held || self.lets_stay(key, &spec, dot) {
                    self.stop_waiting(cx, key);
                } else if !is_current {
                    self.begin_round(cx, key);
                }
            }
            (Local::Active(_), version) => self.reconcile_run(cx, key, version, is_owner),
        }
    }

    fn lets_stay(&mut self, key: &ChildKey, spec: &Spec, version: Dot) -> bool {
        let stays = self.owners().stays_elsewhere(key, spec, version);
        if stays {
            self.placement.note_staying(key, spec);
        }
        stays
    }

    fn reconcile_run(&mut self, cx: &mut Context, key: &ChildKey, version: Option<(Dot, Arc<Spec>)>, is_owner: bool) {
        let Some(run) = self.table.run_mut(key) else { return };
        let is_replaced = |spec: &Arc<Spec>| !spec.is_same(&run.spec) && !cx.rules.lacks(Rule::UpdateEndsRun);
        let Some((dot, _)) = version.filter(|(_, spec)| !is_replaced(spec)) else {
            let is_live = self.table.live(key).is_some();
            return self.stop_run(cx, key, if is_live { StopReason::Updated } else { StopReason::Terminated });
        };
        if run.phase() == Phase::Stopping {
            return;
        }
        if !is_owner && cx.rules.lacks(Rule::StopOnlyWhenAsked) {
            return self.stop_run(cx, key, StopReason::Superseded { by: None });
        }
        if run.version != dot {
            (run.version, run.discards_state) = (dot, false);
            self.reassert_claim(cx, key);
            return self.table.mark(key);
        }
        self.resolve_duplicate(cx, key, is_owner);
    }

    /// Decides which run stays if another member claims a child that runs here.
    fn resolve_duplicate(&mut self, cx: &mut Context, key: &ChildKey, is_owner: bool) {
        let since_ms = self.table.foreign_claims(key).map(|(_, claim)| claim.since_ms).min();
        let Some(run) = self.table.run_mut(key) else { return };
        let Some(since_ms) = since_ms else {
            return run.history.iter_mut().for_each(|history| history.duplicate_since = None);
        };
        if run.duplicate_since().is_none() {
            cx.stats.claim_conflicts += u64::from(is_owner);
            let ago = Duration::from_millis(cx.wall_ms().saturating_sub(since_ms));
            run.history().duplicate_since = Some((cx.now - ago).max(run.started));
        }
        let (phase, restart, mine) = (run.phase(), run.spec.restart, (run.epoch, self.table.me()));
        let running = || self.table.foreign_claims(key).filter(|(_, claim)| claim.state == ClaimState::Running);
        let is_later = |(instance, claim): &(InstanceId, &Claim)| (claim.epoch, *instance) > mine;
        let later = running().find(is_later).map(|(instance, _)| instance);
        if let Some(later) = later.filter(|_| phase != Phase::Backoff && !cx.rules.lacks(Rule::YieldToLaterRun)) {
            // The epoch of this run may be fenced off already, so the later run stays until the owner starts a still later one. Even a
            // temporary child yields to a run that exists, or both would stay.
            cx.stats.yields += 1;
            self.stop_run(cx, key, StopReason::Superseded { by: Some(self.roster.display_name(later)) });
        } else if running().next().is_some() && self.would_fail_again(key) {
            self.end_run(cx, key);
        } else if is_owner && restart != Restart::Temporary && !cx.rules.lacks(Rule::Challenge) {
            self.challenge(cx, key);
        }
    }

    /// Checks the next children, and repairs those in a wrong state. Each of them is a bug, and is counted and logged.
    ///
    /// The cost is the same for any number of children and members. Children are taken in memory order, because an idle node has a cold
    /// cache, and hash order would cost ten times as much. A child that moves into the position of a removed one may wait for the next
    /// pass, which begins only if children are added more slowly than they are checked.
    pub(crate) fn audit(&mut self, cx: &mut Context) {
        let count = (AUDIT_SCORES_MAX / self.roster.len().max(1)).clamp(1, AUDIT_CHILDREN_MAX);
        let (mut wrong, mut checked) = (Vec::new(), 0);
        for (key, entry) in self.table.iter_from(self.state.audited).take(count) {
            checked += 1;
            if entry.child().is_some_and(|child| !self.is_right(key, child, entry.record())) {
                wrong.push(key.clone());
            }
        }
        self.state.audited = if checked < count { 0 } else { self.state.audited + count };
        cx.stats.audited += checked as u64;
        wrong.extend(self.placement.audit_group(self.table, self.roster));
        for key in &wrong {
            cx.stats.audit_repairs += 1;
            line!(
                SCOPE,
                [id = key.id().clone()],
                error!(child = %id, "bug: the audit found a child in a wrong state and repaired it; report it")
            );
            self.place(key);
            self.table.mark(key);
        }
    }

    fn is_right(&self, key: &ChildKey, child: &Child, record: Option<&Record<Desired>>) -> bool {
        let Some(record) = record else {
            return matches!(child.local(), Local::Active(run) if run.phase() == Phase::Stopping);
        };
        let (spec, owners) = (&record.value.spec, self.owners());
        let is_owner = child.owner() == Some(self.table.me());
        let stays_elsewhere = || owners.stays_elsewhere(key, spec, record.dot);
        let is_placed = owners.is_spread(key, spec) || child.owner() == owners.find(key, spec, record.dot);
        is_placed
            && match child.local() {
                Local::Idle(_) if self.is_taking_over(key) => true,
                Local::Idle(_) => {
                    let is_deferred = || self.table.is_claimed_elsewhere(key) && self.may_defer(spec);
                    !is_owner || self.placement.is_held_for_node(key) || stays_elsewhere() || is_deferred()
                }
                Local::Waiting(_) => is_owner && !stays_elsewhere(),
                Local::Active(run) => {
                    run.phase() == Phase::Stopping || (run.version == record.dot && run.spec.is_same(spec))
                }
            }
    }

    /// Whether the arguments of an idle child are being checked, or it is being prepared.
    pub(super) fn is_taking_over(&self, key: &ChildKey) -> bool {
        self.state.argument_checks.contains(key) || self.state.preparations.contains(key)
    }
}
