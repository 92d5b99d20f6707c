//! The tasks of one actor and one type that wait for an attempt, and the decision when the next of them may begin.
//!
//! Many things can keep a task waiting: its own time, a pause, an earlier task if they run in order, a move of the actor, the actor's
//! limits and the node's. [`Queue::poll`] checks them in that order, and gives a [`Turn`] to each task that passes them all. It records
//! what has stopped it as a [`NoTurn`], from which the schedule decides whether to set a timer and whether the actor may become idle (K11).
//!
//! Tasks whose time has not come are kept apart from those that are due, so that none of them can stand in front of a due one, whatever the
//! store's clock does. If the tasks run in order, one that has had an attempt counts as due during its backoffs, and so holds up the rest.
//!
//! - **K11** A run has a queue for each type, ordered by due time and then by the serial number in the id. Nothing begins before the stored
//!   tasks are listed, so that new tasks do not overtake them. A queue waits for the node's limits with one ticket, which the node keeps if
//!   the actor makes room. Scarce slots go to the actor that holds the fewest. An attempt that holds a permit of the node waits for no
//!   handler. The rates are checked last, after the attempt's commit, and so is whether a stricter limit has revoked the turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Context;

use tokio::sync::oneshot;

use super::TaskLimits;
use super::limits::{ActorLimits, Limits, Room};
use super::live_task::{Hold, LiveTask, RunShared, TaskType};
use super::turn::{BeginOrder, Turn};
use crate::for_actors::task_rows::Serial;
use crate::for_actors::{
    BoxCall, Demand, Permit, QueueWait, Shortage, TaskWait, Ticket, Urgency, store_only, to_system_time,
};

/// Decides whether an actor may stop while a limit holds its tasks back. Its next run has to read them all again, so it stops only if the
/// wait has at least a second for this many tasks.
const HELD_PER_SECOND_MAX: u64 = 100;

/// How long an actor whose tasks run in order keeps its slot in the node's limit between two of them, in microseconds.
const SLOT_KEPT_MAX: u64 = 1_000_000;

/// What `limits_for` has returned, or the text of its panic.
pub(super) type ChosenLimits = Result<TaskLimits, Arc<str>>;

/// How the last call of `prepare_attempt` has ended.
pub(super) enum Preparations {
    /// It has returned, or has not been called yet.
    Work,
    /// It has panicked with this text. No task begins until a handler may have changed the state.
    Panic(Arc<str>),
    /// It has panicked, and a handler has run since. Only one task at a time tries again. Otherwise every handler would give a turn to the
    /// whole backlog, only for all of it to panic again.
    InDoubt,
}

/// The position of a task among those that are due. The lowest goes first, and the fields are compared from the top.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Whether the tasks run in order and this one has had no attempt. So a task that is being retried stays in front.
    is_new: bool,
    /// When the task has become due: for this attempt, or for its first attempt if the tasks run in order.
    due: u64,
    /// The order in which handlers have started the tasks.
    serial: Serial,
}

/// Why a queue gives no further turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoTurn {
    /// No task is due before this time, or there is none.
    NotDue(Option<u64>),
    /// A limit holds the tasks back for long enough that the actor may stop.
    Held(Hold),
    /// The tasks run in order, and an earlier one has not ended.
    Behind,
    /// Like `Behind`, but the earlier task's attempt is over. The queue keeps its slot in the node's limit until this time.
    Finish(u64),
    /// The node's limits have no room. The queue's ticket wakes it when they have.
    Node,
    /// The actor runs as many attempts as it may.
    Slots,
    /// The actor has to keep running: it waits for a commit, for a move, or for a limit that ends soon. The queue needs another poll at
    /// this time, if there is one.
    Awake(Option<u64>),
}

