//! Calls and an actor's other work share its time.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, ActorRef, Background, Finish, Handle, Retry, Task, TaskContext, TaskError};
use haulout::testing::{Cluster, Host};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{millis, secs, seeds};

const BACKLOG: u32 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Source {
    Failures,
    Results,
    Messages,
    Alarms,
}

const SOURCES: [Source; 4] = [Source::Failures, Source::Results, Source::Messages, Source::Alarms];

/// A piece of work, whose handler takes `cost` milliseconds.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Chore {
    source: Source,
    cost: u64,
}

#[derive(Serialize, Deserialize)]
struct Job(Chore);

/// Creates a backlog of chores.
#[derive(Serialize, Deserialize)]
struct Fill(Chore);

/// Takes so many milliseconds, and returns how many chores are done.
#[derive(Serialize, Deserialize)]
struct Count(u64);

haulout::impl_request! { Chore as "chore" => (); Fill as "fill" => (); Count as "count" => u32; }

#[derive(Default, Serialize, Deserialize)]
struct Clerk {
    done: u32,
}

impl Clerk {
    async fn work(&mut self, chore: Chore) {
        sleep(millis(chore.cost)).await;
        self.done += 1;
    }
}

impl Actor for Clerk {
    const KIND: &'static str = "clerk";
    type Requests = (Chore, Fill, Count, Background<Job>);
}

impl Handle<Fill> for Clerk {
    async fn handle(&mut self, Fill(chore): Fill, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for number in 0..BACKLOG {
            let name = format!("{:?}-{number}", chore.source);
            match chore.source {
                Source::Failures | Source::Results => ctx.start_task(&name, Job(chore)),
                Source::Messages => ctx.actor::<Clerk>(ctx.key()).send(chore),
                Source::Alarms => ctx.alarm(&name, ctx.now(), chore),
            }
        }
        Ok(())
    }
}

impl Handle<Chore> for Clerk {
    async fn handle(&mut self, chore: Chore, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.work(chore).await;
        Ok(())
    }
}

impl Handle<Count> for Clerk {
    async fn handle(&mut self, Count(cost): Count, _: &mut ActorContext<Self>) -> Result<u32, BoxError> {
        sleep(millis(cost)).await;
        Ok(self.done)
    }
}

impl Task<Clerk> for Job {
    const NAME: &'static str = "job";
    type Output = Chore;

    async fn run(self, _: &TaskContext<Clerk>) -> Result<Chore, BoxError> {
        if self.0.source == Source::Failures { Err(Retry::never("refused").into()) } else { Ok(self.0) }
    }

    async fn attempt_failed(clerk: &mut Clerk, _: &TaskError, ctx: &mut ActorContext<Clerk>) -> Result<(), BoxError> {
        let Job(chore) = ctx.task_input()?;
        clerk.work(chore).await;
        Ok(())
    }
}

impl Finish<Job> for Clerk {
    async fn finish(&mut self, result: Result<Chore, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        if let Ok(chore) = result {
            self.work(chore).await;
        }
        Ok(())
    }
}

async fn clerk(cluster: &Cluster) -> Result<ActorRef<Clerk>, BoxError> {
    let nodes = cluster.start(1, async |host: Host| Ok(host.scope("s").await?.actor::<Clerk>().join().await?)).await?;
    Ok(nodes[0].supervisor().actor("one"))
}

/// Goal: cheap calls are answered soon beside a backlog of slow handlers, which is worked off too. Method: each source alone and all together,
/// with handlers of 100 ms. Calls of 3 ms come four times as often, and each makes the inbox yield.
#[test]
#[ignore = "slow"]
fn slow_work_does_not_starve_cheap_calls() {
    for sources in SOURCES.chunks(1).chain([&SOURCES[..]]) {
        seeds(2, async |cluster| {
            let clerk = clerk(&cluster).await?;
            for &source in sources {
                clerk.call(Fill(Chore { source, cost: 100 })).await?;
            }
            let chores = BACKLOG * sources.len() as u32;
            let mut calls = JoinSet::new();
            for _ in 0..chores * 6 {
                calls.spawn(clerk.call(Count(3)).within(millis(400)).into_future());
                sleep(millis(25)).await;
            }
            let failed = calls.join_all().await.iter().filter(|result| result.is_err()).count();
            assert_eq!(failed, 0, "{sources:?}");
            assert_eq!(clerk.call(Count(0)).await?, chores, "{sources:?}");
            Ok(())
        });
    }
}

/// Goal: the time of a task's handler does not count as that of the call before it. Method: a message leaves room for a few calls in the
/// turn of the inbox, and a slightly slower result of a task follows.
#[test]
fn messages_beside_tasks_do_not_starve_cheap_calls() {
    // Whether the calls would starve depends on the seed, so the quick tests run several too.
    haulout::testing::seeds(4, async |cluster| {
        let clerk = clerk(&cluster).await?;
        clerk.call(Fill(Chore { source: Source::Results, cost: 100 })).await?;
        clerk.call(Fill(Chore { source: Source::Messages, cost: 85 })).await?;
        let mut calls = JoinSet::new();
        for _ in 0..BACKLOG * 4 {
            calls.spawn(clerk.call(Count(3)).within(millis(400)).into_future());
            sleep(millis(25)).await;
        }
        assert_eq!(calls.join_all().await.iter().filter(|result| result.is_err()).count(), 0);
        Ok(())
    });
}

/// Goal: cheap work is not held to the pace of slow calls. Method: a backlog with handlers of 2 ms, beside a queue of 12 calls of 200 ms.
#[test]
fn slow_calls_do_not_starve_cheap_work() {
    for source in SOURCES {
        seeds(2, async |cluster| {
            let clerk = clerk(&cluster).await?;
            clerk.call(Fill(Chore { source, cost: 2 })).await?;
            let calls = JoinSet::from_iter((0..12).map(|_| clerk.call(Count(200)).within(secs(3)).into_future()));
            let counts = calls.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
            assert_eq!(counts.last(), Some(&BACKLOG), "{source:?}: {counts:?}");
            Ok(())
        });
    }
}
