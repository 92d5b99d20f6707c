//! The local state of one child: idle, waiting for permission to start, or active.
//!
//! Only the [`Table`](super::Table) changes the state or the phase, because it counts them.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Downtime, Round, StartWait};
use crate::base::start_budget::{Attempt, StartBudget};
use crate::proto::crdt::{ClaimState, LoadFailure};
use crate::proto::scope::runner::Clearance;
use crate::proto::{Dot, Epoch, Identity, InstanceId, RunId, Time};
use crate::spec::Spec;
use crate::status::Outcome;
use crate::status::reasons::StartReason;

/// The last run of a child that is known to have ended, on any node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PreviousRun {
    pub(crate) node: InstanceId,
    /// Its number in the epoch.
    pub(crate) run: u32,
    pub(crate) end: RunEnd,
}

/// How a run ended, as far as other nodes can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunEnd {
    /// Its node stopped or declined it.
    Stopped,
    /// Its node stopped it, and the child has a new version.
    Updated,
    /// The process of its node ended.
    Crashed,
    /// Its node stopped responding.
    Silent,
}

/// What this node does with a child.
#[derive(Debug)]
pub(crate) enum Local {
    /// Nothing. The previous run fits into the space that the other variants need anyway.
    Idle(Option<PreviousRun>),
    /// It asks the other members for permission to start the child.
    Waiting(Box<Round>),
    /// It starts, runs or stops the child, or waits to restart it.
    Active(Box<Run>),
}

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting,
    Running,
    Stopping,
    /// The child's code is not running. The run holds no start slot, and ends at once if it is stopped.
    ///
    /// `None` lasts only within one input, until the run is launched or begins its next wait.
    Waiting(Option<StartWait>),
}

impl Phase {
    pub(crate) fn is_waiting(self) -> bool {
        matches!(self, Phase::Waiting(_))
    }

    /// The state that this node claims during the phase.
    pub(crate) fn claim_state(self) -> ClaimState {
        match self {
            Phase::Starting => ClaimState::Starting,
            Phase::Running => ClaimState::Running,
            Phase::Stopping => ClaimState::Stopping,
            Phase::Waiting(_) => ClaimState::Backoff,
        }
    }
}

/// Why a run that is up does not count as working.
#[derive(Debug)]
pub(crate) enum Stall {
    /// Its first attempt at its work has not ended.
    Unproven,
    /// Its last attempt has failed with this error.
    Failed(Arc<str>),
    /// It tries work again that has failed on this node with this error.
    Retried(Arc<str>),
}

impl Stall {
    pub(crate) fn has_failed(&self) -> bool {
        !matches!(self, Stall::Unproven)
    }
}

/// A member that has asked for permission to start a child, with what is needed to answer it later.
#[derive(Clone, Debug)]
pub(crate) struct Asker {
    pub(crate) instance: InstanceId,
    pub(crate) round: u32,
    pub(crate) attempt: u32,
    /// The version that it wants to start.
    pub(crate) asked: Dot,
    pub(crate) birth: u64,
    /// The member that relayed the ask.
    pub(crate) via: Option<Identity>,
}

/// The current run of a child on this node. It is reused across restarts.
#[derive(Debug)]
pub(crate) struct Run {
    id: RunId,
    phase: Phase,
    spec: Arc<Spec>,
    version: Dot,
    epoch: Epoch,
    started: Time,
    restarts: u32,
    /// `None` for most runs.
    history: Option<Box<History>>,
    /// The member that is answered when the run has ended.
    asker: Option<Box<Asker>>,
    /// The member that ran the child before.
    predecessor: Option<InstanceId>,
    /// From the last of its start rounds.
    confirmation: Option<Confirmation>,
    /// Lasts until this run is up.
    downtime: Downtime,
    /// How the budget counts its current or next start.
    attempt: Attempt,
    /// Whether the child was terminated or updated, so that no later run may get this one's state.
    discards_state: bool,
    /// Whether a node that could not be asked may have had a state for it. Cleared when a run is up.
    may_lack_state: bool,
    /// The level of the call for which it has taken room under the limit of on-demand children.
    room: Option<u8>,
    was_up: bool,
    /// Whether its current `init` has waited for a permit of a shared rate.
    has_awaited_permit: bool,
    /// Whether the child can end as idle: it is on demand, or has an idle timeout.
    may_idle: bool,
    is_stopped_as_idle: bool,
    /// Whether it had no work when it was told that another run may have replaced it.
    is_replaced_without_work: bool,
    /// Whether the child was removed in a way that does not tell a terminate from the idle end of another run.
    may_have_ended_elsewhere: bool,
}

