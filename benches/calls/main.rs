//! Benchmarks calls to children: `cargo bench --bench calls` (`-- --quick` for a shorter run).
//!
//! The nodes are operating-system processes on loopback. All children run on the first one, and the second one calls them with 100
//! bytes each way. A plaintext cluster, an encrypted cluster and a bare echo between the same processes are measured in turns, so that
//! other load on the machine affects them equally.

#[path = "../processes/calls.rs"]
mod calls;
#[path = "../../examples/service_monitor/clock.rs"]
mod clock;
#[allow(dead_code, reason = "this benchmark terminates nothing and measures no idle nodes")]
#[path = "../processes/cluster.rs"]
mod cluster;
#[path = "../processes/node.rs"]
mod node;
mod on_demand;
#[path = "../../examples/service_monitor/ports.rs"]
mod ports;
#[allow(dead_code, reason = "no process is killed here")]
#[path = "../../examples/service_monitor/process.rs"]
mod process;
#[path = "../processes/program.rs"]
mod program;
#[allow(dead_code, reason = "nothing is forged here")]
#[path = "../processes/random.rs"]
mod random;
#[path = "../processes/stats.rs"]
mod stats;
#[path = "../processes/table.rs"]
mod table;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use haulout::{BoxError, Key};

use crate::calls::{Begin, CallStats, Load, To};
use crate::cluster::{Cluster, LONG_TIMEOUT, unexpected};
use crate::node::{Answer, NodeOptions, Request};
use crate::stats::{quantile, show};
use crate::table::{Row, Table};

/// How often each measurement is repeated. The median is reported.
const PASSES: usize = 5;
/// The number of callers in the concurrent measurements.
const CALLERS: usize = 64;

/// Measures calls to children between processes on loopback.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    process: Option<Process>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Subcommand)]
enum Process {
    /// One process of the cluster.
    #[command(hide = true)]
    Node(NodeOptions),
}

#[derive(Clone, Debug, clap::Args)]
struct Options {
    /// A shorter run: a tenth of the calls and of the children.
    #[arg(long)]
    quick: bool,
    /// Run only these parts.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// The `cluster` benchmark of the released version, for comparing starts. `tests/released/run.sh bench` builds it and prints its
    /// path.
    #[arg(long)]
    released: Option<PathBuf>,
    /// Passed by `cargo bench`. Without it, as in `cargo test --benches`, nothing is measured.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// One call at a time.
    Single,
    /// 64 calls at a time.
    Many,
    /// A child on the same node.
    Inside,
    /// Many children.
    Spread,
    /// Starts, 30 ms apart.
    Start,
    /// Calls that start their child.
    First,
    /// The CPU time that a first call costs the busiest node, in clusters of two sizes.
    FirstCost,
    /// Calls through an on-demand handle to a running child.
    Handle,
    /// One stream.
    Stream,
    /// A million children come and go.
    Churn,
    /// More calls than a child can answer.
    Overload,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if cli.process.is_none() && !cli.options.bench {
        println!("nothing is measured without --bench: cargo bench --bench calls");
        return ExitCode::SUCCESS;
    }
    program::run(async {
        match cli.process {
            Some(Process::Node(options)) => node::run(options).await,
            None => program::unless_interrupted(measure(&cli.options)).await,
        }
    })
}

async fn measure(options: &Options) -> Result<(), BoxError> {
    let fewer = if options.quick { 10 } else { 1 };
    let children = 10_000 / fewer;
    eprintln!("two clusters of 3, one with a key, and {children} children ...");
    let mut bench = Bench::start(children).await?;
    let mut rows = Vec::new();
    for &part in Part::value_variants() {
        if options.only.is_empty() || options.only.contains(&part) {
            let measured = match part {
                Part::Single => bench.single(20_000 / fewer, &mut rows).await,
                Part::Many => bench.many(200_000 / fewer, &mut rows).await,
                Part::Inside => bench.inside(50_000 / fewer, &mut rows).await,
                Part::Spread => bench.spread(20_000 / fewer, &mut rows).await,
                Part::Start => starts(options.released.as_deref(), 150 / fewer, &mut rows).await,
                Part::First => bench.first_calls(500 / fewer, &mut rows).await,
                Part::FirstCost => on_demand::cost_of_first_calls(50_000 / fewer, &mut rows).await,
                Part::Handle => bench.handles(20_000 / fewer, &mut rows).await,
                Part::Stream => bench.stream(200_000 / fewer, &mut rows).await,
                Part::Churn => bench.churn(50_000 / fewer, &mut rows).await,
                Part::Overload => bench.overload(&mut rows).await,
            };
            if let Err(error) = measured {
                // Print the results so far.
                print!("{}", Table(&rows));
                return Err(error);
            }
        }
    }
    print!("{}", Table(&rows));
    bench.plain.stop().await?;
    bench.keyed.stop().await
}

