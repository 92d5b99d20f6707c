//! The tasks of one actor: those that a node holds, and those that are only in the store.

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::requests::GetTasks;
use crate::admin::{TaskInfo, TaskState};
use crate::proto::InstanceId;
use crate::proto::base::sort::sort_by;
use crate::spec::ChildId;

/// How many tasks a description has.
const TASKS_MAX: usize = 100;

/// Keeps one entry for each name, that of a run if there is one, and then the failing and the oldest tasks.
fn keep_telling(tasks: &mut Vec<TaskInfo>) {
    let is_stored = |task: &TaskInfo| task.state == TaskState::Stored;
    sort_by(tasks, |a, b| a.name.cmp(&b.name).then(is_stored(a).cmp(&is_stored(b))).then(a.age.cmp(&b.age)));
    tasks.dedup_by(|next, first| next.name == first.name);
    sort_by(tasks, |a, b| (a.error.is_none(), is_stored(a), b.age).cmp(&(b.error.is_none(), is_stored(b), a.age)));
    tasks.truncate(TASKS_MAX);
}

impl Answers<'_> {
    pub(super) async fn tasks(&self, GetTasks { scope, id, reads_store }: GetTasks) -> Answer<Vec<TaskInfo>> {
        let now = self.0.with(|_, now| now);
        let mut tasks = self.0.tasks.of_child(now, scope, &id);
        if reads_store && let Some(messages) = self.in_loop(move |access| access.messages(scope)).await? {
            tasks.extend(messages.tasks(Some(&id)).await.unwrap_or_default());
        }
        keep_telling(&mut tasks);
        Ok(tasks)
    }
}

impl Admin {
    /// Asks these nodes, and one of them for the store's tasks too. A node that is older than 0.1.4 refuses, and adds nothing.
    pub(super) async fn tasks(&self, nodes: &[InstanceId], id: &ChildId, may_be_stored: bool) -> Vec<TaskInfo> {
        let request = |reads_store| GetTasks { scope: self.access.scope, id: id.clone(), reads_store };
        let mut answers = self.ask_each(nodes.iter().map(|node| (*node, request(false))).collect()).await;
        let reader = answers.keys().next().filter(|_| may_be_stored).map(|node| (*node, request(true)));
        answers.extend(self.ask_each(reader.into_iter().collect()).await);
        let mut tasks = Vec::from_iter(answers.into_values().flatten());
        keep_telling(&mut tasks);
        tasks
    }
}
