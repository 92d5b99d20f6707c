//! One customer's webhook endpoint. Each event is a task, so the actor needs no queue of its own.

use std::time::{Duration, SystemTime};

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleRead, ReadContext};
use haulout::actor::{ReadOnly, Retry, Table, Task, TaskContext, TaskError, TaskOptions};
use haulout::tasks::{PreparedCopy, TaskLimits};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::http::{Http, Response};

const HOUR: Duration = Duration::from_hours(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRIED_FOR: Duration = Duration::from_hours(3 * 24);
const FAILURES_MAX: u32 = 10;
const LOGGED_MAX: u64 = 1_000;

/// The last attempts by their number, each with the id of its event and its result.
pub(crate) const LOG: Table<u64, (String, String)> = Table::new("attempts");

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) url: String,
    pub(crate) per_second: usize,
    pub(crate) is_enabled: bool,
    pub(crate) is_in_order: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Endpoint {
    pub(crate) settings: Settings,
    pub(crate) attempts: u64,
    pub(crate) delivered: u64,
    pub(crate) failed: u64,
    pub(crate) failed_in_a_row: u32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Publish {
    pub(crate) event_id: String,
    pub(crate) body: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Status {}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Deliver {
    body: String,
    deadline: SystemTime,
    #[serde(skip)]
    url: String,
}

haulout::impl_request! {
    // Not idempotent: a retry could undo a later change, also the one that disables a failing endpoint. Callers give it a key.
    Settings as "configure" => ();
    Publish as "publish" => ();
    Status as "status" => Endpoint, idempotent;
}

impl Actor for Endpoint {
    const KIND: &'static str = "endpoint";
    type Requests = (Settings, Publish, ReadOnly<Status>, Background<Deliver>);
}

impl Handle<Settings> for Endpoint {
    async fn handle(&mut self, settings: Settings, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.settings = settings;
        self.failed_in_a_row = 0;
        Ok(())
    }
}

impl Handle<Publish> for Endpoint {
    async fn handle(&mut self, event: Publish, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let deadline = ctx.now() + RETRIED_FOR;
        ctx.start_task(&event.event_id, Deliver { body: event.body, deadline, url: String::new() });
        Ok(())
    }
}

impl HandleRead<Status> for Endpoint {
    async fn handle(&self, _: Status, _: &ReadContext<Self>) -> Result<Endpoint, BoxError> {
        Ok(self.clone())
    }
}

impl Task<Endpoint> for Deliver {
    const NAME: &'static str = "deliver";
    const PREPARED_COPY: PreparedCopy<Self> = PreparedCopy::With(Self::clone);
    type Output = ();

    fn limits_for(Endpoint { settings, .. }: &Endpoint) -> TaskLimits {
        let limits = TaskLimits::default().rate_max(settings.per_second, Duration::from_secs(1));
        limits.paused(!settings.is_enabled).in_order(settings.is_in_order)
    }

    fn prepare_attempt(endpoint: &Endpoint, delivery: &mut Self) {
        delivery.url = endpoint.settings.url.clone();
    }

    async fn run(self, task: &TaskContext<Endpoint>) -> Result<(), BoxError> {
        let http = task.resource::<Http>()?;
        let request = http.post(&self.url, task.name(), &self.body);
        let response = timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(|_| Err("no answer".into()));
        let is_last = task.child_context().now() > self.deadline;
        let (error, retry_after) = match response {
            Ok(Response { status: 200..=299, .. }) => return Ok(()),
            Ok(Response { status: 410, .. }) => return Err(Retry::never("the endpoint is gone").into()),
            Ok(Response { status, retry_after }) => (format!("the endpoint answered {status}").into(), retry_after),
            Err(error) => (error, None),
        };
        match retry_after {
            _ if is_last => Err(Retry::never(error).into()),
            Some(delay) => Err(Retry::after(delay.min(6 * HOUR), error).into()),
            None => Err(error),
        }
    }

    async fn attempt_failed(
        endpoint: &mut Endpoint,
        error: &TaskError,
        ctx: &mut ActorContext<Endpoint>,
    ) -> Result<(), BoxError> {
        let failure = ctx.task_failure().ok_or("no failure")?;
        match failure.delay {
            Some(delay) => endpoint.log(&format!("{error}; retried in {} s", delay.as_secs()), ctx),
            None => endpoint.log(&error.to_string(), ctx),
        }
        // The failure of a URL that has been replaced says nothing about the new one.
        let is_outdated = ctx.take_prepared_input::<Self>().is_some_and(|used| used.url != endpoint.settings.url);
        if failure.is_last && !is_outdated {
            endpoint.failed_in_a_row += 1;
            endpoint.settings.is_enabled &= endpoint.failed_in_a_row < FAILURES_MAX;
        }
        Ok(())
    }
}

impl Finish<Deliver> for Endpoint {
    async fn finish(&mut self, result: Result<(), TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match result {
            Ok(()) => {
                self.log("delivered", ctx);
                self.delivered += 1;
                self.failed_in_a_row = 0;
            }
            Err(_) => self.failed += 1,
        }
        Ok(())
    }
}

impl Endpoint {
    fn log(&mut self, result: &str, ctx: &ActorContext<Self>) {
        self.attempts += 1;
        let event_id = ctx.task_name().unwrap_or_default();
        // An error may quote the customer's server, and a row can't hold a NUL.
        ctx.table(LOG).put(&self.attempts, &(event_id.replace('\0', ""), result.replace('\0', "")));
        ctx.table(LOG).delete(&self.attempts.saturating_sub(LOGGED_MAX));
    }
}

pub(crate) fn options(http: Http) -> ActorOptions {
    let deliveries = TaskOptions::default()
        .grace_period(Duration::from_secs(15))
        .attempts_max(u32::MAX) // The deadline ends a delivery.
        .backoff(Duration::from_secs(5), 6 * HOUR)
        .running_max_per_actor(8)
        .running_max(500);
    ActorOptions::default().resource(http).task::<Deliver>(deliveries)
}
