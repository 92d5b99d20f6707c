//! What tasks cost that wait: for a start time, or behind the limit of their actor.

use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, Task, TaskContext, TaskError, TaskOptions,
};
use haulout::{BoxError, Store, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::database::Database;
use crate::idle::Relay;
use crate::nodes::{self, TIMEOUT, Times};
use crate::table::{Row, median};

const DAY: Duration = Duration::from_hours(24);
const IDLE_TIMEOUT: Duration = Duration::from_millis(200);
/// The actors with tasks for tomorrow, and the tasks of each.
const SCHEDULED: usize = 100_000;
const SCHEDULED_EACH: usize = 10;
/// The wait before statements and rows are counted.
const SETTLING: Duration = Duration::from_mins(5);
/// How long statements and rows are counted. It includes two scans.
const WINDOW: Duration = Duration::from_secs(125);
/// The actors that measure lateness, and the time over which their alarms or tasks are spread.
const PUNCTUAL: u32 = 200;
const PERIOD: Duration = Duration::from_secs(2);
/// The tasks of one actor, in calls of the most that one may start, and how many run at once.
const BACKLOG: usize = 20_000;
const TASKS_PER_CALL: usize = 2_000;
const AT_ONCE: usize = 64;
/// The waiting tasks of an actor that starts, and the size of each input.
const STORED: usize = 200_000;
const INPUT_BYTES: usize = 1_000;

#[derive(Default, Serialize, Deserialize)]
struct Mailer {
    calls: u64,
    finished: u64,
}

/// Starts this many tasks after this delay.
#[derive(Serialize, Deserialize)]
struct Start {
    tasks: usize,
    delay: Duration,
    input_bytes: usize,
}

#[derive(Serialize, Deserialize)]
struct SetAlarm {
    delay: Duration,
}

#[derive(Serialize, Deserialize)]
struct Ring {}

#[derive(Serialize, Deserialize)]
struct Mail {
    /// Its start time, if it has one.
    due: Option<SystemTime>,
    text: String,
}

haulout::impl_request! {
    Start as "start" => ();
    SetAlarm as "set-alarm" => ();
    Ring as "ring" => ();
}

#[derive(Clone)]
struct Reports {
    lateness: UnboundedSender<Duration>,
    finishes: UnboundedSender<Instant>,
}

impl Actor for Mailer {
    const KIND: &'static str = "mailer";
    type Requests = (Start, SetAlarm, Ring, Background<Mail>);
}

impl Handle<Start> for Mailer {
    async fn handle(
        &mut self,
        Start { tasks, delay, input_bytes }: Start,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        self.calls += 1;
        let due = (!delay.is_zero()).then(|| ctx.now() + delay);
        for number in 0..tasks {
            let mail = Mail { due, text: "x".repeat(input_bytes) };
            ctx.start_task_at(&format!("{}-{number}", self.calls), due.unwrap_or(SystemTime::UNIX_EPOCH), mail);
        }
        Ok(())
    }
}

impl Handle<SetAlarm> for Mailer {
    async fn handle(&mut self, SetAlarm { delay }: SetAlarm, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.alarm("ring", ctx.now() + delay, Ring {});
        Ok(())
    }
}

impl Handle<Ring> for Mailer {
    async fn handle(&mut self, _: Ring, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let due = ctx.delivery().ok_or("it is an alarm")?.due();
        Ok(ctx.resource::<Reports>()?.lateness.send(ctx.now().duration_since(due).unwrap_or_default())?)
    }
}

impl Task<Mailer> for Mail {
    const NAME: &'static str = "mail";
    type Output = ();

    async fn run(self, task: &TaskContext<Mailer>) -> Result<(), BoxError> {
        if let Some(due) = self.due {
            let lateness = task.child_context().now().duration_since(due).unwrap_or_default();
            task.resource::<Reports>()?.lateness.send(lateness)?;
        }
        Ok(())
    }
}

impl Finish<Mail> for Mailer {
    async fn finish(&mut self, result: Result<(), TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.finished += 1;
        ctx.resource::<Reports>()?.finishes.send(Instant::now())?;
        Ok(result?)
    }
}

/// A node, and what its tasks report.
struct Host {
    scope: Supervisor,
    lateness: UnboundedReceiver<Duration>,
    finishes: Times,
}

impl Host {
    async fn start(store: Store) -> Result<Host, BoxError> {
        let (sender, lateness) = unbounded_channel();
        let finishes = Times::new();
        let options = ActorOptions::default()
            .resource(Reports { lateness: sender, finishes: finishes.sender.clone() })
            .idle_timeout(IDLE_TIMEOUT)
            .task::<Mail>(TaskOptions::default().running_max_per_actor(AT_ONCE));
        let scope = nodes::scope("mailers", None, Some(store)).await?.actor_with::<Mailer>(options);
        Ok(Host { scope: nodes::join(scope).await?, lateness, finishes })
    }

    async fn collect_lateness(&mut self, into: &mut Vec<Duration>) -> Result<(), BoxError> {
        for _ in 0..PUNCTUAL {
            into.push(timeout(TIMEOUT, self.lateness.recv()).await?.ok_or("the node is gone")?);
        }
        Ok(())
    }
}

fn percentile_99(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() * 99 / 100]
}

