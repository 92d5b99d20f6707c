//! Tasks, with their context, their options and their errors.

use std::cell::Cell;
use std::future::pending;

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleStream, Streamed, Subscriber, Task,
    TaskContext, TaskError, TaskOptions,
};
use haulout::admin::{TaskInfo, TaskState};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, ChildId, JoinScopeError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::fixture::{Currency, Order, Pay, SCOPE, options, paid, secs};

#[derive(Default, Serialize, Deserialize)]
struct Courier {
    results: Vec<(String, Result<String, TaskError>)>,
}

/// It implements neither `Clone`, `Debug` nor `Sync`, so none of them may become a bound of a task.
#[derive(Serialize, Deserialize)]
enum Ship {
    /// Fails once after a checkpoint. The next attempt pays this much for the order with the courier's key.
    Resume(Cell<u64>),
    Fail,
    Hang,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Start(String, Ship),
    Cancel(String),
}

/// Streams the numbers of attempts.
#[derive(Serialize, Deserialize)]
struct Track {}

impl_request!(Command as "command" => (); Track as "track" => u32);

impl Actor for Courier {
    const KIND: &'static str = "courier";
    type Requests = (Command, Streamed<Track>, Background<Ship>);
}

impl Handle<Command> for Courier {
    async fn handle(&mut self, command: Command, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        assert_eq!((ctx.task_name(), ctx.task_id()), (None, None));
        ctx.set_metadata("tenant", "north");
        match command {
            Command::Start(name, ship) => ctx.start_task(&name, ship),
            Command::Cancel(name) => ctx.cancel_task(&name),
        }
        Ok(())
    }
}

impl HandleStream<Track> for Courier {
    async fn handle(
        &mut self,
        _: Track,
        to: &mut Subscriber<Track>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        to.keep_open();
        Ok(())
    }
}

impl Task<Courier> for Ship {
    const NAME: &'static str = "ship";
    type Output = String;

    async fn run(self, task: &TaskContext<Courier>) -> Result<String, BoxError> {
        let cents = match self {
            Ship::Resume(cents) => cents.get(),
            Ship::Fail => return Err("no van".into()),
            Ship::Hang => pending().await,
        };
        task.publish::<Track>(task.attempt());
        let Some(place) = task.load_checkpoint::<String>()? else {
            task.save_checkpoint(&"depot".to_owned()).await?;
            return Err("a flat tyre".into());
        };
        task.actor::<Order>(task.key()).call(Pay { cents }).key(task.id()).await?;
        let Currency(currency) = task.resource()?;
        let metadata: Vec<(&str, &str)> = task.metadata().collect();
        Ok(format!("{} of {} from {place} in {currency} {metadata:?}", task.name(), task.child_context().id()))
    }
}

impl Finish<Ship> for Courier {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        assert!(ctx.task_id().is_some());
        let name = ctx.task_name().ok_or("the task has no name")?;
        self.results.push((name.into(), result));
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let limits = TaskOptions::default()
        .attempts_max(2)
        .backoff(secs(1), secs(2))
        .timeout(secs(3))
        .grace_period(secs(1))
        .running_max(4);
    let scope = host.scope(SCOPE).await?.actor_with::<Order>(options());
    Ok(scope.actor_with::<Courier>(options().task::<Ship>(limits)).join().await?)
}

fn results(cluster: &Cluster) -> Vec<(String, Result<String, TaskError>)> {
    cluster.store().saved::<Courier>("courier/1").unwrap().unwrap_or_default().results
}

#[test]
fn a_task_is_retried_from_its_checkpoint() {
    seeds(1, async |cluster| {
        let courier = cluster.start(1, service).await?[0].supervisor().actor::<Courier>(1);
        let mut attempts = courier.subscribe(Track {}).await?;
        courier.call(Command::Start("parcel".into(), Ship::Resume(5.into()))).await?;
        assert_eq!(attempts.next().await, Some(Ok(1)));
        assert_eq!(attempts.next().await, Some(Ok(2)));
        cluster.advance(secs(1)).await;
        let output = r#"parcel of courier/1 from depot in EUR [("tenant", "north")]"#;
        assert_eq!(results(&cluster), [("parcel".into(), Ok(output.into()))]);
        assert_eq!(paid(&cluster, "1"), [5]);
        Ok(())
    });
}

#[test]
fn a_task_fails_times_out_or_is_cancelled() {
    seeds(1, async |cluster| {
        let courier = cluster.start(1, service).await?[0].supervisor().actor::<Courier>(1);
        for (name, ship) in [("failing", Ship::Fail), ("slow", Ship::Hang), ("cancelled", Ship::Hang)] {
            courier.call(Command::Start(name.into(), ship)).await?;
        }
        courier.call(Command::Cancel("cancelled".into())).await?;
        cluster.advance(secs(10)).await;
        let failed = ("failing".into(), Err(TaskError::Failed("no van".into())));
        let timed_out = ("slow".into(), Err(TaskError::TimedOut(secs(3))));
        assert_eq!(results(&cluster), [failed, timed_out]);
        Ok(())
    });
}

#[test]
fn a_running_task_is_described_and_listed() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.actor::<Courier>(1).call(Command::Start("slow".into(), Ship::Hang)).await?;
        cluster.advance(secs(1)).await;
        let [running]: [TaskInfo; 1] = supervisor.describe("courier/1").await?.tasks.try_into().unwrap();
        assert_eq!((&*running.name, &*running.task_type, running.state), ("slow", "ship", TaskState::Running));
        assert_eq!((running.attempt, running.error), (1_u32, None));
        assert!(running.age < secs(3));

        let id = ChildId::new("courier/1")?;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, SCOPE);
        let [stored]: [TaskInfo; 1] = messages.tasks(Some(&id)).await?.try_into().unwrap();
        assert_eq!((stored.child, stored.id, stored.state), (id, running.id, TaskState::Stored));
        assert_eq!(messages.page(None, None).await?[0].task(), Some("slow"));
        Ok(())
    });
}

#[test]
fn a_join_fails_with_the_options_of_another_actors_task() {
    async fn wrong_and_right(host: Host) -> Result<Supervisor, BoxError> {
        let node = haulout::Node::builder(host.config()).start().await?;
        let with_task: ActorOptions = options().task::<Ship>(TaskOptions::default());
        let joined = node.scope("other").store(host.store()).actor_with::<Order>(with_task.clone()).join().await;
        assert!(matches!(joined, Err(JoinScopeError::UnknownTask { kind, .. }) if &*kind == "order"));
        Ok(node.scope(SCOPE).store(host.store()).actor_with::<Courier>(with_task).join().await?)
    }
    seeds(1, async |cluster| {
        assert!(cluster.start(1, wrong_and_right).await?[0].is_running());
        Ok(())
    });
}
