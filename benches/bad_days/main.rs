//! Runs the same ordinary bad day twice, and asks whether users are worse off: with a new release, or with a protection turned on.
//!
//! `run.sh` beside this file builds it against two revisions, and the README of the benchmarks has the method. It uses only the public
//! interface and the test kit.

mod actor;
mod compare;
mod day;
mod faults;
mod orchestrator;
mod outcome;
mod prices;
mod random;
mod rates;
mod run;
mod service;
mod subject;
mod traffic;
mod verdict;
mod work;
mod worker;
mod world;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use haulout::BoxError;

use crate::compare::Compare;
use crate::day::Day;
use crate::service::Variant;

#[derive(Parser)]
enum Options {
    /// Runs one day, and prints what users would feel.
    Day {
        seed: u64,
        #[arg(long, default_value = "default")]
        variant: Variant,
        /// Selects the latencies of the network and the ids of the children.
        #[arg(long, default_value_t = 0)]
        run: u64,
        /// Also prints the events of the cluster.
        #[arg(long)]
        events: bool,
        #[arg(long)]
        json: bool,
    },
    /// Compares many days, and fails if one is clearly worse.
    Compare(Compare),
    /// Tests the verdict on a table of outcomes. `compare` begins with that too.
    Check,
}

fn main() -> Result<ExitCode, BoxError> {
    match Options::parse() {
        Options::Day { seed, variant, run, events, json } => {
            let day = Day::draw(seed);
            if !json {
                println!("{day}");
            }
            let outcome = run::run(&day, run, variant, events)?;
            if json {
                println!("{}", serde_json::to_string(&outcome)?);
            } else {
                println!(" {outcome}");
            }
            Ok(ExitCode::SUCCESS)
        }
        Options::Compare(compare) => {
            verdict::cases::check();
            Ok(if compare.run()? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        Options::Check => {
            verdict::cases::check();
            Ok(ExitCode::SUCCESS)
        }
    }
}

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
