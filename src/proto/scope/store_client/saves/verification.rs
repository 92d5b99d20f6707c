//! Finds the runs that are ahead of the store, because the database has lost commits that it had confirmed.
//!
//! That can happen in a failover or a restore. A run that only reads sends the store nothing that it could refuse, and would answer for
//! ever from a state that the store lacks. So when the database has changed, the node reads the slot of each run and compares it with the
//! run's last confirmed commit. A slot's token and number only rise, so lower ones prove a loss. A refusal does not say why, so a run that
//! has met one is compared too (V1 to V3).
//!
//! The same comparison finds the runs whose tokens another node has taken during a split of the cluster (V4).
//!
//! - **V1** When a renewal has a new generation, shows a loss or finds its session gone, the node reads the slots of all its runs, 1,024 at
//!   a time. It queues them in steps, and at once one that ends, fails or loads. It does so again for an answer whose request was sent
//!   before that. A run whose slot has another token or a lower number is superseded. Without this rule, a run that only reads answers for
//!   ever from a state that the store lacks.
//! - **V2** A run that the store has failed or refused, or that ends while the store fails, has its slot read and compared (V1), also after
//!   its end. A higher token is not a loss. A missing slot counts as a loss only if it had a state, the generation has changed, and its
//!   last commit may be later than the last renewal that the store still has. Without this rule, a loss looks like a takeover, or a delete
//!   looks like a loss. See `intact_until` in `src/proto/scope/store_client/lease.rs`.
//! - **V3** A load waits until its child is verified. Other loads and all saves go on. Without this rule, after a long failover, the next
//!   run's token overwrites the evidence.
//!
//! A plain save replaces the whole state, so one that arrives first makes up for the loss, and nothing is reported. A commit that T5 has
//! kept through a failover names the last confirmed number, so the store refuses it after a loss, and V2 follows.

use std::ops::Bound::{Excluded, Unbounded};

use super::{BATCH_MAX, Findings, Pending, Saves, User};
use crate::base::ordered::OrdMap;
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::proto::scope::table::Table;
use crate::proto::store::{Answer, Operation, SlotPosition};
use crate::proto::{Rule, RunId, ScopeId, Time};

/// What the store has confirmed to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Confirmed {
    run: RunId,
    /// The run's token, and its last confirmed number.
    position: SlotPosition,
    /// The number of its last confirmed save that did more than fetch messages, or 0.
    changed: u64,
    /// When the answer arrived.
    at: Time,
    /// Whether the slot has a state that this node has no reason to think deleted.
    has_state: bool,
    /// Whether it may be among the commits that a change of the database has lost. Otherwise a missing slot was deleted.
    is_at_risk: bool,
}

/// The runs whose slots one request reads.
pub(super) type Batch = Vec<(ChildKey, Confirmed)>;

/// The runs that a change of the database or a split has left to be queued. A million of them would block the node, so they are queued in
/// steps, as the store answers. A run that something happens to goes ahead.
#[derive(Clone, Copy, Debug)]
struct Pass {
    number: u32,
    /// The last run that it has passed.
    after: Option<RunId>,
    /// The store is known to have every commit that it had confirmed before this time.
    intact_until: Time,
    began: Time,
}

impl Pass {
    /// Returns whether the last commit of a run is at risk, or `None` if the run is not left to this pass.
    fn risk_of(&self, user: &User) -> Option<bool> {
        let is_left = user.last_pass != self.number && user.confirmed_at <= self.began;
        is_left.then_some(user.confirmed_at >= self.intact_until)
    }
}

