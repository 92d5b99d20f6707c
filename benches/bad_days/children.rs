//! The user's code: a plain child and an actor, which do the same work.

use std::sync::Arc;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::{BoxError, Child, ChildContext};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::outcome::Measure;
use crate::world::{Working, World};
use crate::{millis, secs};

#[derive(Serialize, Deserialize)]
pub(crate) struct Read {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Write {}

/// Starts the endless tasks of the actor with this number.
#[derive(Serialize, Deserialize)]
pub(crate) struct BeginShifts(pub(crate) u64);

/// Starts the tasks of the rush, unless they have been started.
#[derive(Serialize, Deserialize)]
pub(crate) struct Publish {}

haulout::impl_request! {
    Read as "read" => ();
    Write as "write" => ();
    BeginShifts as "begin-shifts" => ();
    Publish as "publish" => ();
}

/// Takes this long. Unlike `sleep`, it does not wait for the next tick of the timer if that is zero.
async fn spend(time: Duration) {
    if !time.is_zero() {
        sleep(time).await;
    }
}

/// Reports a child's load until the dependency fails.
async fn carry_load(world: &World, working: &Working, ctx: &ChildContext) -> Result<(), BoxError> {
    loop {
        world.use_dependency()?;
        working.report_load(ctx);
        sleep(secs(5)).await;
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Worker {
    pub(crate) number: u64,
    #[serde(skip)]
    pub(crate) world: Option<Arc<World>>,
}

impl Child for Worker {
    const KIND: &'static str = "worker";

    async fn init(&mut self, _: &ChildContext) -> Result<(), BoxError> {
        let world = self.world.as_ref().ok_or("the worker is not equipped")?;
        spend(world.day.code.init).await;
        world.use_dependency()
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let world = self.world.ok_or("the worker is not equipped")?;
        let working = world.begin_work(self.number, &ctx);
        tokio::select! {
            biased;
            () = serve(&world, &ctx) => {}
            result = carry_load(&world, &working, &ctx), if self.number < world.day.loaded_children() => result?,
        }
        drop(working);
        spend(world.day.code.stop).await;
        Ok(())
    }
}

async fn serve(world: &World, ctx: &ChildContext) {
    let mut inbox = ctx.inbox();
    while let Some(mut received) = inbox.next().await {
        if let Some((Read {}, reply)) = received.read() {
            spend(world.day.code.read).await;
            reply.send(());
        } else if let Some((Write {}, reply)) = received.read() {
            spend(world.day.code.write).await;
            reply.send(());
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    changes: u64,
    has_published: bool,
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Read, Write, BeginShifts, Publish, Background<Shift>, Background<Deliver>);
}

impl Handle<Read> for Account {
    async fn handle(&mut self, _: Read, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let world: Arc<World> = ctx.resource()?;
        spend(world.day.code.read).await;
        Ok(())
    }
}

impl Handle<Write> for Account {
    async fn handle(&mut self, _: Write, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let world: Arc<World> = ctx.resource()?;
        spend(world.day.code.write).await;
        self.changes += 1;
        Ok(())
    }
}

impl Handle<BeginShifts> for Account {
    async fn handle(&mut self, BeginShifts(child): BeginShifts, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("shift", Shift(child));
        Ok(())
    }
}

impl Handle<Publish> for Account {
    async fn handle(&mut self, _: Publish, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let world: Arc<World> = ctx.resource()?;
        if !self.has_published {
            self.has_published = true;
            for number in 0..world.day.rush.tasks {
                ctx.start_task(&number.to_string(), Deliver(number));
            }
        }
        Ok(())
    }
}

/// Runs an attempt, and counts it as a repeat unless it is the first or follows a failure.
async fn attempt(world: &World, id: &str, work: impl Future<Output = Result<(), BoxError>>) -> Result<(), BoxError> {
    let is_new = world.state().begun_tasks.insert(id.into());
    if !is_new {
        world.count(Measure::RepeatedTasks);
    }
    let result = work.await;
    if result.is_err() {
        world.state().begun_tasks.remove(id);
    }
    result
}

/// Carries the load of the actor with this number for a while. The next one follows at once.
#[derive(Serialize, Deserialize)]
pub(crate) struct Shift(u64);

impl Task<Account> for Shift {
    const NAME: &'static str = "shift";
    type Output = ();

    async fn run(self, task: &TaskContext<Account>) -> Result<(), BoxError> {
        let world: Arc<World> = task.resource()?;
        let working = world.begin_work(self.0, task.child_context());
        // The shifts differ a little, so that they don't all end together.
        let length = world.day.code.shift + world.day.code.shift / 300 * self.0 as u32;
        let shift = timeout(length, carry_load(&world, &working, task.child_context()));
        attempt(&world, task.id(), async { shift.await.unwrap_or(Ok(())) }).await
    }
}

impl Finish<Shift> for Account {
    async fn finish(&mut self, _: Result<(), TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("shift", ctx.task_input::<Shift>()?);
        Ok(())
    }
}

/// A short task of the rush.
#[derive(Serialize, Deserialize)]
pub(crate) struct Deliver(u64);

impl Task<Account> for Deliver {
    const NAME: &'static str = "deliver";
    type Output = ();

    async fn run(self, task: &TaskContext<Account>) -> Result<(), BoxError> {
        let world: Arc<World> = task.resource()?;
        let delivery = async {
            sleep(millis(50)).await;
            if task.attempt() <= world.day.rush.task_failures {
                return Err("the receiver is busy".into());
            }
            world.use_dependency()
        };
        attempt(&world, task.id(), delivery).await
    }

    async fn attempt_failed(
        account: &mut Account,
        _: &TaskError,
        ctx: &mut ActorContext<Account>,
    ) -> Result<(), BoxError> {
        let world: Arc<World> = ctx.resource()?;
        spend(world.day.code.attempt_failed).await;
        account.changes += 1;
        Ok(())
    }
}

impl Finish<Deliver> for Account {
    async fn finish(&mut self, _: Result<(), TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let world: Arc<World> = ctx.resource()?;
        spend(world.day.code.finish).await;
        let Deliver(number) = ctx.task_input()?;
        world.state().unfinished_tasks.remove(&number);
        Ok(())
    }
}
