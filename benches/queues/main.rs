//! Compares haulout with graphile-worker, a job queue in PostgreSQL: `benches/queues/run.sh`.
//!
//! Each system runs in processes of its own and gets a new database for each case. This process sends the jobs, as a web tier would.

mod drain;
mod idle;
mod jobs;
mod neighbours;
mod process;
mod sending;
mod server;
mod steady;
mod worker;

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use haulout::BoxError;

use crate::server::Server;

/// Measures messages from SQL beside graphile-worker.
#[derive(Debug, Parser)]
struct Options {
    /// The parts to run, separated by commas. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Runs only the cases of `drain` whose names contain this text.
    #[arg(long, default_value = "")]
    case: String,
    /// How often each case of `drain` and `send` is repeated. The median is reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// How long `steady` runs for each system.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// The path of `peer.mjs`, in a directory with its packages.
    #[arg(long)]
    peer: Option<PathBuf>,
    /// Runs a node with the store at this URL.
    #[arg(long, hide = true)]
    worker: Option<String>,
    /// Cargo passes it.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Drain,
    Send,
    Idle,
    Neighbours,
    Steady,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let options = Options::parse();
    if let Some(url) = &options.worker {
        return worker::serve(url).await;
    }
    let peer = options.peer.ok_or("run this benchmark with benches/queues/run.sh")?;
    let server = Server::connect(peer).await?;
    for part in Part::value_variants().iter().filter(|part| options.only.is_empty() || options.only.contains(part)) {
        match part {
            Part::Drain => drain::compare(&server, &options.case, options.rounds).await?,
            Part::Send => sending::compare(&server, options.rounds).await?,
            Part::Idle => idle::compare(&server).await?,
            Part::Neighbours => neighbours::measure(&server).await?,
            Part::Steady => steady::compare(&server, options.minutes).await?,
        }
        println!();
    }
    Ok(())
}
