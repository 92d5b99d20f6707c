//! Batches the loads and saves of this node's runs, and repeats them until the store answers (S1 to S4).
//!
//! The runtime has at most one load or save of a run in progress.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::error::{LoadError, SaveError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Table;
use crate::proto::store::{Answer, Basis, Load, Loaded, Operation, SAVED_BYTES_MAX, Save, Saved, TOKEN_MAX};
use crate::proto::{Output, RunId, Time};

/// The most runs in one request.
const BATCH_MAX: usize = 1_024;
/// A batch of saves ends at this size.
const BYTES_TARGET: usize = 1 << 20;
/// The delay before a load or save is repeated that met a locked row.
const BUSY_RETRY: Duration = Duration::from_millis(25);

/// What a run asks for.
#[derive(Debug)]
pub(crate) enum Action {
    Load,
    /// `None` deletes the state.
    Save(Option<Bytes>),
}

/// A load or save in progress.
#[derive(Debug)]
struct Pending {
    run: RunId,
    key: ChildKey,
    action: Action,
    /// The token of the run, if it had one when it asked.
    token: Option<u64>,
    number: u64,
    deadline: Time,
    /// Whether an attempt has gone unanswered.
    is_in_doubt: bool,
}

/// A run that has loaded, or is loading.
#[derive(Debug, Default)]
struct User {
    token: Option<u64>,
    /// Whether the token is from the grant of a lock, whose release also deletes an empty slot.
    is_granted: bool,
    is_loaded: bool,
    number: u64,
    /// Whether the slot is known to have a state.
    has_state: bool,
}

/// One request in flight. There are two, so that a large state does not hold up all others.
#[derive(Debug, Default)]
struct Lane {
    channel: Channel,
    batch: Vec<Pending>,
    forgetting: Vec<(ChildKey, u64)>,
}

/// What the caller has to do after an answer.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The children whose run has an outdated token.
    pub(crate) superseded: Vec<ChildKey>,
    /// The children whose version the store regards as ended.
    pub(crate) over: Vec<ChildKey>,
    pub(crate) highest_token: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Saves {
    /// How long a load or save is repeated.
    timeout: Duration,
    users: BTreeMap<RunId, User>,
    loads: VecDeque<Pending>,
    saves: VecDeque<Pending>,
    delayed: VecDeque<(Time, Pending)>,
    /// The slots without a state whose runs have ended, with their tokens.
    unused: BTreeMap<ChildKey, u64>,
    lanes: [Lane; 2],
    /// Counts requests, so that loads, saves and unused slots take turns.
    turn: usize,
}

impl Pending {
    fn fail(self, cx: &mut Context, error: StoreError) {
        let (run, may_be_saved) = (self.run, self.is_in_doubt);
        cx.outputs.push_back(match self.action {
            Action::Load => Output::Loaded { run, result: Err(error.into()) },
            Action::Save(_) => Output::Saved { run, result: Err(SaveError::Store { error, may_be_saved }) },
        });
    }

    fn refuse(self, cx: &mut Context) {
        let (run, may_be_saved) = (self.run, self.is_in_doubt);
        cx.outputs.push_back(match self.action {
            Action::Load => Output::Loaded { run, result: Err(LoadError::Superseded) },
            Action::Save(_) => Output::Saved { run, result: Err(SaveError::Superseded { may_be_saved }) },
        });
    }

    fn state(&self) -> Option<&Bytes> {
        match &self.action {
            Action::Load => None,
            Action::Save(state) => state.as_ref(),
        }
    }
}

impl Saves {
    pub(super) fn new(timeout: Duration) -> Self {
        Saves { timeout, ..Saves::default() }
    }

    /// Queues a load or save. `granted` is the token of an exclusive run.
    pub(crate) fn push(
        &mut self,
        cx: &mut Context,
        (run, key): (RunId, &ChildKey),
        granted: Option<u64>,
        action: Action,
    ) {
        let new = || User { token: granted, is_granted: granted.is_some(), ..User::default() };
        let user = self.users.entry(run).or_insert_with(new);
        if matches!(action, Action::Save(_)) && !user.is_loaded {
            return cx.outputs.push_back(Output::Saved { run, result: Err(SaveError::NotLoaded) });
        }
        user.number += 1;
        let (key, number, deadline) = (key.clone(), user.number, cx.now + self.timeout);
        let pending = Pending { run, key, action, token: user.token, number, deadline, is_in_doubt: false };
        self.queue_of(&pending).push_back(pending);
    }

