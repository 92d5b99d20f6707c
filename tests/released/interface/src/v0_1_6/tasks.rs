//! An actor that controls its tasks, the rate of a node, and a task that lists actors.

use std::future::pending;
use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, Task, TaskContext, TaskError, TaskOptions,
};
use haulout::admin::TaskWait;
use haulout::tasks::TaskLimits;
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, CallError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::secs;

const HOUR: Duration = secs(3_600);

#[derive(Default, Serialize, Deserialize)]
struct Oven {
    mode: Mode,
    degrees: u32,
    /// A line for each failed attempt and each finished task.
    log: Vec<String>,
}

/// Which limits an oven chooses.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
enum Mode {
    #[default]
    Unlimited,
    OneAtATime,
    OneAnHour,
    Paused,
    PausedUntil(SystemTime),
    InOrder,
    Panics,
}

#[derive(Serialize, Deserialize)]
struct Set {
    mode: Mode,
    degrees: u32,
}

#[derive(Serialize, Deserialize)]
struct Order {
    name: String,
    recipe: Recipe,
}

#[derive(Serialize, Deserialize)]
struct Bake {
    recipe: Recipe,
    #[serde(skip)]
    degrees: u32,
}

#[derive(Debug, Serialize, Deserialize)]
enum Recipe {
    Quick,
    Endless,
    FailsOnce,
    ListsOvens,
}

impl_request! {
    Set as "set" => ();
    Order as "order" => ();
}

impl Actor for Oven {
    const KIND: &'static str = "oven";
    type Requests = (Set, Order, Background<Bake>);
}

impl Handle<Set> for Oven {
    async fn handle(&mut self, set: Set, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.mode = set.mode;
        self.degrees = set.degrees;
        Ok(())
    }
}

impl Handle<Order> for Oven {
    async fn handle(&mut self, order: Order, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task(&order.name, Bake { recipe: order.recipe, degrees: 0 });
        Ok(())
    }
}

impl Task<Oven> for Bake {
    const NAME: &'static str = "bake";
    type Output = String;

    async fn run(self, task: &TaskContext<Oven>) -> Result<String, BoxError> {
        match (self.recipe, task.attempt()) {
            (Recipe::Endless, _) => pending().await,
            (Recipe::FailsOnce, 1) => Err("burnt".into()),
            (Recipe::ListsOvens, _) => {
                let keys: Vec<String> = task.actor_keys::<Oven>(Some("1")).await?;
                Ok(keys.join(" "))
            }
            _ => Ok(format!("{} degrees", self.degrees)),
        }
    }

    fn limits_for(oven: &Oven) -> TaskLimits {
        let limits = TaskLimits::default();
        match oven.mode {
            Mode::Unlimited => limits,
            Mode::OneAtATime => limits.running_max(1),
            Mode::OneAnHour => limits.rate_max(1, HOUR),
            Mode::Paused => limits.paused(true),
            Mode::PausedUntil(time) => limits.paused_until(time),
            Mode::InOrder => limits.in_order(true),
            Mode::Panics => panic!("the dial is broken"),
        }
    }

    fn prepare_attempt(oven: &Oven, bake: &mut Self) {
        bake.degrees = oven.degrees;
    }

    async fn attempt_failed(oven: &mut Oven, error: &TaskError, ctx: &mut ActorContext<Oven>) -> Result<(), BoxError> {
        let bake: Bake = ctx.task_input::<Bake>()?;
        let TaskError::Failed(why) = error else { return Err("the attempt has returned no error".into()) };
        oven.log.push(format!("{:?} failed: {why}", bake.recipe));
        oven.degrees -= 20;
        Ok(())
    }
}

impl Finish<Bake> for Oven {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        let bake = ctx.task_input::<Bake>()?;
        self.log.push(format!("{:?}: {}", bake.recipe, result?));
        Ok(())
    }
}

