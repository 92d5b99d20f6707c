//! An actor whose tasks wait, and which writes a row for each one that has finished.

use std::time::{Duration, SystemTime};

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Retry, Table, Task, TaskContext, TaskError};
use haulout::{BoxError, impl_request};
use serde::{Deserialize, Serialize};

/// Long enough that a queue of such tasks is not empty when a node is replaced.
const WORK_TIME: Duration = Duration::from_millis(700);
/// How far a node's estimate of the store's clock may move during a wait.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(100);
/// The keys count from 1, so a result that is handled twice has two rows.
const RESULTS: Table<u64, Row> = Table::new("results");

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    results: u64,
    visits: u64,
}

#[derive(Serialize, Deserialize)]
struct Row {
    task: String,
    outcome: String,
}

/// Starts each of these tasks under its name.
#[derive(Serialize, Deserialize)]
pub(crate) struct Fill {
    pub(crate) tasks: Vec<(String, Plan)>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Plan {
    /// It has a start time after this delay.
    StartAfter(Duration),
    /// Its first attempt fails, and asks for the next after this delay.
    BackOff(Duration),
    /// It waits only for the limit of its actor.
    Work,
}

/// Returns the number of visits so far.
#[derive(Serialize, Deserialize)]
pub(crate) struct Visit {
    pub(crate) route: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Job {
    NotBefore(SystemTime),
    BackOff(Duration),
    Work,
}

impl_request! {
    Fill as "fill" => ();
    Visit as "visit" => u64;
}

impl Actor for Queue {
    const KIND: &'static str = "queue";
    type Requests = (Fill, Visit, Background<Job>);
}

impl Handle<Fill> for Queue {
    async fn handle(&mut self, fill: Fill, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for (name, plan) in fill.tasks {
            match plan {
                Plan::StartAfter(delay) => {
                    let time = ctx.now() + delay;
                    ctx.start_task_at(&name, time, Job::NotBefore(time));
                }
                Plan::BackOff(delay) => ctx.start_task(&name, Job::BackOff(delay)),
                Plan::Work => ctx.start_task(&name, Job::Work),
            }
        }
        Ok(())
    }
}

impl Handle<Visit> for Queue {
    async fn handle(&mut self, _: Visit, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.visits += 1;
        Ok(self.visits)
    }
}

impl Task<Queue> for Job {
    const NAME: &'static str = "job";
    type Output = String;

    async fn run(self, task: &TaskContext<Queue>) -> Result<String, BoxError> {
        match self {
            Job::NotBefore(time) if task.child_context().now() + CLOCK_TOLERANCE < time => return Ok("early".into()),
            Job::BackOff(delay) if task.attempt() == 1 => return Err(Retry::after(delay, "not yet").into()),
            Job::NotBefore(_) | Job::BackOff(_) => {}
            Job::Work => tokio::time::sleep(WORK_TIME).await,
        }
        Ok("done".into())
    }
}

impl Finish<Job> for Queue {
    async fn finish(
        &mut self,
        result: Result<String, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        let task = ctx.task_name().ok_or("the task has no name")?.to_owned();
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(error) if error.is_cancelled() => "cancelled".into(),
            Err(error) => error.to_string(),
        };
        self.results += 1;
        ctx.table(RESULTS).put(&self.results, &Row { task, outcome });
        Ok(())
    }
}