    fn queue_of(&mut self, pending: &Pending) -> &mut VecDeque<Pending> {
        match pending.action {
            Action::Load => &mut self.loads,
            Action::Save(_) => &mut self.saves,
        }
    }

    /// Forgets a run that has ended. Its load or save is not sent any more.
    pub(crate) fn end_run(&mut self, run: RunId, key: &ChildKey) {
        let user = self.users.remove(&run).filter(|user| !user.is_granted && !user.has_state);
        self.unused.extend(user.and_then(|user| Some((key.clone(), user.token?))));
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.has_queued() && self.delayed.is_empty() && self.channels().all(|channel| !channel.is_busy())
    }

    fn has_queued(&self) -> bool {
        !(self.loads.is_empty() && self.saves.is_empty() && self.unused.is_empty())
    }

    pub(crate) fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.lanes.iter().map(|lane| &lane.channel)
    }

    /// Fails the loads and saves that have waited too long or, if there is a `refusal`, all of them.
    pub(crate) fn expire(&mut self, cx: &mut Context, refusal: Option<&StoreError>) {
        while self.delayed.front().is_some_and(|(due, _)| *due <= cx.now)
            && let Some((_, pending)) = self.delayed.pop_front()
        {
            self.queue_of(&pending).push_front(pending);
        }
        let now = cx.now;
        for queue in [&mut self.loads, &mut self.saves] {
            while queue.front().is_some_and(|pending| pending.deadline <= now || refusal.is_some())
                && let Some(pending) = queue.pop_front()
            {
                let failure = self.lanes.iter().find_map(|lane| Some(lane.channel.failing(now)?.1));
                pending.fail(cx, refusal.or(failure).cloned().unwrap_or(StoreError::Timeout));
            }
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let due = self.has_queued().then_some(Time::ZERO);
        let expiries = [&self.loads, &self.saves].map(|queue| queue.front().map(|pending| pending.deadline));
        let lanes = self.channels().map(|channel| channel.deadline(due));
        lanes.chain(expiries).chain([self.delayed.front().map(|(due, _)| *due)]).flatten().min()
    }

    /// Sends a batch on each free lane.
    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table, floor: u64) {
        while self.has_queued()
            && let Some(lane) = self.lanes.iter().position(|lane| lane.channel.is_ready(cx.now))
        {
            self.turn += 1;
            let operation = match self.turn % 3 {
                0 => self.next_loads(lane, table, floor),
                1 => self.next_saves(lane),
                _ => self.next_unused(lane),
            };
            let Lane { channel, batch, .. } = &mut self.lanes[lane];
            let bytes: usize = batch.iter().filter_map(Pending::state).map(Bytes::len).sum();
            // A second for each megabyte.
            let timeout = channel.stretched(REQUEST_TIMEOUT + Duration::from_micros(bytes as u64));
            operation.into_iter().for_each(|operation| channel.send(cx, table.scope(), timeout, operation));
        }
    }

    fn next_loads(&mut self, lane: usize, table: &Table, floor: u64) -> Option<Operation> {
        let mut loads = Vec::new();
        while loads.len() < BATCH_MAX
            && let Some(pending) = self.loads.pop_front()
        {
            let Some((user, run)) = self.users.get(&pending.run).zip(table.run(&pending.key)) else { continue };
            let basis = match user.token {
                Some(token) => Basis::Token { token, number: pending.number },
                None => Basis::First { run: pending.run, version: Some(run.version) },
            };
            loads.push(Load { key: pending.key.clone(), basis, other_kinds: Default::default() });
            self.lanes[lane].batch.push(pending);
        }
        (!loads.is_empty()).then(|| Operation::Load { instance: table.me(), floor, loads })
    }

    fn next_saves(&mut self, lane: usize) -> Option<Operation> {
        let (mut saves, mut bytes) = (Vec::new(), 0);
        while saves.len() < BATCH_MAX
            && bytes < BYTES_TARGET
            && let Some(pending) = self.saves.pop_front()
        {
            let Some(user) = self.users.get_mut(&pending.run) else { continue };
            let (Some(token), state) = (user.token, pending.state().cloned()) else { continue };
            user.has_state &= state.is_some();
            bytes += state.as_ref().map_or(0, Bytes::len);
            saves.push(Save { key: pending.key.clone(), token, number: pending.number, state, kind: None });
            self.lanes[lane].batch.push(pending);
        }
        (!saves.is_empty()).then_some(Operation::Save(saves))
    }

    fn next_unused(&mut self, lane: usize) -> Option<Operation> {
        let slots: Vec<_> = std::iter::from_fn(|| self.unused.pop_first()).take(BATCH_MAX).collect();
        self.lanes[lane].forgetting.clone_from(&slots);
        (!slots.is_empty()).then_some(Operation::Forget(slots))
    }

    /// Handles the result of a request, and answers the runs.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        table: &Table,
        ticket: u64,
        result: Result<Answer, StoreError>,
    ) -> Findings {
        let mut findings = Findings::default();
        let Some(lane) = self.lanes.iter_mut().find(|lane| lane.channel.awaits(ticket)) else { return findings };
        let (batch, forgetting) = (std::mem::take(&mut lane.batch), std::mem::take(&mut lane.forgetting));
        let result = result.and_then(|answer| fits(&batch, &answer).then_some(answer).ok_or_else(unexpected));
        match lane.channel.finish(cx, result) {
            Some((_, Answer::Loaded(all))) => {
                batch.into_iter().zip(all).for_each(|(it, loaded)| self.loaded(cx, table, it, loaded, &mut findings));
            }
            Some((_, Answer::Saved(all))) => {
                batch.into_iter().zip(all).for_each(|(it, saved)| self.saved(cx, it, saved, &mut findings));
            }
            Some(_) => {}
            None => {
                forgetting.into_iter().for_each(|(key, token)| _ = self.unused.entry(key).or_insert(token));
                for pending in batch.into_iter().rev() {
                    self.queue_of(&pending).push_front(Pending { is_in_doubt: true, ..pending });
                }
            }
        }
        findings
    }

    fn loaded(&mut self, cx: &mut Context, table: &Table, pending: Pending, loaded: Loaded, findings: &mut Findings) {
        let Some(user) = self.users.get_mut(&pending.run) else {
            if let Loaded::State(token, None) = loaded {
                self.unused.entry(pending.key).or_insert(token);
            }
            return;
        };
        match loaded {
            Loaded::State(token, state) => {
                (user.token, user.is_loaded, user.has_state) = (Some(token), true, state.is_some());
                findings.highest_token = findings.highest_token.max(token);
                cx.stats.states_loaded += 1;
                cx.outputs.push_back(Output::Loaded { run: pending.run, result: Ok((token, state)) });
            }
            Loaded::Superseded | Loaded::OtherKind => {
                findings.superseded.push(pending.key.clone());
                pending.refuse(cx);
            }
            Loaded::Over if table.is_stopping(&pending.key, pending.run) => pending.refuse(cx),
            // The version may only have lost to a concurrent one with the same spec, which the run then adopts.
            Loaded::Over => {
                findings.over.push(pending.key.clone());
                self.delayed.push_back((cx.now + BUSY_RETRY, pending));
            }
            Loaded::Locked | Loaded::Busy => self.delayed.push_back((cx.now + BUSY_RETRY, pending)),
        }
    }

    fn saved(&mut self, cx: &mut Context, pending: Pending, saved: Saved, findings: &mut Findings) {
        let Some(user) = self.users.get_mut(&pending.run) else {
            // The request that was to delete the slot may have overtaken the one that has deleted its state.
            if let (Saved::Done, None, Some(token)) = (saved, pending.state(), pending.token) {
                self.unused.entry(pending.key).or_insert(token);
            }
            return;
        };
        match saved {
            Saved::Done => {
                user.has_state = pending.state().is_some();
                cx.stats.states_saved += 1;
                cx.outputs.push_back(Output::Saved { run: pending.run, result: Ok(()) });
            }
            Saved::Superseded => {
                findings.superseded.push(pending.key.clone());
                pending.refuse(cx);
            }
            Saved::Busy => self.delayed.push_back((cx.now + BUSY_RETRY, pending)),
        }
    }
}

/// Whether an answer belongs to a batch, and is within the limits.
fn fits(batch: &[Pending], answer: &Answer) -> bool {
    let is_valid = |loaded: &Loaded| match loaded {
        Loaded::State(token, state) => {
            *token < TOKEN_MAX && state.as_ref().is_none_or(|it| it.len() <= SAVED_BYTES_MAX)
        }
        _ => true,
    };
    match (batch.first().map(|pending| &pending.action), answer) {
        (Some(Action::Load), Answer::Loaded(all)) => all.len() == batch.len() && all.iter().all(is_valid),
        (Some(Action::Save(_)), Answer::Saved(all)) => all.len() == batch.len(),
        (None, Answer::Done) => true,
        _ => false,
    }
}