/// The runs that wait for their slots to be compared, and what is known of changes of the database.
#[derive(Debug, Default)]
pub(super) struct Verification {
    pub(super) channel: Channel,
    /// What has to be compared for each child. An entry stays until its answer has arrived, even if its run ends, so that a loss is still
    /// reported.
    unverified: OrdMap<ChildKey, Confirmed>,
    pass: Option<Pass>,
    /// How many passes have begun.
    passes: u32,
    /// The entries of the request in flight on `channel`.
    sent: Batch,
    /// The [generation](crate::proto::store::Renewed::generation) in the last renewal.
    generation: Option<u64>,
    /// When the last pass began, because the database or the tokens in it may have changed.
    changed_at: Option<Time>,
    /// When this node last learned of a change of the database that may have lost commits. An expired session alone is no sign of that.
    loss_suspected_at: Option<Time>,
}

impl Verification {
    pub(super) fn deadline(&self) -> Option<Time> {
        let due = if self.unverified.is_empty() && self.pass.is_none() { None } else { Some(Time::ZERO) };
        self.channel.deadline(due)
    }

    /// Sends the next batch. Only one is in flight, so that a database that has just started is not overwhelmed.
    fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if self.unverified.is_empty() || !self.channel.is_ready(cx.now()) {
            return;
        }
        let first = self.unverified.iter().take(self.channel.scale().of(BATCH_MAX));
        self.sent = first.map(|(key, confirmed)| (key.clone(), *confirmed)).collect();
        let timeout = self.channel.stretched(REQUEST_TIMEOUT);
        self.channel.send(cx, scope, timeout, operation(&self.sent));
    }

    /// Returns what has to be verified before these loads, which would replace the tokens and numbers that show a loss (V3).
    pub(super) fn before(&mut self, loads: &[Pending], users: &mut OrdMap<RunId, User>) -> Batch {
        let mut batch = Batch::new();
        for load in loads {
            if let Some(user) = users.get_mut(&load.run) {
                self.take_from_pass(&load.key, load.run, user);
            }
            if let Some(confirmed) = self.unverified.get(&load.key) {
                batch.push((load.key.clone(), *confirmed));
            }
        }
        batch
    }

    /// Whether a request that was sent at this time may have been answered by the database from before the last change.
    pub(super) fn may_predate_change(&self, sent: Time) -> bool {
        self.changed_at.is_some_and(|changed_at| sent <= changed_at)
    }

    /// Queues a run now if it is left to the pass.
    fn take_from_pass(&mut self, key: &ChildKey, run: RunId, user: &mut User) {
        if let Some(is_at_risk) = self.pass.and_then(|pass| pass.risk_of(user)) {
            user.last_pass = self.passes;
            self.add(key, run, user, is_at_risk);
        }
    }

    /// Queues a run, unless it has not loaded or is known to be outdated.
    fn add(&mut self, key: &ChildKey, run: RunId, user: &User, is_at_risk: bool) {
        let Some(token) = user.token else { return };
        if !user.is_loaded || user.is_outdated {
            return;
        }
        // A newer entry replaces the older one, but the change of the database that put that at risk is still unchecked.
        let was_at_risk = self.unverified.get(key).is_some_and(|earlier| earlier.is_at_risk);
        let confirmed = Confirmed {
            run,
            position: SlotPosition { token, number: user.confirmed },
            changed: user.changed,
            at: user.confirmed_at,
            has_state: user.has_state,
            is_at_risk: is_at_risk || was_at_risk,
        };
        self.unverified.insert(key.clone(), confirmed);
    }
}

/// Returns the request for a batch.
pub(super) fn operation(batch: &Batch) -> Operation {
    Operation::ReadSlots(batch.iter().map(|(key, _)| key.clone()).collect())
}

/// Whether an answer belongs to a batch.
pub(super) fn fits(batch: &Batch, answer: &Answer) -> bool {
    matches!(answer, Answer::Slots { slots, .. } if slots.len() == batch.len())
}

impl Saves {
    /// Verifies all runs if a renewal comes from another generation of the database than the last one (V1).
    ///
    /// The store is known to have every commit that it had confirmed before `intact_until`.
    pub(crate) fn note_generation(&mut self, cx: &Context, table: &Table, generation: u64, intact_until: Time) {
        match self.verification.generation.replace(generation) {
            Some(last) if last == generation => {}
            Some(_) => self.verify_all(cx, table, intact_until),
            // Loads do not wait for the first renewal, so it is unknown which generation has answered them.
            None => self.verify_all(cx, table, cx.now()),
        }
    }

