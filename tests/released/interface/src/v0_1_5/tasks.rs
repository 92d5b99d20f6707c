//! Start times, retries and limits of tasks, and what operators do with those that wait.

use std::future::pending;
use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, Retry, Task, TaskContext, TaskError, TaskOptions,
};
use haulout::admin::{TaskInfo, TaskWait};
use haulout::messages::PendingMessage;
use haulout::testing::{Cluster, Host, seeds};
use haulout::{AdminError, BoxError, CallError, InDoubt, Node, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::fixture::{SCOPE, secs};

const HOUR: Duration = secs(3_600);

const _: fn(TaskInfo) -> u32 = |task| task.crashes;

#[derive(Default, Serialize, Deserialize)]
struct Printer {
    /// The name of each finished task, with the number of its last attempt or its error.
    results: Vec<(String, Result<u32, TaskError>)>,
}

#[derive(Serialize, Deserialize)]
enum Print {
    Succeed,
    Hang,
    /// The first attempt fails, and asks for the next in an hour.
    RetryLater,
    /// The first three attempts each ask for another in an hour. That is more than `attempts_max`.
    Postpone,
    GiveUp,
    /// The first three attempts each fail after a new checkpoint.
    FailWithProgress,
}

#[derive(Serialize, Deserialize)]
struct Start {
    name: String,
    time: Option<SystemTime>,
    print: Print,
}

impl_request!(Start as "start" => ());

impl Actor for Printer {
    const KIND: &'static str = "printer";
    type Requests = (Start, Background<Print>);
}

impl Handle<Start> for Printer {
    async fn handle(&mut self, start: Start, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match start.time {
            Some(time) => ctx.start_task_at(&start.name, time, start.print),
            None => ctx.start_task(&start.name, start.print),
        }
        Ok(())
    }
}

impl Task<Printer> for Print {
    const NAME: &'static str = "print";
    type Output = u32;

    async fn run(self, task: &TaskContext<Printer>) -> Result<u32, BoxError> {
        match (self, task.attempt()) {
            (Print::Hang, _) => pending().await,
            (Print::RetryLater, 1) => Err(Retry::after(HOUR, "no paper").into()),
            (Print::Postpone, 1..=3) => Err(Retry::postpone(HOUR).into()),
            (Print::GiveUp, _) => Err(Retry::never("no such tray").into()),
            (Print::FailWithProgress, page @ 1..=3) => {
                task.save_checkpoint(&page).await?;
                Err("a paper jam".into())
            }
            (_, attempt) => Ok(attempt),
        }
    }
}

impl Finish<Print> for Printer {
    async fn finish(&mut self, result: Result<u32, TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let name = ctx.task_name().ok_or("the task has no name")?;
        self.results.push((name.into(), result));
        Ok(())
    }
}

/// Starts one node, whose tasks have two attempts and these further options.
async fn start_node(cluster: &Cluster, options: TaskOptions) -> Result<Supervisor, BoxError> {
    let options = options.attempts_max(2).grace_period(Duration::ZERO);
    let service = move |host: Host| async move {
        let node = Node::builder(host.config()).leave_timeout_includes_tasks(true).start().await?;
        let scope = node.scope(SCOPE).store(host.store());
        Ok(scope.actor_with::<Printer>(ActorOptions::default().task::<Print>(options)).join().await?)
    };
    Ok(cluster.start(1, service).await?[0].supervisor())
}

async fn start(supervisor: &Supervisor, name: &str, time: Option<SystemTime>, print: Print) -> Result<(), CallError> {
    supervisor.actor::<Printer>(1).call(Start { name: name.into(), time, print }).await
}

fn results(cluster: &Cluster) -> Vec<(String, Result<u32, TaskError>)> {
    cluster.store().saved::<Printer>("printer/1").unwrap().unwrap_or_default().results
}

async fn describe(supervisor: &Supervisor, name: &str) -> Result<TaskInfo, BoxError> {
    let tasks = supervisor.describe("printer/1").await?.tasks;
    Ok(tasks.into_iter().find(|task| &*task.name == name).ok_or("the task is not listed")?)
}

#[test]
fn a_task_waits_for_its_start_time() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default()).await?;
        let time = cluster.now() + secs(30);
        start(&supervisor, "later", Some(time), Print::Succeed).await?;
        let printer = supervisor.actor::<Printer>(1);
        let too_short = printer.wait_for_task("later", secs(10)).await;
        assert!(matches!(too_short, Err(CallError::InDoubt(InDoubt::TimeUp))), "{too_short:?}");

        let task = describe(&supervisor, "later").await?;
        let until: SystemTime = task.until.ok_or("the wait has no end")?;
        assert_eq!(task.wait, Some(TaskWait::StartTime));
        assert!(until > time - secs(1) && until < time + secs(1));
        let messages = cluster.store().handle().messages(&cluster.config().cluster, SCOPE);
        let without_tasks: Vec<PendingMessage> = messages.page_without_tasks(None, None).await?;
        assert!(without_tasks.is_empty());
        assert_eq!(messages.page(None, None).await?.len(), 1);

        printer.wait_for_task("later", secs(60)).await?;
        assert!(cluster.now() >= time);
        assert_eq!(results(&cluster), [("later".into(), Ok(1))]);
        Ok(())
    });
}

