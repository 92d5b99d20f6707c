//! A task that waits for its start time in 2096. The id of its head has the mark that says so.

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::admin::TaskWait;
use haulout::{BoxError, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::node::{self, CLUSTER, future};
use crate::waiting::{LONG, until};

const SCOPE: &str = "calendars";
const ID: &str = "calendar/ann";

#[derive(Default, Serialize, Deserialize)]
struct Calendar {
    reminded: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Plan {}

#[derive(Serialize, Deserialize)]
struct Reminder {
    text: String,
}

impl_request!(Plan as "plan" => ());

impl Actor for Calendar {
    const KIND: &'static str = "calendar";
    type Requests = (Plan, Background<Reminder>);
}

impl Handle<Plan> for Calendar {
    async fn handle(&mut self, _: Plan, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task_at("jubilee", future(), Reminder { text: "celebrate".into() });
        Ok(())
    }
}

impl Task<Calendar> for Reminder {
    const NAME: &'static str = "reminder";
    type Output = String;

    async fn run(self, _: &TaskContext<Calendar>) -> Result<String, BoxError> {
        Ok(self.text)
    }
}

impl Finish<Reminder> for Calendar {
    async fn finish(&mut self, result: Result<String, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.reminded.push(result?);
        Ok(())
    }
}

async fn start(store: &Store) -> Supervisor {
    node::start(store, SCOPE, |scope| scope.actor::<Calendar>()).await
}

async fn reminded(store: &Store) -> Vec<String> {
    let state = store.saved_states(CLUSTER, SCOPE).get(ID).await.unwrap();
    state.expect(ID).decode::<Calendar>().unwrap().reminded
}

pub(super) async fn fill(store: &Store) {
    let supervisor = start(store).await;
    supervisor.actor::<Calendar>("ann").call(Plan {}).within(LONG).await.unwrap();
    node::leave(supervisor).await;
}

pub(super) async fn check_stored(store: &Store) {
    let tasks = store.messages(CLUSTER, SCOPE).tasks(None).await.unwrap();
    let waits = Vec::from_iter(tasks.iter().map(|task| (&*task.name, task.wait, task.until)));
    assert_eq!(waits, [("jubilee", Some(TaskWait::StartTime), Some(future()))]);
    assert!(reminded(store).await.is_empty());
}

/// Checks that the task still waits beside a node, and that it has its input when an operator lets it run.
pub(super) async fn check_with_a_node(store: &Store) {
    let supervisor = start(store).await;
    check_stored(store).await;

    assert_eq!(supervisor.retry_tasks(ID, Some("jubilee")).await, Ok(1));
    until("the task has finished", async || reminded(store).await == ["celebrate"]).await;
    node::leave(supervisor).await;
}
