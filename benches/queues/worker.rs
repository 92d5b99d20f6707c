//! haulout's side of the comparison: a node that reads one command a line, and answers each with one line.
//!
//! `peer.mjs` has the first four commands too.
//!
//! | command | what it does |
//! |---|---|
//! | `start [SEED]` | Joins the scope, and answers with the node's address. |
//! | `stop` | Leaves. |
//! | `handled` | Answers after 5 ms with the number of jobs that the process has handled. |
//! | `delays WHAT` | Answers with the delays of this sort since the last such command, in microseconds. |
//! | `alarms ACTORS EACH`, `tasks ACTORS EACH` | Has each actor set that many alarms for an hour from now, or start that many tasks. |
//! | `probe` | Begins to call other actors and to set their alarms, and records the delays. |

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::{BoxError, Config, Node, Store, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const TIMEOUT: Duration = Duration::from_mins(2);
const PROBE_PAUSE: Duration = Duration::from_millis(20);

static HANDLED: AtomicU64 = AtomicU64::new(0);
static DELAYS: Mutex<BTreeMap<&str, Vec<u128>>> = Mutex::new(BTreeMap::new());

fn record(what: &'static str, delay: Duration) {
    DELAYS.lock().expect("nothing panics under the lock").entry(what).or_default().push(delay.as_micros());
}

/// Returns the time since one that the database's clock has shown, in microseconds since 1970. Both run on this machine.
#[allow(clippy::disallowed_methods, reason = "a delay between two processes needs the machine's clock")]
fn since(micros: u64) -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH + Duration::from_micros(micros)).unwrap_or_default()
}

/// The receiver of the jobs. Its state changes only if they have a position.
#[derive(Default, Serialize, Deserialize)]
struct Receiver {
    position: u64,
    calls: u64,
}