#[test]
fn an_attempt_chooses_its_retry() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default()).await?;
        start(&supervisor, "never", None, Print::GiveUp).await?;
        start(&supervisor, "after", None, Print::RetryLater).await?;
        start(&supervisor, "postponed", None, Print::Postpone).await?;
        cluster.advance(secs(10)).await;
        assert_eq!(describe(&supervisor, "after").await?.wait, Some(TaskWait::Backoff));

        let is_idle: bool = cluster.skip_in_steps(4 * HOUR).await;
        assert!(is_idle);
        let never = ("never".into(), Err(TaskError::Failed("no such tray".into())));
        assert_eq!(results(&cluster), [never, ("after".into(), Ok(2)), ("postponed".into(), Ok(4))]);
        Ok(())
    });
}

#[test]
fn a_checkpoint_resets_the_count_of_failures() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default().reset_on_checkpoint().crashes_max(3)).await?;
        start(&supervisor, "long", None, Print::FailWithProgress).await?;
        supervisor.actor::<Printer>(1).wait_for_task("long", secs(60)).await?;
        assert_eq!(results(&cluster), [("long".into(), Ok(4))]);
        Ok(())
    });
}

#[test]
fn a_task_waits_behind_each_limit() {
    for (options, wait) in [
        (TaskOptions::default().running_max(1), TaskWait::NodeLimit),
        (TaskOptions::default().running_max_per_actor(1), TaskWait::ActorLimit),
        (TaskOptions::default().rate_max_per_actor(1, HOUR), TaskWait::Rate),
    ] {
        seeds(1, async |cluster| {
            let supervisor = start_node(&cluster, options).await?;
            start(&supervisor, "first", None, Print::Hang).await?;
            start(&supervisor, "second", None, Print::Succeed).await?;
            cluster.advance(secs(5)).await;
            assert_eq!(describe(&supervisor, "second").await?.wait, Some(wait));
            assert!(results(&cluster).is_empty());
            Ok(())
        });
    }
}

#[test]
fn an_operator_retries_and_cancels_tasks() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default()).await?;
        let client = cluster.client(SCOPE).await?;
        start(&supervisor, "failed", None, Print::RetryLater).await?;
        for name in ["early", "unwanted", "rest"] {
            start(&supervisor, name, Some(cluster.now() + HOUR), Print::Succeed).await?;
        }
        cluster.advance(secs(1)).await;

        let retried: Result<usize, AdminError> = supervisor.retry_tasks("printer/1", None).await;
        assert_eq!(retried?, 1);
        cluster.advance(secs(1)).await;
        assert_eq!(client.retry_tasks("printer/1", Some("early")).await?, 1_usize);
        cluster.advance(secs(1)).await;
        assert_eq!(results(&cluster), [("failed".into(), Ok(2)), ("early".into(), Ok(1))]);

        let cancelled: Result<usize, AdminError> = supervisor.cancel_tasks("printer/1", Some("unwanted")).await;
        assert_eq!(cancelled?, 1);
        assert_eq!(client.cancel_tasks("printer/1", None).await?, 1_usize);
        cluster.advance(secs(1)).await;
        let results = results(&cluster);
        assert_eq!(results.len(), 4);
        for (name, result) in &results[2..] {
            assert!(result.as_ref().is_err_and(|error| error.is_cancelled() && !error.is_crashed()), "{name}");
        }
        Ok(())
    });
}
