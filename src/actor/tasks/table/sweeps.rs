//! Changes all tasks of an actor without blocking it: an operator's cancel or retry, and the holds of a large backlog (K16).
//!
//! Commits are made in order, so one change to 200,000 tasks would keep every call waiting for minutes. A *sweep* changes a slice of them,
//! and takes the next only when that is committed. The actor's requests share those commits.
//!
//! - **K16** A change to all tasks of an actor is committed in slices, one at a time. A cancel first takes the tasks that it covers out of
//!   the queues, so that none begins while it is being cancelled. The caller asks for the progress after its request has timed out.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::holds::HoldPlan;
use super::requests::CheckedReply;
use super::{Spawned, TaskTable};
use crate::actor::execution::effects::Effects;
use crate::actor::tasks::live_task::{Hold, LiveTask, Note};
use crate::actor::tasks::queue::NoTurn;
use crate::for_actors::{Awake, ChangeProgress, ChangeTasks, TaskChange, Urgency, Working};

/// How many tasks share a commit. That takes PostgreSQL about 50 ms.
const SLICE_LEN: usize = 500;
/// A sweep rests while this many results wait for `finish`. Each has a worker meanwhile.
const UNFINISHED_MAX: usize = 10 * SLICE_LEN;
/// How many results are kept. Changes that have queued behind a long one end in quick succession.
const ENDED_MAX: usize = 16;
/// The shortest wait before a backlog is held.
const HOLD_DELAY_MIN: Duration = Duration::from_secs(1);

/// The sweeps of one run. Only the first makes progress.
#[derive(Default)]
pub(super) struct Sweeps {
    queue: VecDeque<Sweep>,
    /// While a slice is being committed, the progress that the first sweep will have made with it.
    slice: Option<ChangeProgress>,
    /// The numbers and the results of the last changes. An operator whose request has timed out asks for them by number.
    ended: VecDeque<(u64, ChangeProgress)>,
    /// Runs while a limit holds a large backlog back. It fires before the actor becomes idle, so that a sweep can store the holds.
    hold_timer: Option<Spawned>,
}

struct Sweep {
    work: Work,
    progress: ChangeProgress,
    _awake: Awake,
}

enum Work {
    Change(Change),
    /// The holds that have yet to be stored.
    Hold(VecDeque<(Arc<LiveTask>, Hold)>),
}

/// An operator's change.
struct Change {
    change: TaskChange,
    /// The number by which the operator asks for its progress.
    number: u64,
    reply: CheckedReply<ChangeTasks>,
    /// How many tasks this run had started when the request arrived. It does not cover later ones.
    started: u64,
    /// The tasks that are left, or `None` until the stored ones are listed.
    names: Option<VecDeque<Arc<str>>>,
    /// Makes a move wait for the change. The sweep is only in memory, so the move would leave it half done.
    _working: Option<Working>,
}

impl Sweeps {
    pub(super) fn is_unused(&self) -> bool {
        self.queue.is_empty() && self.ended.is_empty()
    }

    /// Whether an operator's change of all tasks has not ended.
    pub(super) fn has_change(&self) -> bool {
        self.queue.iter().any(|sweep| matches!(sweep.work, Work::Change(_)))
    }

    /// Returns how far the change with this number has come, or `None` if this run does not know it.
    pub(super) fn progress_of(&self, number: u64) -> Option<ChangeProgress> {
        for sweep in &self.queue {
            if matches!(&sweep.work, Work::Change(change) if change.number == number) {
                return Some(sweep.progress);
            }
        }
        let (_, progress) = self.ended.iter().find(|(ended, _)| *ended == number)?;
        Some(*progress)
    }

    /// Notes that a slice is committed, and answers the operator after the last.
    pub(super) fn end_slice(&mut self, to_commit: &mut Vec<Effects>) {
        let Some(progress) = self.slice.take() else { return };
        let Some(mut sweep) = self.queue.pop_front() else { return };
        if !progress.is_done {
            sweep.progress = progress;
            self.queue.push_front(sweep);
        } else if let Work::Change(change) = sweep.work {
            // The result is kept too, because the request may have timed out.
            self.ended.push_front((change.number, progress));
            self.ended.truncate(ENDED_MAX);
            let mut effects = Effects::default();
            change.reply.send_after(&mut effects, progress.changed);
            to_commit.push(effects);
        }
    }
}

impl TaskTable {
    fn add_sweep(&mut self, work: Work) {
        let progress = ChangeProgress { visited: 0, changed: 0, is_done: false };
        let sweep = Sweep { work, progress, _awake: self.shared.child.keep_awake() };
        self.sweeps.get_or_insert_default().queue.push_back(sweep);
    }

    /// Begins an operator's change of all tasks.
    pub(super) fn change_all(&mut self, request: &ChangeTasks, reply: CheckedReply<ChangeTasks>) -> Vec<Effects> {
        let ChangeTasks { change, number, .. } = *request;
        let _working = self.shared.child.begin_work(Urgency::Awaited);
        self.add_sweep(Work::Change(Change { change, number, reply, started: self.started, names: None, _working }));
        self.advance_sweeps()
    }

