//! The command line of the simulator.

mod command;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use haulout::Key;

/// Runs real haulout nodes in virtual time with injected faults, and checks haulout's invariants.
///
/// Every run can be repeated from its seed. Exit codes: 0 all invariants held, 1 safety violation, 2 liveness violation, 3
/// inconclusive, 4 two runs of one seed differed, 64 invalid command line or file.
#[derive(Parser)]
#[command(version, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs one seed or one scenario, and shows what happened.
    Run(command::run::Run),
    /// Runs many seeds, or as many as fit into a time budget, on all cores.
    Batch(command::batch::Batch),
    /// Repeats the run of a directory, a scenario file or a seed, and compares it with the recorded one.
    Replay(command::run::Replay),
    /// Shrinks a failing run while it still violates the same invariant.
    Minimise(command::minimise::Minimise),
    /// Describes what happened to one child or node.
    Explain(command::explain::Explain),
    /// Disables each protocol rule in turn, runs many seeds, and shows which invariants are violated.
    Mutants(command::mutants::Mutants),
    /// Measures the speed of the simulator, compared with bare foca.
    Bench(command::bench::Bench),
    /// Measures how `sync_interval`, size and loss affect convergence, failover, duplicates and traffic.
    Sweep(command::sweep::Sweep),
    /// Measures how soon a silent node is detected, and how often a healthy one is declared down.
    Detection(command::detection::Detection),
    /// Measures how many children of a group move when a child starts, or when a node joins or leaves.
    Groups(command::groups::Groups),
    /// Runs many seeds with on-demand children and streams. `batch --profile on-demand` runs the same, and reports more.
    OnDemand(command::on_demand::OnDemand),
    /// Measures how many children calls can start per second.
    FirstCalls(command::on_demand::FirstCalls),
    /// Runs many seeds in which an operator plans changes and makes them. `batch --profile plans` runs the same, and reports more.
    Plans(command::plans::Plans),
    /// Measures how often children move while a service is deployed.
    Deploys(command::deploys::Deploys),
    /// Measures starts, first calls, a deploy and a failover in clusters of several sizes.
    Scale(command::scale::Scale),
    /// Measures how evenly nodes that balance share loads of several shapes, and how many moves that takes.
    Balance(command::balance::Balance),
    /// Lists scenarios, faults, invariants or rules.
    List(command::list::List),
}

/// The exit code for an invalid command line or file (EX_USAGE).
const USAGE: u8 = 64;

fn main() -> ExitCode {
    exit_quietly_on_closed_stdout();
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(USAGE) } else { ExitCode::SUCCESS };
        }
    };
    let ended = match cli.command {
        Command::Run(run) => run.execute(),
        Command::Batch(batch) => batch.execute(),
        Command::Replay(replay) => replay.execute(),
        Command::Minimise(minimise) => minimise.execute(),
        Command::Explain(explain) => explain.execute(),
        Command::Mutants(mutants) => mutants.execute(),
        Command::Bench(bench) => bench.execute(),
        Command::Sweep(sweep) => sweep.execute(),
        Command::Detection(detection) => detection.execute(),
        Command::Groups(groups) => groups.execute(),
        Command::OnDemand(runs) => runs.execute(),
        Command::Plans(runs) => Ok(runs.execute()),
        Command::FirstCalls(calls) => calls.execute(),
        Command::Deploys(deploys) => deploys.execute(),
        Command::Scale(scale) => scale.execute(),
        Command::Balance(balance) => Ok(balance.execute()),
        Command::List(list) => list.execute(),
    };
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            // The error may quote a file that contains a service's keys.
            eprintln!("error: {}", Key::hide_in(&error.to_string()));
            ExitCode::from(USAGE)
        }
    }
}

/// Exits successfully if the reader closes our output early, as in `haulout-sim … | head`.
fn exit_quietly_on_closed_stdout() {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload().downcast_ref::<String>();
        if text.is_some_and(|text| text.contains("failed printing to stdout")) {
            std::process::exit(0);
        }
        hook(panic);
    }));
}