/// The waiting tasks of one type, with their limits.
pub(super) struct Queue {
    shared: Arc<RunShared>,
    pub(super) task_type: Arc<TaskType>,
    due: BTreeMap<Rank, Arc<LiveTask>>,
    /// The tasks that are not due yet, by their time.
    later: BTreeMap<(u64, Serial), Arc<LiveTask>>,
    /// An index of the tasks in `due` and `later` that another task's attempt has asked for, by the id of that task. Only these may begin
    /// while the actor waits to move.
    asked: BTreeMap<(Arc<str>, Rank), Arc<LiveTask>>,
    /// How many tasks of this type the table has, including those that are under way.
    pub(super) table_len: usize,
    /// What `limits_for` has last returned for the actor's state.
    chosen: TaskLimits,
    /// Whether a handler has changed `chosen` since the queue was created. That handler may not be committed yet, so attempts have to wait
    /// for the actor's commits from then on.
    has_chosen_again: bool,
    pub(super) limits: Arc<ActorLimits>,
    /// The panic of the last call of `limits_for`. The limits are then unknown, so no task begins.
    limits_panic: Option<Arc<str>>,
    pub(super) preparations: Preparations,
    /// The task with which the status shows a panic of `limits_for` or `prepare_attempt`.
    shows_panic: Option<Arc<LiveTask>>,
    /// While a move or a leave keeps tasks from beginning, a future that resolves when those of this urgency may begin again.
    grace: Option<(Urgency, BoxCall<()>)>,
    /// The actor's position among those that wait for the node's limits.
    pub(super) ticket: Option<Ticket>,
    /// The time of [`NoTurn::Finish`]. It is `None` until the attempt with the last turn has ended.
    slot_kept_until: Option<u64>,
    /// The result of the last poll.
    pub(super) wait: NoTurn,
    /// Resolves when the attempt with the last turn has begun or given up. The next turn waits for it, which keeps attempts in order.
    last_begun: Option<oneshot::Receiver<()>>,
    /// The reason that operators see for the tasks that wait here. They share it, so a change need not touch each of them.
    pub(super) shown: Arc<QueueWait>,
}

impl LiveTask {
    fn rank(&self, is_in_order: bool) -> Rank {
        let progress = self.progress();
        let head = &progress.head;
        let time = if is_in_order { head.start_time } else { head.not_before };
        // The count may include an attempt that was committed with the task and has not begun.
        let has_never_begun = head.attempts == u32::from(progress.is_attempt_pending);
        let is_new = is_in_order && has_never_begun;
        Rank { is_new, due: progress.arrival.max(time), serial: self.serial }
    }

    fn not_before(&self) -> u64 {
        self.progress().head.not_before
    }
}

// The tasks.
impl Queue {
    pub(super) fn new(shared: &Arc<RunShared>, task_type: &Arc<TaskType>, chosen: ChosenLimits) -> Self {
        let mut queue = Queue {
            shared: shared.clone(),
            task_type: task_type.clone(),
            due: BTreeMap::new(),
            later: BTreeMap::new(),
            asked: BTreeMap::new(),
            table_len: 0,
            chosen: TaskLimits::default(),
            has_chosen_again: false,
            limits: ActorLimits::new(shared, task_type),
            limits_panic: None,
            preparations: Preparations::Work,
            shows_panic: None,
            grace: None,
            ticket: None,
            slot_kept_until: None,
            wait: NoTurn::NotDue(None),
            last_begun: None,
            shown: Arc::default(),
        };
        queue.adopt(chosen);
        queue
    }

    /// Adds a task. Its times, attempts and asker must not change until it is removed, because they make up its keys in the maps.
    pub(super) fn push(&mut self, task: Arc<LiveTask>) {
        if let Some(asker) = task.asker() {
            self.asked.insert((asker, task.rank(false)), task.clone());
        }
        let rank = task.rank(self.chosen.is_in_order);
        let not_before = task.not_before();
        if not_before == 0 || (self.chosen.is_in_order && !rank.is_new) {
            self.due.insert(rank, task);
        } else {
            self.later.insert((not_before, task.serial), task);
        }
    }

    /// Returns whether it had the task.
    pub(super) fn remove(&mut self, task: &LiveTask) -> bool {
        if let Some(asker) = task.asker() {
            self.asked.remove(&(asker, task.rank(false)));
        }
        let was_due = self.due.remove(&task.rank(self.chosen.is_in_order)).is_some();
        was_due || self.later.remove(&(task.not_before(), task.serial)).is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.due.len() + self.later.len()
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &Arc<LiveTask>> {
        self.due.values().chain(self.later.values())
    }

    /// Returns the task that is to begin next.
    pub(super) fn first(&self) -> Option<&Arc<LiveTask>> {
        self.tasks().next()
    }

    /// Moves the tasks whose time has come from `later` to `due`.
    fn take_due(&mut self, now: u64) {
        while let Some(next) = self.later.first_entry().filter(|next| next.key().0 <= now) {
            let task = next.remove();
            self.due.insert(task.rank(self.chosen.is_in_order), task);
        }
    }
}

// The limits.
impl Queue {
    /// Applies the limits that `limits_for` has returned for a changed state.
    pub(super) fn choose_again(&mut self, chosen: ChosenLimits) {
        self.has_chosen_again = true;
        self.adopt(chosen);
    }

