//! Floods one node of a cluster of processes: `cargo bench --bench flood`.
//!
//! An attacker without the key, who sees all traffic and can spoof any address, sends forged datagrams to one victim and holds
//! half-open connections to it. Meanwhile a client keeps starting children. No member may be declared down, and no child may be lost
//! or moved. Before that, honest nodes flood each other with calls to children, which must not make any node look dead.
//!
//! Start latency and failover time are printed with and without the flood. `cargo test --bench flood` runs a small flood with the same
//! checks.

mod connections;
mod datagrams;
mod forge;
mod honest;
mod measure;
mod raw;
mod report;

#[path = "../processes/calls.rs"]
mod calls;
#[path = "../../examples/service_monitor/clock.rs"]
mod clock;
#[allow(dead_code, reason = "this benchmark terminates nothing and measures no idle nodes")]
#[path = "../processes/cluster.rs"]
mod cluster;
#[path = "../processes/node.rs"]
mod node;
#[path = "../../examples/service_monitor/ports.rs"]
mod ports;
#[path = "../../examples/service_monitor/process.rs"]
mod process;
#[path = "../processes/program.rs"]
mod program;
#[path = "../processes/random.rs"]
mod random;
#[path = "../processes/stats.rs"]
mod stats;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use haulout::BoxError;

use crate::node::NodeOptions;

/// Floods one node of a cluster of processes on loopback.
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
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=16))]
    nodes: u8,
    /// Forged datagrams per second [default: 110000].
    #[arg(long)]
    rate: Option<u64>,
    /// Half-open connections [default: 1000].
    #[arg(long)]
    streams: Option<usize>,
    /// Duration of the flood in seconds [default: 30].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=120))]
    seconds: Option<u16>,
    /// Run in plaintext, where forged packets are accepted, to show what the key protects against.
    #[arg(long)]
    plaintext: bool,
    /// Run only the flood of calls between honest nodes.
    #[arg(long)]
    calls: bool,
    /// Passed by `cargo bench`. Without it, as in `cargo test`, the flood is small.
    #[arg(long, hide = true)]
    bench: bool,
    /// The arguments that `cargo test` passes to every test.
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    libtest: Vec<String>,
}

/// The size of the flood.
#[derive(Clone, Copy, Debug)]
struct Plan {
    nodes: usize,
    is_keyed: bool,
    datagrams_per_second: u64,
    streams: usize,
    /// How long starts are measured before the flood.
    baseline: Duration,
    flood: Duration,
    /// Children that run before the flood.
    children: usize,
    /// How many nodes are killed during a flood of calls. As many are killed without one.
    kills: usize,
}

impl Plan {
    fn new(options: &Options) -> Plan {
        let pick = |long, short| if options.bench { long } else { short };
        Plan {
            nodes: options.nodes.into(),
            is_keyed: !options.plaintext,
            datagrams_per_second: options.rate.unwrap_or(pick(110_000, 10_000)),
            streams: options.streams.unwrap_or(pick(1_000, 300) as usize),
            baseline: Duration::from_secs(pick(10, 3)),
            flood: Duration::from_secs(options.seconds.map_or(pick(30, 5), u64::from)),
            children: 300,
            kills: pick(3, 1) as usize,
        }
    }
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    program::run(async {
        match cli.process {
            Some(Process::Node(options)) => node::run(options).await,
            None => program::unless_interrupted(flood(&cli.options)).await,
        }
    })
}

async fn flood(options: &Options) -> Result<(), BoxError> {
    let is_filtered = options.libtest.iter().any(|word| !word.starts_with('-') && !"flood".contains(word.as_str()));
    if !options.bench && is_filtered {
        return Ok(());
    }
    let plan = Plan::new(options);
    let honest = honest::flood(&plan).await?;
    print!("{honest}");
    honest.check()?;
    if options.calls {
        return Ok(());
    }
    let report = measure::flood(plan).await?;
    print!("{report}");
    report.check()
}
