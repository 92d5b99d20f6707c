//! The durable messages that one run holds: when it fetches, what it delivers, which commits it may make, and what it gives back (A3, A5,
//! A15, A19, A20).
//!
//! This is not part of the node, because it has to change in step with the child's own code. The driver keeps one for each run, and
//! has at most one load, save or fetch of that run in progress.
//!
//! - **A3** Only the token's holder fetches, in turn with its saves. A fetch names the messages that the run holds, and leaves them out.
//!   Replacing, cancelling or deleting also removes alarms that are already fetched. A load voids all deliveries. A run that holds messages
//!   is not idle. Otherwise duplicates or cancelled alarms would reach the handler.
//! - **A5** Once a commit with messages, cancellations or acknowledgements is built, saves fail until it succeeds or the run loads again.
//!   That includes a commit that is dropped or too large. Otherwise a later save would store the debit alone.
//! - **A15** At its stop signal, a run gives back the messages that it has not taken, which undoes their fetch. Otherwise two moves would
//!   reorder a backlog. The run ends when the store has answered. After an operator's restart it also reports an aborted message as failed,
//!   so that a hung message does not block every new run.
//! - **A19** The sender's first wake call *carries* a message of up to 4 KiB without a due time, if its transaction has left that message
//!   unfetched and no other due for the receiver. That saves the transaction of a fetch. The call names the token and the number that the
//!   receiver's slot then had. A run takes the message only if it has that token, holds no message, is not stopping, and has made no fetch,
//!   acknowledgement, report or second load above that number. Otherwise the run fetches, because the message could overtake another or be
//!   handled twice. The store counts such an attempt only if it is reported as failed.
//! - **A20** A fetch is *uncounted* if all its messages have had no attempt, and have become due after the run's first request since its
//!   load. Such a fetch changes no message, which saves an update of each row and of three indexes, and it returns nothing if it is
//!   repeated. As in A19, the store counts the attempt only if it is reported as failed. The next run finds those messages older than
//!   itself, so at most one attempt of a message is uncounted, and a message that ends its process is still isolated. A fetch that looks
//!   ahead always counts.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;

use super::lookaheads::Lookaheads;
use super::messages::{Carried, Changes, Exchange, Fetched, MessageId, MessageRow};
use crate::base::lazy_queue::LazyQueue;
use crate::base::ordered::OrdMap;
use crate::base::store_gate::store_only;
use crate::error::SaveError;
use crate::proto::{Epoch, Rule, Rules};
use crate::spec::Spec;

/// A run that holds this many messages fetches no more.
const HELD_MAX: usize = 1_024;
/// One in this many requests has no cursor, and so finds a message behind it that nothing else has shown (A16).
const CURSOR_USES_MAX: u32 = 32;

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
    /// It waits for its turn or its result.
    Awaited(Box<Cancels>),
}

/// Which of the child's pending messages a commit removes unhandled.
#[derive(Debug)]
enum Cancels {
    Alarms(BTreeSet<Arc<str>>),
    AllAlarms,
    /// All alarms, and the messages that it has sent to itself.
    AllOwn,
}

impl Cancels {
    fn of(changes: &Changes, deletes: bool) -> Self {
        match deletes {
            true if changes.delete_keys() => Cancels::AllOwn,
            true => Cancels::AllAlarms,
            false => Cancels::Alarms(changes.cancels.clone()),
        }
    }

    fn contain(&self, id: MessageId, alarm: Option<&Arc<str>>) -> bool {
        match self {
            Cancels::Alarms(names) => alarm.is_some_and(|name| names.contains(name)),
            Cancels::AllAlarms => alarm.is_some(),
            Cancels::AllOwn => alarm.is_some() || id.is_own(),
        }
    }
}

/// What a commit does to the saved state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StateChange {
    /// It leaves the state as it is.
    #[default]
    Keep,
    /// It saves a state.
    Save,
    /// It deletes the state, and with that all alarms.
    Delete,
}

/// Why a run takes no more messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It is to continue elsewhere or later, so a message that it does not finish keeps its place.
    Planned,
    /// An operator restarts it, so a message that it does not finish is a likely cause.
    Restart,
}

