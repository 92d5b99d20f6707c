//! An actor that controls its tasks: their limits, their inputs and their failures. Times are in milliseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use haulout::actor::{Actor, ActorContext, ActorOptions, ActorRef, Background, Finish, Handle};
use haulout::actor::{Retry, Task, TaskContext, TaskError, TaskOptions};
use haulout::admin::TaskWait;
use haulout::messages::MessageId;
use haulout::tasks::{PreparedCopy, TaskFailure, TaskLimits};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Supervisor};
use serde::{Deserialize, Serialize};

use crate::{millis, secs};

/// The begin of an attempt.
#[derive(Clone, Debug)]
pub(super) struct Begun {
    pub(super) key: String,
    pub(super) number: u32,
    pub(super) attempt: u32,
    /// What `prepare_attempt` has copied from the state.
    pub(super) label: String,
    pub(super) at: SystemTime,
}

/// The attempts that have begun.
#[derive(Clone, Default)]
pub(super) struct World(Arc<Mutex<Vec<Begun>>>);

impl World {
    pub(super) fn begun(&self) -> Vec<Begun> {
        self.0.lock().unwrap().clone()
    }

    pub(super) fn numbers(&self) -> Vec<u32> {
        self.begun().iter().map(|begun| begun.number).collect()
    }

    pub(super) fn count_of(&self, key: &str) -> usize {
        self.begun().iter().filter(|begun| begun.key == key).count()
    }

    pub(super) fn service(
        &self,
        tasks: TaskOptions,
        idle_timeout: Duration,
    ) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone + use<> {
        let options = ActorOptions::default().idle_timeout(idle_timeout).resource(self.clone()).task::<Work>(tasks);
        async move |host: Host| Ok(host.scope("s").await?.actor_with::<Tenant>(options.clone()).join().await?)
    }
}

/// Starts nodes whose actors become idle after 2 s, and returns a client's handle to the tenant `t`.
pub(super) async fn start(
    cluster: &Cluster,
    nodes: usize,
    tasks: TaskOptions,
) -> Result<(ActorRef<Tenant>, World), BoxError> {
    let world = World::default();
    cluster.start(nodes, world.service(tasks, secs(2))).await?;
    Ok((cluster.client("s").await?.actor('t'), world))
}

pub(super) fn notes(cluster: &Cluster) -> Vec<String> {
    cluster.store().saved::<Tenant>("tenant/t").unwrap().unwrap_or_default().notes
}

/// Returns the id of each stored row, which changes whenever it is written.
pub(super) async fn row_ids(cluster: &Cluster) -> BTreeMap<String, MessageId> {
    let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
    let mut rows = Vec::new();
    loop {
        let page = messages.page(None, rows.last()).await.unwrap();
        if page.is_empty() {
            return rows.iter().map(|row| (row.alarm().unwrap().to_owned(), row.id())).collect();
        }
        rows.extend(page);
    }
}

/// Returns how many rows were written since `before`, of those that are still there.
pub(super) async fn written_since(cluster: &Cluster, before: &BTreeMap<String, MessageId>) -> usize {
    row_ids(cluster).await.iter().filter(|(name, id)| before.get(*name) != Some(id)).count()
}

/// Returns what the tasks of `t` wait for, as `describe` lists them.
pub(super) async fn waits(cluster: &Cluster) -> Vec<Option<TaskWait>> {
    let description = cluster.client("s").await.unwrap().describe("tenant/t").await.unwrap();
    description.tasks.iter().map(|task| task.wait).collect()
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) is_paused: bool,
    pub(super) paused_until: Option<SystemTime>,
    pub(super) is_in_order: bool,
    pub(super) running_max: Option<usize>,
    pub(super) rate: Option<(usize, u64)>,
    /// Some labels make a function fail.
    pub(super) label: String,
}

pub(super) fn paused() -> Settings {
    Settings { is_paused: true, ..Settings::default() }
}

pub(super) fn in_order() -> Settings {
    Settings { is_in_order: true, ..Settings::default() }
}