    /// Puts limits into force. Where the actor has chosen none, those of the type's options apply.
    fn adopt(&mut self, chosen: ChosenLimits) {
        let was_in_order = self.chosen.is_in_order;
        self.limits_panic = None;
        match chosen {
            Ok(chosen) => self.chosen = chosen,
            Err(panic) => self.limits_panic = Some(panic),
        }
        // Ranks depend on whether the tasks run in order, so all tasks have to be sorted again.
        if self.chosen.is_in_order != was_in_order {
            let due = std::mem::take(&mut self.due);
            let later = std::mem::take(&mut self.later);
            for task in due.into_values().chain(later.into_values()) {
                self.push(task);
            }
        }

        let options = &self.task_type.options;
        let running_max = self.chosen.running_max.or(options.running_max_per_actor).unwrap_or(usize::MAX);
        self.limits.set(Limits {
            running_max: if self.chosen.is_in_order { 1 } else { running_max },
            rate: self.chosen.rate.or(options.rate_max_per_actor),
            pause_end: if self.limits_panic.is_some() { u64::MAX } else { self.chosen.pause_end() },
        });
        // The turns that have been given already took no account of the order.
        if self.chosen.is_in_order && !was_in_order {
            self.limits.revoke_turns();
        }
    }

    /// Lets `prepare_attempt` try again after a panic, because the state may have changed.
    pub(super) fn retry_preparation(&mut self) {
        if matches!(self.preparations, Preparations::Panic(_)) {
            self.preparations = Preparations::InDoubt;
        }
    }

    /// Returns the panic of user code that keeps the tasks from beginning, if there is one.
    fn panic(&self) -> Option<&Arc<str>> {
        match &self.preparations {
            Preparations::Panic(panic) => self.limits_panic.as_ref().or(Some(panic)),
            Preparations::Work | Preparations::InDoubt => self.limits_panic.as_ref(),
        }
    }

    /// Returns the pause that the actor has chosen. A panic of `limits_for` or `prepare_attempt` counts as a pause without an end.
    pub(super) fn pause(&self, now: u64) -> Option<Hold> {
        if self.panic().is_some() {
            return Some(Hold { reason: TaskWait::Panic, until: u64::MAX });
        }
        let until = self.chosen.pause_end();
        (until > now).then_some(Hold { reason: TaskWait::Paused, until })
    }

    /// Returns the pause, the order or the rate that holds all tasks back, if one does. The actor can be idle behind such a limit.
    pub(super) fn hold(&self, now: u64) -> Option<Hold> {
        if let Some(pause) = self.pause(now) {
            return Some(pause);
        }
        if let Some(hold) = self.hold_of_order(now) {
            return Some(hold);
        }
        let until = self.limits.room(now).next_turn_at?;
        Some(Hold { reason: TaskWait::Rate, until })
    }

    /// Returns how long the task in front holds up the others, if they run in order: until it has ended, or until its backoff has.
    fn hold_of_order(&self, now: u64) -> Option<Hold> {
        if !self.chosen.is_in_order {
            return None;
        }
        let until = if self.is_behind() { u64::MAX } else { self.due.values().next()?.not_before() };
        (until > now).then_some(Hold { reason: TaskWait::Order, until })
    }

    /// Whether the tasks run in order, and one is outside the queue: it is running, waits for `finish` or can't be read.
    fn is_behind(&self) -> bool {
        self.chosen.is_in_order && self.table_len > self.len()
    }

    /// Estimates how many new tasks would begin at once, so that the commit which creates them can open their attempts too. `is_listed`
    /// says whether the stored tasks are known.
    pub(super) fn room(&self, now: u64, is_listed: bool) -> usize {
        let is_first_in_order = is_listed && self.table_len == 0;
        let is_held = self.pause(now).is_some() || (self.chosen.is_in_order && !is_first_in_order);
        // The record of a long rate is written only by a commit that opens one attempt (K18).
        if is_held || self.limits.is_durable() || !self.shared.child.may_begin_work(Urgency::Ordinary) {
            return 0;
        }
        let Room { slots, begins, .. } = self.limits.room(now);
        let of_node = self.task_type.node_limits.as_ref().map_or(usize::MAX, |limits| limits.room(now));
        slots.min(begins).min(of_node).saturating_sub(self.due.len())
    }
}

// The turns.
impl Queue {
    /// Moves the tasks that may begin to `turns`, and records why the next may not. `cx` is woken when the node lets that one begin.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, now: u64, turns: &mut Vec<(Arc<LiveTask>, Turn)>) {
        self.take_due(now);
        self.wait = loop {
            match self.next_turn(cx, now) {
                Ok(turn) => turns.push(turn),
                Err(wait) => break wait,
            }
        };
        // The node grants permits to a ticket whether or not they are taken. A queue that waits for something else would keep them from
        // other actors.
        if !matches!(self.wait, NoTurn::Node | NoTurn::Slots | NoTurn::Finish(_)) {
            self.ticket = None;
        }
        self.show_panic();
    }

