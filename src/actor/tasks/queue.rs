//! The tasks of one actor and one type that wait for an attempt, and what decides when the first of them may begin (K11).
//!
//! Tasks whose time has not come are kept apart from those that are due, so that none of them can stand in front of a due one, whatever
//! the store's clock does. If the tasks run in order, a task that has had an attempt counts as due through its backoffs, and so holds up
//! the rest.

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

/// An actor may stop while a limit holds its tasks back, if that saves a second for this many of them. Its next run has to read them all.
const HELD_PER_SECOND_MAX: u64 = 100;

/// How long an actor whose tasks run in order keeps its slot of the node between two of them, in microseconds.
const SLOT_KEPT_MAX: u64 = 1_000_000;

/// What `limits_for` has returned, or the text of its panic.
pub(super) type ChosenLimits = Result<TaskLimits, Arc<str>>;

/// How the last call of `prepare_attempt` has ended.
pub(super) enum Preparations {
    Work,
    Panic(Arc<str>),
    /// It has panicked with an earlier state. One task at a time tries again, or each handler would give a whole backlog a turn.
    InDoubt,
}

/// The place of a task among those that are due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// In order, the tasks that have had an attempt come first.
    is_new: bool,
    /// When it has become due: for this attempt, or in order for its first.
    due: u64,
    /// The order in which handlers have started the tasks.
    serial: Serial,
}

/// Why a queue gives no further turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// No task is due before this time, or there is none.
    NotDue(Option<u64>),
    /// A limit holds the tasks back for long enough that the actor may stop.
    Held(Hold),
    /// The tasks run in order, and one is under way.
    Behind,
    /// Like `Behind`, but its attempt has just ended, so the queue keeps its slot of the node until this time.
    Finish(u64),
    /// It has a ticket for the node's limits.
    Node,
    /// The actor runs as many attempts as it may.
    Slots,
    /// It waits for something else that only a running actor notices, and at most until this time if there is one.
    Awake(Option<u64>),
}

/// The waiting tasks of one type, with their limits.
pub(super) struct Queue {
    shared: Arc<RunShared>,
    pub(super) task_type: Arc<TaskType>,
    due: BTreeMap<Rank, Arc<LiveTask>>,
    /// The others, by their time.
    later: BTreeMap<(u64, Serial), Arc<LiveTask>>,
    /// Those of both that an attempt has asked for, by the id of its task.
    asked: BTreeMap<(Arc<str>, Rank), Arc<LiveTask>>,
    /// How many tasks of this type the table has, including those that are under way.
    pub(super) table_len: usize,
    chosen: TaskLimits,
    /// Whether a handler of this run has changed them.
    has_chosen_again: bool,
    pub(super) limits: Arc<ActorLimits>,
    /// A panic of `limits_for` or `prepare_attempt` holds the tasks back. The status shows it with one of them.
    limits_panic: Option<Arc<str>>,
    pub(super) preparations: Preparations,
    shows_panic: Option<Arc<LiveTask>>,
    /// Waits for the end of a grace period.
    grace: Option<(Urgency, BoxCall<()>)>,
    pub(super) ticket: Option<Ticket>,
    /// See [`Wait::Finish`]. It is `None` until the attempt with the last turn has ended.
    slot_kept_until: Option<u64>,
    /// The result of the last poll.
    pub(super) wait: Wait,
    /// Resolves when the attempt with the last turn has begun.
    last_begun: Option<oneshot::Receiver<()>>,
    /// What operators see of that.
    pub(super) shown: Arc<QueueWait>,
}

impl LiveTask {
    fn rank(&self, is_in_order: bool) -> Rank {
        let progress = self.progress();
        let head = &progress.head;
        let time = if is_in_order { head.start_time } else { head.not_before };
        let is_new = is_in_order && head.attempts == u32::from(progress.is_attempt_pending);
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
            wait: Wait::NotDue(None),
            last_begun: None,
            shown: Arc::default(),
        };
        queue.adopt(chosen);
        queue
    }

    /// Adds a task, whose times, attempts and asker must not change until it is removed.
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

    fn take_due(&mut self, now: u64) {
        while let Some(next) = self.later.first_entry().filter(|next| next.key().0 <= now) {
            let task = next.remove();
            self.due.insert(task.rank(self.chosen.is_in_order), task);
        }
    }
}

// The limits.
impl Queue {
    /// Follows a change of the actor's state.
    pub(super) fn choose_again(&mut self, chosen: ChosenLimits) {
        self.has_chosen_again = true;
        self.adopt(chosen);
    }