/// The request in progress.
#[derive(Debug)]
struct Sent {
    exchange: Arc<Exchange>,
    deletes: bool,
    is_open_commit: bool,
}

/// The durable messages that one run has fetched, and the state that decides its next fetch and commit.
#[derive(Debug, Default)]
pub struct Mailbox {
    /// `None` unless the simulator has changed them, because every actor has a mailbox.
    rules: Option<Box<Rules>>,
    generation: Generation,
    is_loaded: bool,
    /// The token of the run, once it has loaded.
    token: u64,
    /// The number of its last request that has handled messages, or 0. `None` while the store may have a later one (A19).
    last_handling: Option<u64>,
    /// Whether the run has used messages. Until then, its saves are plain ones.
    is_used: bool,
    is_woken: bool,
    has_delivered: bool,
    /// Whether the store has said that more may be due.
    has_more: bool,
    /// The held messages that the child has not taken yet.
    queue: LazyQueue<MessageRow>,
    held: OrdMap<MessageId, Held>,
    failures: LazyQueue<(MessageId, Arc<str>)>,
    returns: LazyQueue<MessageId>,
    /// Where the store may begin to look for its messages.
    cursor: u64,
    /// The number of requests that have passed the cursor on.
    cursor_uses: u32,
    lookaheads: Option<Box<Lookaheads>>,
    /// The store's time of the first request since the last load or failed request. No handler has had a message that became due later,
    /// unless the run still holds it or has reported its result (A20).
    uncounted_after: Option<NonZeroU64>,
    stop: Option<Stop>,
    open: Open,
    sent: Option<Sent>,
}

impl Mailbox {
    /// Creates the mailbox of a run. It fetches without a wake call, because the wake calls for a child that was down or locked have backed
    /// off. The first run of an on-demand child that is not exclusive saves that request.
    pub fn new(rules: Rules, spec: &Spec, epoch: Epoch) -> Self {
        let is_woken = !spec.is_on_demand() || spec.is_exclusive() || epoch.run > 1;
        let rules = (rules != Rules::default()).then(|| Box::new(rules));
        Mailbox { rules, is_woken, last_handling: Some(0), ..Mailbox::default() }
    }

    fn obeys(&self, rule: Rule) -> bool {
        self.rules.as_ref().is_none_or(|rules| rules.obeys(rule))
    }