    /// Reports a panic of `limits_for` or `prepare_attempt` in the status. The status lists tasks and not queues, so the panic is attached
    /// to the first task, and moves when another becomes the first.
    fn show_panic(&mut self) {
        let first = if self.panic().is_some() { self.first().cloned() } else { None };
        if first.as_ref().map(Arc::as_ptr) == self.shows_panic.as_ref().map(Arc::as_ptr) {
            return;
        }
        if let Some(task) = std::mem::replace(&mut self.shows_panic, first) {
            let head = task.progress().head.clone();
            task.monitor.clear_panic(&head);
        }
        if let (Some(task), Some(panic)) = (&self.shows_panic, self.panic()) {
            task.monitor.report_panic(panic);
        }
    }

    /// Takes the next task out of the queue and gives it a turn, or returns why it has to wait.
    fn next_turn(&mut self, cx: &mut Context<'_>, now: u64) -> Result<(Arc<LiveTask>, Turn), NoTurn> {
        let first = self.first().ok_or(NoTurn::NotDue(None))?.clone();
        if let Some(pause) = self.pause(now) {
            return Err(self.wait_for(pause, now));
        }
        if self.due.is_empty() {
            return Err(NoTurn::NotDue(Some(first.not_before())));
        }
        if let Some(hold) = self.hold_of_order(now) {
            // Called in either case, because it also shows the reason to operators.
            let wait = self.wait_for(hold, now);
            return Err(if self.is_behind() { self.keep_slot(cx, now) } else { wait });
        }
        // One task is already finding out whether `prepare_attempt` still panics.
        if matches!(self.preparations, Preparations::InDoubt) && self.limits.has_turn_pending() {
            return Err(NoTurn::Awake(None));
        }

        let (task, urgency) = self.next_task(cx, now, first)?;
        // A crash could still undo the handler that has started the task, so it must have no effects yet (K1).
        if !task.progress().is_committed {
            self.shown.set(None);
            return Err(NoTurn::Awake(None));
        }
        let permit = self.check_limits(cx, now)?;

        self.shown.set(None);
        self.remove(&task);
        self.slot_kept_until = None;
        let turn = Turn {
            urgency,
            slot: self.limits.take(now),
            permit,
            pace: self.task_type.pace.clone(),
            order: BeginOrder::after(&mut self.last_begun),
            given_at: now,
            is_in_order: self.chosen.is_in_order,
            awaits_commits: self.has_chosen_again || self.chosen.is_in_order,
        };
        Ok((task, turn))
    }

    /// Asks the node for the next slot while the task in front is still under way.
    ///
    /// Tasks in order run one at a time, so the actor gives its slot up after each. Without this, another actor's slow attempt would take
    /// the slot every time. The request lapses soon after the attempt, so that a failing `finish` or an unreadable task does not block the
    /// slot.
    fn keep_slot(&mut self, cx: &mut Context<'_>, now: u64) -> NoTurn {
        if self.task_type.options.running_max.is_none() {
            return NoTurn::Behind;
        }
        let Some(ticket) = &self.ticket else { return NoTurn::Behind };
        let mut wait = NoTurn::Slots;
        if !self.limits.has_slot_taken() {
            let until = *self.slot_kept_until.get_or_insert(now + SLOT_KEPT_MAX);
            if until <= now {
                return NoTurn::Behind;
            }
            wait = NoTurn::Finish(until);
        }
        ticket.want(Demand { count: 1, running_max: 1 }, Some(now), cx.waker());
        wait
    }

    /// Shows a hold to operators. Returns `Held` if it lasts long enough for the actor to stop meanwhile, and otherwise `Awake`.
    fn wait_for(&self, hold: Hold, now: u64) -> NoTurn {
        // With an order, the time is only the end of the first task's backoff, and says nothing about when the others begin.
        let is_own_time = hold.until < u64::MAX && hold.reason != TaskWait::Order;
        self.shown.set(Some((hold.reason, is_own_time.then(|| to_system_time(hold.until)))));
        let seconds_left = hold.until.saturating_sub(now) / 1_000_000;
        let is_far = seconds_left * HELD_PER_SECOND_MAX >= self.len() as u64;
        if is_far { NoTurn::Held(hold) } else { NoTurn::Awake(Some(hold.until)) }
    }