    /// Returns the effects of the next slice, if one is due. Call it before giving turns, because it takes the tasks that are to be
    /// cancelled out of their queues.
    pub(super) fn advance_sweeps(&mut self) -> Vec<Effects> {
        if self.listing.is_some() {
            return Vec::new();
        }
        if self.does_change_need_distant() {
            return self.list_distant(None);
        }
        // The sweeps are taken out meanwhile, because changing a task borrows the whole table.
        let Some(mut sweeps) = self.sweeps.take() else { return Vec::new() };
        for sweep in &mut sweeps.queue {
            if let Work::Change(change) = &mut sweep.work
                && change.names.is_none()
            {
                change.names = Some(self.cover(change.change, change.started));
            }
        }

        let mut to_commit = Vec::new();
        if sweeps.slice.is_none()
            && self.pending.len() < UNFINISHED_MAX
            && let Some(sweep) = sweeps.queue.front_mut()
        {
            let (visited, left) = self.next_slice(&mut sweep.work, &mut to_commit);
            let ChangeProgress { visited: before, changed, .. } = sweep.progress;
            // Each changed task has added one element.
            let changed = changed + to_commit.len();
            sweeps.slice = Some(ChangeProgress { visited: before + visited, changed, is_done: left == 0 });
            let shared = self.shared.clone();
            // These empty effects are confirmed after all of the slice's, and so tell when the next slice may follow.
            let mut end = Effects::default();
            end.on_commit(Box::new(move |_, _| shared.send(Note::SliceCommitted)));
            to_commit.push(end);
        }
        self.sweeps = Some(sweeps);
        to_commit
    }

    /// Whether the task with this name existed when this run had started `started` tasks. A handler may have replaced it since.
    fn is_covered(&self, name: &str, started: u64) -> bool {
        let Some(entry) = self.entries.get(name) else { return false };
        entry.task.as_ref().is_none_or(|task| !self.is_later(task, started))
    }

    /// Whether this run has started the task after its first `started` ones.
    fn is_later(&self, task: &LiveTask, started: u64) -> bool {
        Some(task.serial.token) == self.shared.child.token() && task.serial.number > started
    }

    /// Returns the names of the tasks that a change covers. For a cancel, it drops their attempts and takes them out of the queues at
    /// once, so that none begins while it waits for its slice.
    fn cover(&mut self, change: TaskChange, started: u64) -> VecDeque<Arc<str>> {
        let mut names = VecDeque::new();
        let mut entries = std::mem::take(&mut self.entries);
        for (name, entry) in &mut entries {
            if entry.task.as_ref().is_some_and(|task| self.is_later(task, started)) {
                continue;
            }
            names.push_back(name.clone());
            if let Some(task) = &entry.task
                && change == TaskChange::Cancel
                && task.progress().outcome.is_none()
            {
                self.dequeue(task);
                entry.worker = None;
                entry.is_cancelling = true;
            }
        }
        self.entries = entries;
        names
    }

    /// Changes the next tasks of a sweep, and adds the effects of each that has changed. Returns how many tasks it has gone through, and
    /// how many are left.
    fn next_slice(&mut self, work: &mut Work, to_commit: &mut Vec<Effects>) -> (usize, usize) {
        match work {
            Work::Change(Change { change, started, names, .. }) => {
                let names = names.get_or_insert_default();
                let count = names.len().min(SLICE_LEN);
                for name in names.drain(..count) {
                    if self.is_covered(&name, *started) {
                        to_commit.extend(self.change(&name, *change, false));
                    }
                }
                (count, names.len())
            }
            Work::Hold(holds) => {
                let count = holds.len().min(SLICE_LEN);
                for (task, hold) in holds.drain(..count) {
                    to_commit.extend(self.hold(&task, hold));
                }
                (count, holds.len())
            }
        }
    }

    /// Stores the hold of a task, unless that is no longer right: the task may have begun or become the first since the sweep was planned,
    /// or the limit may have ended.
    fn hold(&mut self, task: &Arc<LiveTask>, hold: Hold) -> Option<Effects> {
        let is_waiting = self.entry_of(task)?.worker.is_none() && !task.progress().head.is_open;
        let queue = self.schedule.queue(&task.task_type);
        let is_first = queue.first().is_some_and(|first| Arc::ptr_eq(first, task));
        if !is_waiting || is_first || !matches!(queue.wait, NoTurn::Held(_)) {
            return None;
        }
        self.row_effects(task, vec![task.held_head_row(Some(hold), Vec::new())])
    }

    /// Keeps the timer running for as long as a limit holds a large backlog back, and cancels it otherwise.
    ///
    /// An idle actor has to hold all those heads. If its stop did that in one go, calls would wait until it is over. So a sweep does it
    /// before.
    pub(super) fn time_holds(&mut self) {
        let is_held =
            self.entries.len() > SLICE_LEN && self.schedule.waits().any(|wait| matches!(wait, NoTurn::Held(_)));
        if !is_held {
            if let Some(sweeps) = &mut self.sweeps {
                sweeps.hold_timer = None;
            }
            return;
        }
        let sweeps = self.sweeps.get_or_insert_default();
        if sweeps.hold_timer.is_none() {
            let shared = self.shared.clone();
            sweeps.hold_timer = Some(Spawned::new(async move {
                shared.child.sleep((shared.options.idle_timeout / 2).max(HOLD_DELAY_MIN)).await;
                shared.send(Note::HoldsDue);
            }));
        }
    }

    /// Begins a sweep that stores the holds which an idle stop would need. If they fit into one slice, they are left to that stop.
    pub(super) fn sweep_holds(&mut self) {
        let Some(sweeps) = &mut self.sweeps else { return };
        sweeps.hold_timer = None;
        if !sweeps.queue.is_empty() {
            return;
        }
        let now = self.shared.now();
        let mut holds = VecDeque::new();
        for queue in self.schedule.queues.iter().filter(|queue| matches!(queue.wait, NoTurn::Held(_))) {
            let Some(plan) = HoldPlan::of(queue, now) else { continue };
            for task in queue.tasks().skip(1) {
                if let Some(hold) = plan.missing_hold(task) {
                    holds.push_back((task.clone(), hold));
                }
            }
        }
        if holds.len() > SLICE_LEN {
            self.add_sweep(Work::Hold(holds));
        }
    }
}
