//! The actor whose failures and whose rate are in the dumps.

use std::future::pending;
use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, Background, Finish, Handle, ResourceType, Retry, Task, TaskContext, TaskError,
};
use haulout::admin::TaskInfo;
use haulout::tasks::TaskFailure;
use haulout::{BoxError, ChildId, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::node::{CLUSTER, SCOPE};
use crate::waiting::{LONG, until};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Mailer {
    /// A line for each failed attempt and each finished task, in order.
    pub(super) log: Vec<String>,
    /// When its first task was started.
    pub(super) created: Option<SystemTime>,
}

/// While it is down, some tasks fail and `attempt_failed` hangs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Relay {
    Up,
    Down,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Submit {
    deliver: Deliver,
}

/// The variant says what an attempt does while the relay is down.
#[derive(Serialize, Deserialize)]
pub(super) enum Deliver {
    Succeeds,
    Retries,
    GivesUp,
}

impl_request!(Submit as "submit" => ());

impl Actor for Mailer {
    const KIND: &'static str = "mailer";
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<Relay>()];
    type Requests = (Submit, Background<Deliver>);
}

impl Handle<Submit> for Mailer {
    async fn handle(&mut self, submit: Submit, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.created.get_or_insert(ctx.now());
        ctx.start_task("letter", submit.deliver);
        Ok(())
    }
}

impl Task<Mailer> for Deliver {
    const NAME: &'static str = "deliver";
    type Output = u32;

    async fn run(self, task: &TaskContext<Mailer>) -> Result<u32, BoxError> {
        match (task.resource()?, self) {
            (Relay::Down, Deliver::Retries) => Err(Retry::after(Duration::from_secs(7), "relay down").into()),
            (Relay::Down, Deliver::GivesUp) => Err(Retry::never("relay down").into()),
            _ => Ok(task.attempt()),
        }
    }

    async fn attempt_failed(
        mailer: &mut Mailer,
        error: &TaskError,
        ctx: &mut ActorContext<Mailer>,
    ) -> Result<(), BoxError> {
        if matches!(ctx.resource()?, Relay::Down) {
            return pending().await;
        }
        let TaskFailure { delay, failures, is_last, .. } = ctx.task_failure().ok_or("no failure")?;
        mailer.log.push(format!("{}: failure {failures}, delay {delay:?}, last {is_last}", cause(error)));
        Ok(())
    }
}

impl Finish<Deliver> for Mailer {
    async fn finish(&mut self, result: Result<u32, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.log.push(match result {
            Ok(attempt) => format!("delivered by attempt {attempt}"),
            Err(error) => format!("given up: {}", cause(&error)),
        });
        Ok(())
    }
}

/// Returns the task's own error, without the library's wording around it.
fn cause(error: &TaskError) -> String {
    match error {
        TaskError::Failed(text) => text.to_string(),
        other => format!("{other:?}"),
    }
}

pub(super) async fn submit(supervisor: &Supervisor, mailer: &str, deliver: Deliver) {
    supervisor.actor::<Mailer>(mailer).call(Submit { deliver }).within(LONG).await.unwrap();
}

pub(super) async fn saved(store: &Store, mailer: &str) -> Mailer {
    let state = store.saved_states(CLUSTER, SCOPE).get(format!("mailer/{mailer}")).await.unwrap();
    state.unwrap().decode().unwrap()
}

pub(super) async fn stored_tasks(store: &Store, mailer: &str) -> Vec<TaskInfo> {
    let id = ChildId::new(format!("mailer/{mailer}")).unwrap();
    store.messages(CLUSTER, SCOPE).tasks(Some(&id)).await.unwrap()
}

pub(super) async fn await_tasks(store: &Store, mailer: &str) {
    until(&format!("the tasks of {mailer} finish"), async || stored_tasks(store, mailer).await.is_empty()).await;
}
