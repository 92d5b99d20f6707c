//! Measures what a child costs on a node with its runtime. `benches/instructions.sh` runs it and compares the results with limits. Usage:
//! `runtime_costs CASE TIMES`.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::testing::{Host, Test};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, Store, Supervisor};
use peak_alloc::PeakAlloc;
use serde::{Deserialize, Serialize};

/// SQLite allocates by itself, so the database is not counted.
#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const HOUR: Duration = Duration::from_hours(1);

/// A child that only waits. Its `init` needs 2 kB, as one does that connects to a database.
#[derive(Serialize, Deserialize)]
struct Idle {}

impl Child for Idle {
    const KIND: &'static str = "idle";

    async fn init(&mut self, _: &ChildContext) -> Result<(), BoxError> {
        let buffer = [0u8; 2_048];
        std::future::ready(()).await;
        std::hint::black_box(&buffer);
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
}

#[derive(Serialize, Deserialize)]
struct Increment;

haulout::impl_request!(Increment as "increment" => ());

impl Actor for Counter {
    const KIND: &'static str = "counter";
    type Requests = (Increment,);
}

impl Handle<Increment> for Counter {
    async fn handle(&mut self, _: Increment, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.count += 1;
        Ok(())
    }
}

fn main() -> Result<(), BoxError> {
    let mut args = std::env::args().skip(1).filter(|arg| arg != "--bench");
    let (Some(case), Some(times)) = (args.next(), args.next()) else {
        return Err("usage: runtime_costs start|child|idle-actor TIMES".into());
    };
    let times = times.parse()?;
    match case.as_str() {
        "start" => starts(times),
        "child" => println!("{}", child_bytes(times)?),
        "idle-actor" => println!("{}", actor_bytes(times)?),
        other => return Err(format!("there is no case {other}").into()),
    }
    Ok(())
}

async fn start_child(supervisor: &Supervisor, number: usize) -> Result<(), BoxError> {
    let spec = ChildSpec::new(format!("idle/{number}"), &Idle {})?;
    supervisor.start_child(spec).running(Duration::from_mins(1)).await?;
    Ok(())
}

/// Starts children one after another on three nodes, each from the command until it runs.
///
/// The nodes are those of the test kit. In real time, the work of their timers would depend on how slow valgrind is.
fn starts(times: usize) {
    let report = Test::new().watchdog(HOUR).run_seed(0, async |cluster| {
        cluster
            .start(3, |host: Host| async move { Ok(host.scope("bench").await?.kind::<Idle>().join().await?) })
            .await?;
        let supervisor = cluster.nodes()[0].supervisor();
        for number in 0..times {
            start_child(&supervisor, number).await?;
        }
        // Stopping the children is not part of the cost.
        std::process::exit(0)
    });
    panic!("the starts have failed: {:?}", report.failure());
}

#[tokio::main(flavor = "current_thread")]
async fn child_bytes(times: usize) -> Result<usize, BoxError> {
    let node = Node::builder(Config::default()).start().await?;
    let supervisor = node.scope("bench").kind::<Idle>().join().await?;
    bytes_each(times, async |number| start_child(&supervisor, number).await).await
}

#[tokio::main(flavor = "current_thread")]
async fn actor_bytes(times: usize) -> Result<usize, BoxError> {
    let node = Node::builder(Config::default()).start().await?;
    let store = Store::connect("sqlite::memory:").await?;
    let options = ActorOptions::default().idle_timeout(HOUR);
    let supervisor = node.scope("bench").store(store).actor_with::<Counter>(options).join().await?;
    supervisor.ready().await?;
    bytes_each(times, async |number| Ok(supervisor.actor::<Counter>(number).call(Increment).await?)).await
}

/// Returns by how much each call of `add` grows the heap. As many calls before are not counted, because they fill buffers.
async fn bytes_each(times: usize, add: impl AsyncFn(usize) -> Result<(), BoxError>) -> Result<usize, BoxError> {
    for number in 0..times {
        add(number).await?;
    }
    let before = ALLOCATOR.current_usage();
    for number in times..2 * times {
        add(number).await?;
    }
    Ok((ALLOCATOR.current_usage() - before) / times)
}
