//! The tasks of a node's actors: those that it holds, a few stored ones that need attention, and the totals of their attempts.
//!
//! Tasks write it, and the protocol loop and operators read it. No user code runs under its lock.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use crate::admin::{TaskInfo, TaskState, TaskWait};
use crate::base::log_throttle::LogThrottle;
use crate::base::ordered::OrdMap;
use crate::proto::{ScopeId, ScopeStats, Stats, Time, nanos};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// In each period, one line is logged for each type of task and way to end, for at most `LOGGED_MAX` such pairs.
const LOG_PERIOD: Duration = Duration::from_secs(30);
const LOGGED_MAX: usize = 64;
/// How many stored tasks a node reports in all, and of one type.
pub(crate) const STORED_MAX: usize = 128;
const STORED_PER_TYPE_MAX: usize = 16;

/// Identifies a task in the log. The tasks of one actor are adjacent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskKey {
    scope: ScopeId,
    actor: ChildId,
    /// The node uses each number once.
    number: u64,
}

/// What has happened to an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Attempt {
    Begun,
    Failed,
    /// It has failed, and was the last of its task.
    FailedLast,
    /// It was dropped because its actor had to stop.
    Aborted,
}

/// What a line of the log is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Attempt(Attempt),
    /// Each count has lines of its own, so that the tasks which a crash has taken along don't hide its cause.
    Crashes(u32),
    Panic,
}

/// Why a task waits, and until when if that is known.
pub(crate) type WaitUntil = (TaskWait, Option<SystemTime>);

/// Why the due tasks of one actor and type do not begin. They share it, because there may be thousands.
#[derive(Default)]
pub(crate) struct QueueWait(Mutex<Option<WaitUntil>>);

impl QueueWait {
    pub(crate) fn set(&self, wait: Option<WaitUntil>) {
        *lock(&self.0) = wait;
    }
}

/// The time of the node, and that of the store.
#[derive(Clone, Copy)]
pub(crate) struct Clocks {
    pub(crate) node: Time,
    pub(crate) store: SystemTime,
}

pub(crate) struct TaskLog(Mutex<Inner>);

struct Inner {
    tasks: OrdMap<TaskKey, Entry>,
    /// Tasks of actors that do not run here.
    stored: Vec<(ScopeId, Entry)>,
    added: u64,
    totals: [u64; 4],
    failures_unhandled: u64,
    logged: LogThrottle<(&'static str, Topic)>,
    grace_max: Duration,
}

struct Entry {
    task: TaskInfo,
    /// When the task had the age in its description.
    since: Time,
    /// The part of that age which it was meant to wait, for its start time.
    start_delay: Duration,
    queue: Option<Arc<QueueWait>>,
}

impl Default for TaskLog {
    fn default() -> Self {
        TaskLog(Mutex::new(Inner {
            tasks: OrdMap::new(),
            stored: Vec::new(),
            added: 0,
            totals: [0; 4],
            failures_unhandled: 0,
            logged: LogThrottle::new(LOG_PERIOD, LOGGED_MAX),
            grace_max: Duration::ZERO,
        }))
    }
}

impl Entry {
    fn age(&self, now: Time) -> Duration {
        self.task.age + now.since(self.since)
    }

    fn is_unknown(&self) -> bool {
        self.task.wait == Some(TaskWait::UnknownType)
    }

    fn is_failing(&self) -> bool {
        self.task.error.is_some() && !self.is_unknown()
    }

    fn describe(&self, now: Clocks) -> TaskInfo {
        let mut task = TaskInfo { age: self.age(now.node), ..self.task.clone() };
        let has_own_wait = task.wait.is_some() && task.until.is_none_or(|until| until > now.store);
        if !has_own_wait {
            let wait = match &self.queue {
                Some(queue) if task.state == TaskState::Waiting => *lock(&queue.0),
                _ => None,
            };
            task.wait = wait.map(|(reason, _)| reason);
            task.until = wait.and_then(|(_, until)| until);
        }
        task
    }
}

impl Inner {
    fn held(&self, scope: ScopeId) -> impl Iterator<Item = &Entry> {
        self.tasks.iter().filter(move |(key, _)| key.scope == scope).map(|(_, entry)| entry)
    }

    fn stored(&self, scope: ScopeId) -> impl Iterator<Item = &Entry> {
        self.stored.iter().filter(move |(own, _)| *own == scope).map(|(_, entry)| entry)
    }
}

/// Returns a task of each type, up to a limit: the one that crashes have cut off most often, or else the first.
fn one_of_each_type<'a>(entries: impl Iterator<Item = &'a Entry>, now: Clocks, limit: usize) -> Vec<TaskInfo> {
    let mut named = Vec::<&Entry>::new();
    for entry in entries {
        match named.iter().position(|other| other.task.task_type == entry.task.task_type) {
            Some(at) if named[at].task.crashes < entry.task.crashes => named[at] = entry,
            None if named.len() < limit => named.push(entry),
            _ => {}
        }
    }
    named.into_iter().map(|entry| entry.describe(now)).collect()
}

impl TaskLog {
    /// Notes the grace period of a type of task that the node has registered.
    pub(crate) fn add_grace(&self, period: Duration) {
        let grace_max = &mut lock(&self.0).grace_max;
        *grace_max = period.max(*grace_max);
    }

    /// Returns the longest grace period of all registered types of task.
    pub(crate) fn grace_max(&self) -> Duration {
        lock(&self.0).grace_max
    }

    pub(crate) fn insert(
        &self,
        now: Time,
        scope: ScopeId,
        task: TaskInfo,
        start_delay: Duration,
        queue: Arc<QueueWait>,
    ) -> TaskKey {
        let inner = &mut *lock(&self.0);
        inner.added += 1;
        let key = TaskKey { scope, actor: task.child.clone(), number: inner.added };
        inner.tasks.insert(key.clone(), Entry { task, since: now, start_delay, queue: Some(queue) });
        key
    }

