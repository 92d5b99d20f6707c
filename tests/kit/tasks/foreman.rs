//! An actor whose handlers and tasks carry out scripts. Times are in milliseconds.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use haulout::actor::{Actor, ActorContext, ActorOptions, ActorRef, Background, Finish, Handle, HandleStream};
use haulout::actor::{Retry, Streamed, Subscriber, Task, TaskContext, TaskError, TaskOptions};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Request, Supervisor};
use serde::{Deserialize, Serialize};

use crate::{millis, secs};

/// What is outside the cluster.
#[derive(Clone, Default)]
pub(super) struct Outside {
    /// What the attempts have done, such as `a1 begins`, `a1 ends` or `a1 is dropped` for the first attempt at the task `a`.
    events: Arc<Mutex<Vec<String>>>,
    begun: Arc<Mutex<Vec<Begun>>>,
    /// The nodes on which a task wants its process to crash.
    pub(super) crashing: Arc<Mutex<Vec<String>>>,
    pub(super) ids: Arc<Mutex<Vec<String>>>,
    pub(super) breaks_finish: Arc<AtomicBool>,
    pub(super) crashes_in_finish: Arc<AtomicBool>,
    /// Whether `finish` takes 10 ms, and starts its task again.
    pub(super) repeats_tasks: Arc<AtomicBool>,
    /// Whether tasks take their checkpoints for text, as another version might.
    pub(super) misreads_checkpoints: Arc<AtomicBool>,
}

/// The begin of an attempt.
#[derive(Clone, Debug)]
pub(super) struct Begun {
    pub(super) key: String,
    pub(super) name: String,
    pub(super) at: SystemTime,
}

impl Outside {
    pub(super) fn begun(&self) -> Vec<Begun> {
        self.begun.lock().unwrap().clone()
    }

    pub(super) fn events(&self) -> Vec<String> {
        self.events.lock().unwrap().clone()
    }

    pub(super) fn count(&self, ending: &str) -> usize {
        self.events().iter().filter(|event| event.ends_with(ending)).count()
    }

    pub(super) fn options(&self, tasks: TaskOptions) -> ActorOptions {
        ActorOptions::default()
            .idle_timeout(secs(1))
            .resource(self.clone())
            .task::<Job>(tasks)
            .task::<Watch>(TaskOptions::default().grace_period(secs(0)))
    }

    pub(super) fn service(
        &self,
        tasks: TaskOptions,
    ) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone + use<> {
        let options = self.options(tasks);
        async move |host: Host| Ok(host.scope("s").await?.actor_with::<Foreman>(options.clone()).join().await?)
    }
}

/// Starts nodes, and returns a client's handle to the foreman `f`.
pub(super) async fn start(
    cluster: &Cluster,
    nodes: usize,
    tasks: TaskOptions,
) -> Result<(ActorRef<Foreman>, Outside), BoxError> {
    let outside = Outside::default();
    cluster.start(nodes, outside.service(tasks)).await?;
    Ok((cluster.client("s").await?.actor('f'), outside))
}

pub(super) fn saved(cluster: &Cluster, key: impl std::fmt::Display) -> Vec<String> {
    cluster.store().saved::<Foreman>(format!("foreman/{key}")).unwrap().unwrap_or_default().notes
}