    /// Chooses the task for the next turn, which is normally the first.
    ///
    /// While a move or a leave waits for running attempts, new ones would delay it, so tasks wait for the actor's next run. The exception
    /// is a task that such an attempt is itself waiting for, here or on another node. That attempt could not end without it (K5).
    fn next_task(
        &mut self,
        cx: &mut Context<'_>,
        now: u64,
        first: Arc<LiveTask>,
    ) -> Result<(Arc<LiveTask>, Urgency), NoTurn> {
        if self.shared.child.may_begin_work(Urgency::Ordinary) {
            self.grace = None;
            let urgency = if first.is_awaited() { Urgency::Awaited } else { Urgency::Ordinary };
            return Ok((first, urgency));
        }

        let mut urgency = Urgency::Ordinary;
        let mut until = None;
        if let Some(awaited) = self.first_awaited(now) {
            if awaited.not_before() > now {
                until = Some(awaited.not_before());
            } else if self.shared.child.may_begin_work(Urgency::Awaited) {
                // In order, the awaited task can't begin until all before it have ended, so those are awaited too.
                return Ok((if self.chosen.is_in_order { first } else { awaited }, Urgency::Awaited));
            } else {
                urgency = Urgency::Awaited;
            }
        }
        self.await_end_of_grace(cx, urgency);
        self.shown.set(Some((TaskWait::Move, None)));
        Err(NoTurn::Awake(until))
    }

    /// Returns the first task that is awaited by an attempt for which a move or a leave is waiting.
    fn first_awaited(&self, now: u64) -> Option<Arc<LiveTask>> {
        let mut first: Option<(Rank, &Arc<LiveTask>)> = None;
        for asker in self.shared.pressed.current(now) {
            let mut from_asker = self.asked.range((asker.clone(), Rank::default())..);
            let Some(((found_asker, rank), task)) = from_asker.next() else { continue };
            if *found_asker == asker && first.is_none_or(|(first_rank, _)| *rank < first_rank) {
                first = Some((*rank, task));
            }
        }
        first.map(|(_, task)| task.clone())
    }

    /// Has `cx` woken when work of this urgency may begin, because the move is called off.
    fn await_end_of_grace(&mut self, cx: &mut Context<'_>, urgency: Urgency) {
        // A future that waits for another urgency would wake the queue at the wrong moment.
        self.grace.take_if(|(awaited, _)| *awaited != urgency);
        let (_, end) = self.grace.get_or_insert_with(|| {
            let child = self.shared.child.clone();
            (urgency, Box::pin(async move { child.until_work_may_begin(urgency).await }))
        });
        if end.as_mut().poll(cx).is_ready() {
            self.grace = None;
            cx.waker().wake_by_ref();
        }
    }

    /// Checks the limits of the actor, and then takes a permit for those of the node if it has any.
    fn check_limits(&mut self, cx: &mut Context<'_>, now: u64) -> Result<Option<Permit>, NoTurn> {
        let room = self.limits.room(now);
        if let Some(until) = room.next_turn_at {
            return Err(self.wait_for(Hold { reason: TaskWait::Rate, until }, now));
        }
        // The rate is used up by turns whose attempts have not begun. The time of the next turn is known only when they do.
        if room.turns == 0 {
            self.shown.set(Some((TaskWait::Rate, None)));
            return Err(NoTurn::Awake(None));
        }

        // The ticket asks before the actor's own slots are checked. If it did not wait while the actor is at its own limit, each slot of
        // the node that the actor frees would go to another actor at once.
        if let Some(limits) = &self.task_type.node_limits {
            let count = if self.chosen.is_in_order { 1 } else { self.due.len().min(room.turns) };
            let ticket = self.ticket.get_or_insert_with(|| limits.ticket(self.shared.child.id()));
            ticket.want(Demand { count, running_max: room.running_max }, Some(now), cx.waker());
        }
        if room.slots == 0 {
            self.shown.set(Some((TaskWait::ActorLimit, None)));
            return Err(NoTurn::Slots);
        }
        let Some(ticket) = &self.ticket else { return Ok(None) };
        let reason = match ticket.take() {
            Ok(permit) => return Ok(Some(permit)),
            Err(Shortage::Slots) => TaskWait::NodeLimit,
            Err(Shortage::Rate) if self.task_type.pace.is_some() => TaskWait::SharedRate,
            Err(Shortage::Rate) => TaskWait::NodeRate,
        };
        self.shown.set(Some((reason, None)));
        Err(NoTurn::Node)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        store_only!();
        // Otherwise the actor would get a fresh period of its rate each time that it is parked or stopped.
        self.limits.hand_over(self.shared.now());
    }
}