pub(super) fn labelled(label: &str) -> Settings {
    Settings { label: label.into(), ..Settings::default() }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tenant {
    settings: Settings,
    pub(super) notes: Vec<String>,
    pub(super) cancelled: usize,
}

/// Starts a task for each number, which is its name.
#[derive(Serialize, Deserialize)]
pub(super) struct Add(pub(super) Range<u32>, pub(super) Work);

#[derive(Serialize, Deserialize)]
pub(super) struct Sleep(pub(super) u64);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Work {
    pub(super) start_time: Option<SystemTime>,
    pub(super) takes: u64,
    /// How many attempts end with a retry after `retry_after`: as failures, or as postponements.
    pub(super) failures: u32,
    pub(super) postponements: u32,
    pub(super) retry_after: u64,
    /// Each attempt saves these as a checkpoint, as a set or in an order of its own.
    pub(super) saves_set: bool,
    pub(super) saves_list: bool,
    pub(super) ballast: String,
    #[serde(skip)]
    pub(super) label: String,
}

pub(super) fn takes(takes: u64) -> Work {
    Work { takes, ..Work::default() }
}

pub(super) fn fails(failures: u32, retry_after: u64) -> Work {
    Work { failures, retry_after, ..Work::default() }
}

haulout::impl_request! {
    Settings as "set" => (), idempotent;
    Add as "add" => ();
    Sleep as "sleep" => ();
}

impl Actor for Tenant {
    const KIND: &'static str = "tenant";
    type Requests = (Settings, Add, Sleep, Background<Work>);
}

impl Handle<Settings> for Tenant {
    async fn handle(&mut self, settings: Settings, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.settings = settings;
        if self.settings.label == "refused" { Err("as ordered".into()) } else { Ok(()) }
    }
}

impl Handle<Add> for Tenant {
    async fn handle(&mut self, Add(numbers, work): Add, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for number in numbers {
            ctx.start_task_at(&number.to_string(), work.start_time.unwrap_or(SystemTime::UNIX_EPOCH), work.clone());
        }
        Ok(())
    }
}

impl Handle<Sleep> for Tenant {
    async fn handle(&mut self, Sleep(time): Sleep, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        assert!(ctx.task_input::<Work>().is_err());
        tokio::time::sleep(millis(time)).await;
        Ok(())
    }
}

impl Task<Tenant> for Work {
    const NAME: &'static str = "work";
    const PREPARED_COPY: PreparedCopy<Self> = PreparedCopy::With(Self::clone);
    type Output = ();

    fn limits_for(Tenant { settings, .. }: &Tenant) -> TaskLimits {
        assert_ne!(settings.label, "panics in limits_for");
        let mut limits = TaskLimits::default().paused(settings.is_paused).in_order(settings.is_in_order);
        if let Some(time) = settings.paused_until {
            limits = limits.paused_until(time);
        }
        if let Some(attempts) = settings.running_max {
            limits = limits.running_max(attempts);
        }
        if let Some((attempts, period)) = settings.rate {
            limits = limits.rate_max(attempts, millis(period));
        }
        limits
    }

    fn prepare_attempt(tenant: &Tenant, work: &mut Self) {
        assert_ne!(tenant.settings.label, "panics in prepare_attempt");
        work.label = tenant.settings.label.clone();
    }

    async fn run(self, task: &TaskContext<Tenant>) -> Result<(), BoxError> {
        let attempt = task.attempt();
        let at = task.child_context().now();
        let begun = Begun { key: task.key().into(), number: task.name().parse()?, attempt, label: self.label, at };
        task.resource::<World>()?.0.lock().unwrap().push(begun);
        if self.saves_set {
            #[allow(clippy::disallowed_types, reason = "its order is the point")]
            task.save_checkpoint(&std::collections::HashSet::<u32>::from_iter(0..30)).await?;
        } else if self.saves_list {
            task.save_checkpoint(&Vec::from_iter((0..30).map(|item| (item + attempt) % 30))).await?;
        }
        tokio::time::sleep(millis(self.takes)).await;
        if attempt <= self.postponements {
            Err(Retry::postpone(millis(self.retry_after)).into())
        } else if attempt <= self.failures {
            Err(Retry::after(millis(self.retry_after), format!("failure {attempt}")).into())
        } else {
            Ok(())
        }
    }

    async fn attempt_failed(
        tenant: &mut Tenant,
        error: &TaskError,
        ctx: &mut ActorContext<Tenant>,
    ) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("no name")?;
        tenant.notes.push(format!("{name} had {error}"));
        match &*tenant.settings.label {
            "fails in attempt_failed" => return Err("a bug".into()),
            "describes" => {
                let TaskFailure { delay, failures, is_last, .. } = ctx.task_failure().ok_or("no failure")?;
                let label = ctx.take_prepared_input::<Work>().map(|work| work.label);
                tenant.notes.push(format!("{delay:?} {failures} {is_last} {label:?}"));
            }
            "cancels" => ctx.cancel_task(name),
            "deletes" => ctx.delete(),
            "pauses" => tenant.settings.is_paused = true,
            _ => {}
        }
        Ok(())
    }
}

impl Finish<Work> for Tenant {
    async fn finish(&mut self, result: Result<(), TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("no name")?;
        let ballast = ctx.task_input::<Work>().map(|work| work.ballast.len());
        match result {
            Err(error) if error.is_cancelled() => self.cancelled += 1,
            Err(error) => self.notes.push(format!("{name} ends with {error}")),
            Ok(()) if self.settings.label == "quiet" => {}
            Ok(()) => self.notes.push(format!("{name} is done")),
        }
        if self.settings.label == "weighs" {
            self.notes.push(format!("{name} has {ballast:?}"));
        }
        Ok(())
    }
}
