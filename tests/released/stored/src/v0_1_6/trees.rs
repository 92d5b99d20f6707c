//! A deeply nested value, and the actors and the child that store it in every place that takes a value.

use std::future::pending;

use haulout::actor::{
    Actor, ActorContext, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly, ResourceType, Table, Task,
    TaskContext, TaskError,
};
use haulout::{BoxError, Child, ChildContext, impl_request};
use serde::{Deserialize, Deserializer, Serialize};

use super::feeds::Printer;
use super::node::future;

/// The height of most trees. With its request or its task around it, such a tree stays just within the limit of 127 levels.
pub(super) const HEIGHT: u32 = 60;
/// The height of the tree in the state of a garden. Only a state may exceed that limit.
pub(super) const HEIGHT_IN_STATE: u32 = 70;

/// The trees that a garden has got, by where they came from.
const BEDS: Table<String, Tree> = Table::new("beds");

/// Each unit of height is two levels: a map and a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Tree {
    height: u32,
    branches: Vec<Tree>,
}

impl Tree {
    pub(super) fn new(height: u32) -> Tree {
        let mut tree = Tree { height: 1, branches: Vec::new() };
        for height in 2..=height {
            tree = Tree { height, branches: vec![tree] };
        }
        tree
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Garden {
    pub(super) tree: Tree,
}

/// Puts a tree in the state, a row, the input of a task and an alarm for 2096.
#[derive(Serialize, Deserialize)]
pub(super) struct Grow {}

/// Puts the tree in a row, and returns it.
#[derive(Serialize, Deserialize)]
pub(super) struct Plant {
    pub(super) bed: String,
    pub(super) tree: Tree,
}

/// Returns the tree in the state, and the rows.
#[derive(Serialize, Deserialize)]
pub(super) struct Visit {}

/// While the printer is down, it saves its tree as a checkpoint and hangs. Otherwise it returns that checkpoint.
#[derive(Serialize, Deserialize)]
pub(super) struct Survey {
    tree: Tree,
}

/// Returns the only tree of a nursery or a hedge. A nursery also counts the call, and so saves its state again.
#[derive(Serialize, Deserialize)]
pub(super) struct Inspect {}

impl_request! {
    Grow as "grow" => ();
    Plant as "plant" => Tree;
    Visit as "visit" => (Tree, Vec<(String, Tree)>);
    Inspect as "inspect" => Tree;
}

impl Actor for Garden {
    const KIND: &'static str = "garden";
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<Printer>()];
    type Requests = (Grow, Plant, ReadOnly<Visit>, Background<Survey>);
}

impl Handle<Grow> for Garden {
    async fn handle(&mut self, _: Grow, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.tree = Tree::new(HEIGHT_IN_STATE);
        ctx.table(BEDS).put(&"row".to_owned(), &Tree::new(HEIGHT));
        ctx.start_task("survey", Survey { tree: Tree::new(HEIGHT) });
        ctx.alarm("plant", future(), Plant { bed: "alarm".into(), tree: Tree::new(HEIGHT) });
        Ok(())
    }
}

impl Handle<Plant> for Garden {
    async fn handle(&mut self, plant: Plant, ctx: &mut ActorContext<Self>) -> Result<Tree, BoxError> {
        ctx.table(BEDS).put(&plant.bed, &plant.tree);
        ctx.force_save();
        Ok(plant.tree)
    }
}

impl HandleRead<Visit> for Garden {
    async fn handle(&self, _: Visit, ctx: &ReadContext<Self>) -> Result<(Tree, Vec<(String, Tree)>), BoxError> {
        let beds = ctx.table(BEDS).range(..).await?;
        Ok((self.tree.clone(), beds.into_iter().collect()))
    }
}

impl Task<Garden> for Survey {
    const NAME: &'static str = "survey";
    type Output = Tree;

    async fn run(self, task: &TaskContext<Garden>) -> Result<Tree, BoxError> {
        if task.resource::<Printer>()? == Printer::Down {
            task.save_checkpoint(&self.tree).await?;
            return pending().await;
        }
        Ok(task.load_checkpoint()?.ok_or("the checkpoint is lost")?)
    }
}

impl Finish<Survey> for Garden {
    async fn finish(&mut self, result: Result<Tree, TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let survey = ctx.task_input::<Survey>()?;
        ctx.table(BEDS).put(&"input".to_owned(), &survey.tree);
        ctx.table(BEDS).put(&"checkpoint".to_owned(), &result?);
        Ok(())
    }
}

/// An actor whose field hides every error of its deserializer, as services do to survive a change of its type.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Nursery {
    inspections: u64,
    #[serde(deserialize_with = "default_on_error")]
    tree: Tree,
}

fn default_on_error<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Tree, D::Error> {
    Ok(Tree::deserialize(deserializer).unwrap_or_default())
}

impl Actor for Nursery {
    const KIND: &'static str = "nursery";
    type Requests = (Grow, Inspect);
}

impl Handle<Grow> for Nursery {
    async fn handle(&mut self, _: Grow, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.tree = Tree::new(HEIGHT);
        Ok(())
    }
}

impl Handle<Inspect> for Nursery {
    async fn handle(&mut self, _: Inspect, _: &mut ActorContext<Self>) -> Result<Tree, BoxError> {
        self.inspections += 1;
        Ok(self.tree.clone())
    }
}

/// A durable child with a tree in its arguments.
#[derive(Serialize, Deserialize)]
pub(super) struct Hedge {
    pub(super) tree: Tree,
}

impl Child for Hedge {
    const KIND: &'static str = "hedge";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Inspect {}, reply)) = received.read() {
                reply.send(self.tree.clone());
            }
        }
        Ok(())
    }
}