    fn lacks(&self, rule: Rule) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.lacks(rule))
    }

    /// Notes that messages may be due.
    pub fn wake_call(&mut self) {
        self.is_woken = true;
    }

    /// Takes the message that a wake call has carried, if a fetch would return just that one (A19). Otherwise it notes the wake call.
    pub fn offer(&mut self, carried: Carried) {
        if !self.may_take(&carried) {
            self.wake_call();
            return;
        }
        self.is_used = true;
        self.held.insert(carried.row.id, Held { alarm: None, is_retry: false });
        self.queue.push_back(carried.row);
    }

    /// The store does not notice if one run handles a message twice, so the run must know that it has never had this one.
    fn may_take(&self, carried: &Carried) -> bool {
        // Another run may have handled the message, with numbers of its own.
        let has_token = carried.token == self.token || self.lacks(Rule::CarriedNeedToken);
        // A request that the sender's transaction has not seen may have fetched it.
        let is_seen = self.last_handling.is_some_and(|number| number <= carried.number)
            && !self.sent.as_ref().is_some_and(|sent| sent.exchange.handles_messages());
        let has_none =
            self.held.is_empty() && self.queue.is_empty() && self.failures.is_empty() && self.returns.is_empty();
        let is_open = self.is_delivering() && self.stop.is_none();
        is_open && has_token && has_none && (is_seen || self.lacks(Rule::CarriedFollowRequests))
    }

    /// Whether the run has messages to fetch or to finish, and so is not idle.
    pub fn is_busy(&self) -> bool {
        let has_work = self.is_woken || self.has_more || !self.held.is_empty() || !self.failures.is_empty();
        self.is_delivering() && (has_work || self.sent.is_some()) && self.obeys(Rule::MessagesPreventIdle)
    }

    /// Whether the child has taken any message.
    pub fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    fn is_delivering(&self) -> bool {
        self.is_loaded && !matches!(self.open, Open::Unconfirmed)
    }

    /// Voids all deliveries and the open commit, because a load is being sent.
    pub fn begin_load(&mut self) {
        // The load discards what the run did with its deliveries, so acknowledging one afterwards would lose its effect.
        if self.obeys(Rule::LoadsVoidDeliveries) {
            self.generation.0 += 1;
        }
        self.is_loaded = false;
        if !self.held.is_empty() {
            self.is_woken = true;
        }

        self.queue = LazyQueue::default();
        self.held = OrdMap::new();
        self.cursor = 0;
        self.cursor_uses = 0;
        self.lookaheads = None;
        self.uncounted_after = None;
        if self.token != 0 {
            self.last_handling = None;
        }
    }

    /// Notes the token that a load has returned.
    pub fn set_token(&mut self, token: u64) {
        self.token = token;
    }

    /// Notes that the child has received its saved state, and whether it could decode that.
    pub fn end_load(&mut self, is_decoded: bool) {
        self.is_loaded = is_decoded;
        self.open = Open::None;
    }

    /// Returns the next message for the child.
    pub fn take(&mut self) -> Option<(Generation, MessageRow)> {
        while self.is_delivering()
            && let Some(row) = self.queue.pop_front()
        {
            // An alarm may have been fetched before it was replaced or cancelled, and must not reach the handler then.
            let is_cancelled = match &self.open {
                Open::Awaited(cancels) if cancels.contain(row.id, row.content.alarm.as_ref()) => true,
                _ => !self.held.contains_key(&row.id),
            };
            if !is_cancelled || self.lacks(Rule::CancelsReachFetched) {
                self.has_delivered = true;
                return Some((self.generation, row));
            }
        }
        None
    }

    /// Notes that the child could not handle a message that it has taken.
    pub fn fail(&mut self, generation: Generation, id: MessageId, error: Arc<str>) {
        if generation == self.generation && self.held.remove(&id).is_some() {
            self.failures.push_back((id, error));
        }
    }

    /// Notes that the child has dropped a message that it has taken, without a result.
    pub fn abandon(&mut self, generation: Generation, id: MessageId) {
        let error = match self.stop {
            None => "the child has dropped the delivery: acknowledge it with Commit::done",
            Some(Stop::Restart) => "the child was restarted before it had handled the message",
            Some(Stop::Planned) => return,
        };
        self.fail(generation, id, error.into());
    }

    /// Notes that the child has taken a message, and has not begun to handle it because it stops.
    pub fn give_back(&mut self, generation: Generation, id: MessageId) {
        if generation == self.generation && self.held.remove(&id).is_some() {
            self.returns.push_back(id);
        }
    }

    /// Notes the stop signal (A15). The next request gives back the messages that the child has not taken.
    pub fn stop(&mut self, stop: Stop) {
        self.stop.get_or_insert(stop);
        for row in self.queue.take() {
            self.give_back(self.generation, row.id);
        }
    }

    /// Whether a run that stops has messages to give back or failures to report, or may have after the request in progress.
    pub fn has_last_report(&self) -> bool {
        let is_reporting = |exchange: &Exchange| {
            exchange.fetch.is_some() || !exchange.returns.is_empty() || !exchange.failures.is_empty()
        };
        let is_sent = self.sent.as_ref().is_some_and(|sent| is_reporting(&sent.exchange));
        self.stop.is_some()
            && self.is_delivering()
            && (is_sent || !self.returns.is_empty() || !self.failures.is_empty())
    }

    /// Checks that the child may save the state that it has now. It may acknowledge only deliveries of the returned generation.
    ///
    /// # Errors
    /// [`SaveError::NotLoaded`] while a commit is open.
    pub fn check_save(&self) -> Result<Generation, SaveError> {
        // The state may include the effects of the open commit, and must not be saved without that commit's messages.
        let is_clear = matches!(self.open, Open::None) || self.lacks(Rule::OpenCommitsBlockSaves);
        if is_clear { Ok(self.generation) } else { Err(SaveError::NotLoaded) }
    }

    /// Notes that the child has added the first message, cancellation or acknowledgement to a commit.
    ///
    /// # Errors
    /// [`SaveError::NotLoaded`] if another commit is open. Saves then fail until the next load, even if that one succeeds.
    pub fn open_commit(&mut self) -> Result<(), SaveError> {
        if self.check_save().is_err() {
            self.is_loaded = false;
        }
        self.open = Open::Unconfirmed;
        if self.is_loaded { Ok(()) } else { Err(SaveError::NotLoaded) }
    }

    /// Notes that the open commit is complete and valid, and waits for its turn.
    pub fn await_commit(&mut self, generation: Generation, changes: &Changes, state: StateChange) {
        if generation == self.generation && self.is_loaded {
            self.open = Open::Awaited(Box::new(Cancels::of(changes, state == StateChange::Delete)));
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
        state: StateChange,
        may_fetch: bool,
    ) -> Result<Arc<Exchange>, SaveError> {
        store_only!();
        if generation != self.generation {
            return Err(SaveError::NotLoaded);
        }
        // An earlier commit may have cancelled an alarm that the child had taken.
        changes.done = changes.done.iter().copied().filter(|id| self.held.contains_key(id)).collect();
        // The store removes the child's own messages only after the fetch.
        let may_fetch = may_fetch && !changes.delete_keys();
        let exchange = Exchange { changes, keeps_state: state == StateChange::Keep, ..Exchange::default() };
        let exchange = self.prepare(exchange, may_fetch);
        self.sent =
            Some(Sent { exchange: exchange.clone(), deletes: state == StateChange::Delete, is_open_commit: true });
        Ok(exchange)
    }

    /// Returns what goes with a save that changes no messages, or `None` if it is a plain save.
    pub fn send_save(&mut self, deletes: bool, may_fetch: bool) -> Option<Arc<Exchange>> {
        let is_needed = self.is_used || may_fetch && self.wants_fetch(&BTreeSet::new());
        if !is_needed {
            return None;
        }
        let exchange = self.prepare(Exchange::default(), may_fetch);
        self.sent = Some(Sent { exchange: exchange.clone(), deletes, is_open_commit: false });
        Some(exchange)
    }

    /// Returns a request that only fetches, gives back or reports failures, if one is needed. Call it while no other is in progress.
    pub fn send_fetch(&mut self) -> Option<Arc<Exchange>> {
        let has_report = self.queue.is_empty() && !self.failures.is_empty() || !self.returns.is_empty();
        let is_needed = has_report || self.wants_fetch(&BTreeSet::new());
        let is_free = self.is_loaded && matches!(self.open, Open::None);
        if !is_needed || !is_free {
            return None;
        }
        let exchange = self.prepare(Exchange { keeps_state: true, ..Exchange::default() }, true);
        self.sent = Some(Sent { exchange: exchange.clone(), deletes: false, is_open_commit: false });
        Some(exchange)
    }

    /// After a retried message, the next fetch waits for its acknowledgement or for a wake call (A7). The next one may end the run again.
    fn wants_fetch(&self, done: &BTreeSet<MessageId>) -> bool {
        let awaits_retry = || self.held.iter().any(|(id, held)| held.is_retry && !done.contains(id));
        let has_room = self.is_delivering() && self.queue.is_empty() && self.held.len() - done.len() < HELD_MAX;
        has_room && self.stop.is_none() && (self.is_woken || self.has_more && !awaits_retry())
    }

    /// Adds the fetch, the reports and the cursor to a request that is about to be sent.
    fn prepare(&mut self, mut exchange: Exchange, may_fetch: bool) -> Arc<Exchange> {
        store_only!();
        let done = &exchange.changes.done;
        if may_fetch && self.wants_fetch(done) {
            exchange.fetch = Some(self.held.keys().copied().filter(|id| !done.contains(id)).collect());
            self.is_woken = false;
            // An older message may have ended an earlier run. If no fetch counted it, it would end every run without a backoff.
            let counts_none = self.lacks(Rule::OlderMessagesAreCounted);
            exchange.uncounted_after = if counts_none { Some(0) } else { self.uncounted_after.map(NonZeroU64::get) };
        }
        if let Some(lookaheads) = &mut self.lookaheads {
            lookaheads.prepare(&mut exchange);
        }
        exchange.failures = self.failures.take().into();
        exchange.returns = self.returns.take().into();

        if self.cursor_uses < CURSOR_USES_MAX {
            self.cursor_uses += 1;
        } else {
            self.cursor = 0;
            self.cursor_uses = 0;
        }
        exchange.cursor = self.cursor;
        self.is_used = true;
        Arc::new(exchange)
    }

    /// Handles the result of the request in progress: `None` if it has failed. The next wake call repeats a failed fetch.
    pub fn handle_result(&mut self, fetched: Option<Fetched>) {
        store_only!();
        let Some(Sent { exchange, deletes, is_open_commit }) = self.sent.take() else { return };
        if is_open_commit {
            self.open = if fetched.is_some() && self.is_loaded { Open::None } else { Open::Unconfirmed };
        }

        let Changes { done, cancels, .. } = &exchange.changes;
        // A delete that has failed may have been carried out. If it was not, its alarms are fetched again.
        let queued = match fetched {
            Some(_) => BTreeSet::new(),
            None => self.queue.iter().map(|row| row.id).collect(),
        };
        if deletes || !cancels.is_empty() {
            let cancels = Cancels::of(&exchange.changes, deletes);
            self.held.retain(|id, held| {
                !cancels.contain(*id, held.alarm.as_ref()) || fetched.is_none() && !queued.contains(id)
            });
            // Only an empty queue permits a fetch, so cancelled alarms must not stay in it.
            if self.obeys(Rule::CancelsReachFetched) {
                self.queue.retain(|row| self.held.contains_key(&row.id));
            }
        }

        let Some(fetched) = fetched else {
            self.has_more = false;
            self.cursor = 0;
            self.lookaheads = None;
            self.uncounted_after = None;
            self.last_handling = None;
            return;
        };
        if exchange.handles_messages() {
            self.last_handling = Some(fetched.number);
        }
        self.uncounted_after = self.uncounted_after.or(fetched.now.and_then(NonZeroU64::new));
        let has_had_backlog = self.lookaheads.is_some() || fetched.has_more == Some(true);
        if exchange.fetch.is_some() && has_had_backlog && self.obeys(Rule::FetchesLookAhead) {
            self.lookaheads.get_or_insert_default().note_fetched(exchange.lookahead, &fetched);
        }

        let Fetched { messages, has_more, cursor, .. } = fetched;
        if let Some(has_more) = has_more {
            self.has_more = has_more;
            self.cursor = cursor;
        }
        for id in done {
            self.held.remove(id);
        }
        for row in messages {
            self.held.insert(row.id, Held { alarm: row.content.alarm.clone(), is_retry: row.attempts > 1 });
            self.queue.push_back(row);
        }

        if let Some(stop) = self.stop {
            self.stop(stop);
        }
        if self.held.is_empty() {
            // An idle run would keep the buffer otherwise.
            self.held = OrdMap::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::crdt::ChildKey;
    use crate::proto::store::messages::{Content, Outgoing};

    /// Returns a mailbox with the token 7 whose last fetch had the number 3.
    fn after_a_fetch() -> Mailbox {
        let mut mailbox = Mailbox { is_loaded: true, is_woken: true, token: 7, ..Mailbox::default() };
        mailbox.send_fetch().expect("it was woken");
        mailbox.handle_result(Some(Fetched { has_more: Some(false), number: 3, ..Fetched::default() }));
        mailbox
    }

    fn carried(token: u64, number: u64) -> Carried {
        let content = Content { alarm: None, name: "Pay".into(), body: Default::default() };
        let to = ChildKey::new("a".try_into().unwrap());
        let send = Outgoing { to, spec: None, due: None, deferred_until: None, is_only_scheduled: false, content };
        Carried::new(MessageId::new(1, 1, 0), &send, 0, token, number)
    }

    #[test]
    fn a_carried_message_needs_no_fetch_and_leaves_no_buffer() {
        let mut mailbox = after_a_fetch();
        mailbox.offer(carried(7, 3));
        let (generation, row) = mailbox.take().expect("it is taken");
        assert!(mailbox.send_fetch().is_none());

        mailbox.open_commit().unwrap();
        let changes = Changes { done: [row.id].into(), ..Changes::default() };
        let exchange = mailbox.send_commit(generation, changes, StateChange::Save, true).unwrap();
        assert!(exchange.fetch.is_none() && exchange.changes.done.contains(&row.id));
        mailbox.handle_result(Some(Fetched { has_more: Some(false), number: 4, ..Fetched::default() }));
        assert!(mailbox.queue.is_empty());

        mailbox.offer(carried(7, 3));
        assert!(mailbox.take().is_none(), "a copy of the wake call");
    }

    #[test]
    fn a_carried_message_is_only_a_wake_call_unless_the_run_cannot_have_had_it() {
        type Prepare = fn(&mut Mailbox);
        let begin_fetch: Prepare = |mailbox| {
            mailbox.wake_call();
            mailbox.send_fetch();
        };
        let fail_fetch: Prepare = |mailbox| {
            mailbox.wake_call();
            mailbox.send_fetch();
            mailbox.handle_result(None);
        };
        let load_again: Prepare = |mailbox| {
            mailbox.begin_load();
            mailbox.end_load(true);
        };
        let fail_it: Prepare = |mailbox| {
            mailbox.offer(carried(7, 3));
            let (generation, row) = mailbox.take().unwrap();
            mailbox.fail(generation, row.id, "failed".into());
        };
        let cases: [(&str, Prepare, Carried); 7] = [
            ("another token", |_| {}, carried(8, 3)),
            ("an earlier number", |_| {}, carried(7, 2)),
            ("a fetch is under way", begin_fetch, carried(7, 4)),
            ("a fetch is in doubt", fail_fetch, carried(7, 3)),
            ("a second load", load_again, carried(7, 3)),
            ("an unreported failure", fail_it, carried(7, 3)),
            ("a stop", |mailbox| mailbox.stop(Stop::Planned), carried(7, 3)),
        ];
        for (case, prepare, carried) in cases {
            let mut mailbox = after_a_fetch();
            prepare(&mut mailbox);
            mailbox.offer(carried);
            assert!(mailbox.take().is_none() && mailbox.is_woken, "{case}");
        }
    }

    /// Goal: a cancelled alarm does not keep a run from fetching. Method: a commit cancels the only fetched message before the child has
    /// taken it, and a wake call arrives meanwhile.
    #[test]
    fn a_wake_call_is_followed_after_a_fetched_alarm_was_cancelled() {
        let mut mailbox = Mailbox { is_loaded: true, is_woken: true, ..Mailbox::default() };
        let content = Content { alarm: Some("reminder".into()), name: "Remind".into(), body: Default::default() };
        let id = MessageId::new(1, 1, 0);
        let to = ChildKey::new("a".try_into().unwrap());
        let alarm = MessageRow { id, to, content, due: 0, next_at: 0, attempts: 1, error: None, fetched: None };
        mailbox.send_fetch().expect("it was woken");
        mailbox.handle_result(Some(Fetched { messages: vec![alarm], has_more: Some(false), ..Fetched::default() }));

        let changes = Changes { cancels: ["reminder".into()].into(), ..Changes::default() };
        mailbox.open_commit().unwrap();
        mailbox.await_commit(Generation::default(), &changes, StateChange::Save);
        mailbox.send_commit(Generation::default(), changes, StateChange::Save, true).unwrap();
        mailbox.wake_call();
        mailbox.handle_result(Some(Fetched::default()));

        assert_eq!(
            mailbox.send_fetch().expect("the wake call is followed").fetch.as_ref().map(|held| held.len()),
            Some(0)
        );
        mailbox.handle_result(Some(Fetched { has_more: Some(false), ..Fetched::default() }));
        assert!(mailbox.take().is_none() && !mailbox.is_busy());
    }
}