impl Actor for Receiver {
    const KIND: &'static str = "receiver";
    type Requests = (Job, SetAlarms, StartTasks, Touch, Background<Nothing>);
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Job {
    /// When it was sent, if its delay is wanted.
    sent: Option<u64>,
    /// Its position among all jobs, if they have to arrive in order.
    position: Option<u64>,
    text: String,
}
haulout::impl_request!(Job as "job" => ());

impl Handle<Job> for Receiver {
    async fn handle(&mut self, job: Job, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        if let Some(sent) = job.sent {
            record("message", since(sent));
        }
        if let Some(position) = job.position {
            if position <= self.position {
                eprintln!("the job {position} has arrived after {}", self.position);
                std::process::exit(1);
            }
            self.position = position;
        }
        HANDLED.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct SetAlarms(u64);
haulout::impl_request!(SetAlarms as "set-alarms" => ());

impl Handle<SetAlarms> for Receiver {
    async fn handle(&mut self, alarms: SetAlarms, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for number in 0..alarms.0 {
            ctx.alarm(&number.to_string(), ctx.now() + Duration::from_hours(1), Job::default());
        }
        Ok(())
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct StartTasks(u64);
haulout::impl_request!(StartTasks as "start-tasks" => ());

impl Handle<StartTasks> for Receiver {
    async fn handle(&mut self, tasks: StartTasks, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for number in 0..tasks.0 {
            ctx.start_task(&number.to_string(), Nothing);
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Nothing;

impl Task<Receiver> for Nothing {
    const NAME: &'static str = "nothing";
    type Output = ();

    async fn run(self, _: &TaskContext<Receiver>) -> Result<(), BoxError> {
        Ok(())
    }
}

impl Finish<Nothing> for Receiver {
    async fn finish(&mut self, result: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        HANDLED.fetch_add(1, Ordering::Relaxed);
        Ok(result?)
    }
}

/// Changes the state, so that the call waits for a commit.
#[derive(Serialize, Deserialize)]
struct Touch;
haulout::impl_request!(Touch as "touch" => ());

impl Handle<Touch> for Receiver {
    async fn handle(&mut self, _: Touch, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.calls += 1;
        Ok(())
    }
}

/// An actor of another kind, which has no backlog.
#[derive(Default, Serialize, Deserialize)]
struct Neighbour {
    calls: u64,
}

impl Actor for Neighbour {
    const KIND: &'static str = "neighbour";
    type Requests = (Job, Touch, Ring);
}

impl Handle<Job> for Neighbour {
    async fn handle(&mut self, job: Job, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        record("message", since(job.sent.ok_or("the job has no time")?));
        Ok(())
    }
}

impl Handle<Touch> for Neighbour {
    async fn handle(&mut self, _: Touch, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.calls += 1;
        let due = ctx.now() + Duration::from_millis(100);
        ctx.alarm(&self.calls.to_string(), due, Ring(due));
        Ok(())
    }
}

/// An alarm with its due time.
#[derive(Serialize, Deserialize)]
struct Ring(SystemTime);
haulout::impl_request!(Ring as "ring" => ());

impl Handle<Ring> for Neighbour {
    async fn handle(&mut self, ring: Ring, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        record("alarm", ctx.now().duration_since(ring.0).unwrap_or_default());
        Ok(())
    }
}

async fn join(url: &str, seed: Option<&str>) -> Result<Supervisor, BoxError> {
    let settle_timeout = seed.is_none().then_some(Duration::ZERO);
    let config = Config { seeds: Vec::from_iter(seed.map(String::from)), settle_timeout, ..Config::default() };
    let scope = Node::builder(config).start().await?.scope("jobs").store(Store::connect(url).await?);
    let scope = scope.actor::<Receiver>().actor::<Neighbour>().outside_messages().join().await?;
    scope.ready().await?;
    Ok(scope)
}

/// Has each of the receivers set alarms or start tasks, 64 at a time.
async fn call_each(scope: &Supervisor, command: &str, actors: u64, each: u64) -> Result<(), BoxError> {
    let mut calls = JoinSet::new();
    for actor in 0..actors {
        if calls.len() >= 64
            && let Some(ended) = calls.join_next().await
        {
            ended??;
        }
        let actor = scope.actor::<Receiver>(actor);
        if command == "alarms" {
            calls.spawn(async move { actor.call(SetAlarms(each)).within(TIMEOUT).await });
        } else {
            calls.spawn(async move { actor.call(StartTasks(each)).within(TIMEOUT).await });
        }
    }
    for result in calls.join_all().await {
        result?;
    }
    Ok(())
}

/// Calls twelve actors of each kind in turn, until the process ends. Those of the receivers' kind get no jobs.
async fn probe(scope: Supervisor) {
    for number in (0..12).cycle() {
        let key = format!("probed-{number}");
        let receiver = scope.actor::<Receiver>(&key);
        let neighbour = scope.actor::<Neighbour>(&key);
        tokio::spawn(time_call("same-kind-call", async move { receiver.call(Touch).within(TIMEOUT).await.is_ok() }));
        tokio::spawn(time_call("call", async move { neighbour.call(Touch).within(TIMEOUT).await.is_ok() }));
        sleep(PROBE_PAUSE).await;
    }
}

/// A call that fails counts with the whole timeout.
async fn time_call(what: &'static str, call: impl Future<Output = bool>) {
    let began = Instant::now();
    let is_answered = call.await;
    record(what, if is_answered { began.elapsed() } else { TIMEOUT });
}

pub(crate) async fn serve(url: &str) -> Result<(), BoxError> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut joined: Option<Supervisor> = None;
    while let Some(line) = lines.next_line().await? {
        let words = Vec::from_iter(line.split_whitespace());
        let mut answer = String::new();
        match (&words[..], &joined) {
            (["start", seed @ ..], _) => {
                let scope = join(url, seed.first().copied()).await?;
                answer = scope.node().addr().to_string();
                joined = Some(scope);
            }
            (["stop"], Some(scope)) => scope.node().leave().await?,
            (["handled"], _) => {
                sleep(Duration::from_millis(5)).await;
                answer = HANDLED.load(Ordering::Relaxed).to_string();
            }
            (["delays", what], _) => {
                let delays = DELAYS.lock().expect("nothing panics under the lock").remove(*what).unwrap_or_default();
                answer = Vec::from_iter(delays.iter().map(u128::to_string)).join(" ");
            }
            ([command @ ("alarms" | "tasks"), actors, each], Some(scope)) => {
                call_each(scope, command, actors.parse()?, each.parse()?).await?;
            }
            (["probe"], Some(scope)) => drop(tokio::spawn(probe(scope.clone()))),
            _ => return Err(format!("unknown command: {line}").into()),
        }
        println!("{answer}");
    }
    std::process::exit(0)
}
