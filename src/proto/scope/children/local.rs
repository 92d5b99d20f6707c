//! What this node does with one child.
//!
//! Only [`Children`](super::Children) passes from one state to another, because it counts them.

use std::collections::VecDeque;
use std::sync::Arc;

use super::round::Round;
use crate::proto::base::start_budget::{Attempt, Budget};
use crate::proto::crdt::ClaimState;
use crate::proto::scope::gaps::Gap;
use crate::proto::{Dot, Epoch, Identity, InstanceId, RunId, Time};
use crate::spec::Spec;
use crate::status::Outcome;

/// The last run of a child that this node knows to have ended, here or elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EarlierRun {
    pub(crate) node: InstanceId,
    pub(crate) end: RunEnd,
}

/// How a run ended, as far as others know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunEnd {
    /// Its node has stopped it, or given it up.
    Stopped,
    /// The same, and the child has another spec now.
    Updated,
    /// The process of its node has ended.
    Crashed,
    /// Its node is silent.
    Silent,
}

/// What this node does with a child.
#[derive(Debug)]
pub(crate) enum Local {
    /// Nothing. What is remembered of its last run lies in room that the others take up anyway.
    Idle(Option<EarlierRun>),
    /// It collects permissions to start it.
    Waiting(Box<Round>),
    /// It starts, runs, stops it, or backs off with it.
    Active(Box<Run>),
}

/// How far a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting,
    Running,
    Stopping,
    Backoff,
}

impl Phase {
    /// What this node claims meanwhile.
    pub(crate) fn claim_state(self) -> ClaimState {
        match self {
            Phase::Starting => ClaimState::Starting,
            Phase::Running => ClaimState::Running,
            Phase::Stopping => ClaimState::Stopping,
            Phase::Backoff => ClaimState::Backoff,
        }
    }
}

/// Who wants the child when it has stopped.
#[derive(Clone, Debug)]
pub(crate) struct Asker {
    pub(crate) instance: InstanceId,
    pub(crate) round: u32,
    pub(crate) attempt: u32,
    pub(crate) asked: Dot,
    pub(crate) birth: u64,
    pub(crate) via: Option<Identity>,
}

/// A child that this node runs, and what it remembers from one run to the next.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) run: RunId,
    phase: Phase,
    pub(crate) spec: Arc<Spec>,
    pub(crate) life: Dot,
    pub(crate) epoch: Epoch,
    pub(crate) started: Time,
    pub(crate) restarts: u32,
    /// What most runs have none of.
    pub(crate) troubles: Option<Box<Troubles>>,
    pub(crate) asker: Option<Box<Asker>>,
    /// Who ran the child before.
    pub(crate) predecessor: Option<InstanceId>,
    /// Since when no run of it is known, until this one is up.
    pub(crate) gap: Gap,
    /// Whether it waits for a slot in the budget.
    pub(crate) is_held: bool,
    /// What its present or next start counts as there.
    pub(crate) attempt: Attempt,
    /// Whether the child was terminated or updated, so that no run is to get the state of this one.
    pub(crate) discards_state: bool,
    /// Whether a node that could not be asked may have had a state for it. It holds until a run is up.
    pub(crate) may_lack_state: bool,
}

/// What went wrong with a child while this node had it.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    pub(crate) last_error: Option<Arc<str>>,
    /// When it was restarted at once, within the window.
    pub(crate) recent: VecDeque<Time>,
    /// Pauses in a row.
    pub(crate) backoffs: u32,
    /// Starts in a row that have failed.
    pub(crate) failed_starts: u32,
    /// Whether the present start fails because of a state that has been dropped since.
    pub(crate) has_dropped_state: bool,
    /// The number of a later run that has ended while this one went on.
    pub(crate) outlived_run: Option<u32>,
    /// How the last run that was not told to stop has ended.
    pub(crate) last_exit: Option<Outcome>,
    /// How often in a row it returned `Ok`.
    pub(crate) successes: u32,
    /// Whether its user was told that a Permanent child does so.
    pub(crate) is_return_told: bool,
    /// Since when another node's run may have been alive beside this one.
    pub(crate) duplicate_since: Option<Time>,
    /// The round in which other claimers are asked to stop.
    challenge: Option<Box<Round>>,
}

impl Run {
    /// One that has not been launched. It counts as backing off until then.
    pub(crate) fn new(spec: Arc<Spec>, life: Dot, epoch: Epoch, now: Time) -> Self {
        Run {
            run: RunId(0),
            phase: Phase::Backoff,
            spec,
            life,
            epoch,
            started: now,
            restarts: 0,
            troubles: None,
            asker: None,
            predecessor: None,
            gap: Gap::default(),
            is_held: false,
            attempt: Attempt::First,
            discards_state: false,
            may_lack_state: false,
        }
    }

    /// How far it is.
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether others that claim the child are asked to stop it.
    pub(crate) fn is_challenging(&self) -> bool {
        self.troubles.as_ref().is_some_and(|troubles| troubles.challenge.is_some())
    }

    /// The round in which they are asked.
    pub(super) fn challenge_mut(&mut self) -> Option<&mut Round> {
        self.troubles.as_mut()?.challenge.as_deref_mut()
    }

    pub(super) fn set_challenge(&mut self, challenge: Option<Box<Round>>) {
        if challenge.is_some() || self.is_challenging() {
            self.troubles().challenge = challenge;
        }
    }

    /// Passes to another phase. A run that starts has a slot in the budget, and one that stops asks no others to.
    pub(super) fn enter(&mut self, budget: &mut Budget, phase: Phase) {
        if phase == Phase::Stopping {
            self.set_challenge(None);
        }
        let was_starting = std::mem::replace(&mut self.phase, phase) == Phase::Starting;
        match (was_starting, phase == Phase::Starting) {
            (false, true) => budget.start(self.started, self.run, self.attempt),
            (true, false) => budget.started(self.started, self.run),
            (true, true) | (false, false) => {}
        }
    }

    pub(crate) fn troubles(&mut self) -> &mut Troubles {
        self.troubles.get_or_insert_default()
    }

    pub(crate) fn last_error(&self) -> Option<&Arc<str>> {
        self.troubles.as_ref()?.last_error.as_ref()
    }

    /// Whether its last start failed, and it waits for the next one.
    pub(crate) fn is_failing(&self) -> bool {
        self.phase == Phase::Backoff && self.troubles.as_ref().is_some_and(|troubles| troubles.failed_starts > 0)
    }

    pub(crate) fn duplicate_since(&self) -> Option<Time> {
        self.troubles.as_ref()?.duplicate_since
    }
}