/// What the claim of a waiting start tells the other members. Short waits are not published.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PublishedWait {
    /// The child's lock, which this node holds.
    Lock(Arc<str>),
    Room,
}

/// The moment at which the active members had answered that they have no run of a child.
#[derive(Debug)]
pub(crate) struct Confirmation {
    pub(crate) at: Time,
    /// The epoch of the child's last run until then.
    pub(crate) last_epoch: Epoch,
    /// The active members without such an answer. Listing these and not the others saves most runs an allocation.
    pub(crate) missing: Box<[InstanceId]>,
}

/// A start that waits for room or for the store.
#[derive(Debug)]
pub(crate) struct WaitingStart {
    pub(crate) reason: StartReason,
    /// A run that has ended on another node during the wait.
    pub(crate) previous: Option<PreviousRun>,
    /// What this node's claim says about the wait.
    pub(crate) published: Option<PublishedWait>,
    pub(crate) clearance: Clearance,
}

/// The failures, restarts and duplicates of a child while it is on this node.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) last_error: Option<Arc<str>>,
    /// Why the last run could not read its saved state, if that run has failed.
    pub(crate) failed_load: Option<LoadFailure>,
    /// The times of its immediate restarts within the restart window.
    pub(crate) recent: VecDeque<Time>,
    /// Consecutive backoffs.
    pub(crate) backoffs: u32,
    /// How many runs in a row have failed before they had worked, and when the first of them did.
    failures: Option<(u32, Time)>,
    /// Whether the current start is failing because of a state that has been dropped since.
    pub(crate) has_dropped_state: bool,
    /// The number of a later run that ended while this one continued.
    pub(crate) outlived_run: Option<u32>,
    /// The outcome of the last run that ended without being told to stop.
    pub(crate) last_exit: Option<Outcome>,
    /// Consecutive runs that returned `Ok`.
    pub(crate) successes: u32,
    /// Whether it was reported that a permanent child keeps returning `Ok`.
    pub(crate) is_return_reported: bool,
    /// Since when a run on another node may have existed beside this one.
    pub(crate) duplicate_since: Option<Time>,
    pub(crate) waiting_start: Option<Box<WaitingStart>>,
    /// Whether the current run was told to stop because a newer one has loaded its state.
    pub(crate) is_superseded: bool,
    /// Why the current run makes no progress, although it is up.
    pub(crate) stall: Option<Stall>,
    /// Whether the current run was told to stop so that another member tries the child.
    pub(crate) is_given_up: bool,
    /// The round in which other members that claim the child are asked to stop it.
    challenge: Option<Box<Round>>,
}

impl Run {
    /// Returns a run that has not been launched.
    pub(crate) fn new(spec: Arc<Spec>, version: Dot, epoch: Epoch, now: Time) -> Self {
        Run {
            id: RunId(0),
            phase: Phase::Waiting(None),
            may_idle: spec.is_on_demand(),
            spec,
            version,
            epoch,
            started: now,
            restarts: 0,
            history: None,
            asker: None,
            predecessor: None,
            confirmation: None,
            downtime: Downtime::default(),
            attempt: Attempt::First,
            discards_state: false,
            may_lack_state: false,
            room: None,
            was_up: false,
            has_awaited_permit: false,
            is_stopped_as_idle: false,
            is_replaced_without_work: false,
            may_have_ended_elsewhere: false,
        }
    }

    /// Whether the runtime has been told to start the child since it came to this node.
    pub(crate) fn has_launched(&self) -> bool {
        self.id != RunId(0)
    }

    pub(crate) fn id(&self) -> RunId {
        self.id
    }

    pub(crate) fn spec(&self) -> &Arc<Spec> {
        &self.spec
    }

