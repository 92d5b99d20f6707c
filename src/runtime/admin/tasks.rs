//! The tasks of one actor: those that a node holds and those that are only in the store, and an operator's changes to them.

use std::sync::Arc;
use std::time::Duration;

use tracing::info;

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::requests::{ChangeActorTasks, GetTasks};
use crate::admin::{TaskInfo, TaskState, TaskWait};
use crate::base::sort::sort_by;
use crate::error::{AdminError, CallError, InDoubt};
use crate::logging::{Escaped, target};
use crate::proto::InstanceId;
use crate::runtime::rpc::Access;
use crate::runtime::rpc::actor_requests::{ChangeTasks, GetChangeProgress, TaskChange};
use crate::runtime::store::task_rows::Serial;
use crate::runtime::system::random::random;
use crate::spec::{ChildId, is_actor_of};

/// How many tasks a description has.
const TASKS_MAX: usize = 100;
/// How long a node waits for the actor whose tasks it changes. It is below the operator's own timeout, who so learns the cause.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(4);
/// The interval at which an operator asks for the progress of a change that takes longer, and how long that may stand still.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
const STANDSTILL_MAX: Duration = Duration::from_mins(1);

/// Keeps one entry for each name, that of a run if there is one. Then it keeps the failing tasks, the one that holds up an ordered
/// queue, and the oldest.
fn keep_telling(tasks: &mut Vec<TaskInfo>) {
    let is_stored = |task: &TaskInfo| task.state == TaskState::Stored;
    sort_by(tasks, |a, b| a.name.cmp(&b.name).then(is_stored(a).cmp(&is_stored(b))).then(a.age.cmp(&b.age)));
    tasks.dedup_by(|next, first| next.name == first.name);
    let is_behind = |task: &TaskInfo| task.wait == Some(TaskWait::Order);
    let rank = |task: &TaskInfo| (task.error.is_none(), is_stored(task), is_behind(task), Serial::of_id(&task.id));
    sort_by(tasks, |a, b| rank(a).cmp(&rank(b)));
    tasks.truncate(TASKS_MAX);
}

impl Answers<'_> {
    pub(super) async fn tasks(&self, GetTasks { scope, id, reads_store }: GetTasks) -> Answer<Vec<TaskInfo>> {
        let (now, messages) = self.in_loop(move |access| (access.clocks(scope), access.messages(scope))).await?;
        let mut tasks = self.0.tasks.of_child(now, scope, &id);
        if reads_store && let Some(messages) = messages {
            let kind = self.0.actor_tasks.kind_of(scope, &id);
            for mut task in messages.tasks(Some(&id)).await.unwrap_or_default() {
                if kind.as_ref().is_some_and(|kind| !kind.runs(&id, &task.task_type)) {
                    task.wait = Some(TaskWait::UnknownType);
                    task.until = None;
                }
                tasks.push(task);
            }
        }
        keep_telling(&mut tasks);
        Ok(tasks)
    }

    pub(super) async fn change_tasks(&self, request: ChangeActorTasks) -> Answer<usize> {
        let ChangeActorTasks { scope, id, changes, by } = request;
        let kind = self.0.actor_tasks.kind_of(scope, &id);
        let kind = kind.ok_or("its kind is not an actor on this node")?;
        let spec = (kind.spec)(id.as_bytes()).map_err(|error| error.to_string())?;
        let actor = Access::of_node(self.0, scope).on_demand(spec);
        let result = match actor.call(changes.clone()).within(CHANGE_TIMEOUT).await {
            Ok(count) => Ok(count),
            Err(CallError::Undelivered(why)) => return Err(format!("no task was changed: {why}")),
            Err(CallError::InDoubt(why)) => {
                Err(format!("the change was interrupted or is still under way, and can be repeated: {why}"))
            }
        };

        let change = match changes.change {
            TaskChange::Retry => "retry",
            TaskChange::Cancel => "cancel",
        };
        let task = changes.name.as_ref().map(|name| tracing::field::display(Escaped(name)));
        let by = by.as_ref().map(|by| tracing::field::display(Escaped(by)));
        let count = result.as_ref().ok();
        info!(target: target::SCOPE, child = %Escaped(&id), change, task, count, by, "an operator has changed tasks");
        result
    }
}

impl Admin {
    /// Asks these nodes, and one of them for the store's tasks too. A node that does not answer adds nothing.
    pub(super) async fn tasks(&self, nodes: &[InstanceId], id: &ChildId, may_be_stored: bool) -> Vec<TaskInfo> {
        let request = |reads_store| GetTasks { scope: self.access.scope, id: id.clone(), reads_store };
        let mut answers = self.ask_each(nodes.iter().map(|node| (*node, request(false))).collect()).await;
        if may_be_stored && let Some(reader) = answers.keys().next().copied() {
            answers.extend(self.ask_each(vec![(reader, request(true))]).await);
        }
        let mut tasks = Vec::from_iter(answers.into_values().flatten());
        keep_telling(&mut tasks);
        tasks
    }

    /// Asks a member that has the actor's kind, because only such a one knows the spec with which to start it.
    pub(in crate::runtime) async fn change_tasks(
        &self,
        id: ChildId,
        name: Option<&str>,
        change: TaskChange,
    ) -> Result<usize, AdminError> {
        let members = self.roster().await?;
        let mut kinds = members.iter().flat_map(|member| &member.info.kinds);
        let Some(kind) = kinds.find(|kind| is_actor_of(kind, &id)) else {
            return Err(AdminError::Refused("no member has this kind of actor; the id of an actor is KIND/KEY".into()));
        };
        let number = u64::from_le_bytes(random().map_err(|error| AdminError::Refused(error.to_string().into()))?);
        let changes = ChangeTasks { name: name.map(Arc::from), change, number };
        let request = ChangeActorTasks { scope: self.access.scope, id: id.clone(), changes, by: self.by.clone() };
        match self.ask_with_kind(&members, kind, request).await {
            Err(error) if name.is_none() => self.follow_change(id, number, error).await,
            result => result,
        }
    }

    /// Waits for the end of a change that has outlasted its request. Returns `error` if the actor knows nothing of it.
    async fn follow_change(&self, id: ChildId, number: u64, error: AdminError) -> Result<usize, AdminError> {
        let dispatcher = &self.access.dispatcher;
        let actor = self.access.clone().child(id);
        let mut known = None;
        let mut advanced_at = dispatcher.clock.now();
        while dispatcher.clock.now().since(advanced_at) < STANDSTILL_MAX {
            match actor.call(GetChangeProgress { number }).await {
                Ok(Some(progress)) if progress.is_done => return Ok(progress.changed),
                Ok(Some(progress)) => {
                    if known.replace(progress).is_none_or(|before| before.visited < progress.visited) {
                        advanced_at = dispatcher.clock.now();
                    }
                }
                // A slow handler may be in the way.
                Err(CallError::InDoubt(InDoubt::TimeUp)) if known.is_some() => {}
                Ok(None) | Err(_) => break,
            }
            dispatcher.timers.sleep(PROGRESS_INTERVAL).await;
        }
        let Some(progress) = known else { return Err(error) };
        let changed = progress.changed;
        let why =
            format!("the change was interrupted after at least {changed} tasks, and can be repeated for the rest");
        Err(AdminError::Refused(why.into()))
    }
}
