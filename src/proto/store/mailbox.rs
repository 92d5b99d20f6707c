//! The durable messages that one run holds: when it fetches, what it delivers, and which commits it may make (A3, A5).
//!
//! This is not part of the node, because it has to change in step with the child's own code. The driver keeps one for each run, and
//! has at most one load, save or fetch of that run in progress.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::messages::{Changes, Exchange, Fetched, MessageId, MessageRow};
use crate::error::SaveError;
use crate::proto::base::ordered::OrdMap;
use crate::proto::{Epoch, Rule, Rules};
use crate::spec::Spec;

/// A run that holds this many messages fetches no more.
const HELD_MAX: usize = 1_024;

/// Counts the loads of a run. A delivery or a commit is void after the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation(u64);

/// A message that is fetched, and neither acknowledged nor failed.
#[derive(Debug)]
struct Held {
    alarm: Option<Arc<str>>,
    is_retry: bool,
}

/// How far a commit that changes messages has come. There is one at a time.
#[derive(Debug, Default)]
enum Open {
    #[default]
    None,
    /// It is being built, was dropped or has failed. The child's memory may have a debit whose credit the store lacks.
    Unconfirmed,
    /// It waits for its turn or its result, and cancels these alarms, or all if `None`.
    Awaited(Option<BTreeSet<Arc<str>>>),
}

/// The request in progress.
#[derive(Debug)]
struct Sent {
    exchange: Arc<Exchange>,
    deletes: bool,
    is_open_commit: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Mailbox {
    rules: Rules,
    generation: Generation,
    is_loaded: bool,
    /// Whether the run has used messages. Until then, its saves are plain ones.
    is_used: bool,
    is_knocked: bool,
    /// Whether the store has said that more may be due.
    has_more: bool,
    /// The held messages that the child has not taken yet.
    queue: VecDeque<MessageRow>,
    held: OrdMap<MessageId, Held>,
    failures: Vec<(MessageId, Arc<str>)>,
    open: Open,
    sent: Option<Sent>,
}

impl Mailbox {
    /// Creates the mailbox of a run. It fetches without a knock, because the knocks for a child that was down or locked have backed off.
    /// The first run of an on-demand child that is not exclusive saves that request.
    pub fn new(rules: Rules, spec: &Spec, epoch: Epoch) -> Self {
        Mailbox {
            rules,
            is_knocked: !spec.is_on_demand() || spec.is_exclusive() || epoch.run > 1,
            ..Mailbox::default()
        }
    }

    /// Notes that messages may be due.
    pub fn knock(&mut self) {
        self.is_knocked = true;
    }

    /// Whether the run has messages to fetch or to finish, and so is not idle.
    pub fn is_busy(&self) -> bool {
        let has_work = self.is_knocked || self.has_more || !self.held.is_empty() || !self.failures.is_empty();
        self.is_delivering() && (has_work || self.sent.is_some()) && !self.rules.lacks(Rule::MessagesPreventIdle)
    }

    fn is_delivering(&self) -> bool {
        self.is_loaded && !matches!(self.open, Open::Unconfirmed)
    }

    /// Voids all deliveries and the open commit, because a load is being sent.
    pub fn begin_load(&mut self) {
        self.generation.0 += u64::from(!self.rules.lacks(Rule::LoadsVoidDeliveries));
        (self.is_loaded, self.is_knocked) = (false, self.is_knocked || !self.held.is_empty());
        (self.queue, self.held) = Default::default();
    }

    /// Notes that the child has received its saved state, and whether it could decode that.
    pub fn end_load(&mut self, is_decoded: bool) {
        (self.is_loaded, self.open) = (is_decoded, Open::None);
    }

    /// Returns the next message for the child.
    pub fn take(&mut self) -> Option<(Generation, MessageRow)> {
        while self.is_delivering()
            && let Some(row) = self.queue.pop_front()
        {
            let is_cancelled = match (&row.content.alarm, &self.open) {
                (Some(name), Open::Awaited(cancels)) if cancels.as_ref().is_none_or(|it| it.contains(name)) => true,
                _ => !self.held.contains_key(&row.id),
            };
            if !is_cancelled || self.rules.lacks(Rule::CancelsReachFetched) {
                return Some((self.generation, row));
            }
        }
        None
    }

    /// Notes that the child could not handle a message that it has taken.
    pub fn fail(&mut self, generation: Generation, id: MessageId, error: Arc<str>) {
        if generation == self.generation && self.held.remove(&id).is_some() {
            self.failures.push((id, error));
        }
    }

    /// Checks that the child may save the state that it has now. It may acknowledge only deliveries of the returned generation.
    ///
    /// # Errors
    /// [`SaveError::NotLoaded`] while a commit is open.
    pub fn check_save(&self) -> Result<Generation, SaveError> {
        let is_clear = matches!(self.open, Open::None) || self.rules.lacks(Rule::OpenCommitsBlockSaves);
        is_clear.then_some(self.generation).ok_or(SaveError::NotLoaded)
    }

