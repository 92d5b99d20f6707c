//! A cron job that bills each period exactly once, across crashes and a stop of all nodes.
//!
//! ```sh
//! cargo run --features sqlite --example billing
//! cargo run --features sqlite,postgres --example billing -- --store postgres://app@localhost/app
//! ```
//!
//! Run it in several terminals, and kill any or all of them. The processes find each other through the store. `docs/store.md` explains it.

use std::time::Duration;

use chrono::{DateTime, Utc};
use clap::Parser;
use croner::Cron;
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, Store};
use serde::{Deserialize, Serialize};

/// The fee for one period.
const FEE_CENTS: u64 = 499;

#[derive(Parser)]
#[command(about = "Bills each period of a schedule exactly once")]
struct Flags {
    /// The URL of the store.
    #[arg(long, default_value = "sqlite:billing.db")]
    store: String,
    /// When a period ends: a cron pattern in UTC, optionally with seconds in front.
    #[arg(long, default_value = "*/2 * * * * *")]
    schedule: String,
    /// The lease in seconds. After a crash, billing resumes when it has expired.
    #[arg(long, default_value_t = 10)]
    lease: u64,
}

/// The arguments of the job.
#[derive(Serialize, Deserialize)]
struct Billing {
    schedule: String,
}

/// The saved state of the job. One save records a charge together with its period, so neither can exist without the other.
#[derive(Serialize, Deserialize)]
struct Books {
    billed_until: DateTime<Utc>,
    periods: u64,
    total_cents: u64,
}

impl Child for Billing {
    const KIND: &'static str = "billing";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let schedule: Cron = self.schedule.parse()?;
        let mut books = ctx.load().await?.unwrap_or(Books { billed_until: Utc::now(), periods: 0, total_cents: 0 });
        // Without this, a crash in the first period would make the next run begin later.
        ctx.save(&books).await?;
        println!("billing runs on {} after {} periods: {}", ctx.node(), books.periods, ctx.start_reason());
        loop {
            // Periods that ended while no node ran are in the past, so they are billed at once.
            let end = schedule.find_next_occurrence(&books.billed_until, false)?;
            tokio::select! {
                biased;
                () = ctx.stopping() => return Ok(()),
                () = tokio::time::sleep((end - Utc::now()).to_std().unwrap_or_default()) => {}
            }
            books = Books { billed_until: end, periods: books.periods + 1, total_cents: books.total_cents + FEE_CENTS };
            // If this fails, the run ends, and the next one loads what was really saved.
            ctx.save(&books).await?;
            println!("billed period {} until {end}, {} cents in all", books.periods, books.total_cents);
        }
    }
}

async fn serve(flags: Flags) -> Result<(), BoxError> {
    flags.schedule.parse::<Cron>().map_err(|error| format!("--schedule is not a cron pattern: {error}"))?;
    let store = Store::connect(&flags.store).await?.lease(Duration::from_secs(flags.lease));
    let node = Node::builder(Config::from_env()?).start().await?;
    let supervisor = node.scope("billing").store(store).kind::<Billing>().join().await?;
    let job = ChildSpec::new("billing", &Billing { schedule: flags.schedule })?.exclusive()?;
    supervisor.start_child(job).or_update().await?;
    println!("{} is ready; stop it with Ctrl-C", node.name());
    tokio::signal::ctrl_c().await?;
    Ok(node.leave().await?)
}

#[tokio::main]
async fn main() -> std::process::ExitCode {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    match serve(Flags::parse()).await {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            std::process::ExitCode::FAILURE
        }
    }
}
