//! A cron job on an alarm, which bills no period twice. After an outage it catches up on the missed periods, or skips them.
//!
//! ```sh
//! cargo run --features cron,sqlite --example billing
//! cargo run --features cron,sqlite --example billing -- --missed skip
//! cargo run --features cron,sqlite,postgres --example billing -- --store postgres://app@localhost/app
//! ```
//!
//! Run it in several terminals, and kill any or all of them. The processes find each other through the store. See `docs/messages.md`.

use std::time::Duration;

use chrono::{DateTime, Utc};
use clap::{Parser, ValueEnum};
use haulout::singletons::Schedule;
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
    /// What to do about the periods that have ended while no process ran.
    #[arg(long, value_enum, default_value_t)]
    missed: Missed,
}

#[derive(Clone, Copy, Default, ValueEnum, Serialize, Deserialize)]
enum Missed {
    /// Bill each of them.
    #[default]
    CatchUp,
    /// Bill only the one in which the outage began.
    Skip,
}

/// The alarm at the end of a period.
#[derive(Serialize, Deserialize)]
struct PeriodEnded {}

haulout::impl_request!(PeriodEnded as "period-ended" => ());

/// The arguments of the job.
#[derive(Serialize, Deserialize)]
struct Billing {
    schedule: String,
    #[serde(default)]
    missed: Missed,
}

/// The saved state of the job. One commit records a charge, acknowledges its alarm and sets the next.
#[derive(Serialize, Deserialize)]
struct Books {
    /// All periods that have ended by this time are billed or skipped.
    billed_until: DateTime<Utc>,
    periods: u64,
    total_cents: u64,
}

impl Child for Billing {
    const KIND: &'static str = "billing";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let schedule = Schedule::cron(&self.schedule, "UTC")?;
        let next_end = |books: &Books| schedule.next_after(books.billed_until.into()).ok_or("the schedule has ended");
        let saved = ctx.load().await?;
        let mut books = saved.unwrap_or(Books { billed_until: ctx.now().into(), periods: 0, total_cents: 0 });
        // This replaces the alarm of the previous run, whose schedule may have been another.
        ctx.commit(&books).alarm("period", next_end(&books)?, PeriodEnded {}).await?;
        println!("billing runs on {} after {} periods: {}", ctx.node(), books.periods, ctx.start_reason());

        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            let Some((PeriodEnded {}, alarm)) = received.read_durable() else { continue };
            let end = DateTime::<Utc>::from(alarm.due());
            let billed_until = match self.missed {
                Missed::CatchUp => end, // the next alarm may be in the past, and then fires at once
                Missed::Skip => end.max(ctx.now().into()),
            };
            books = Books { billed_until, periods: books.periods + 1, total_cents: books.total_cents + FEE_CENTS };
            // If this fails, the run ends, and the next one loads what was really committed.
            ctx.commit(&books).done(alarm).alarm("period", next_end(&books)?, PeriodEnded {}).await?;
            println!("billed period {} until {end}, {} cents in all", books.periods, books.total_cents);
        }
        Ok(())
    }
}

async fn run(flags: Flags) -> Result<(), BoxError> {
    let shutdown = haulout::shutdown_signal()?; // first, so that no SIGTERM or Ctrl-C is missed
    _ = Schedule::cron(&flags.schedule, "UTC").map_err(|error| format!("--schedule: {error}"))?;
    let node = Node::builder(Config::from_env()?).start().await?;
    tokio::select! {
        () = shutdown => {}
        result = serve(&node, flags) => result?,
    }
    Ok(node.leave().await?)
}

async fn serve(node: &Node, flags: Flags) -> Result<(), BoxError> {
    let store = Store::connect(&flags.store).await?.lease(Duration::from_secs(flags.lease));
    let supervisor = node.scope("billing").store(store).durable_messages().kind::<Billing>().join().await?;
    let job = ChildSpec::new("billing", &Billing { schedule: flags.schedule, missed: flags.missed })?.exclusive()?;
    supervisor.start_child(job).or_update().await?;
    println!("{} is ready; stop it with Ctrl-C", node.name());
    std::future::pending().await
}

#[tokio::main]
async fn main() -> std::process::ExitCode {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    match run(Flags::parse()).await {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            std::process::ExitCode::FAILURE
        }
    }
}
