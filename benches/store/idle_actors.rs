//! Many idle actors on three processes: their memory, what they cost the busy ones in a deploy and a crash, and a cold start.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::{BoxError, Client, Config, Store};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, interval, sleep, timeout};

use crate::database::Database;
use crate::nodes::{self, TIMEOUT};
use crate::processes;
use crate::table::Row;

/// The number of actors of the baseline.
const FEW: usize = 1_000;
/// So many actors are busy, and one of them is called at this interval.
const BUSY: usize = 200;
const CALL_INTERVAL: Duration = Duration::from_millis(10);
const CREATORS: usize = 200;
/// How long the calls go on after a crash, and how long the loads after a cold start are counted.
const WATCHED_FOR: Duration = Duration::from_secs(12);
/// The commands that a host reads from its input.
const REPORT: u8 = b'?';
const LEAVE: u8 = b'!';

#[derive(Default, Serialize, Deserialize)]
struct Cart {
    items: u64,
}

#[derive(Serialize, Deserialize)]
struct Add;

haulout::impl_request!(Add as "add" => u64);

impl Actor for Cart {
    const KIND: &'static str = "cart";
    type Requests = (Add,);
}

impl Handle<Add> for Cart {
    async fn handle(&mut self, _: Add, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.items += 1;
        Ok(self.items)
    }
}

/// Runs a node and prints its address. It answers [`REPORT`] and [`LEAVE`] with its longest step in nanoseconds, and [`LEAVE`] also
/// with the processor time of the leave. An empty seed begins the cluster.
pub(crate) async fn host(scope: &str, seed: &str) -> Result<(), BoxError> {
    let store = Store::builder_from_env().connect().await?;
    let seed = Some(seed.to_owned()).filter(|seed| !seed.is_empty());
    let options = ActorOptions::default().idle_timeout(Duration::from_hours(1));
    let scope = nodes::scope(scope, seed, Some(store)).await?;
    let scope = nodes::join(scope.actor_with::<Cart>(options)).await?;
    println!("{}", scope.node().addr());
    let node = scope.node();
    while tokio::io::stdin().read_u8().await? == REPORT {
        println!("{}", node.stats().await?.step_nanos_max);
    }

    let watch = async {
        // A node that has left has no stats.
        let mut longest = 0;
        while let Ok(stats) = node.stats().await {
            longest = stats.step_nanos_max;
            sleep(Duration::from_millis(50)).await;
        }
        longest
    };
    let before = processor_time();
    let (left, longest) = tokio::join!(node.leave(), watch);
    println!("{longest} {}", (processor_time() - before).as_nanos());
    Ok(left?)
}

/// Returns the processor time of all threads of this process so far, or zero on systems other than Linux.
fn processor_time() -> Duration {
    /// Linux reports the time in hundredths of a second.
    const TICK: Duration = Duration::from_millis(10);
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u32 = fields.skip(11).take(2).filter_map(|field| field.parse::<u32>().ok()).sum();
    TICK * ticks
}

/// A process that runs [`host`].
struct Process {
    child: Child,
    addr: String,
}

impl Process {
    async fn start(database: &Database, scope: &str, seed: &str) -> Result<Process, BoxError> {
        let (child, addr) = processes::start(database, &["--cart-host", scope, seed]).await?;
        Ok(Process { child, addr })
    }

    /// Returns the most memory that it has had, or 0 on systems other than Linux.
    fn peak_bytes(&self) -> usize {
        let path = format!("/proc/{}/status", self.child.id().unwrap_or_default());
        let status = std::fs::read_to_string(path).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
        kib.unwrap_or(0) * 1_024
    }

    /// Sends a command, and returns the durations in its answer.
    async fn ask<const N: usize>(&mut self, command: u8) -> Result<[Duration; N], BoxError> {
        self.child.stdin.as_mut().ok_or("stdin is piped")?.write_u8(command).await?;
        let line = processes::next_line(&mut self.child).await?;
        let durations: Result<Vec<_>, _> =
            line.split(' ').map(|nanos| nanos.parse().map(Duration::from_nanos)).collect();
        Ok(durations?[..].try_into()?)
    }

    /// Returns the longest step of the node since it started.
    async fn longest_step(&mut self) -> Result<Duration, BoxError> {
        let [longest_step] = self.ask(REPORT).await?;
        Ok(longest_step)
    }

    /// Returns the longest step of the node, and the processor time of its leave.
    async fn leave(mut self) -> Result<[Duration; 2], BoxError> {
        let durations = self.ask(LEAVE).await?;
        let status = timeout(TIMEOUT, self.child.wait()).await??;
        if status.success() { Ok(durations) } else { Err("a node has failed to leave".into()) }
    }
}

async fn start_three(database: &Database, scope: &str) -> Result<[Process; 3], BoxError> {
    let first = Process::start(database, scope, "").await?;
    let second = Process::start(database, scope, &first.addr).await?;
    let third = Process::start(database, scope, &first.addr).await?;
    Ok([first, second, third])
}

/// The calls to the busy actors during one event.
#[derive(Default)]
struct Calls {
    longest: Duration,
    /// How many calls have failed with each error.
    errors: BTreeMap<String, usize>,
}

impl Calls {
    fn describe(&self) -> String {
        let mut text = format!("{:.2?}, {} failed", self.longest, self.errors.values().sum::<usize>());
        for (error, count) in &self.errors {
            text += &format!("; {count} with {error}");
        }
        text
    }
}

