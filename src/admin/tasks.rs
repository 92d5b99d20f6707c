//! The tasks of actors, as operators see them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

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
    /// Why its last attempt or its `finish` has failed, or why it can't be read. A task with an error needs attention.
    pub error: Option<Arc<str>>,
}

/// What a task is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TaskState {
    /// An attempt is under way.
    Running,
    /// Its work is done, and its result waits for `finish`.
    Finishing,
    /// It waits for the end of a backoff, for the node's limit, or for the next node of its actor.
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
        error.iter().try_for_each(|error| write!(f, "; last error: {error}"))
    }
}