    pub(crate) fn update<T>(&self, key: &TaskKey, change: impl FnOnce(&mut TaskInfo) -> T) -> Option<T> {
        let mut inner = lock(&self.0);
        let entry = inner.tasks.get_mut(key)?;
        Some(change(&mut entry.task))
    }

    pub(crate) fn set_start_delay(&self, key: &TaskKey, start_delay: Duration) {
        if let Some(entry) = lock(&self.0).tasks.get_mut(key) {
            entry.start_delay = start_delay;
        }
    }

    pub(crate) fn count_unhandled_failure(&self) {
        lock(&self.0).failures_unhandled += 1;
    }

    pub(crate) fn remove(&self, key: &TaskKey) {
        lock(&self.0).tasks.remove(key);
    }

    pub(crate) fn count(&self, attempt: Attempt) {
        lock(&self.0).totals[attempt as usize] += 1;
    }

    /// If a line about a task of this type is to be logged now, returns how many such events there were since the last one.
    pub(crate) fn may_log(&self, now: Time, task_type: &'static str, topic: Topic) -> Option<u64> {
        lock(&self.0).logged.note(now, (task_type, topic))
    }

    pub(crate) fn measure(&self, stats: &mut Stats) {
        let inner = lock(&self.0);
        let [begun, failed, failed_last, aborted] = inner.totals;
        stats.task_failures_unhandled = inner.failures_unhandled;
        stats.task_attempts = begun;
        stats.task_attempts_failed = failed + failed_last;
        stats.task_attempts_aborted = aborted;
    }

    pub(crate) fn measure_scope(&self, now: Time, scope: ScopeId, stats: &mut ScopeStats) {
        let inner = lock(&self.0);
        let reported = inner.stored(scope).filter(|entry| entry.is_failing());
        for entry in inner.held(scope).chain(reported) {
            let task = &entry.task;
            if matches!(task.state, TaskState::Running | TaskState::Finishing) {
                stats.tasks_running += 1;
            } else {
                stats.tasks_waiting += 1;
            }
            if entry.is_failing() {
                stats.tasks_failing += 1;
            }
            stats.task_attempt_max = stats.task_attempt_max.max(task.attempt.into());
            let age = entry.age(now).saturating_sub(entry.start_delay);
            stats.task_age_nanos_max = stats.task_age_nanos_max.max(nanos(age));
        }
    }

    /// Returns a failing task of each type, up to a limit.
    pub(crate) fn failing(&self, now: Clocks, scope: ScopeId, limit: usize) -> Vec<TaskInfo> {
        let inner = lock(&self.0);
        let all = inner.held(scope).chain(inner.stored(scope));
        one_of_each_type(all.filter(|entry| entry.is_failing()), now, limit)
    }

    /// Returns a task of each type that this node does not know, up to a limit.
    pub(crate) fn unknown(&self, now: Clocks, scope: ScopeId, limit: usize) -> Vec<TaskInfo> {
        let inner = lock(&self.0);
        one_of_each_type(inner.stored(scope).filter(|entry| entry.is_unknown()), now, limit)
    }

    pub(crate) fn of_child(&self, now: Clocks, scope: ScopeId, child: &ChildId) -> Vec<TaskInfo> {
        let key = |number| TaskKey { scope, actor: child.clone(), number };
        let range = key(0)..=key(u64::MAX);
        lock(&self.0).tasks.range(range).map(|(_, entry)| entry.describe(now)).collect()
    }
}

// A task that needs attention still does when its actor is idle. The node keeps a few of those, and its scan reads them again.
impl TaskLog {
    /// Reports a task that this node does not hold, if there is room. One with more crashes takes the place of another of its type.
    pub(crate) fn report_stored(&self, now: Time, scope: ScopeId, task: TaskInfo, start_delay: Duration) {
        let stored = &mut lock(&self.0).stored;
        stored.retain(|(_, entry)| entry.task.id != task.id);

        let is_of_type = |own: &ScopeId, entry: &Entry| *own == scope && entry.task.task_type == task.task_type;
        let of_type = stored.iter().filter(|(own, entry)| is_of_type(own, entry)).count();
        if of_type >= STORED_PER_TYPE_MAX || stored.len() >= STORED_MAX {
            let replaced =
                stored.iter().position(|(own, entry)| is_of_type(own, entry) && entry.task.crashes < task.crashes);
            let Some(at) = replaced else { return };
            stored.swap_remove(at);
        }
        let task = TaskInfo { state: TaskState::Stored, ..task };
        stored.push((scope, Entry { task, since: now, start_delay, queue: None }));
    }

    /// Goes on reporting a task that this node holds, if it needs attention.
    pub(crate) fn keep_reporting(&self, key: &TaskKey) {
        let inner = lock(&self.0);
        let Some(entry) = inner.tasks.get(key).filter(|entry| entry.is_failing()) else { return };
        let task = entry.task.clone();
        let since = entry.since;
        let start_delay = entry.start_delay;
        drop(inner);
        self.report_stored(since, key.scope, task, start_delay);
    }

    /// Returns the reported tasks that this node does not hold.
    pub(crate) fn stored(&self, scope: ScopeId) -> Vec<TaskInfo> {
        lock(&self.0).stored(scope).map(|entry| entry.task.clone()).collect()
    }

    /// Stops reporting the stored tasks for which `is_over` is true.
    pub(crate) fn forget_stored(&self, scope: ScopeId, is_over: impl Fn(&TaskInfo) -> bool) {
        lock(&self.0).stored.retain(|(own, entry)| *own != scope || !is_over(&entry.task));
    }
}