/// Returns how many rows of messages and tasks the store has.
pub(super) async fn rows(cluster: &Cluster) -> usize {
    cluster.store().handle().messages(&cluster.config().cluster, "s").page(None, None).await.unwrap().len()
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Foreman {
    pub(super) notes: Vec<String>,
}

impl Actor for Foreman {
    const KIND: &'static str = "foreman";
    type Requests = (Do, Streamed<Follow>, Background<Job>, Background<Watch>);
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Order {
    Start(char, Vec<Step>),
    StartAt(char, SystemTime, Vec<Step>),
    /// Starts a task for each of these numbers, which is its name.
    StartEach(Range<u32>, Vec<Step>),
    Watch,
    Cancel(char),
    Note(String),
    NoteMetadata,
    SetMetadata(String, String),
    Send(char, Do),
    Alarm(Do),
    /// Sets an alarm with this name, in this many seconds.
    AlarmIn(String, u64),
    Call(char, Do),
    CancelAlarm(String),
    /// Starts this many tasks with an input of this size.
    StartMany(usize, usize),
    Wait(u64),
    Fail,
    Delete,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Do(pub(super) Vec<Order>);

impl Request for Do {
    const NAME: &'static str = "do";
    type Reply = Vec<String>;
}

pub(super) fn orders(all: impl IntoIterator<Item = Order>) -> Do {
    Do(all.into_iter().collect())
}

pub(super) fn task(name: char, steps: impl IntoIterator<Item = Step>) -> Order {
    Order::Start(name, steps.into_iter().collect())
}

fn listed<'a>(metadata: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    Vec::from_iter(metadata.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

impl Handle<Do> for Foreman {
    async fn handle(&mut self, Do(all): Do, ctx: &mut ActorContext<Self>) -> Result<Vec<String>, BoxError> {
        for order in all {
            match order {
                Order::Start(name, steps) => ctx.start_task(&name.to_string(), Job { steps }),
                Order::StartAt(name, time, steps) => ctx.start_task_at(&name.to_string(), time, Job { steps }),
                Order::StartEach(numbers, steps) => {
                    for number in numbers {
                        ctx.start_task(&number.to_string(), Job { steps: steps.clone() });
                    }
                }
                Order::Watch => ctx.start_task("watch", Watch {}),
                Order::Cancel(name) => ctx.cancel_task(&name.to_string()),
                Order::Note(note) => self.notes.push(note),
                Order::NoteMetadata => self.notes.push(listed(ctx.metadata())),
                Order::SetMetadata(name, value) => ctx.set_metadata(&name, &value),
                Order::Send(to, request) => ctx.actor::<Self>(to).send(request),
                Order::Alarm(request) => ctx.alarm("alarm", ctx.now() + millis(100), request),
                Order::AlarmIn(name, seconds) => ctx.alarm(&name, ctx.now() + secs(seconds), orders([])),
                Order::Call(to, request) => _ = ctx.actor::<Self>(to).call(request).await?,
                Order::CancelAlarm(name) => ctx.cancel_alarm(&name),
                Order::StartMany(count, bytes) => {
                    for number in 0..count {
                        ctx.start_task(&number.to_string(), Job { steps: vec![Step::Ballast("x".repeat(bytes))] });
                    }
                }
                Order::Wait(time) => tokio::time::sleep(millis(time)).await,
                Order::Fail => Err("as ordered")?,
                Order::Delete => ctx.delete(),
            }
        }
        Ok(self.notes.clone())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Follow {}

impl Request for Follow {
    const NAME: &'static str = "follow";
    type Reply = u64;
}

impl HandleStream<Follow> for Foreman {
    async fn handle(
        &mut self,
        _: Follow,
        to: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        to.keep_open();
        Ok(())
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Step {
    Sleep(u64),
    /// Fails the attempts before this one.
    FailBefore(u32),
    /// Ends the attempts before this one with a `Retry` after this time: as failed, or as not failed.
    RetryBefore(u32, u64),
    PostponeBefore(u32, u64),
    Never,
    /// Has the test crash the process.
    Crash,
    Panic,
    /// Counts up to this number, with a checkpoint each second. The output says where it has begun.
    Count(u64),
    LargeCheckpoint(usize),
    Publish(u64),
    Output(usize),
    OutputMetadata,
    Ballast(String),
    Ask(char, Do),
    WaitFor(char, char),
    Checkpoint(u64),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Job {
    steps: Vec<Step>,
}

/// Records how an attempt ends.
struct Attempt(Outside, String, &'static str);

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.events.lock().unwrap().push(format!("{} {}", self.1, self.2));
    }
}

impl Task<Foreman> for Job {
    const NAME: &'static str = "job";
    type Output = String;

    async fn run(self, task: &TaskContext<Foreman>) -> Result<String, BoxError> {
        let outside = task.resource::<Outside>()?;
        let label = format!("{}{}", task.name(), task.attempt());
        outside.ids.lock().unwrap().push(task.id().into());
        let begun = Begun { key: task.key().into(), name: task.name().into(), at: task.child_context().now() };
        outside.begun.lock().unwrap().push(begun);
        drop(Attempt(outside.clone(), label.clone(), "begins"));
        let mut attempt = Attempt(outside, label, "is dropped");
        let mut output = "done".to_owned();
        for step in self.steps {
            match step {
                Step::Sleep(time) => tokio::time::sleep(millis(time)).await,
                Step::FailBefore(first) if task.attempt() < first => {
                    attempt.2 = "fails";
                    Err("as scripted")?
                }
                Step::RetryBefore(first, time) if task.attempt() < first => {
                    Err(Retry::after(millis(time), "as scripted"))?
                }
                Step::PostponeBefore(first, time) if task.attempt() < first => Err(Retry::postpone(millis(time)))?,
                Step::FailBefore(_) | Step::RetryBefore(..) | Step::PostponeBefore(..) => {}
                Step::Never => Err(Retry::never("for good"))?,
                Step::Crash => {
                    attempt.0.crashing.lock().unwrap().push(task.child_context().node().into());
                    std::future::pending().await
                }
                Step::Checkpoint(value) => task.save_checkpoint(&value).await?,
                Step::WaitFor(key, name) => {
                    task.actor::<Foreman>(key).wait_for_task(&name.to_string(), secs(200)).await?
                }
                Step::Panic => panic!("as scripted"),
                Step::Count(last) => {
                    if attempt.0.misreads_checkpoints.load(Ordering::Relaxed) {
                        task.load_checkpoint::<String>().map_err(|error| format!("counting: {error}"))?;
                    }
                    let first = task.load_checkpoint()?.unwrap_or(0);
                    output = format!("from {first}");
                    for number in first..last {
                        tokio::time::sleep(secs(1)).await;
                        task.save_checkpoint(&(number + 1)).await?;
                    }
                }
                Step::LargeCheckpoint(bytes) => task.save_checkpoint(&"x".repeat(bytes)).await?,
                Step::Publish(item) => task.publish::<Follow>(item),
                Step::Output(bytes) => output = "x".repeat(bytes),
                Step::OutputMetadata => output = listed(task.metadata()),
                Step::Ballast(text) => output = text.len().to_string(),
                Step::Ask(to, request) => output = task.actor::<Foreman>(to).call(request).await?.join(","),
            }
        }
        attempt.2 = "ends";
        drop(attempt);
        Ok(output)
    }
}

impl Finish<Job> for Foreman {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("no name")?;
        let outside = ctx.resource::<Outside>()?;
        let is_cancelled = result.as_ref().is_err_and(TaskError::is_cancelled);
        assert!(is_cancelled || outside.ids.lock().unwrap().iter().rev().any(|id| Some(&**id) == ctx.task_id()));
        if outside.crashes_in_finish.load(Ordering::Relaxed) {
            // The result is stored meanwhile.
            tokio::time::sleep(millis(1_500)).await;
            outside.crashing.lock().unwrap().push(ctx.child_context().node().into());
            std::future::pending::<()>().await;
        }
        if outside.repeats_tasks.load(Ordering::Relaxed) {
            tokio::time::sleep(millis(10)).await;
            ctx.start_task(name, Job { steps: Vec::new() });
            return Ok(());
        }
        self.notes.push(format!("{name}: {}", result.unwrap_or_else(|error| error.to_string())));
        if outside.breaks_finish.load(Ordering::Relaxed) { Err("a bug".into()) } else { Ok(()) }
    }
}

/// Never ends, and has no grace period.
#[derive(Serialize, Deserialize)]
pub(super) struct Watch {}

impl Task<Foreman> for Watch {
    const NAME: &'static str = "watch";
    type Output = ();

    async fn run(self, _: &TaskContext<Foreman>) -> Result<(), BoxError> {
        std::future::pending().await
    }
}

impl Finish<Watch> for Foreman {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Err("it never ends".into())
    }
}
