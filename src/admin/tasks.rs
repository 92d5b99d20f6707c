//! The tasks of actors, as operators see them.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::base::store_time::{from_system_time, to_system_time};
use crate::spec::ChildId;

/// A [task](crate::actor::Task) whose result is not committed yet. `Display` gives a phrase such as
/// `"turn" (answer) is running, attempt 2, 45s old`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TaskInfo {
    /// Its actor.
    pub child: ChildId,
    /// The name that its handler has given it.
    pub name: Arc<str>,
    /// The name of its type.
    pub task_type: Arc<str>,
    /// The id that all its attempts share.
    pub id: Arc<str>,
    /// What it is doing.
    pub state: TaskState,
    /// The number of its current or last attempt, from 1. It is 0 if the task is known not to have begun.
    pub attempt: u32,
    /// How long ago its handler has started it.
    pub age: Duration,
    /// Why its last attempt or its `finish` has failed, why it can't be read, or that it keeps being cut off by crashes. A task with an
    /// error needs attention.
    pub error: Option<Arc<str>>,
    /// Why it waits. `None` if it does not, or if that is not known: the store only has waits for a time.
    #[serde(default)]
    pub wait: Option<TaskWait>,
    /// When that wait ends by the store's clock, if that is known. Under a rate it is when the actor's next task may begin.
    #[serde(default)]
    pub until: Option<SystemTime>,
    /// How many of its attempts in a row a crash has cut off.
    #[serde(default)]
    pub crashes: u32,
}

/// Why a task waits. `Display` gives a phrase such as `its start time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TaskWait {
    /// Its [start time](crate::actor::ActorContext::start_task_at) has not come.
    StartTime,
    /// An attempt has failed, or has [chosen](crate::actor::Retry) when to run again.
    Backoff,
    /// Crashes have cut off its last attempts, so it backs off or takes turns with other such tasks.
    Crashes,
    /// Its node runs as many of its type as [`running_max`](crate::actor::TaskOptions::running_max) allows.
    NodeLimit,
    /// Its actor runs as many as [`running_max_per_actor`](crate::actor::TaskOptions::running_max_per_actor) or its own limits allow.
    ActorLimit,
    /// Its actor has begun as many as [`rate_max_per_actor`](crate::actor::TaskOptions::rate_max_per_actor) or its own limits allow.
    Rate,
    /// Its actor is about to move or its node is leaving, so it begins on the next node.
    Move,
    /// This version of the service can't deserialize its input or its checkpoint.
    Unreadable,
    /// The node does not know its type. Deploy a version that does, or cancel it.
    UnknownType,
    /// Its node has begun as many of its type as [`rate_max`](crate::actor::TaskOptions::rate_max) allows.
    NodeRate,
    /// Its actor has [paused](crate::tasks::TaskLimits::paused) the tasks of this type.
    Paused,
    /// The tasks of this type run [in order](crate::tasks::TaskLimits::in_order), and an earlier one has not ended.
    Order,
    /// [`limits_for`](crate::actor::Task::limits_for) or [`prepare_attempt`](crate::actor::Task::prepare_attempt) has panicked.
    Panic,
    /// It waits for a permit of the [shared rate](crate::actor::TaskOptions::shared_rate) that its type names.
    SharedRate,
    /// A reason that a later version of haulout has reported.
    // serde needs this variant last.
    #[serde(other)]
    Other,
}

impl TaskWait {
    /// Returns its name in snake case, such as `start_time`.
    pub fn as_str(self) -> &'static str {
        match self {
            TaskWait::StartTime => "start_time",
            TaskWait::Backoff => "backoff",
            TaskWait::Crashes => "crashes",
            TaskWait::NodeLimit => "node_limit",
            TaskWait::ActorLimit => "actor_limit",
            TaskWait::Rate => "rate",
            TaskWait::Move => "move",
            TaskWait::Unreadable => "unreadable",
            TaskWait::UnknownType => "unknown_type",
            TaskWait::NodeRate => "node_rate",
            TaskWait::Paused => "paused",
            TaskWait::Order => "order",
            TaskWait::Panic => "panic",
            TaskWait::SharedRate => "shared_rate",
            TaskWait::Other => "other",
        }
    }
}

impl fmt::Display for TaskWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TaskWait::StartTime => "its start time",
            TaskWait::Backoff => "its retry",
            TaskWait::Crashes => "its turn after crashes",
            TaskWait::NodeLimit => "the node's running_max",
            TaskWait::ActorLimit => "running_max_per_actor",
            TaskWait::Rate => "rate_max_per_actor",
            TaskWait::Move => "its actor's next node",
            TaskWait::Unreadable => "a version that can read it",
            TaskWait::UnknownType => "a version that knows its type",
            TaskWait::NodeRate => "the node's rate_max",
            TaskWait::Paused => "the end of a pause",
            TaskWait::Order => "an earlier task",
            TaskWait::Panic => "a fix for a panic",
            TaskWait::SharedRate => "a permit of its shared rate",
            TaskWait::Other => "something that this version does not know",
        })
    }
}

/// What a task is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TaskState {
    /// An attempt is under way.
    Running,
    /// Its work is done, and its result waits for `finish`.
    Finishing,
    /// It waits for a time, for a limit, or for the next node of its actor. [`TaskInfo::wait`] says which.
    Waiting,
    /// It is only in the store: its actor does not run, or runs on a node that does not know its type.
    #[serde(other)]
    Stored,
}

impl TaskState {
    /// Returns its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            TaskState::Running => "running",
            TaskState::Finishing => "finishing",
            TaskState::Waiting => "waiting",
            TaskState::Stored => "stored",
        }
    }
}

impl fmt::Display for TaskInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TaskInfo { name, task_type, state, attempt, age, error, .. } = self;
        let age = humantime::format_duration(Duration::from_secs(age.as_secs()));
        write!(f, "\"{name}\" ({task_type}) is {}, attempt {attempt}, {age} old", state.as_str())?;
        if let Some(wait) = self.wait {
            write!(f, "; waits for {wait}")?;
        }
        if let Some(until) = self.until {
            // The time may come from another node, and no later one can be formatted.
            let until = to_system_time(from_system_time(until));
            write!(f, " until {}", humantime::format_rfc3339_seconds(until))?;
        }
        if let Some(error) = error {
            write!(f, "; last error: {error}")?;
        }
        Ok(())
    }
}