    /// Notes that the child has added the first message, cancellation or acknowledgement to a commit.
    ///
    /// # Errors
    /// [`SaveError::NotLoaded`] if another commit is open. Saves then fail until the next load, even if that one succeeds.
    pub fn open_commit(&mut self) -> Result<(), SaveError> {
        let checked = self.check_save();
        self.open = Open::Unconfirmed;
        checked
            .and_then(|_| self.is_loaded.then_some(()).ok_or(SaveError::NotLoaded))
            .inspect_err(|_| self.is_loaded = false)
    }

    /// Notes that the open commit is complete and valid, and waits for its turn.
    pub fn await_commit(&mut self, generation: Generation, changes: &Changes, deletes: bool) {
        if generation == self.generation && self.is_loaded {
            self.open = Open::Awaited((!deletes).then(|| changes.cancels.clone()));
        }
    }

    /// Returns the request for the open commit, whose turn has come.
    ///
    /// # Errors
    /// [`SaveError::NotLoaded`] if the run has loaded since it built the commit.
    pub fn send_commit(
        &mut self,
        generation: Generation,
        mut changes: Changes,
        deletes: bool,
        may_fetch: bool,
    ) -> Result<Arc<Exchange>, SaveError> {
        if generation != self.generation {
            return Err(SaveError::NotLoaded);
        }
        // An earlier commit may have cancelled an alarm that the child had taken.
        changes.done = changes.done.iter().copied().filter(|id| self.held.contains_key(id)).collect();
        Ok(self.send(Exchange { changes, ..Exchange::default() }, (deletes, true), may_fetch))
    }

    /// Returns what goes with a save that changes no messages, or `None` if it is a plain save.
    pub fn send_save(&mut self, deletes: bool, may_fetch: bool) -> Option<Arc<Exchange>> {
        let is_needed = self.is_used || may_fetch && self.wants_fetch(&BTreeSet::new());
        is_needed.then(|| self.send(Exchange::default(), (deletes, false), may_fetch))
    }

    /// Returns a request that only fetches or reports failures, if one is needed. Call it while no other is in progress.
    pub fn send_fetch(&mut self) -> Option<Arc<Exchange>> {
        let is_needed = self.wants_fetch(&BTreeSet::new()) || self.queue.is_empty() && !self.failures.is_empty();
        let is_free = self.is_loaded && matches!(self.open, Open::None);
        (is_needed && is_free)
            .then(|| self.send(Exchange { keeps_state: true, ..Exchange::default() }, (false, false), true))
    }

    /// A7: after a retried message, the next fetch waits for its acknowledgement or for a knock. The next one may end the run again.
    fn wants_fetch(&self, done: &BTreeSet<MessageId>) -> bool {
        let awaits_retry = || self.held.iter().any(|(id, held)| held.is_retry && !done.contains(id));
        let has_room = self.is_delivering() && self.queue.is_empty() && self.held.len() - done.len() < HELD_MAX;
        has_room && (self.is_knocked || self.has_more && !awaits_retry())
    }

    fn send(
        &mut self,
        mut exchange: Exchange,
        (deletes, is_open_commit): (bool, bool),
        may_fetch: bool,
    ) -> Arc<Exchange> {
        let done = &exchange.changes.done;
        if may_fetch && self.wants_fetch(done) {
            exchange.fetch = Some(self.held.keys().copied().filter(|id| !done.contains(id)).collect());
            self.is_knocked = false;
        }
        (exchange.failures, self.is_used) = (std::mem::take(&mut self.failures), true);
        self.sent.insert(Sent { exchange: Arc::new(exchange), deletes, is_open_commit }).exchange.clone()
    }

    /// Handles the result of the request in progress: `None` if it has failed. The next knock repeats a failed fetch.
    pub fn handle_result(&mut self, fetched: Option<Fetched>) {
        let Some(Sent { exchange, deletes, is_open_commit }) = self.sent.take() else { return };
        if is_open_commit {
            self.open = if fetched.is_some() && self.is_loaded { Open::None } else { Open::Unconfirmed };
        }
        let Changes { done, cancels, .. } = &exchange.changes;
        // A delete that has failed may have been carried out. If it was not, its alarms are fetched again.
        let queued = BTreeSet::from_iter(self.queue.iter().filter(|_| fetched.is_none()).map(|row| row.id));
        if deletes || !cancels.is_empty() {
            let is_cancelled = |held: &Held| held.alarm.as_ref().is_some_and(|name| deletes || cancels.contains(name));
            self.held.retain(|id, held| !is_cancelled(held) || fetched.is_none() && !queued.contains(id));
        }
        let Some(Fetched { messages, has_more }) = fetched else { return self.has_more = false };
        done.iter().for_each(|id| _ = self.held.remove(id));
        self.has_more = has_more.unwrap_or(self.has_more);
        for row in messages {
            self.held.insert(row.id, Held { alarm: row.content.alarm.clone(), is_retry: row.attempts > 1 });
            self.queue.push_back(row);
        }
    }
}
