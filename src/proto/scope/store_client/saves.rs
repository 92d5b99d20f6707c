//! Batches the loads and saves of this node's runs, and repeats them until the store answers.
//!
//! Thousands of runs may load or save at once, as in a takeover, and a transaction for each would be too slow. So they wait in queues, and
//! each request takes a batch. `answers` handles the results, and `verification` finds out whether the store still has what it has
//! confirmed.
//!
//! The store keeps a *slot* for each child, with its state, a token and a number. A run gets a new *token* from its first load or its lock,
//! and numbers its loads and saves. A save applies only with the slot's token, and not after one with a higher number. So a request can be
//! repeated safely, and neither a replaced run nor a late request can overwrite a newer state (S1 to S4).
//!
//! The runtime has at most one load or save of a run in progress. Time in a queue does not count against it: it fails only when the store
//! has failed it, or every request like it, for the length of the lease. The saves of a run that has work, or whose stop waits for them, do
//! not fail even then.
//!
//! There are two *tiers*, for small and for large loads and saves, so that small ones never wait for a long transfer. Each has its own
//! queues and two *lanes*, and a lane has one request in flight. A load counts as small until the store has reported the size of its state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::health::Class;
use super::{Channel, Health, REQUEST_TIMEOUT, Wakes};
use crate::base::ordered::OrdMap;
use crate::base::store_gate::store_only;
use crate::error::{LoadError, SaveError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Table;
use crate::proto::store::messages::{Commit, Committed, Exchange, Fetched};
use crate::proto::store::{Basis, Load, Operation, Save, Scale};
use crate::proto::{Output, Rule, RunId, Time};
use crate::spec::Kind;

mod answers;
mod queue;
mod verification;

use queue::Queue;
use verification::Verification;

/// The most runs in one request.
const BATCH_MAX: usize = 1_024;
/// A batch of saves ends at this size.
const BYTES_TARGET: usize = 1 << 20;
/// A batch of large loads ends at this size. It takes two statements, so it is larger.
const LOAD_BYTES_TARGET: usize = 4 << 20;
/// The largest save in the small tier. A commit that acknowledges a whole fetch of messages still fits.
const SMALL_SAVE_BYTES_MAX: usize = 80 << 10;
/// What each change of a message adds to the size of a save, beside its content.
const ROW_BYTES: usize = 256;
/// What each write to a table adds to the size of a save, beside its content.
const WRITE_BYTES: usize = 64;
/// The most fetches in one request, which bounds its answer.
const FETCHES_MAX: usize = 256;

/// What a run asks for.
#[derive(Debug)]
pub(crate) enum Action {
    /// Loads the state. The store refuses that if one of these kinds has saved it, because they are other types (S6).
    Load(Arc<[Kind]>),
    /// Saves the state, or deletes it if that is `None`. With an exchange of messages it is a commit.
    Save(Option<Bytes>, Option<Arc<Exchange>>),
}

impl Action {
    fn exchange(&self) -> Option<&Arc<Exchange>> {
        match self {
            Action::Load(_) => None,
            Action::Save(_, exchange) => exchange.as_ref(),
        }
    }

    /// Whether it leaves the saved state as it is. Its `None` then does not mean a delete.
    fn keeps_state(&self) -> bool {
        self.exchange().is_some_and(|exchange| exchange.keeps_state)
    }

    fn has_rows(&self) -> bool {
        self.exchange().is_some_and(|exchange| exchange.changes.rows.is_some())
    }

    /// Whether it only fetches messages or reports on them, so that nothing is lost if it fails.
    pub(crate) fn is_bookkeeping(&self) -> bool {
        self.exchange().is_some_and(|exchange| exchange.is_bookkeeping())
    }

    /// Whether it needs the tables for messages. A fetch that only comes along with a save can be left out.
    pub(crate) fn needs_messages(&self) -> bool {
        self.exchange().is_some_and(|exchange| exchange.keeps_state || !exchange.changes.is_empty())
    }

    /// Returns about how many bytes it sends.
    pub(crate) fn bytes(&self) -> usize {
        let Action::Save(state, exchange) = self else { return 0 };
        let state_bytes = state.as_ref().map_or(0, Bytes::len);
        let Some(Exchange { changes, failures, returns, fetch, .. }) = exchange.as_deref() else { return state_bytes };

        let rows = changes.sends.len() + changes.done.len() + changes.cancels.len() + failures.len() + returns.len();
        let mut bytes = state_bytes + rows * ROW_BYTES;
        for send in &changes.sends {
            bytes += send.content.body.len() + send.spec.as_ref().map_or(0, |spec| spec.args.len());
        }
        if let Some(rows) = &changes.rows {
            let (writes, written) = rows.size();
            bytes += written + writes * WRITE_BYTES;
        }
        // A fetch sends little, but its answer can be large. With this weight, a batch is full at `FETCHES_MAX` fetches.
        if fetch.is_some() {
            bytes += BYTES_TARGET / FETCHES_MAX;
        }
        bytes
    }

    /// Returns the answer to a save or commit.
    pub(crate) fn answer(&self, run: RunId, result: Result<Fetched, SaveError>) -> Output {
        match self.exchange() {
            Some(_) => Output::Committed { run, result },
            None => Output::Saved { run, result: result.map(drop) },
        }
    }
}

/// A load or save in progress.
#[derive(Debug)]
struct Pending {
    run: RunId,
    key: ChildKey,
    /// The kind of the run. It selects the flow in the queue, and is recorded with the state.
    kind: Option<Kind>,
    action: Action,
    /// About how many bytes it sends, or the size of the state that an earlier attempt has left out.
    bytes: usize,
    /// The token of the run, if it had one when it asked.
    token: Option<u64>,
    /// Its place among the run's loads and saves. A repetition keeps it, which is how the store recognises one.
    number: u64,
    /// When the run asked for it. Failures of other requests before then do not count against it.
    asked: Time,
    /// When the first attempt was sent that has failed or met a locked row. Its timeout counts from then.
    stuck_since: Option<Time>,
    /// Whether a request with it has failed, so that the store may have applied it without this node's knowledge.
    is_in_doubt: bool,
}

/// What is known of a run that uses the store: one that has loaded, is loading, or is being stopped.
#[derive(Debug, Default)]
struct User {
    /// `None` until its first load is answered, unless it has one from its lock.
    token: Option<u64>,
    /// Whether the token is from the grant of a lock, whose release also deletes an empty slot.
    is_granted: bool,
    is_loaded: bool,
    /// The number of its last load or save, or 0 before the first.
    number: u64,
    /// The last number that the slot is known to have had. If the store has a lower one, it has lost commits (A2).
    confirmed: u64,
    /// When the store's answer with that number arrived.
    confirmed_at: Time,
    /// The number of the last pass of the verification that has queued it.
    last_pass: u32,
    /// The number of its last confirmed save that did more than fetch messages, or 0. Only the loss of such a save loses data.
    changed: u64,
    /// Whether the store has refused the run, or has been found to lack its token or its last commit.
    is_outdated: bool,
    /// Whether the slot is known to have a state.
    has_state: bool,
    /// Whether the store has recorded the run's kind with that state. Until then, each save names the kind.
    has_kind: bool,
    /// The size of the state that it has loaded or saved last.
    bytes: usize,
    /// Whether it has a save in progress.
    is_saving: bool,
    /// Whether its last save that does more than fetch messages is in progress, or has failed.
    is_unsaved: bool,
    /// Whether its saves are repeated without limit, because its stop waits for them.
    is_patient: bool,
    /// Whether its saves and reads are repeated for as long as the store is away, because its work would end with it (T5).
    outlasts_outages: bool,
}

/// One request in flight.
#[derive(Debug, Default)]
struct Lane {
    channel: Channel,
    /// The class whose health the result shows. `None` while the lane is free, or deletes slots.
    class: Option<Class>,
    batch: Vec<Pending>,
    /// The slots that the request deletes. They are queued again if it fails.
    unused_slots: Vec<(ChildKey, u64)>,
    /// The runs that the request verifies. If there are any, the loads of `batch` are not sent yet, and return to their queue afterwards.
    verifying: verification::Batch,
}

/// The small loads and saves, or the large ones.
#[derive(Debug, Default)]
struct Tier {
    loads: Queue,
    saves: Queue,
    /// Two, so that one request is sent while the other is committed.
    lanes: [Lane; 2],
    /// Counts the turns of loads, saves, unused slots and probes, so that none of them starves the others.
    turn: usize,
    scales: Scales,
}

/// The share of its limits that the next request of each sort may use (T6). A lane carries all sorts, so with a scale for each lane, loads
/// that succeed would undo the shrinking of saves that time out.
#[derive(Debug, Default)]
struct Scales {
    loads: Scale,
    saves: Scale,
    unused_slots: Scale,
    probes: Scale,
}

impl Scales {
    /// Returns the scale for the requests of a [lane's class](Lane::class).
    fn of(&mut self, class: Option<Class>) -> &mut Scale {
        match class {
            Some(Class::Load) => &mut self.loads,
            Some(Class::Save) => &mut self.saves,
            Some(Class::Probe) => &mut self.probes,
            None => &mut self.unused_slots,
        }
    }
}

/// The positions of the tiers. Unused slots and probes go with the small requests.
const SMALL: usize = 0;
const LARGE: usize = 1;

/// A commit that the store has confirmed.
#[derive(Debug)]
pub(crate) struct DoneCommit {
    pub(crate) key: ChildKey,
    pub(crate) exchange: Arc<Exchange>,
    /// Its result, without the fetched messages.
    pub(crate) committed: Committed,
}

/// What the caller has to do after loads and saves have ended.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The children whose run has an outdated token.
    pub(crate) superseded: Vec<ChildKey>,
    /// The children of which the store has lost a change that it had confirmed.
    pub(crate) lost: Vec<ChildKey>,
    /// The children of which it has lost only a load or a fetch. It may have lost changes of the run before, which this node can't know.
    pub(crate) maybe_lost: Vec<ChildKey>,
    /// The children whose version the store regards as ended.
    pub(crate) over: Vec<ChildKey>,
    /// The children whose state another kind has saved.
    pub(crate) other_kind: Vec<ChildKey>,
    /// The runs whose save has ended, and whether it is committed: `None` if it had nothing to lose.
    pub(crate) saves_ended: Vec<(RunId, Option<bool>)>,
    /// The commits that are done.
    pub(crate) commits: Vec<DoneCommit>,
    /// When the request with those commits was sent, and the store's time in its answer.
    pub(crate) clock: Option<(Time, u64)>,
    /// The highest token that a load has returned, or 0. Later requests carry it, so that tokens do not fall after a restore (S5).
    pub(crate) highest_token: u64,
}

