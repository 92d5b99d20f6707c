//! The requests that every actor answers by itself. Nodes of different versions exchange them.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ChildRef, Request};
use crate::error::{CallError, Undelivered};
use crate::proto::rpc::Metadata;

/// The pause before a wait for a task is taken up again, as after a move.
const WAIT_PAUSE: Duration = Duration::from_millis(50);

/// Starts an actor, and does nothing else.
#[derive(Serialize, Deserialize)]
pub(crate) struct StartActor {}

impl Request for StartActor {
    const NAME: &'static str = "haulout:start";
    type Reply = ();
}

/// Is answered when the actor has no task with this name, and that is committed.
#[derive(Serialize, Deserialize)]
pub(crate) struct WaitForTask {
    pub(crate) name: Arc<str>,
}

impl Request for WaitForTask {
    const NAME: &'static str = "haulout:wait-for-task";
    type Reply = ();
}

/// What an operator does to tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TaskChange {
    Retry,
    Cancel,
}

/// Changes the task with this name, or all. The reply says how many have changed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ChangeTasks {
    pub(crate) name: Option<Arc<str>>,
    pub(crate) change: TaskChange,
    /// The number under which the operator asks for its progress, if it takes longer than a call.
    #[serde(default)]
    pub(crate) number: u64,
}

impl Request for ChangeTasks {
    const NAME: &'static str = "haulout:change-tasks";
    type Reply = usize;
}

/// Asks how far the change of all tasks with this number has got. The reply is `None` if this run of the actor does not know it.
#[derive(Serialize, Deserialize)]
pub(crate) struct GetChangeProgress {
    pub(crate) number: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ChangeProgress {
    /// How many tasks it has gone through, and how many of those it has changed. Both are committed.
    pub(crate) visited: usize,
    pub(crate) changed: usize,
    pub(crate) is_done: bool,
}

impl Request for GetChangeProgress {
    const NAME: &'static str = "haulout:change-progress";
    type Reply = Option<ChangeProgress>;
}

impl ChildRef {
    /// Makes the call of [`WaitForTask`] again for as long as it ends without an answer, until the time is up. One call takes
    /// up to `call_max`, and has the metadata of that moment.
    pub(crate) async fn wait_for_task(
        &self,
        name: &str,
        metadata: &(dyn Fn() -> Metadata + Sync),
        within: Duration,
        call_max: Duration,
    ) -> Result<(), CallError> {
        let handle = self.handle.as_ref().map_err(|error| Undelivered::from(error.clone()))?;
        let dispatcher = &handle.access.dispatcher;
        let began = dispatcher.clock.now();
        let time_left = || within.saturating_sub(dispatcher.clock.now().since(began));
        // A wait saves nothing, and an actor that does not exist has no task.
        let actor = self.with_if_exists(false);
        loop {
            let call = actor.call(WaitForTask { name: name.into() });
            match call.with_all_metadata(&metadata()).within(time_left().min(call_max)).await {
                Err(error) if error.is_temporary() && time_left() > 2 * WAIT_PAUSE => {}
                result => return result,
            }
            dispatcher.timers.sleep(WAIT_PAUSE).await;
        }
    }
}