/// Measures one start at a time, alternating with a cluster of the released version if one is given.
async fn starts(released: Option<&Path>, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
    eprintln!("{count} starts one after another, {PASSES} times ...");
    let mut clusters = vec![(Cluster::of(3).await?, Vec::new())];
    if let Some(program) = released {
        clusters.push((Cluster::of_program(program, 3, 0, None).await?, Vec::new()));
    }
    for pass in 0..PASSES {
        for (cluster, medians) in &mut clusters {
            let latencies = cluster.start_singly(&pass.to_string(), count, Duration::from_millis(30)).await?;
            medians.push(quantile(&latencies, 500));
        }
    }
    let medians: Vec<_> = clusters.iter().map(|(_, medians)| quantile(medians, 500)).collect();
    let label = "one start until it runs on another node, 30 ms apart, median";
    let ours = medians[0];
    rows.push(match medians.get(1) {
        Some(&theirs) => {
            let ratio = ours.div_duration_f64(theirs);
            let row = Row::new(label, format!("{}, {ratio:.2} times the released revision", show(ours)));
            row.floor(format!("released: {}", show(theirs)))
        }
        None => Row::time(label, ours).floor("needs --released"),
    });
    for (cluster, _) in clusters {
        cluster.stop().await?;
    }
    Ok(())
}

/// Which process of a cluster runs all children, and which calls them.
const RUNNER: usize = 0;
const CALLER: usize = 1;

struct Bench {
    plain: Cluster,
    keyed: Cluster,
    /// Served by the runner of the first cluster.
    bare: SocketAddr,
    children: usize,
}

/// The path that a call takes.
#[derive(Clone, Copy, Debug)]
enum Route {
    Bare,
    Plain,
    Keyed,
    Inside,
    /// All children, in random order.
    Spread,
    OnDemand,
    New(Begin, Duration),
    Stream,
}

/// The results of one pass, or the medians of all passes.
#[derive(Clone, Copy, Debug)]
struct Results {
    median_nanos: u64,
    per_second: u64,
    /// CPU time per call, summed over all nodes.
    cpu_nanos: u64,
    /// CPU time per call on the node that has used the most.
    busiest_cpu_nanos: u64,
}

impl Results {
    fn median(&self) -> String {
        show(Duration::from_nanos(self.median_nanos))
    }

    fn rate(&self) -> String {
        format!("{} ({} of CPU each)", self.per_second, show(Duration::from_nanos(self.cpu_nanos)))
    }
}

/// Lets one process make calls, and measures the CPU time of all.
async fn measure_calls(cluster: &mut Cluster, caller: usize, load: Load) -> Result<Results, BoxError> {
    let count = load.count as u64;
    let before = cluster.usages().await?;
    let CallStats { median_nanos, per_second } =
        match cluster.processes[caller].call(&Request::Calls(load), LONG_TIMEOUT).await? {
            Answer::Calls(taken) => taken,
            other => return Err(unexpected(&other)),
        };
    let after = cluster.usages().await?;
    let used: Vec<u64> = after.iter().zip(before).map(|(after, before)| after.cpu_nanos - before.cpu_nanos).collect();
    let cpu_nanos = used.iter().sum::<u64>() / count;
    let busiest_cpu_nanos = used.into_iter().max().unwrap_or_default() / count;
    Ok(Results { median_nanos, per_second, cpu_nanos, busiest_cpu_nanos })
}

impl Bench {
    async fn start(children: usize) -> Result<Bench, BoxError> {
        let mut plain = Cluster::with_bystanders(1, 2).await?;
        let mut keyed = Cluster::start(1, 2, Some(&Key::generate())).await?;
        plain.ask_first(&Request::StartEchoes { count: children }).await?;
        keyed.ask_first(&Request::StartEchoes { count: 1 }).await?;
        let bare = match plain.processes[RUNNER].call(&Request::ServeBare, LONG_TIMEOUT).await? {
            Answer::Bare(addr) => addr,
            other => return Err(unexpected(&other)),
        };
        Ok(Bench { plain, keyed, bare, children })
    }

