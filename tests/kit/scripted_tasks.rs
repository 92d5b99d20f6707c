//! An actor whose tasks carry out the steps in their input, for the tests of outages and leaves.

use std::sync::{Arc, Mutex};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, ActorRef, Background, Finish, Handle, Table, Task, TaskContext, TaskError,
};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Client, Supervisor};
use serde::{Deserialize, Serialize};

use crate::secs;

const NUMBERS: Table<u8, u8> = Table::new("numbers");

/// Its three kinds differ in their options: the second leaves in a later stage, and the third is exclusive.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Agent<const SORT: u8> {
    pub(crate) results: Vec<String>,
    pub(crate) touches: u64,
}

pub(crate) type Plain = Agent<0>;
pub(crate) type Late = Agent<1>;
pub(crate) type Exclusive = Agent<2>;

impl<const SORT: u8> Actor for Agent<SORT> {
    const KIND: &'static str = ["plain", "late", "exclusive"][SORT as usize];
    const EXCLUSIVE: bool = SORT == 2;
    type Requests = (Order, Background<Script>);
}

/// Each is answered with the number of results.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Order {
    Start(String, Script),
    /// Changes the state.
    Touch,
    /// Sets an alarm that touches the actor after this many seconds.
    TouchIn(u64),
    ReadRow,
    Count,
}

haulout::impl_request!(Order as "order" => usize);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Script(pub(crate) Vec<Step>);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Step {
    Sleep(u64),
    /// Touches the plain actor with this key.
    Touch(String),
    /// Has the plain actor with this key run a task of 2 s with the name "tool", and waits until it has a result.
    UseTool(String),
    /// The same with a late actor.
    UseLateTool(String),
}

/// Returns the order to start a task.
pub(crate) fn start(name: &str, steps: impl IntoIterator<Item = Step>) -> Order {
    Order::Start(name.into(), Script(steps.into_iter().collect()))
}

impl<const SORT: u8> Handle<Order> for Agent<SORT> {
    async fn handle(&mut self, order: Order, ctx: &mut ActorContext<Self>) -> Result<usize, BoxError> {
        match order {
            Order::Start(name, script) => ctx.start_task(&name, script),
            Order::Touch => self.touches += 1,
            Order::TouchIn(seconds) => ctx.alarm("touch", ctx.now() + secs(seconds), Order::Touch),
            Order::ReadRow => _ = ctx.table(NUMBERS).get(&0).await?,
            Order::Count => {}
        }
        Ok(self.results.len())
    }
}

impl<const SORT: u8> Task<Agent<SORT>> for Script {
    const NAME: &'static str = "script";
    type Output = ();

    async fn run(self, task: &TaskContext<Agent<SORT>>) -> Result<(), BoxError> {
        task.resource::<Attempts>()?.0.lock().unwrap().push(task.name().to_owned());
        for step in self.0 {
            match step {
                Step::Sleep(seconds) => tokio::time::sleep(secs(seconds)).await,
                Step::Touch(key) => _ = task.actor::<Plain>(key).call(Order::Touch).await?,
                Step::UseTool(key) => use_tool(task.actor::<Plain>(key)).await?,
                Step::UseLateTool(key) => use_tool(task.actor::<Late>(key)).await?,
            }
        }
        Ok(())
    }
}

async fn use_tool<const SORT: u8>(actor: ActorRef<Agent<SORT>>) -> Result<(), BoxError> {
    actor.call(start("tool", [Step::Sleep(2)])).await?;
    while actor.call(Order::Count).await? == 0 {
        tokio::time::sleep(secs(1)).await;
    }
    Ok(())
}

impl<const SORT: u8> Finish<Script> for Agent<SORT> {
    async fn finish(&mut self, result: Result<(), TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let name = ctx.task_name().unwrap_or_default().to_owned();
        if name == "reading" {
            ctx.table(NUMBERS).get(&0).await?;
        }
        if name == "again" {
            ctx.start_task("again", Script(vec![Step::Sleep(60)]));
        }
        self.results.push(if result.is_ok() { name } else { format!("{name} failed") });
        Ok(())
    }
}

/// The names of the tasks whose attempts have begun.
#[derive(Clone, Default)]
pub(crate) struct Attempts(Arc<Mutex<Vec<String>>>);

impl Attempts {
    pub(crate) fn of(&self, name: &str) -> usize {
        self.0.lock().unwrap().iter().filter(|begun| *begun == name).count()
    }

    pub(crate) fn service(&self) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone + use<> {
        let options = ActorOptions::default().resource(self.clone());
        async move |host: Host| {
            let scope = host.scope("s").await?.actor_with::<Plain>(options.clone());
            let scope = scope.actor_with::<Late>(options.clone().leave_stage(1));
            Ok(scope.actor_with::<Exclusive>(options.clone()).join().await?)
        }
    }
}

/// Returns the saved state of the actor with this id.
pub(crate) fn saved(cluster: &Cluster, id: &str) -> Plain {
    cluster.store().saved(id).unwrap().unwrap_or_default()
}

/// Starts nodes with all three kinds, and a client.
pub(crate) async fn start_nodes(cluster: &Cluster, nodes: usize) -> Result<(Client, Attempts), BoxError> {
    let attempts = Attempts::default();
    cluster.start(nodes, attempts.service()).await?;
    Ok((cluster.client("s").await?, attempts))
}