    fn adopt(&mut self, chosen: ChosenLimits) {
        let was_in_order = self.chosen.is_in_order;
        self.limits_panic = None;
        match chosen {
            Ok(chosen) => self.chosen = chosen,
            Err(panic) => self.limits_panic = Some(panic),
        }
        if self.chosen.is_in_order != was_in_order {
            let due = std::mem::take(&mut self.due).into_values();
            for task in due.chain(std::mem::take(&mut self.later).into_values()) {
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

    fn panic(&self) -> Option<&Arc<str>> {
        match &self.preparations {
            Preparations::Panic(panic) => self.limits_panic.as_ref().or(Some(panic)),
            Preparations::Work | Preparations::InDoubt => self.limits_panic.as_ref(),
        }
    }

    /// Returns what keeps all tasks from beginning because the actor says so, or has failed to.
    pub(super) fn pause(&self, now: u64) -> Option<Hold> {
        if self.panic().is_some() {
            return Some(Hold { reason: TaskWait::Panic, until: u64::MAX });
        }
        let until = self.chosen.pause_end();
        (until > now).then_some(Hold { reason: TaskWait::Paused, until })
    }

    /// Returns the limit that holds the tasks back, if it ends only at a time or through a handler.
    pub(super) fn hold(&self, now: u64) -> Option<Hold> {
        self.pause(now).or_else(|| self.hold_of_order(now)).or_else(|| {
            let until = self.limits.room(now).next_turn_at?;
            Some(Hold { reason: TaskWait::Rate, until })
        })
    }

    fn hold_of_order(&self, now: u64) -> Option<Hold> {
        if !self.chosen.is_in_order {
            return None;
        }
        let until = if self.is_behind() { u64::MAX } else { self.due.values().next()?.not_before() };
        (until > now).then_some(Hold { reason: TaskWait::Order, until })
    }

    /// Whether the tasks run in order, and one is running, waits for `finish` or can't be read.
    fn is_behind(&self) -> bool {
        self.chosen.is_in_order && self.table_len > self.len()
    }

    /// Estimates how many new tasks would begin at once. `is_listed` says whether the stored tasks are known.
    pub(super) fn room(&self, now: u64, is_listed: bool) -> usize {
        let is_first_in_order = is_listed && self.table_len == 0;
        let is_held = self.pause(now).is_some() || (self.chosen.is_in_order && !is_first_in_order);
        if is_held || !self.shared.child.may_begin_work(Urgency::Ordinary) {
            return 0;
        }
        let Room { slots, begins, .. } = self.limits.room(now);
        let of_node = self.task_type.node_limits.as_ref().map_or(usize::MAX, |limits| limits.room(now));
        slots.min(begins).min(of_node).saturating_sub(self.due.len())
    }
}

// The turns.
impl Queue {
    /// Adds the tasks that may begin to `turns`, and notes why the next may not. `cx` is woken when the node lets it begin.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, now: u64, turns: &mut Vec<(Arc<LiveTask>, Turn)>) {
        self.take_due(now);
        self.wait = loop {
            match self.next_turn(cx, now) {
                Ok(turn) => turns.push(turn),
                Err(wait) => break wait,
            }
        };
        // A ticket that nothing polls would keep its permits from other actors.
        if !matches!(self.wait, Wait::Node | Wait::Slots | Wait::Finish(_)) {
            self.ticket = None;
        }
        self.show_panic();
    }

    /// Has the status name a panic. It lists tasks, so the first one stands for all.
    fn show_panic(&mut self) {
        let first = self.panic().and(self.first()).cloned();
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

    fn next_turn(&mut self, cx: &mut Context<'_>, now: u64) -> Result<(Arc<LiveTask>, Turn), Wait> {
        let first = self.first().ok_or(Wait::NotDue(None))?.clone();
        if let Some(pause) = self.pause(now) {
            return Err(self.wait_for(pause, now));
        } else if self.due.is_empty() {
            return Err(Wait::NotDue(Some(first.not_before())));
        } else if let Some(hold) = self.hold_of_order(now) {
            let wait = self.wait_for(hold, now);
            return Err(if self.is_behind() { self.keep_slot(cx, now) } else { wait });
        } else if matches!(self.preparations, Preparations::InDoubt) && self.limits.has_turn_pending() {
            return Err(Wait::Awake(None));
        }

        let (task, urgency) = self.next_task(cx, now, first)?;
        if !task.progress().is_committed {
            self.shown.set(None);
            return Err(Wait::Awake(None));
        }
        let permit = self.check_limits(cx, now)?;

        self.shown.set(None);
        self.remove(&task);
        self.slot_kept_until = None;
        let turn = Turn {
            urgency,
            slot: self.limits.take(now),
            permit,
            order: BeginOrder::after(&mut self.last_begun),
            given_at: now,
            is_in_order: self.chosen.is_in_order,
            awaits_commits: self.has_chosen_again || self.chosen.is_in_order,
        };
        Ok((task, turn))
    }

    /// Asks for the next slot of the node while the task in front is under way. Otherwise another actor's slow attempt would take the slot
    /// each time. A `finish` that fails or a task that can't be read must not keep it for long.
    fn keep_slot(&mut self, cx: &mut Context<'_>, now: u64) -> Wait {
        let Some(ticket) = self.ticket.as_ref().filter(|_| self.task_type.options.running_max.is_some()) else {
            return Wait::Behind;
        };
        let mut wait = Wait::Slots;
        if !self.limits.has_slot_taken() {
            let until = *self.slot_kept_until.get_or_insert(now + SLOT_KEPT_MAX);
            if until <= now {
                return Wait::Behind;
            }
            wait = Wait::Finish(until);
        }
        ticket.want(Demand { count: 1, running_max: 1 }, Some(now), cx.waker());
        wait
    }

    /// Shows a hold, and returns whether the actor may stop during it.
    fn wait_for(&self, hold: Hold, now: u64) -> Wait {
        let is_own_time = hold.until < u64::MAX && hold.reason != TaskWait::Order;
        self.shown.set(Some((hold.reason, is_own_time.then(|| to_system_time(hold.until)))));
        let seconds_left = hold.until.saturating_sub(now) / 1_000_000;
        let is_far = seconds_left * HELD_PER_SECOND_MAX >= self.len() as u64;
        if is_far { Wait::Held(hold) } else { Wait::Awake(Some(hold.until)) }
    }

    /// Returns the first task, or in a grace period the first that is awaited.
    fn next_task(
        &mut self,
        cx: &mut Context<'_>,
        now: u64,
        first: Arc<LiveTask>,
    ) -> Result<(Arc<LiveTask>, Urgency), Wait> {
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
                // In order, an attempt that waits for one task waits for all before it too.
                return Ok((if self.chosen.is_in_order { first } else { awaited }, Urgency::Awaited));
            } else {
                urgency = Urgency::Awaited;
            }
        }
        self.await_end_of_grace(cx, urgency);
        self.shown.set(Some((TaskWait::Move, None)));
        Err(Wait::Awake(until))
    }

    /// Returns the first task that a pressed attempt has asked for.
    fn first_awaited(&self, now: u64) -> Option<Arc<LiveTask>> {
        let first_of = |asker: Arc<str>| {
            let ((first_asker, rank), task) = self.asked.range((asker.clone(), Rank::default())..).next()?;
            (*first_asker == asker).then_some((*rank, task))
        };
        let firsts = self.shared.pressed.current(now).into_iter().filter_map(first_of);
        firsts.min_by_key(|(rank, _)| *rank).map(|(_, task)| task.clone())
    }

    /// Has `cx` woken when work of this urgency may begin, because the move is called off.
    fn await_end_of_grace(&mut self, cx: &mut Context<'_>, urgency: Urgency) {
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
    fn check_limits(&mut self, cx: &mut Context<'_>, now: u64) -> Result<Option<Permit>, Wait> {
        let room = self.limits.room(now);
        if let Some(until) = room.next_turn_at {
            return Err(self.wait_for(Hold { reason: TaskWait::Rate, until }, now));
        } else if room.turns == 0 {
            self.shown.set(Some((TaskWait::Rate, None)));
            return Err(Wait::Awake(None));
        }

        // The ticket also waits while the actor is at its own limit. A slot that it frees would otherwise go to another actor at once.
        if let Some(limits) = &self.task_type.node_limits {
            let count = if self.chosen.is_in_order { 1 } else { self.due.len().min(room.turns) };
            let ticket = self.ticket.get_or_insert_with(|| limits.ticket(self.shared.child.id()));
            ticket.want(Demand { count, running_max: room.running_max }, Some(now), cx.waker());
        }
        if room.slots == 0 {
            self.shown.set(Some((TaskWait::ActorLimit, None)));
            return Err(Wait::Slots);
        }
        let reason = match self.ticket.as_ref().map(Ticket::take).transpose() {
            Ok(permit) => return Ok(permit),
            Err(Shortage::Slots) => TaskWait::NodeLimit,
            Err(Shortage::Rate) => TaskWait::NodeRate,
        };
        self.shown.set(Some((reason, None)));
        Err(Wait::Node)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        store_only!();
        self.limits.hand_over(self.shared.now());
    }
}