    pub(crate) fn version(&self) -> Dot {
        self.version
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns when it was launched, or began to wait for room.
    pub(crate) fn started(&self) -> Time {
        self.started
    }

    pub(crate) fn restarts(&self) -> u32 {
        self.restarts
    }

    pub(crate) fn attempt(&self) -> Attempt {
        self.attempt
    }

    pub(crate) fn predecessor(&self) -> Option<InstanceId> {
        self.predecessor
    }

    pub(crate) fn confirmation(&self) -> Option<&Confirmation> {
        self.confirmation.as_ref()
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether other members that claim the child are being asked to stop it.
    pub(crate) fn is_challenging(&self) -> bool {
        self.history.as_ref().is_some_and(|history| history.challenge.is_some())
    }

    pub(super) fn challenge_mut(&mut self) -> Option<&mut Round> {
        self.history.as_mut()?.challenge.as_deref_mut()
    }

    pub(super) fn set_challenge(&mut self, challenge: Option<Box<Round>>) {
        if challenge.is_some() || self.is_challenging() {
            self.history().challenge = challenge;
        }
    }

    /// Changes the phase. A starting run holds a slot of the budget, and a stopping run ends its challenge.
    pub(super) fn set_phase(&mut self, budget: &mut StartBudget, phase: Phase) {
        if phase == Phase::Stopping {
            self.set_challenge(None);
        }
        let was_starting = self.phase == Phase::Starting;
        self.phase = phase;
        match (was_starting, phase == Phase::Starting) {
            (false, true) => budget.start(self.started, self.id, self.attempt),
            (true, false) => budget.started(self.started, self.id),
            (true, true) | (false, false) => {}
        }
    }

    /// Returns the history, and allocates it on first use.
    pub(crate) fn history(&mut self) -> &mut History {
        self.history.get_or_insert_default()
    }

    /// Returns the history, if it has one.
    pub(crate) fn past(&self) -> Option<&History> {
        self.history.as_deref()
    }

    pub(crate) fn past_mut(&mut self) -> Option<&mut History> {
        self.history.as_deref_mut()
    }

    pub(crate) fn waiting_start(&self) -> Option<&WaitingStart> {
        self.history.as_ref()?.waiting_start.as_deref()
    }

    pub(crate) fn waiting_start_mut(&mut self) -> Option<&mut WaitingStart> {
        self.history.as_mut()?.waiting_start.as_deref_mut()
    }

    /// Whether it waits for room, and has not been given any.
    pub(crate) fn lacks_room(&self) -> bool {
        self.phase == Phase::Waiting(Some(StartWait::Room)) && self.room.is_none()
    }

    pub(crate) fn failed_load(&self) -> Option<&LoadFailure> {
        self.history.as_ref()?.failed_load.as_ref()
    }

    pub(crate) fn last_error(&self) -> Option<&Arc<str>> {
        self.history.as_ref()?.last_error.as_ref()
    }

    /// Returns why the run makes no progress, although it is up.
    pub(crate) fn stall(&self) -> Option<&Stall> {
        self.history.as_ref()?.stall.as_ref()
    }

    /// Whether its last run failed and it waits for the next one.
    pub(crate) fn is_failing(&self) -> bool {
        self.phase.is_waiting() && self.failures() > 0
    }

    /// Returns how many runs in a row have failed.
    pub(crate) fn failures(&self) -> u32 {
        self.past().and_then(|history| history.failures).map_or(0, |(count, _)| count)
    }

    /// Counts a failed run, which begins a new row if it `has_worked` before. Returns the length of the row, and when it began.
    pub(crate) fn count_failure(&mut self, now: Time, has_worked: bool) -> (u32, Time) {
        let failures = &mut self.history().failures;
        let (count, since) = failures.filter(|_| !has_worked).unwrap_or((0, now));
        *failures.insert((count.saturating_add(1), since))
    }

    /// Ends the row of failures.
    pub(crate) fn end_failures(&mut self) {
        if let Some(history) = self.past_mut() {
            history.failures = None;
        }
    }

    /// Whether `init` has returned in any run of the child since it came to this node.
    pub(crate) fn was_up(&self) -> bool {
        self.was_up
    }

    pub(crate) fn duplicate_since(&self) -> Option<Time> {
        self.history.as_ref()?.duplicate_since
    }
}

/// Starts and restarts.
impl Run {
    /// Takes over from the round that has permitted the start. `source` is the member that has sent the child's state.
    pub(crate) fn take_over(&mut self, round: &mut Round, source: Option<InstanceId>, is_unconfirmed: bool) {
        self.predecessor = round.predecessor.or(source);
        self.downtime = std::mem::take(&mut round.downtime);
        if let Some(wait) = self.waiting_start_mut() {
            wait.previous = round.previous.or(wait.previous);
        }
        self.may_lack_state |= is_unconfirmed;
    }

    pub(crate) fn confirm(&mut self, confirmation: Confirmation) {
        self.confirmation = Some(confirmation);
    }

    /// Begins the next run of a record. Its epoch follows the last one, unless `may_rise` is false and this is a restart.
    pub(crate) fn launch(&mut self, id: RunId, version: Dot, last: Epoch, now: Time, may_rise: bool) {
        self.id = id;
        self.version = version;
        self.started = now;
        self.has_awaited_permit = false;
        self.is_replaced_without_work = false;
        if let Some(history) = &mut self.history {
            history.outlived_run = None;
            history.failed_load = None;
            history.waiting_start = None;
            history.stall = None;
            history.is_given_up = false;
        }
        // After concurrent starts with the same logical clock, the winning record may know nothing of this node's runs.
        let run = if self.epoch.birth == last.birth { last.run.max(self.epoch.run) } else { last.run };
        let run = if may_rise || self.restarts == 0 { run.saturating_add(1) } else { run };
        self.epoch = Epoch { run, ..last };
    }

    pub(crate) fn note_permit_wait(&mut self) {
        self.has_awaited_permit = true;
    }

    /// Counts the age of a run that has just come up from now, if it has waited for a permit. After a long wait, a run that fails at once
    /// would otherwise seem to have worked.
    pub(crate) fn discount_permit_wait(&mut self, now: Time) {
        debug_assert_eq!(self.phase, Phase::Running, "the start budget finds a starting run by its time");
        if self.has_awaited_permit {
            self.started = now;
        }
    }

    pub(crate) fn count_restart(&mut self) {
        self.restarts += 1;
    }

    pub(crate) fn set_attempt(&mut self, attempt: Attempt) {
        self.attempt = attempt;
    }

    /// Continues as another version with the same spec.
    pub(crate) fn adopt(&mut self, version: Dot) {
        self.version = version;
        self.discards_state = false;
    }

    pub(super) fn downtime(&self) -> &Downtime {
        &self.downtime
    }

    pub(crate) fn downtime_mut(&mut self) -> &mut Downtime {
        &mut self.downtime
    }
}

/// Moves, and the state that they hand over.
impl Run {
    pub(crate) fn asker(&self) -> Option<&Asker> {
        self.asker.as_deref()
    }

    pub(crate) fn set_asker(&mut self, asker: &Asker) {
        self.asker = Some(Box::new(asker.clone()));
    }

    pub(crate) fn take_asker(&mut self) -> Option<Box<Asker>> {
        self.asker.take()
    }

    pub(crate) fn discards_state(&self) -> bool {
        self.discards_state
    }

    pub(crate) fn discard_state(&mut self) {
        self.discards_state = true;
    }

    /// Returns whether this start, or an earlier one that has failed, could not ask a node that may have had a state.
    pub(crate) fn note_unknown_state(&mut self, is_unknown: bool) -> bool {
        self.may_lack_state |= is_unknown;
        self.may_lack_state
    }

    /// Records that the child has run, which outdates any earlier state.
    pub(crate) fn note_up(&mut self) {
        self.was_up = true;
        self.may_lack_state = false;
    }
}

/// Room under the limit of on-demand children, and idle stops.
impl Run {
    pub(crate) fn room(&self) -> Option<u8> {
        self.room
    }

    pub(crate) fn begin_wait_for_room(&mut self, now: Time) {
        self.started = now;
    }

    pub(crate) fn set_room(&mut self, level: Option<u8>) {
        self.room = level;
    }

    pub(crate) fn note_idle_timeout(&mut self) {
        self.may_idle = true;
    }

    pub(crate) fn is_stopped_as_idle(&self) -> bool {
        self.is_stopped_as_idle
    }

    pub(crate) fn note_idle_stop(&mut self) {
        self.is_stopped_as_idle = true;
    }

    pub(crate) fn note_replaced_without_work(&mut self) {
        self.is_replaced_without_work = true;
    }

    /// Whether its child may have work for which no call will ask.
    pub(crate) fn may_leave_work(&self) -> bool {
        !self.is_stopped_as_idle && !self.is_replaced_without_work
    }

    pub(crate) fn may_have_ended_elsewhere(&self) -> bool {
        self.may_have_ended_elsewhere
    }

    /// Records a removal that may be the idle end of another run, if the child can end so.
    pub(crate) fn note_ambiguous_removal(&mut self) {
        self.may_have_ended_elsewhere |= self.may_idle;
    }
}