/// The loads and saves that are queued or in flight, and what the store has confirmed to each run.
#[derive(Debug, Default)]
pub(crate) struct Saves {
    pub(crate) health: Health,
    /// How long a load or save is repeated.
    timeout: Duration,
    users: OrdMap<RunId, User>,
    /// From the start of this node's leave until its timeout, the kinds that it runs as actors. Changes are then repeated for as long as
    /// the store is away (P4).
    leaving_actors: Option<Vec<Kind>>,
    /// Whether this node keeps failing to save, while another member can (F2).
    is_cut_off: bool,
    tiers: [Tier; 2],
    /// The loads and saves that the store has answered but not carried out, each with the time of its next attempt, earliest first.
    delayed: VecDeque<(Time, Pending)>,
    /// The slots without a state whose runs have ended, with their tokens. They are deleted, or the table would grow with every id (S4).
    unused: OrdMap<ChildKey, u64>,
    verification: Verification,
}

impl Pending {
    fn class(&self) -> Class {
        match self.action {
            Action::Load(_) => Class::Load,
            Action::Save(..) => Class::Save,
        }
    }

    fn tier(&self) -> usize {
        // A load has a size only after the store has left its state out as too large.
        let small_max = if self.class() == Class::Load { 0 } else { SMALL_SAVE_BYTES_MAX };
        if self.bytes > small_max { LARGE } else { SMALL }
    }

