//! One customer's webhook endpoint. Each event is a task, so the actor needs no queue of its own.

use std::time::{Duration, SystemTime};

use haulout::BoxError;
use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly,
};
use haulout::actor::{Retry, Task, TaskContext, TaskError, TaskOptions};
use serde::{Deserialize, Serialize};

use super::http::Http;

const HOUR: Duration = Duration::from_secs(3_600);
const RETRIED_FOR: Duration = Duration::from_secs(3 * 86_400);
const FAILURES_MAX: u32 = 10;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Endpoint {
    /// `None` while it is disabled.
    pub(crate) url: Option<String>,
    pub(crate) delivered: u64,
    pub(crate) failed: u64,
    pub(crate) failed_in_a_row: u32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Enable {
    pub(crate) url: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Publish {
    pub(crate) event_id: String,
    pub(crate) body: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Status {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Deliver {
    body: String,
    deadline: SystemTime,
}

haulout::impl_request! {
    Enable as "enable" => ();
    Publish as "publish" => bool;
    Status as "status" => Endpoint, idempotent;
}

impl Actor for Endpoint {
    const KIND: &'static str = "endpoint";
    type Requests = (Enable, Publish, ReadOnly<Status>, Background<Deliver>);
}

impl Handle<Enable> for Endpoint {
    async fn handle(&mut self, Enable { url }: Enable, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.url = Some(url);
        self.failed_in_a_row = 0;
        Ok(())
    }
}

impl Handle<Publish> for Endpoint {
    async fn handle(&mut self, event: Publish, ctx: &mut ActorContext<Self>) -> Result<bool, BoxError> {
        if self.url.is_some() {
            ctx.start_task(&event.event_id, Deliver { body: event.body, deadline: ctx.now() + RETRIED_FOR });
        }
        Ok(self.url.is_some())
    }
}

impl HandleRead<Status> for Endpoint {
    async fn handle(&self, _: Status, _: &ReadContext<Self>) -> Result<Endpoint, BoxError> {
        Ok(self.clone())
    }
}

impl Task<Endpoint> for Deliver {
    const NAME: &'static str = "deliver";
    type Output = ();

    async fn run(self, task: &TaskContext<Endpoint>) -> Result<(), BoxError> {
        if task.child_context().now() > self.deadline {
            return Err(Retry::never("it was not delivered within three days").into());
        }
        let endpoint = task.actor::<Endpoint>(task.key()).call(Status {}).await?;
        let url = endpoint.url.ok_or_else(|| Retry::never("the endpoint is disabled"))?;
        let response = task.resource::<Http>()?.post(&url, task.name(), &self.body).await?;
        let error = format!("the endpoint answered {}", response.status);
        match (response.status, response.retry_after) {
            (200..=299, _) => Ok(()),
            (410, _) => Err(Retry::never(error).into()),
            (_, Some(delay)) => Err(Retry::after(delay.min(6 * HOUR), error).into()),
            (_, None) => Err(error.into()),
        }
    }
}

impl Finish<Deliver> for Endpoint {
    async fn finish(&mut self, result: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        if result.is_ok() {
            self.delivered += 1;
            self.failed_in_a_row = 0;
        } else {
            self.failed += 1;
            self.failed_in_a_row += 1;
        }
        if self.failed_in_a_row >= FAILURES_MAX {
            self.url = None;
        }
        Ok(())
    }
}

pub(crate) fn options(http: Http) -> ActorOptions {
    let deliveries = TaskOptions::default()
        .timeout(Duration::from_secs(10))
        .grace_period(Duration::from_secs(15))
        .attempts_max(u32::MAX) // The deadline ends a delivery.
        .backoff(Duration::from_secs(5), 6 * HOUR)
        .rate_max_per_actor(20, Duration::from_secs(1))
        .running_max_per_actor(8)
        .running_max(500);
    ActorOptions::default().resource(http).task::<Deliver>(deliveries)
}
