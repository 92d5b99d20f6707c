//! The tasks of a node's actors: those that it holds, and the totals of their attempts.
//!
//! Tasks write it, and the protocol loop and operators read it. No user code runs under its lock.

use std::sync::Mutex;
use std::time::Duration;

use crate::admin::{TaskInfo, TaskState};
use crate::config::LEAVE_TIMEOUT_DEFAULT;
use crate::proto::base::log_throttle::LogThrottle;
use crate::proto::base::ordered::OrdMap;
use crate::proto::{ScopeId, ScopeStats, Stats, Time, nanos};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// In each period, one line is logged for each type of task and way to end, for this many of those.
const LOG_PERIOD: Duration = Duration::from_secs(30);
const LOGGED_MAX: usize = 64;

/// The scope, the actor, and a number that the node uses once.
pub(crate) type TaskKey = (ScopeId, ChildId, u64);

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

pub(crate) struct TaskLog(Mutex<Inner>);

struct Inner {
    /// Each with the time at which it had the age in its description.
    tasks: OrdMap<TaskKey, (TaskInfo, Time)>,
    added: u64,
    totals: [u64; 4],
    logged: LogThrottle<(&'static str, Attempt)>,
    grace_max: Duration,
}

impl Default for TaskLog {
    fn default() -> Self {
        let logged = LogThrottle::new(LOG_PERIOD, LOGGED_MAX);
        TaskLog(Mutex::new(Inner { tasks: OrdMap::new(), added: 0, totals: [0; 4], logged, grace_max: Duration::ZERO }))
    }
}

fn aged((task, since): &(TaskInfo, Time), now: Time) -> TaskInfo {
    TaskInfo { age: task.age + now.since(*since), ..task.clone() }
}

impl Inner {
    fn of_scope(&self, scope: ScopeId) -> impl Iterator<Item = &(TaskInfo, Time)> {
        self.tasks.iter().filter(move |(key, _)| key.0 == scope).map(|(_, task)| task)
    }
}

impl TaskLog {
    /// Notes the grace period of a type of task that the node has registered.
    pub(crate) fn add_grace(&self, period: Duration) {
        let grace_max = &mut lock(&self.0).grace_max;
        *grace_max = period.max(*grace_max);
    }

    /// Returns how long a leave may take. A service that has not chosen a limit should not have its tasks cut off by the default.
    pub(crate) fn leave_timeout(&self, configured: Duration) -> Duration {
        if configured == LEAVE_TIMEOUT_DEFAULT { configured + lock(&self.0).grace_max } else { configured }
    }

    pub(crate) fn insert(&self, now: Time, scope: ScopeId, task: TaskInfo) -> TaskKey {
        let inner = &mut *lock(&self.0);
        inner.added += 1;
        let key = (scope, task.child.clone(), inner.added);
        inner.tasks.insert(key.clone(), (task, now));
        key
    }

    pub(crate) fn update<T>(&self, key: &TaskKey, change: impl FnOnce(&mut TaskInfo) -> T) -> Option<T> {
        lock(&self.0).tasks.get_mut(key).map(|(task, _)| change(task))
    }

    pub(crate) fn remove(&self, key: &TaskKey) {
        lock(&self.0).tasks.remove(key);
    }

    pub(crate) fn count(&self, attempt: Attempt) {
        lock(&self.0).totals[attempt as usize] += 1;
    }

    /// If such an end of a task of this type is to be logged now, returns how many there were since the last line.
    pub(crate) fn may_log(&self, now: Time, task_type: &'static str, attempt: Attempt) -> Option<u64> {
        lock(&self.0).logged.note(now, (task_type, attempt))
    }

    pub(crate) fn measure(&self, stats: &mut Stats) {
        let [begun, failed, failed_last, aborted] = lock(&self.0).totals;
        (stats.task_attempts, stats.task_attempts_failed, stats.task_attempts_aborted) =
            (begun, failed + failed_last, aborted);
    }

    pub(crate) fn measure_scope(&self, now: Time, scope: ScopeId, stats: &mut ScopeStats) {
        for (task, since) in lock(&self.0).of_scope(scope) {
            let is_running = matches!(task.state, TaskState::Running | TaskState::Finishing);
            stats.tasks_running += u64::from(is_running);
            stats.tasks_waiting += u64::from(!is_running);
            stats.tasks_failing += u64::from(task.error.is_some());
            stats.task_age_nanos_max = stats.task_age_nanos_max.max(nanos(task.age + now.since(*since)));
            stats.task_attempt_max = stats.task_attempt_max.max(task.attempt.into());
        }
    }

    /// Returns a failing task of each type, up to a limit.
    pub(crate) fn failing(&self, now: Time, scope: ScopeId, limit: usize) -> Vec<TaskInfo> {
        let mut named = Vec::<TaskInfo>::new();
        for task in lock(&self.0).of_scope(scope).filter(|(task, _)| task.error.is_some()) {
            if named.len() < limit && named.iter().all(|other| other.task_type != task.0.task_type) {
                named.push(aged(task, now));
            }
        }
        named
    }

    pub(crate) fn of_child(&self, now: Time, scope: ScopeId, child: &ChildId) -> Vec<TaskInfo> {
        let range = (scope, child.clone(), 0)..=(scope, child.clone(), u64::MAX);
        lock(&self.0).tasks.range(range).map(|(_, task)| aged(task, now)).collect()
    }
}