    fn state(&self) -> Option<&Bytes> {
        match &self.action {
            Action::Load(_) => None,
            Action::Save(state, _) => state.as_ref(),
        }
    }
}

impl Saves {
    pub(super) fn new(timeout: Duration) -> Self {
        Saves { timeout, ..Saves::default() }
    }

    /// Queues a load or save. `granted` is the token of an exclusive run. Returns whether it was accepted.
    pub(crate) fn push(
        &mut self,
        cx: &mut Context,
        table: &Table,
        run: RunId,
        key: &ChildKey,
        granted: Option<u64>,
        action: Action,
    ) -> bool {
        let user = self.users.entry(run).or_default();
        // This is the run's first request. A run keeps its token, so later grants do not matter.
        if user.number == 0 {
            user.token = granted;
            user.is_granted = granted.is_some();
        }
        user.is_saving = matches!(action, Action::Save(..)) && user.is_loaded;
        // A save before the load would overwrite a state that the run has never seen.
        if matches!(action, Action::Save(..)) && !user.is_loaded {
            cx.output(action.answer(run, Err(SaveError::NotLoaded)));
            return false;
        }

        user.is_unsaved |= user.is_saving && !action.is_bookkeeping();
        user.number += 1;
        let pending = Pending {
            run,
            key: key.clone(),
            kind: table.run(key).map(|run| run.spec().kind.clone()),
            bytes: action.bytes(),
            action,
            token: user.token,
            number: user.number,
            asked: cx.now(),
            stuck_since: None,
            is_in_doubt: false,
        };
        self.queue_of(&pending).push_back(pending);
        true
    }