/// Calls the busy actors until it is ended.
struct Load {
    stop: oneshot::Sender<()>,
    calls: JoinHandle<Calls>,
}

impl Load {
    fn start(client: &Client) -> Load {
        let (stop, stopped) = oneshot::channel();
        Load { stop, calls: tokio::spawn(keep_calling(client.clone(), stopped)) }
    }

    async fn end(self) -> Result<Calls, BoxError> {
        drop(self.stop);
        Ok(self.calls.await?)
    }
}

async fn keep_calling(client: Client, mut stopped: oneshot::Receiver<()>) -> Calls {
    let mut open = JoinSet::new();
    let mut ticks = interval(CALL_INTERVAL);
    for key in (0..BUSY).cycle() {
        tokio::select! {
            _ = &mut stopped => break,
            _ = ticks.tick() => {}
        }
        let cart = client.actor::<Cart>(key);
        open.spawn(async move {
            let began = Instant::now();
            let result = cart.call(Add).await;
            (began.elapsed(), result)
        });
    }
    let mut calls = Calls::default();
    for (took, result) in open.join_all().await {
        calls.longest = calls.longest.max(took);
        if let Err(error) = result {
            *calls.errors.entry(format!("{error:?}")).or_default() += 1;
        }
    }
    calls
}

async fn create(client: &Client, count: usize) -> Result<(), BoxError> {
    let mut creators = JoinSet::new();
    for first in 0..CREATORS {
        let client = client.clone();
        creators.spawn(async move {
            for key in (first..count).step_by(CREATORS) {
                client.actor::<Cart>(key).call(Add).within(TIMEOUT).await?;
            }
            Ok::<_, BoxError>(())
        });
    }
    creators.join_all().await.into_iter().collect()
}

struct Results {
    bytes_each: usize,
    replacement: Duration,
    /// The processor time of the leaving process, in all its threads.
    leave_cost: Duration,
    deploy: Calls,
    crash: Calls,
    /// The longest step of any node's protocol loop, from the first call until after the crash.
    longest_step: Duration,
    /// The actors other than the busy ones that were loaded in the deploy or after the crash.
    needless_loads: u64,
    cold_loads: u64,
}

async fn measure(database: &Database, count: usize) -> Result<Results, BoxError> {
    let scope = format!("carts-{count}");
    let processes = start_three(database, &scope).await?;
    let seeds = processes.iter().map(|process| process.addr.clone()).collect();
    let client = Client::connect(Config { seeds, ..Config::default() }, &scope).await?;

    let empty: usize = processes.iter().map(Process::peak_bytes).sum();
    create(&client, count).await?;
    let full: usize = processes.iter().map(Process::peak_bytes).sum();

    let [replaced, mut killed, mut staying] = processes;
    let load = Load::start(&client);
    // An actor counts as in use for 5 s.
    sleep(Duration::from_secs(7)).await;
    let before_deploy = database.transaction_id().await?;
    let began = Instant::now();
    let mut new = Process::start(database, &scope, &staying.addr).await?;
    let [mut longest_step, leave_cost] = replaced.leave().await?;
    let replacement = began.elapsed();
    sleep(Duration::from_secs(3)).await;
    let deploy = load.end().await?;

    longest_step = longest_step.max(killed.longest_step().await?);
    let load = Load::start(&client);
    killed.child.kill().await?;
    sleep(WATCHED_FOR).await;
    let crash = load.end().await?;
    for survivor in [&mut staying, &mut new] {
        longest_step = longest_step.max(survivor.longest_step().await?);
    }
    // A load writes the row of its actor.
    let needless_loads = database.rows_written_since(before_deploy).await?.saturating_sub(BUSY as u64);

    staying.child.kill().await?;
    new.child.kill().await?;
    let before = database.transaction_id().await?;
    let _restarted = start_three(database, &scope).await?;
    sleep(WATCHED_FOR).await;
    let cold_loads = database.rows_written_since(before).await?;
    Ok(Results {
        bytes_each: (full - empty) / count,
        replacement,
        leave_cost,
        deploy,
        crash,
        longest_step,
        needless_loads,
        cold_loads,
    })
}

pub(crate) async fn through_faults(database: &Database, count: usize) -> Result<Vec<Row>, BoxError> {
    let few = measure(database, FEW).await?;
    let many = measure(database, count).await?;
    let row = |label: &str, measured: String, baseline: Option<String>| Row {
        label: label.into(),
        measured,
        baseline: baseline.map(|baseline| format!("with {FEW} actors: {baseline}")).unwrap_or_default(),
        comparison: String::new(),
    };
    Ok(vec![
        row(
            &format!("peak memory for each of {count} idle actors, summed over the nodes"),
            format!("{} bytes", many.bytes_each),
            None,
        ),
        row("replacing a node", format!("{:.1?}", many.replacement), Some(format!("{:.1?}", few.replacement))),
        row("CPU time of its leave", format!("{:.1?}", many.leave_cost), Some(format!("{:.1?}", few.leave_cost))),
        row("the longest call in that deploy", many.deploy.describe(), Some(few.deploy.describe())),
        row("the longest call after SIGKILL", many.crash.describe(), Some(few.crash.describe())),
        row(
            "the longest step of a protocol loop",
            format!("{:.0?}", many.longest_step),
            Some(format!("{:.0?}", few.longest_step)),
        ),
        row("loads of idle actors in both", many.needless_loads.to_string(), Some(few.needless_loads.to_string())),
        row("loads after a cold start", many.cold_loads.to_string(), Some(few.cold_loads.to_string())),
    ])
}