    /// Verifies all runs that have loaded. Commits that were confirmed before `intact_until` are known to have survived, so the caller
    /// passes the current time if it has no sign of a loss.
    pub(crate) fn verify_all(&mut self, cx: &Context, table: &Table, intact_until: Time) {
        if cx.lacks(Rule::RunsAreVerified) {
            return;
        }
        let verification = &mut self.verification;
        verification.changed_at = Some(cx.now());
        if intact_until < cx.now() {
            verification.loss_suspected_at = Some(cx.now());
        }
        // The entries of runs that have ended are not reached by the loop below.
        for confirmed in verification.unverified.values_mut() {
            confirmed.is_at_risk |= confirmed.at >= intact_until;
        }
        let intact_until = verification.pass.map_or(intact_until, |earlier| earlier.intact_until.min(intact_until));
        verification.passes = verification.passes.wrapping_add(1);
        verification.pass = Some(Pass { number: verification.passes, after: None, intact_until, began: cx.now() });
        self.continue_pass(table);
    }

    /// Verifies all runs that have loaded, because another node may have taken their tokens (V4). That puts no commit at risk, so a
    /// missing slot is not reported as a loss.
    pub(crate) fn verify_tokens(&mut self, cx: &Context, table: &Table) {
        self.verify_all(cx, table, Time::from_nanos(u64::MAX));
    }

    /// Whether a pass has runs left to queue.
    pub(crate) fn has_pass(&self) -> bool {
        self.verification.pass.is_some()
    }

    /// Queues the next runs of the pass.
    fn continue_pass(&mut self, table: &Table) {
        let Some(Pass { after, .. }) = self.verification.pass else { return };
        let later = self.users.range((after.map_or(Unbounded, Excluded), Unbounded));
        let runs: Vec<RunId> = later.take(table.step_len()).map(|(run, _)| *run).collect();
        for &run in &runs {
            if let (Some(key), Some(user)) = (table.child_of(run), self.users.get_mut(&run)) {
                self.verification.take_from_pass(key, run, user);
            }
        }
        if runs.len() < table.step_len() {
            self.verification.pass = None;
        } else if let Some(pass) = &mut self.verification.pass {
            pass.after = runs.last().copied();
        }
    }

    /// Sends the next batch of the verification, if it is due.
    pub(super) fn send_verification(&mut self, cx: &mut Context, table: &Table) {
        if self.verification.unverified.len() < BATCH_MAX && self.verification.channel.is_ready(cx.now()) {
            self.continue_pass(table);
        }
        self.verification.send(cx, table.scope());
    }

    /// Queues a run now if it is left to the pass, because what is known about its last commit is about to change.
    fn take_from_pass(&mut self, key: &ChildKey, run: RunId) {
        if self.verification.pass.is_some()
            && let Some(user) = self.users.get_mut(&run)
        {
            self.verification.take_from_pass(key, run, user);
        }
    }

    /// Verifies a run whose answer may come from the database as it was before the last change (V1).
    pub(super) fn verify_late(&mut self, key: &ChildKey, run: RunId, sent: Time) {
        let is_at_risk = self.verification.loss_suspected_at.is_some_and(|at| sent <= at);
        if let Some(user) = self.users.get(&run) {
            self.verification.add(key, run, user, is_at_risk);
        }
    }

    /// Verifies a run whose request has failed. It will probably end or load again, and its last commit would then be forgotten (V2).
    pub(crate) fn verify_failed(&mut self, key: &ChildKey, run: RunId) {
        self.take_from_pass(key, run);
        if let Some(user) = self.users.get(&run) {
            self.verification.add(key, run, user, false);
        }
    }