    fn queue_of(&mut self, pending: &Pending) -> &mut Queue {
        let tier = &mut self.tiers[pending.tier()];
        match pending.action {
            Action::Load(_) => &mut tier.loads,
            Action::Save(..) => &mut tier.saves,
        }
    }

    fn lanes(&self) -> impl Iterator<Item = &Lane> {
        self.tiers.iter().flat_map(|tier| &tier.lanes)
    }

    /// Returns the size of a run's state, or `None` if it has not loaded, and so has nothing to save.
    pub(crate) fn state_bytes(&self, run: RunId) -> Option<usize> {
        self.users.get(&run).filter(|user| user.is_loaded).map(|user| user.bytes)
    }

    /// Whether the load of a run has created a slot that has no state. The end of the run deletes such a slot.
    pub(crate) fn has_empty_slot(&self, run: RunId) -> bool {
        self.users.get(&run).is_some_and(|user| !user.has_state)
    }

    /// Returns the token of a run that has loaded, and the last number that the store has confirmed to it (W4).
    pub(super) fn fence_of(&self, run: RunId) -> Option<(u64, u64)> {
        let user = self.users.get(&run).filter(|user| user.is_loaded)?;
        Some((user.token?, user.confirmed))
    }

    /// Whether any run has asked to load.
    pub(super) fn has_users(&self) -> bool {
        !self.users.is_empty()
    }

    pub(crate) fn is_saving(&self, run: RunId) -> bool {
        self.users.get(&run).is_some_and(|user| user.is_saving)
    }

    /// Whether a run has sent a change that the store has not confirmed.
    pub(crate) fn is_unsaved(&self, run: RunId) -> bool {
        self.users.get(&run).is_some_and(|user| user.is_unsaved)
    }