pub(crate) async fn scheduled(database: &Database) -> Result<Vec<Row>, BoxError> {
    let relay = Relay::start(database).await?;
    let host = Host::start(relay.store.clone()).await?;
    for first in (0..SCHEDULED).step_by(500) {
        let start =
            |key| host.scope.actor::<Mailer>(key).call(Start { tasks: SCHEDULED_EACH, delay: DAY, input_bytes: 0 });
        let calls = (first..first + 500).map(|key| start(key).within(TIMEOUT).into_future());
        for reply in JoinSet::from_iter(calls).join_all().await {
            reply?;
        }
    }
    // The actors stop, a new node reads the next day's tasks once for holds, and the server's statistics catch up.
    sleep(SETTLING).await;
    let read_before = database.messages_read().await?;
    relay.take_count();
    sleep(WINDOW).await;
    let statements = relay.take_count() as f64 / WINDOW.as_secs_f64();
    let rows = (database.messages_read().await? - read_before) as f64 * 60.0 / WINDOW.as_secs_f64();
    let running = host.scope.stats().await?.children_running;
    host.scope.node().leave().await?;
    Ok(vec![Row {
        label: format!("{} tasks due tomorrow, on {SCHEDULED} actors", SCHEDULED * SCHEDULED_EACH),
        measured: format!("{running} actors running"),
        baseline: String::new(),
        comparison: format!("{statements:.1} statements/s, {rows:.0} rows read/min"),
    }])
}

pub(crate) async fn lateness(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    let mut host = Host::start(database.store().await?).await?;
    let delay_of = |key| PERIOD + PERIOD * key / PUNCTUAL;
    let mut of_tasks = Vec::new();
    let mut of_alarms = Vec::new();
    for _ in 0..passes {
        for key in 0..PUNCTUAL {
            host.scope.actor::<Mailer>(key).call(Start { tasks: 1, delay: delay_of(key), input_bytes: 0 }).await?;
        }
        host.collect_lateness(&mut of_tasks).await?;
        for key in 0..PUNCTUAL {
            host.scope.actor::<Mailer>(key).call(SetAlarm { delay: delay_of(key) }).await?;
        }
        host.collect_lateness(&mut of_alarms).await?;
    }
    host.scope.node().leave().await?;
    let high = percentile_99(of_tasks.clone());
    let of_task = median(of_tasks);
    Ok(vec![Row {
        label: "lateness of a start time for an idle actor: median / 99th percentile".into(),
        measured: format!("{of_task:.1?} / {high:.1?}"),
        baseline: String::new(),
        comparison: format!("{:.1} times that of an alarm", of_task.div_duration_f64(median(of_alarms))),
    }])
}

pub(crate) async fn backlog(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    let on_many_actors = crate::tasks::time_of_empty_task(database, passes).await?;
    let update = median(database.updates(300).await?);
    let mut host = Host::start(database.store().await?).await?;
    let mailer = host.scope.actor::<Mailer>(0);
    let start = |tasks| mailer.call(Start { tasks, delay: Duration::ZERO, input_bytes: 0 }).within(TIMEOUT);
    let mut times = Vec::new();
    let mut calls = Vec::new();
    for _ in 0..passes {
        let began = Instant::now();
        for _ in 0..BACKLOG / TASKS_PER_CALL {
            start(TASKS_PER_CALL).await?;
        }
        let keep_calling = async {
            loop {
                let began = Instant::now();
                if let Err(error) = start(0).await {
                    return error;
                }
                calls.push(began.elapsed());
            }
        };
        tokio::select! {
            finished = host.finishes.last_of(BACKLOG) => { finished?; }
            error = keep_calling => return Err(error.into()),
        }
        // Its reply waits for the last commit.
        start(0).await?;
        times.push(began.elapsed() / BACKLOG as u32);
    }
    host.scope.node().leave().await?;
    let label = format!("{BACKLOG} empty tasks of one actor, {AT_ONCE} at once");
    Ok(vec![
        Row::rate_beside(&label, median(times), ("on 1000 actors", on_many_actors)),
        Row::ratio("a call to that actor meanwhile, 99th percentile".into(), percentile_99(calls), ("UPDATE", update)),
    ])
}

pub(crate) async fn start_with_backlog(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    let one_now = || Start { tasks: 1, delay: Duration::ZERO, input_bytes: 0 };
    let host = Host::start(database.store().await?).await?;
    for _ in 0..STORED / TASKS_PER_CALL {
        let start = Start { tasks: TASKS_PER_CALL, delay: DAY, input_bytes: INPUT_BYTES };
        host.scope.actor::<Mailer>("large").call(start).within(TIMEOUT).await?;
    }
    host.scope.node().leave().await?;

    let mut starts = Vec::new();
    let mut others = Vec::new();
    for pass in 0..passes {
        let mut host = Host::start(database.store().await?).await?;
        let began = Instant::now();
        host.scope.actor::<Mailer>("large").call(one_now()).within(TIMEOUT).await?;
        let keep_calling = async {
            for number in 0.. {
                let began = Instant::now();
                let none = Start { tasks: 0, ..one_now() };
                host.scope.actor::<Mailer>(format!("{pass}-{number}")).call(none).within(TIMEOUT).await?;
                others.push(began.elapsed());
                sleep(Duration::from_millis(10)).await;
            }
            Ok::<(), BoxError>(())
        };
        tokio::select! {
            finished = host.finishes.last_of(1) => starts.push(finished? - began),
            called = keep_calling => called?,
        }
        host.scope.node().leave().await?;
    }
    let longest = others.iter().max().copied().unwrap_or_default();
    Ok(vec![Row {
        label: format!("start of an actor with {STORED} waiting tasks of 1 kB"),
        measured: format!("{:.2?}", median(starts)),
        baseline: String::new(),
        comparison: format!("first calls to others: {:.1?}, at most {longest:.1?}", median(others)),
    }])
}
