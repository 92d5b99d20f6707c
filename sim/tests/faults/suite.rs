//! Runs each scenario in the simulator and on processes, several at a time, and prints a table of the results.

mod cluster;
mod delay;
mod hosts;
mod links;
mod measurements;
mod record;
mod runner;
mod script;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Parser, Subcommand};
use haulout::BoxError;
use haulout_sim::{Scenario, Verdict};
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

use crate::node::{self, NodeOptions};
use measurements::{Measurements, Row, Table};

/// The number of concurrent clusters. Their processes are mostly idle, so two cores are enough.
const CLUSTERS_AT_ONCE: usize = 4;

/// Seeds of each scenario in the simulator.
const SEEDS: std::ops::Range<u64> = 1..10;

/// Runs clusters through real and simulated faults.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    part: Option<Part>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Subcommand)]
enum Part {
    /// One process of a cluster.
    #[command(hide = true)]
    Node(NodeOptions),
    /// The suite itself, inside its own namespaces.
    #[command(hide = true)]
    Inside(Options),
}

#[derive(Clone, Debug, clap::Args)]
struct Options {
    /// Only the scenarios whose name contains one of these.
    only: Vec<String>,
    /// Runs the suite. Without this flag it is skipped.
    #[arg(long)]
    run: bool,
    /// Skips the suite instead of failing if network namespaces can't be created.
    #[arg(long)]
    if_possible: bool,
    /// Given by `cargo test -q`.
    #[arg(long, hide = true)]
    quiet: bool,
}

pub(crate) fn main() -> ExitCode {
    let cli = Cli::parse();
    match cli.part {
        Some(Part::Node(options)) => {
            tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
            block_on(async { node::run(options).await.map(|()| ExitCode::SUCCESS) })
        }
        Some(Part::Inside(options)) => block_on(suite(options)),
        None => begin(&cli.options),
    }
}

fn block_on(work: impl Future<Output = Result<ExitCode, BoxError>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error.into()),
    };
    let result = runtime.block_on(work);
    // A pending read of stdin must not delay the exit.
    runtime.shutdown_background();
    result.unwrap_or_else(|error| fail(&error))
}

fn fail(error: &BoxError) -> ExitCode {
    eprintln!("{error}");
    ExitCode::FAILURE
}

/// Enters new namespaces if the suite was requested, or reports why that is not possible.
fn begin(options: &Options) -> ExitCode {
    if !options.run {
        println!(
            "skipped: real faults need root and take two minutes; run them with `cargo test -p haulout-sim --test faults -- --run`"
        );
        return ExitCode::SUCCESS;
    }
    let mut args: Vec<OsString> = vec!["inside".into()];
    args.extend(options.only.iter().map(Into::into));
    match hosts::enter(&args) {
        Ok(command) => block_on(supervise(command)),
        Err(why) if options.if_possible => {
            println!("skipped: {why}");
            ExitCode::SUCCESS
        }
        Err(why) => fail(&why.into()),
    }
}

/// Waits for the suite inside the namespaces, and kills it if this process is signalled or loses its parent (`cargo test` forwards no
/// signals). SIGINT and SIGTERM alone would not end it: both `unshare` and the first process of a PID namespace ignore them.
async fn supervise(command: std::process::Command) -> Result<ExitCode, BoxError> {
    set_parent_process_death_signal(Some(Signal::TERM))?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut suite = Command::from(command).kill_on_drop(true).spawn()?;
    tokio::select! {
        status = suite.wait() => return Ok(if status?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }),
        _ = terminated.recv() => {}
        _ = interrupted.recv() => {}
    }
    suite.kill().await?;
    Err("interrupted: all processes and hosts of the suite end with this process".into())
}

async fn suite(options: Options) -> Result<ExitCode, BoxError> {
    let dir = std::env::temp_dir().join(format!("haulout-faults-{}", crate::clock::now()));
    let turns = Arc::new(Semaphore::new(CLUSTERS_AT_ONCE));
    let mut tasks = JoinSet::new();
    for ((name, scenario), number) in scenarios(&options.only)?.into_iter().zip(1..) {
        let turns = turns.clone();
        let dir = dir.join(&name);
        tasks.spawn(async move {
            let _turn = turns.acquire_owned().await;
            let result = try_out(&name, scenario, number, &dir).await;
            (number, name, result)
        });
    }
    let mut results = tasks.join_all().await;
    results.sort_by_key(|(number, ..)| *number);
    let mut rows = Vec::new();
    let mut failures = Vec::new();
    for (_, name, result) in results {
        match result {
            Ok((row, broken)) => {
                rows.push(row);
                failures.extend(broken.into_iter().map(|what| format!("{name}: {what}")));
            }
            Err(error) => failures.push(format!("{name}: {error}")),
        }
    }
    println!("{}", Table(rows));
    if failures.is_empty() {
        std::fs::remove_dir_all(&dir)?;
        return Ok(ExitCode::SUCCESS);
    }
    for failure in failures.iter() {
        println!("FAILED {failure}");
    }
    println!("journals and logs are in {}", dir.display());
    Ok(ExitCode::FAILURE)
}

/// Returns the selected scenarios with their names.
fn scenarios(only: &[String]) -> Result<Vec<(String, Scenario)>, BoxError> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/faults/scenarios");
    let mut files: Vec<PathBuf> =
        std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<Result<_, BoxError>>()?;
    files.sort();
    let mut scenarios = Vec::new();
    for file in files {
        let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if only.is_empty() || only.iter().any(|part| name.contains(part)) {
            scenarios.push((name, Scenario::read(&file)?));
        }
    }
    Ok(scenarios)
}

/// Runs one scenario on processes and in the simulator. Returns its row and the violations.
async fn try_out(name: &str, scenario: Scenario, number: u8, dir: &Path) -> Result<(Row, Vec<String>), BoxError> {
    let simulated = scenario.clone();
    let (simulated, mut broken) = spawn_blocking(move || simulate(&simulated)).await?;
    let real = match script::steps(&scenario) {
        Ok(steps) => {
            let (measurements, more) = runner::run_scenario(&scenario, &steps, number, dir).await?;
            broken.extend(more);
            Ok(measurements)
        }
        Err(why) => Err(why),
    };
    let row = Row { name: name.into(), real, simulated };
    eprintln!("{row:?}");
    Ok((row, broken))
}

fn simulate(scenario: &Scenario) -> (Measurements, Vec<String>) {
    let mut measurements = Vec::new();
    let mut broken = Vec::new();
    for seed in SEEDS {
        let ran = Scenario { seed, ..scenario.clone() }.run();
        if !matches!(ran.verdict, Verdict::Passed) {
            broken.push(format!("simulated with seed {seed}: {}", ran.headline()));
        }
        measurements.push(Measurements::of_run(&ran));
    }
    (Measurements::median(&measurements), broken)
}