    /// Records that this node has begun to leave, and runs these kinds as actors.
    pub(crate) fn begin_leave(&mut self, actors: Vec<Kind>) {
        self.leaving_actors = Some(actors);
    }

    /// Records that the leave has run out of time.
    pub(crate) fn end_leave(&mut self) {
        self.leaving_actors = None;
    }

    /// Sets whether this node keeps failing to save, while another member can.
    pub(crate) fn set_cut_off(&mut self, is_cut_off: bool) {
        self.is_cut_off = is_cut_off;
    }

    /// Sets whether the saves of a run are repeated without limit.
    pub(crate) fn set_patient(&mut self, run: RunId, is_patient: bool) {
        self.users.entry(run).or_default().is_patient = is_patient;
    }

    /// Sets whether the saves and reads of a run are repeated for as long as the store is away.
    pub(crate) fn set_outlasts_outages(&mut self, run: RunId, outlasts_outages: bool) {
        self.users.entry(run).or_default().outlasts_outages = outlasts_outages;
    }

    /// Whether this node keeps failing to save, while another member can.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    pub(crate) fn outlasts_outages(&self, run: RunId) -> bool {
        self.users.get(&run).is_some_and(|user| user.outlasts_outages)
    }

    /// Forgets a run that has ended. Its load or save is not sent any more.
    pub(crate) fn end_run(&mut self, table: &Table, run: RunId, key: &ChildKey) {
        store_only!();
        // This needs the run's entry, so it comes before the removal.
        self.verify_ended(table, key, run);
        let Some(user) = self.users.remove(&run) else { return };
        // A load creates a slot even if the run never saves. That of an exclusive run is deleted by the release of its lock.
        if !user.is_granted
            && !user.has_state
            && let Some(token) = user.token
        {
            self.unused.insert(key.clone(), token);
        }
    }

    /// Whether nothing but a probe waits for the store.
    pub(crate) fn is_idle(&self) -> bool {
        let is_free = |lane: &Lane| !lane.channel.is_busy() || lane.class == Some(Class::Probe);
        !self.has_queued(SMALL) && !self.has_queued(LARGE) && self.delayed.is_empty() && self.lanes().all(is_free)
    }

    fn has_queued(&self, tier: usize) -> bool {
        let Tier { loads, saves, .. } = &self.tiers[tier];
        !loads.is_empty() || !saves.is_empty() || tier == SMALL && !self.unused.is_empty()
    }

    /// Returns a function that says whether a request of a class is queued or in flight. It does not borrow `self`, so that it can be
    /// passed to a method that changes `health`.
    fn tried(&self) -> impl Fn(Class) -> bool + use<> {
        let [small, large] = &self.tiers;
        let has_any = |one: &Queue, other: &Queue| !one.is_empty() || !other.is_empty();
        // Indexed by `Class`. Probes are never queued.
        let mut tried = [has_any(&small.loads, &large.loads), has_any(&small.saves, &large.saves), false];
        for class in self.lanes().filter_map(|lane| lane.class) {
            tried[class as usize] = true;
        }
        move |class| tried[class as usize]
    }

    pub(crate) fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.lanes().map(|lane| &lane.channel).chain([&self.verification.channel])
    }

    pub(crate) fn channels_mut(&mut self) -> impl Iterator<Item = &mut Channel> {
        let lanes = self.tiers.iter_mut().flat_map(|tier| &mut tier.lanes);
        lanes.map(|lane| &mut lane.channel).chain([&mut self.verification.channel])
    }

    /// Returns the runs that wait for their first load, with their children.
    pub(crate) fn first_loads(&self) -> Vec<(RunId, ChildKey)> {
        let queued = self.tiers.iter().flat_map(|tier| tier.loads.iter());
        let sent = self.lanes().filter(|lane| lane.class == Some(Class::Load)).flat_map(|lane| &lane.batch);
        let mut first_loads = Vec::new();
        for pending in queued.chain(sent) {
            if self.users.get(&pending.run).is_some_and(|user| !user.is_loaded) {
                first_loads.push((pending.run, pending.key.clone()));
            }
        }
        first_loads
    }

    /// Fails the loads of the runs for which `is_given_up` holds, so that their children can start on a node whose store works (F2).
    pub(crate) fn fail_loads(&mut self, cx: &mut Context, is_given_up: impl Fn(RunId) -> bool, error: &StoreError) {
        for Tier { loads, lanes, .. } in &mut self.tiers {
            for lane in lanes {
                // A request can only be abandoned as a whole. Its other loads are sent again.
                if lane.class == Some(Class::Load) && lane.batch.iter().any(|pending| is_given_up(pending.run)) {
                    lane.class = None;
                    lane.channel.abandon();
                    lane.verifying.clear();
                    for pending in lane.batch.drain(..) {
                        loads.push_back(pending);
                    }
                }
            }
            for pending in loads.take_all() {
                if is_given_up(pending.run) {
                    cx.output(Output::Loaded { run: pending.run, result: Err(LoadError::Store(error.clone())) });
                } else {
                    loads.push_back(pending);
                }
            }
        }
    }

    /// Returns when a tier has its next request.
    fn due(&self, tier: usize) -> Option<Time> {
        if self.has_queued(tier) {
            Some(Time::ZERO)
        } else if tier == SMALL {
            self.health.probe_due(self.tried())
        } else {
            None
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let next_repeat = self.delayed.front().map(|(due, _)| *due);
        let mut earliest = [next_repeat, self.verification.deadline()].into_iter().flatten().min();
        for tier in [SMALL, LARGE] {
            let due = self.due(tier);
            for lane in &self.tiers[tier].lanes {
                if let Some(deadline) = lane.channel.deadline(due) {
                    earliest = Some(earliest.map_or(deadline, |earliest| earliest.min(deadline)));
                }
            }
        }
        earliest
    }

    /// Returns when a probe is due while loads and saves are held back, and so show nothing themselves.
    fn lone_probe_due(&self) -> Option<Time> {
        self.health.probe_due(|class| self.lanes().any(|lane| lane.class == Some(class)))
    }

    /// Like [`deadline`](Self::deadline), while only probes may be sent.
    pub(crate) fn probe_deadline(&self) -> Option<Time> {
        self.tiers[SMALL].lanes[0].channel.deadline(self.lone_probe_due())
    }

    /// Sends a probe if one is due. It changes nothing in the store, and its failure ends the loads that are held back.
    pub(crate) fn send_probe(&mut self, cx: &mut Context, table: &Table) {
        let is_due = self.lone_probe_due().is_some_and(|due| due <= cx.now());
        let lane = &mut self.tiers[SMALL].lanes[0];
        if is_due && lane.channel.is_ready(cx.now()) {
            lane.class = Some(Class::Probe);
            lane.channel.send(cx, table.scope(), lane.channel.stretched(REQUEST_TIMEOUT), Operation::Probe);
        }
    }

    /// Sends a batch on each free lane. `floor` is the highest token that this node has seen.
    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table, floor: u64, wakes: Option<&Wakes>) {
        // Delayed loads and saves have already waited for their turn once, so they go to the front of their queues.
        while let Some((_, pending)) = self.delayed.pop_front_if(|(due, _)| *due <= cx.now()) {
            self.queue_of(&pending).push_front(pending);
        }

        self.send_verification(cx, table);
        for tier in [SMALL, LARGE] {
            // A turn may find nothing of its sort to send. The loop then goes on to the next sort.
            while self.due(tier).is_some_and(|due| due <= cx.now())
                && let Some(lane) = self.tiers[tier].lanes.iter().position(|lane| lane.channel.is_ready(cx.now()))
            {
                self.take_turn(cx, table, tier, lane, floor, wakes);
            }
        }
    }

    /// Sends the sort of request whose turn it is on a free lane, if one is waiting.
    fn take_turn(
        &mut self,
        cx: &mut Context,
        table: &Table,
        tier: usize,
        lane: usize,
        floor: u64,
        wakes: Option<&Wakes>,
    ) {
        self.tiers[tier].turn += 1;
        let is_probe_due = || self.health.probe_due(self.tried()).is_some_and(|due| due <= cx.now());
        let (class, operation) = match self.tiers[tier].turn % 4 {
            0 => (Some(Class::Load), self.next_loads(cx, tier, lane, table, floor)),
            1 => (Some(Class::Save), self.next_saves(tier, lane, table, wakes)),
            // The other two turns are for unused slots and probes, which only the small tier sends.
            _ if tier == LARGE => return,
            2 => (None, self.next_unused(lane)),
            _ => (Some(Class::Probe), is_probe_due().then_some(Operation::Probe)),
        };
        let Some(operation) = operation else { return };

        let Tier { lanes, scales, .. } = &mut self.tiers[tier];
        let lane = &mut lanes[lane];
        let bytes: usize =
            lane.batch.iter().filter(|pending| pending.class() == Class::Save).map(|pending| pending.bytes).sum();
        // A channel lengthens its timeout only after its own have expired, but the last attempt may have timed out on the other lane.
        let is_in_doubt = lane.batch.iter().any(|pending| pending.is_in_doubt);
        let least = if is_in_doubt { REQUEST_TIMEOUT * 2 } else { REQUEST_TIMEOUT };
        // The server shows no progress while it writes the states, so it gets a second more for each megabyte.
        let timeout = lane.channel.stretched(REQUEST_TIMEOUT).max(least) + Duration::from_micros(bytes as u64);
        lane.class = class;
        lane.channel.set_scale(*scales.of(class));
        lane.channel.send(cx, table.scope(), timeout, operation);
    }

    /// Moves a batch of loads to a lane, and returns their request, or the verification that has to precede it.
    fn next_loads(&mut self, cx: &Context, tier: usize, lane: usize, table: &Table, floor: u64) -> Option<Operation> {
        let Tier { loads: queue, lanes, scales, .. } = &mut self.tiers[tier];
        let mut loads = Vec::new();
        let mut bytes = 0;
        while loads.len() < scales.loads.of(BATCH_MAX)
            && bytes < scales.loads.of(LOAD_BYTES_TARGET)
            && let Some(pending) = queue.pop()
        {
            // `end_run` does not search the queues, so the load of a run that has ended is dropped here.
            let Some(user) = self.users.get(&pending.run) else { continue };
            let Some(run) = table.run(&pending.key) else { continue };
            let Action::Load(other_kinds) = &pending.action else { continue };
            // Only a first load takes a new token. With one for each load, a replaced run could take the state back from its successor
            // (S1).
            let basis = match user.token {
                Some(token) => Basis::Token { token, number: pending.number },
                None => Basis::First { run: pending.run, version: Some(run.version()) },
            };
            let key = pending.key.clone();
            let other_kinds = other_kinds.clone();
            loads.push(Load { key, basis, other_kinds, takes_large: tier == LARGE });
            bytes += pending.bytes;
            lanes[lane].batch.push(pending);
        }

        let lane = &mut lanes[lane];
        // A load overwrites the token and number of its slot, which are the only evidence of lost commits. So a child that waits for
        // verification has its slot read first (V3).
        if cx.obeys(Rule::LoadsAwaitVerification) {
            lane.verifying = self.verification.before(&lane.batch, &mut self.users);
        }
        if !lane.verifying.is_empty() {
            return Some(verification::operation(&lane.verifying));
        }
        if loads.is_empty() {
            return None;
        }
        Some(Operation::Load { instance: table.me(), floor, loads })
    }

    /// Moves a batch of saves to a lane, and returns their request.
    fn next_saves(&mut self, tier: usize, lane: usize, table: &Table, wakes: Option<&Wakes>) -> Option<Operation> {
        let Tier { saves: queue, lanes, scales, .. } = &mut self.tiers[tier];
        let mut saves = Vec::new();
        let mut bytes = 0;
        while saves.len() < scales.saves.of(BATCH_MAX)
            && bytes < scales.saves.of(BYTES_TARGET)
            && let Some(pending) = queue.pop()
        {
            // The save of a run that has ended is dropped.
            let Some(user) = self.users.get_mut(&pending.run) else { continue };
            let Some(token) = user.token else { continue };
            let state = pending.state().cloned();
            if !pending.action.keeps_state() {
                // A delete counts from now, because the store may apply it even if no answer arrives. The slot is then cleaned up when the
                // run ends, and its absence is not taken for a loss.
                if state.is_none() {
                    user.has_state = false;
                    user.has_kind = false;
                }
                user.bytes = state.as_ref().map_or(0, Bytes::len);
            }
            bytes += pending.bytes;
            let kind = if !user.has_kind && state.is_some() { pending.kind.clone() } else { None };
            saves.push(Save { key: pending.key.clone(), token, number: pending.number, state, kind });
            lanes[lane].batch.push(pending);
        }

        // A commit needs the tables for messages, so the batch is one only if a save in it has an exchange. If those tables can't be used,
        // a fetch that only comes along with a save is left out, so that the save still works.
        let batch = &self.tiers[tier].lanes[lane].batch;
        let is_refused = wakes.and_then(Wakes::refusal).is_some();
        let is_plain =
            |pending: &Pending| pending.action.exchange().is_none() || is_refused && !pending.action.needs_messages();
        if let Some(wakes) = wakes
            && !batch.iter().all(is_plain)
        {
            let commits =
                saves.into_iter().zip(batch).map(|(save, pending)| self.build_commit(table, wakes, save, pending));
            return Some(Operation::Commit(commits.collect()));
        }
        if saves.is_empty() { None } else { Some(Operation::Save(saves)) }
    }

    /// Adds a run's exchange of messages to its save. A save without one becomes a commit that does nothing else.
    fn build_commit(&self, table: &Table, wakes: &Wakes, save: Save, pending: &Pending) -> Commit {
        let Some(exchange) = pending.action.exchange().cloned() else { return save.into() };
        let Some(user) = self.users.get(&pending.run) else { return save.into() };

        // A message must be able to start its receiver after that has been stopped as idle. So the commit records the child's own spec in
        // its wake row, which also replaces a wrong one from a sender.
        let sends_to_self = || exchange.changes.sends.iter().filter(|send| send.to == save.key);
        let spec = match table.run(&save.key).map(|run| run.spec()) {
            // The child may have been started as a plain one, whose kind has become an actor since.
            Some(spec) if !spec.is_on_demand() => wakes.starts.find(&save.key).filter(|start| start.kind == spec.kind),
            Some(spec) if sends_to_self().next().is_some() => Some(spec),
            _ => None,
        };
        let spec = spec.or_else(|| sends_to_self().find_map(|send| send.spec.as_ref()));
        Commit { spec: spec.cloned(), save, confirmed: user.confirmed, exchange }
    }

    /// Moves a batch of unused slots to a lane, and returns the request that deletes them.
    fn next_unused(&mut self, lane: usize) -> Option<Operation> {
        let mut slots = Vec::new();
        while slots.len() < self.tiers[SMALL].scales.unused_slots.of(BATCH_MAX)
            && let Some(slot) = self.unused.pop_first()
        {
            slots.push(slot);
        }
        self.tiers[SMALL].lanes[lane].unused_slots.clone_from(&slots);
        if slots.is_empty() { None } else { Some(Operation::Forget(slots)) }
    }
}
