//! The actor whose waiting tasks and keys are in the dumps, and its node.

use std::future::pending;
use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly, ResourceType,
    Retry, Table, Task, TaskContext, TaskError, TaskOptions,
};
use haulout::{BoxError, Config, Node, ScopeBuilder, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use crate::waiting::LONG;

pub const CLUSTER: &str = "haulout";
pub const SCOPE: &str = "mail";
/// The longest that a backoff or the period of a rate can be.
pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);
/// A century, so that the keys in the dumps do not expire.
const KEY_RETENTION: Duration = Duration::from_secs(100 * YEAR.as_secs());
/// Longer than any test, so that no actor becomes idle and no dormant one is removed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// A line for each subscription, each vote and each finished task, in order.
const LOG: Table<u64, String> = Table::new("log");

#[derive(Default, Serialize, Deserialize)]
pub struct Outbox {
    lines: u64,
    /// When it last started a task. The ends of the waits in a dump count from this.
    pub queued: Option<SystemTime>,
}

/// Whether deliveries can end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Provider {
    Up,
    Down,
}

/// Returns the key of its line.
#[derive(Serialize, Deserialize)]
pub struct Subscribe {
    pub topics: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Vote {
    pub score: f64,
}

/// Starts a task with this name.
#[derive(Serialize, Deserialize)]
pub struct Queue {
    pub name: String,
    pub work: Work,
}

#[derive(Serialize, Deserialize)]
pub enum Work {
    Deliver(Deliver),
    DeliverAt(SystemTime),
    DeliverAfter(Duration),
    Digest,
}

/// Each actor runs one at a time. The variant says what happens while the provider is down.
#[derive(Serialize, Deserialize)]
pub enum Deliver {
    Hangs,
    /// It saves a checkpoint, fails, and asks for the next attempt in a year.
    BacksOff,
}

/// Each actor begins one a year while the provider is down.
#[derive(Serialize, Deserialize)]
pub struct Digest {}

#[derive(Serialize, Deserialize)]
pub struct ReadLog {}

impl_request! {
    Subscribe as "subscribe" => u64;
    Vote as "vote" => ();
    Queue as "queue" => ();
    ReadLog as "read-log" => Vec<String>;
}

impl Actor for Outbox {
    const KIND: &'static str = "outbox";
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<Provider>()];
    type Requests = (Subscribe, Vote, Queue, ReadOnly<ReadLog>, Background<Deliver>, Background<Digest>);
}

impl Outbox {
    fn log(&mut self, line: String, ctx: &ActorContext<Self>) {
        self.lines += 1;
        ctx.table(LOG).put(&self.lines, &line);
    }

    fn log_result(&mut self, result: Result<String, TaskError>, ctx: &ActorContext<Self>) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("the task has no name")?;
        let text = result.unwrap_or_else(|error| error.to_string());
        self.log(format!("{name}: {text}"), ctx);
        Ok(())
    }
}

impl Handle<Subscribe> for Outbox {
    async fn handle(&mut self, subscribe: Subscribe, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.log(subscribe.topics.join(" "), ctx);
        Ok(self.lines)
    }
}

impl Handle<Vote> for Outbox {
    async fn handle(&mut self, Vote { score }: Vote, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.log(format!("{score:?}"), ctx);
        Ok(())
    }
}

impl Handle<Queue> for Outbox {
    async fn handle(&mut self, Queue { name, work }: Queue, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let now = ctx.now();
        self.queued = Some(now);
        match work {
            Work::Deliver(deliver) => ctx.start_task(&name, deliver),
            Work::DeliverAt(time) => ctx.start_task_at(&name, time, Deliver::Hangs),
            Work::DeliverAfter(delay) => ctx.start_task_at(&name, now + delay, Deliver::Hangs),
            Work::Digest => ctx.start_task(&name, Digest {}),
        }
        Ok(())
    }
}

impl HandleRead<ReadLog> for Outbox {
    async fn handle(&self, _: ReadLog, ctx: &ReadContext<Self>) -> Result<Vec<String>, BoxError> {
        let rows = ctx.table(LOG).range(..).await?;
        Ok(rows.into_iter().map(|(_, line)| line).collect())
    }
}

impl Task<Outbox> for Deliver {
    const NAME: &'static str = "deliver";
    type Output = String;

    async fn run(self, task: &TaskContext<Outbox>) -> Result<String, BoxError> {
        match (task.resource()?, self) {
            (Provider::Down, Deliver::Hangs) => pending().await,
            (Provider::Down, Deliver::BacksOff) => {
                task.save_checkpoint(&7_u32).await?;
                Err(Retry::after(YEAR, "the provider is down").into())
            }
            (Provider::Up, _) => {
                let checkpoint: Option<u32> = task.load_checkpoint()?;
                Ok(format!("attempt {}, checkpoint {checkpoint:?}", task.attempt()))
            }
        }
    }
}

impl Task<Outbox> for Digest {
    const NAME: &'static str = "digest";
    type Output = String;

    async fn run(self, task: &TaskContext<Outbox>) -> Result<String, BoxError> {
        Ok(format!("attempt {}", task.attempt()))
    }
}

impl Finish<Deliver> for Outbox {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        self.log_result(result, ctx)
    }
}

impl Finish<Digest> for Outbox {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        self.log_result(result, ctx)
    }
}

pub async fn start(store: &Store, provider: Provider) -> Supervisor {
    start_with_idle_timeout(store, provider, IDLE_TIMEOUT).await
}

pub async fn start_with_idle_timeout(store: &Store, provider: Provider, idle_timeout: Duration) -> Supervisor {
    let deliveries = TaskOptions::default().running_max_per_actor(1).grace_period(Duration::ZERO);
    let digests = match provider {
        Provider::Down => TaskOptions::default().rate_max_per_actor(1, YEAR),
        Provider::Up => TaskOptions::default(),
    };
    let options = ActorOptions::default().idle_timeout(idle_timeout).resource(provider);
    let options = options.task::<Deliver>(deliveries).task::<Digest>(digests);
    join(store, |scope| scope.actor_with::<Outbox>(options)).await
}

/// Starts a node with the actor that `register` adds to its scope.
pub async fn join(store: &Store, register: impl FnOnce(ScopeBuilder) -> ScopeBuilder) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let scope = register(node.scope(SCOPE).store(store.clone()));
    let supervisor = scope.outside_messages().key_retention(KEY_RETENTION).join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}

pub fn subscribe(topics: &[&str]) -> Subscribe {
    Subscribe { topics: topics.iter().map(|&topic| topic.into()).collect() }
}

pub async fn log(supervisor: &Supervisor, actor: &str) -> Vec<String> {
    supervisor.actor::<Outbox>(actor).call(ReadLog {}).within(LONG).await.unwrap()
}