    /// Finds out whether the store has refused a run because it has lost commits (V2). The caller stops the run.
    pub(crate) fn verify_refused(&mut self, key: &ChildKey, run: RunId) {
        self.verify_failed(key, run);
        if let Some(user) = self.users.get_mut(&run) {
            user.is_outdated = true;
        }
    }

    /// Keeps the last commit of a run that ends while the store fails, because a failover may be the cause (V2).
    pub(super) fn verify_ended(&mut self, table: &Table, key: &ChildKey, run: RunId) {
        self.take_from_pass(key, run);
        // An entry that the run already has is brought up to date, because this is the last chance for that.
        let is_unverified = self.verification.unverified.get(key).is_some_and(|confirmed| confirmed.run == run);
        if is_unverified || self.health.has_failure() {
            self.verify_failed(key, run);
        }
        // A delete terminates the child before it erases the state. So the slot of a terminated child may vanish without any loss.
        if table.live(key).is_none()
            && let Some(confirmed) = self.verification.unverified.get_mut(key)
        {
            confirmed.has_state = false;
        }
    }

    /// Handles the result of the verification's own request. After a failure the entries are still there, and are sent again.
    pub(super) fn handle_verified(
        &mut self,
        cx: &mut Context,
        table: &Table,
        result: Result<Answer, StoreError>,
    ) -> Findings {
        let batch = std::mem::take(&mut self.verification.sent);
        let result = result.and_then(|answer| if fits(&batch, &answer) { Ok(answer) } else { Err(unexpected()) });
        let mut findings = Findings::default();
        if let Some((sent, Answer::Slots { generation, slots })) = self.verification.channel.finish(cx, result) {
            self.compare(cx, table, batch, &Slots { sent, generation, slots }, &mut findings);
        }
        findings
    }

    /// Compares a batch with its slots. Runs whose slot does not match are superseded, and losses are reported.
    pub(super) fn compare(&mut self, cx: &Context, table: &Table, batch: Batch, read: &Slots, findings: &mut Findings) {
        let has_changed = self.verification.generation.is_some_and(|known| known != read.generation);
        if has_changed && self.verification.may_predate_change(read.sent) {
            // The answer comes from the database that has been replaced, so the batch is sent again.
            return;
        }

        for ((key, confirmed), slot) in batch.into_iter().zip(&read.slots) {
            // Another request has verified the entry meanwhile, or it was replaced by one that this answer may be too old for.
            if self.verification.unverified.get(&key) != Some(&confirmed) {
                continue;
            }
            self.verification.unverified.remove(&key);
            if slot.is_some_and(|slot| slot.upholds(confirmed.position)) {
                continue;
            }

            let user = self.users.get_mut(&confirmed.run);
            let is_terminated = user.is_some() && table.live(&key).is_none();
            let is_lost = match slot {
                // A higher token only means that another run has taken over.
                Some(slot) => *slot < confirmed.position || cx.lacks(Rule::NewerTokensAreNoLoss),
                // Slots are also deleted on purpose: empty ones, and those of deleted children. So a missing slot is a loss only if it had
                // a state, and the database has changed in a way that may have lost it.
                None => confirmed.has_state && !is_terminated && (confirmed.is_at_risk || has_changed),
            };
            // Whatever the cause, the store no longer has what this run relies on, so the run has to stop.
            if let Some(user) = user {
                user.is_outdated = true;
                findings.superseded.push(key.clone());
            }

            // Data is certainly lost only if the slot is below a save of this run that changed something.
            let last_change = SlotPosition { number: confirmed.changed, ..confirmed.position };
            if is_lost && confirmed.changed > 0 && *slot < Some(last_change) {
                findings.lost.push(key);
            } else if is_lost {
                findings.maybe_lost.push(key);
            }
        }
    }
}

/// The answer to a batch, and when its request was sent.
pub(super) struct Slots {
    pub(super) sent: Time,
    pub(super) generation: u64,
    pub(super) slots: Vec<Option<SlotPosition>>,
}
