//! Measures what balancing gains with a few hot children: `cargo bench --bench balance`. It takes seven minutes.
//!
//! Two clusters of three processes run side by side, and one of them balances. The requests of a node share one resource that each holds
//! for a fixed time, like a connection to a database. So a node has a capacity of its own, whatever cores the machine has.

#[path = "../examples/service_monitor/clock.rs"]
#[allow(dead_code, reason = "only the quantiles use it")]
mod clock;
#[path = "processes/stats.rs"]
#[allow(dead_code, reason = "only quantiles are shown")]
mod stats;

use std::io::{BufRead, BufReader, Read};
use std::process::{Child as Process, Command, Stdio};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildRef, ChildSpec, Client, Config, Node};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::stats::{quantile, show};

const CHILDREN: usize = 30;
const HOT: usize = 4;
/// The time between two calls of a hot child, and of any other.
const HOT_INTERVAL: Duration = Duration::from_millis(25);
const USUAL_INTERVAL: Duration = Duration::from_millis(250);
/// For how long a request holds the resource.
const COST: Duration = Duration::from_millis(5);
/// How long the calls go on, and from when on they are counted.
const LASTS: Duration = Duration::from_secs(380);
const COUNTED_FROM: Duration = Duration::from_secs(350);

static RESOURCE: Mutex<()> = Mutex::const_new(());

#[derive(Serialize, Deserialize)]
struct Feed {}

#[derive(Serialize, Deserialize)]
struct Work {}

haulout::impl_request!(Work as "work" => ());

impl Child for Feed {
    const KIND: &'static str = "feed";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Work {}, reply)) = received.read() {
                ctx.add_load(1.0);
                let _held = RESOURCE.lock().await;
                sleep(COST).await;
                reply.send(());
            }
        }
        Ok(())
    }
}

fn config(seed: &str) -> Config {
    let seeds = seed.split_terminator(',').map(str::to_owned).collect();
    Config { bind: ([127, 0, 0, 1], 0).into(), seeds, ..Config::default() }
}

/// Runs one node until its standard input ends.
async fn node(name: &str, seed: &str, balances: bool) -> Result<(), BoxError> {
    let node = Node::builder(Config { name: Some(name.into()), ..config(seed) }).start().await?;
    let scope = node.scope("feeds").kind::<Feed>();
    let supervisor = if balances { scope.balance(0.0) } else { scope }.join().await?;
    supervisor.ready().await?;
    println!("{}", node.addr());
    tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new())).await??;
    Ok(())
}

/// Starts a node, and returns it with its address.
fn spawn(name: &str, seed: &str, balances: bool) -> Result<(Process, String), BoxError> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["node", name, seed, &balances.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = command.spawn()?;
    let mut addr = String::new();
    BufReader::new(process.stdout.take().ok_or("no output")?).read_line(&mut addr)?;
    Ok((process, addr.trim().to_owned()))
}

/// Calls a child at a fixed rate. Returns how long each counted call has taken, or `None` if it has failed.
async fn keep_calling(child: ChildRef, first: Instant, interval: Duration) -> Vec<Option<Duration>> {
    let mut calls = JoinSet::new();
    let mut offset = Duration::ZERO;
    while offset < LASTS {
        sleep_until(first + offset).await;
        let call = child.call(Work {}).into_future();
        calls.spawn(async move { (offset, call.await.ok().map(|()| first.elapsed() - offset)) });
        offset += interval;
    }
    let counted = calls.join_all().await.into_iter().filter(|(made, _)| *made >= COUNTED_FROM);
    counted.map(|(_, took)| took).collect()
}

/// Returns the row of one cluster.
async fn measure(balances: bool, seed: String) -> Result<String, BoxError> {
    let client = Client::connect(config(&seed), "feeds").await?;
    for number in 0..CHILDREN {
        client.start_child(ChildSpec::new(format!("feed/{number}"), &Feed {})?).await?;
    }
    sleep(Duration::from_secs(1)).await;

    let mut callers = JoinSet::new();
    let mut hot = 0;
    let began = Instant::now();
    for (number, child) in (0..).zip(client.which_children().await?) {
        let is_hot = hot < HOT && child.node.as_deref() == Some("a");
        hot += usize::from(is_hot);
        let interval = if is_hot { HOT_INTERVAL } else { USUAL_INTERVAL };
        let first = began + USUAL_INTERVAL * number / CHILDREN as u32;
        callers.spawn(keep_calling(client.child(&child.id), first, interval));
    }
    let calls: Vec<_> = callers.join_all().await.into_iter().flatten().collect();
    let answered: Vec<Duration> = calls.iter().flatten().copied().collect();

    let per_second = |count: usize| count as f64 / (LASTS - COUNTED_FROM).as_secs_f64();
    let loads = client.busiest_children(1).await?.members.into_iter().map(|member| format!("{:.0}", member.load));
    Ok(format!(
        "| {} | {:.0} of {:.0} | {} | {} |",
        if balances { "by load" } else { "by hash" },
        per_second(answered.len()),
        per_second(calls.len()),
        show(quantile(&answered, 990)),
        Vec::from_iter(loads).join(", ")
    ))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["node", name, seed, balances] => return node(name, seed, balances.parse()?).await,
        [.., "--bench"] => {}
        _ => {
            println!("nothing is measured without --bench: cargo bench --bench balance");
            return Ok(());
        }
    }

    // The nodes end when these are dropped, which closes their standard input.
    let mut processes = Vec::new();
    let mut rows = Vec::new();
    for balances in [false, true] {
        let (first, seed) = spawn("a", "", balances)?;
        processes.push(first);
        for name in ["b", "c"] {
            let (process, _) = spawn(name, &seed, balances)?;
            processes.push(process);
        }
        rows.push(tokio::spawn(measure(balances, seed)));
    }
    println!(
        "| placement | calls answered per second | 99th percentile of those | loads of the nodes |\n|---|---:|---:|---:|"
    );
    for row in rows {
        println!("{}", row.await??);
    }
    Ok(())
}