async fn start_node(cluster: &Cluster, options: TaskOptions) -> Result<Supervisor, BoxError> {
    let service = move |host: Host| async move {
        let options = ActorOptions::default().task::<Bake>(options);
        Ok(host.scope("bakery").await?.actor_with::<Oven>(options).join().await?)
    };
    Ok(cluster.start(1, service).await?[0].supervisor())
}

async fn set(supervisor: &Supervisor, mode: Mode, degrees: u32) -> Result<(), CallError> {
    supervisor.actor::<Oven>(1).call(Set { mode, degrees }).await
}

async fn order(supervisor: &Supervisor, name: &str, recipe: Recipe) -> Result<(), CallError> {
    supervisor.actor::<Oven>(1).call(Order { name: name.into(), recipe }).await
}

fn log(cluster: &Cluster) -> Vec<String> {
    cluster.store().saved::<Oven>("oven/1").unwrap().unwrap_or_default().log
}

#[test]
fn a_task_waits_behind_each_new_limit() {
    for (options, mode, wait) in [
        (TaskOptions::default().rate_max(1, HOUR), Mode::Unlimited, TaskWait::NodeRate),
        (TaskOptions::default(), Mode::OneAtATime, TaskWait::ActorLimit),
        (TaskOptions::default(), Mode::OneAnHour, TaskWait::Rate),
        (TaskOptions::default(), Mode::Paused, TaskWait::Paused),
        (TaskOptions::default(), Mode::InOrder, TaskWait::Order),
        (TaskOptions::default(), Mode::Panics, TaskWait::Panic),
    ] {
        seeds(1, async |cluster| {
            let supervisor = start_node(&cluster, options).await?;
            set(&supervisor, mode, 200).await?;
            order(&supervisor, "first", Recipe::Endless).await?;
            order(&supervisor, "second", Recipe::Quick).await?;
            cluster.advance(secs(5)).await;

            let tasks = supervisor.describe("oven/1").await?.tasks;
            let second = tasks.iter().find(|task| &*task.name == "second").ok_or("the task is not listed")?;
            assert_eq!(second.wait, Some(wait));
            assert!(log(&cluster).is_empty());
            Ok(())
        });
    }
}

#[test]
fn a_pause_ends_on_time_and_the_attempt_gets_the_latest_state() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default()).await?;
        let mode = Mode::PausedUntil(cluster.now() + secs(30));
        set(&supervisor, mode, 200).await?;
        order(&supervisor, "bread", Recipe::Quick).await?;
        cluster.advance(secs(25)).await;
        assert!(log(&cluster).is_empty());

        set(&supervisor, mode, 220).await?;
        cluster.advance(secs(10)).await;
        assert_eq!(log(&cluster), ["Quick: 220 degrees"]);
        Ok(())
    });
}

#[test]
fn a_failed_attempt_is_handled_and_keeps_its_place_in_the_order() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default()).await?;
        set(&supervisor, Mode::InOrder, 200).await?;
        order(&supervisor, "cake", Recipe::FailsOnce).await?;
        order(&supervisor, "bread", Recipe::Quick).await?;
        supervisor.actor::<Oven>(1).wait_for_task("bread", secs(60)).await?;
        assert_eq!(log(&cluster), ["FailsOnce failed: burnt", "FailsOnce: 180 degrees", "Quick: 180 degrees"]);
        Ok(())
    });
}

#[test]
fn a_task_lists_the_actors_after_a_key() {
    seeds(1, async |cluster| {
        let supervisor = start_node(&cluster, TaskOptions::default()).await?;
        for key in 1..=3 {
            supervisor.actor::<Oven>(key).call(Set { mode: Mode::Unlimited, degrees: 200 }).await?;
        }
        order(&supervisor, "inventory", Recipe::ListsOvens).await?;
        supervisor.actor::<Oven>(1).wait_for_task("inventory", secs(60)).await?;
        assert_eq!(log(&cluster), ["ListsOvens: 2 3"]);
        Ok(())
    });
}
