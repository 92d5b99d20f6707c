//! Checks that actors are linearizable under faults. README.md says what must hold, and how to read a failure.
//!
//! A driver, [`kit`] or [`processes`], runs the [`workload`] under random faults and records a [`history`], which the [`checker`] reads.

mod checker;
mod commands;
mod history;
mod kit;
mod processes;
mod rng;
mod workload;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};
use haulout::BoxError;

/// Checks that actors are linearizable under faults.
#[derive(Debug, Parser)]
enum Command {
    /// Runs seeds in the test kit.
    Kit(KitOptions),
    /// Checks that each planted bug is found in the test kit.
    Planted,
    /// Runs one seed on real processes. Needs root, and must run under `.ci/postgres`.
    Processes(ProcessesOptions),
    /// Checks the history that a failed run on real processes has left.
    Check { directory: PathBuf },
    /// The run of `processes`, inside its namespaces.
    #[command(hide = true)]
    Inside { seed: u64, seconds: u64, directory: PathBuf },
    /// A node or a client of that run.
    #[command(hide = true)]
    Member(processes::MemberOptions),
}

#[derive(Debug, Args)]
struct KitOptions {
    /// The first seed.
    #[arg(long, default_value = "0")]
    from: u64,
    /// The number of seeds.
    #[arg(long, default_value = "20")]
    seeds: NonZeroUsize,
    /// Injects only these faults. Otherwise each seed chooses its own.
    #[arg(long = "fault", value_name = "FAULT", value_delimiter = ',')]
    faults: Vec<kit::Fault>,
    /// Plants a bug.
    #[arg(long)]
    bug: Option<workload::Bug>,
    /// Prints the kit's report of each run, with all faults and what the nodes have seen.
    #[arg(long)]
    events: bool,
}

#[derive(Debug, Args)]
struct ProcessesOptions {
    #[arg(long, default_value = "0")]
    seed: u64,
    /// For how long faults are injected at least. The run takes about a minute more.
    #[arg(long, default_value = "60")]
    seconds: u64,
    /// Where the directory of the run is created. Default: among the temporary files.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Skips the run instead of failing if network namespaces can't be created.
    #[arg(long)]
    if_possible: bool,
}

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Kit(options) => commands::kit(&options),
        Command::Planted => commands::planted(),
        Command::Processes(options) => commands::processes(&options),
        Command::Check { directory } => commands::check(&directory),
        Command::Inside { seed, seconds, directory } => {
            block_on(processes::run(seed, Duration::from_secs(seconds), &directory))
        }
        Command::Member(options) => block_on(processes::run_member(options)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("FAILED: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a future on a runtime with two threads, so that the tasks of a node can race on any machine.
fn block_on(work: impl Future<Output = Result<(), BoxError>>) -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(work)
}

/// Returns how a value is written on the command line.
fn option_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is skipped").get_name().to_owned()
}