    /// Measures the given paths in turns, and returns the medians over all passes.
    async fn compare<const N: usize>(
        &mut self,
        routes: [Route; N],
        count: usize,
        callers: usize,
    ) -> Result<[Results; N], BoxError> {
        let mut passes = [const { Vec::new() }; N];
        // The first pass opens connections and warms up.
        for pass in 0..=PASSES {
            for (route, taken) in routes.iter().zip(&mut passes) {
                let measured = self.measure(*route, count, callers).await?;
                taken.extend((pass > 0).then_some(measured));
            }
        }
        let median = |passes: &Vec<Results>, label: fn(&Results) -> u64| {
            quantile(&passes.iter().map(label).collect::<Vec<_>>(), 500)
        };
        Ok(passes.each_ref().map(|passes| Results {
            median_nanos: median(passes, |pass| pass.median_nanos),
            per_second: median(passes, |pass| pass.per_second),
            cpu_nanos: median(passes, |pass| pass.cpu_nanos),
            busiest_cpu_nanos: median(passes, |pass| pass.busiest_cpu_nanos),
        }))
    }

    async fn measure(&mut self, route: Route, count: usize, callers: usize) -> Result<Results, BoxError> {
        let to = match route {
            Route::Bare => To::Bare(self.bare),
            Route::Plain | Route::Keyed | Route::Inside => To::Echoes(1),
            Route::Spread => To::Echoes(self.children),
            Route::OnDemand => To::OnDemand,
            Route::New(how, idle) => To::New(how, idle),
            Route::Stream => To::Stream,
        };
        let cluster = if let Route::Keyed = route { &mut self.keyed } else { &mut self.plain };
        let caller = if let Route::Inside = route { RUNNER } else { CALLER };
        measure_calls(cluster, caller, Load { to, count, callers }).await
    }

    async fn overload(&mut self, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        for times in [1, 3, 10] {
            eprintln!("{times} times the capacity of a slow child ...");
            let stats = match self.plain.processes[CALLER].call(&Request::Overload(times), LONG_TIMEOUT).await? {
                Answer::Overload(stats) => stats,
                other => return Err(unexpected(&other)),
            };
            let mut measured = format!("{} % of it answered, {} in doubt", stats.answered_percent, stats.in_doubt);
            if !stats.slowest_refusal.is_zero() {
                measured += &format!(", refusals within {}", show(stats.slowest_refusal));
            }
            let percent = times * 100;
            rows.push(Row::new(format!("calls at {percent} % of the capacity of a child that needs 200 ms"), measured));
        }
        Ok(())
    }

    async fn single(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} calls one after another, {PASSES} times ...");
        let [bare, plain, keyed] = self.compare([Route::Bare, Route::Plain, Route::Keyed], count, 1).await?;
        for (label, taken) in [("one call at a time, median", plain), ("the same, encrypted", keyed)] {
            let ratio = taken.median_nanos as f64 / bare.median_nanos.max(1) as f64;
            let row = Row::new(label, format!("{}, {ratio:.2} times the echo", taken.median()));
            rows.push(row.floor(format!("echo: {}", bare.median())));
        }
        Ok(())
    }

    async fn many(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} calls, {CALLERS} at a time, {PASSES} times ...");
        let [bare, plain, keyed] = self.compare([Route::Bare, Route::Plain, Route::Keyed], count, CALLERS).await?;
        let label = format!("{CALLERS} in flight, calls per second");
        for (label, taken) in [(label.as_str(), plain), ("the same, encrypted", keyed)] {
            let row = Row::new(label, taken.rate());
            rows.push(row.floor(format!("echoes on {CALLERS} connections: {}", bare.rate())));
        }
        Ok(())
    }

    async fn inside(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} calls within a node, {PASSES} times ...");
        let [inside] = self.compare([Route::Inside], count, 1).await?;
        let median = Duration::from_nanos(inside.median_nanos);
        rows.push(Row::time("a child on the same node, median", median));
        Ok(())
    }

    async fn spread(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} calls to one child and to {}, {PASSES} times ...", self.children);
        let [one, all] = self.compare([Route::Plain, Route::Spread], count, 1).await?;
        let ratio = all.median_nanos as f64 / one.median_nanos.max(1) as f64;
        let label = format!("{} children in random order, one call at a time, median", self.children);
        let row = Row::new(label, format!("{}, {ratio:.2} times one child", all.median()));
        rows.push(row.floor(format!("one child: {}", one.median())));
        let [one, all] = self.compare([Route::Plain, Route::Spread], 10 * count, CALLERS).await?;
        let row = Row::new(format!("the same with {CALLERS} in flight, calls per second"), all.rate());
        rows.push(row.floor(format!("one child: {}", one.rate())));
        Ok(())
    }
}
