//! Benchmarks a PostgreSQL store: `.ci/postgres cargo bench --features postgres --bench store`.
//!
//! Each result is measured beside a bare statement on the same server, or beside the same work without a store. The two take turns, so that
//! other load on the machine affects them equally.

mod actors;
mod counter;
mod database;
mod first_calls;
mod idle;
mod idle_actors;
mod moves;
mod nodes;
mod outside;
mod plain_sql;
mod processes;
mod reads;
mod row_handover;
mod rows;
mod saves;
mod starts;
mod table;
mod task_queues;
mod tasks;

use clap::{Parser, ValueEnum};
use haulout::BoxError;

use crate::database::Database;
use crate::table::Row;

/// Measures saves, durable starts, exclusive children and actors on PostgreSQL.
#[derive(Debug, Parser)]
struct Options {
    /// A database in which the benchmark may create and drop a schema. Default: HAULOUT_TEST_POSTGRES.
    #[arg(long)]
    url: Option<String>,
    /// The parts to run, separated by commas. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Runs the parts about actors, from `pending` on.
    #[arg(long, conflicts_with = "only")]
    actors: bool,
    /// How often each measurement is repeated. The median is reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    passes: u16,
    /// The number of children of `apply`, `idle` and `row-handover`.
    #[arg(long, default_value_t = 100_000)]
    children: usize,
    /// The number of actors of `idle-actors`.
    #[arg(long, default_value_t = 250_000)]
    idle_actors: usize,
    /// Runs the node that `failover` kills, in this scope and with this seed.
    #[arg(long, hide = true, num_args = 2)]
    victim: Vec<String>,
    /// The same for `recovery`.
    #[arg(long, hide = true, num_args = 2)]
    task_victim: Vec<String>,
    /// The same for the nodes of `idle-actors`.
    #[arg(long, hide = true, num_args = 2)]
    cart_host: Vec<String>,
    /// The same for the nodes of `row-handover`.
    #[arg(long, hide = true, num_args = 2)]
    row_host: Vec<String>,
    /// Cargo passes it.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, ValueEnum)]
enum Part {
    Save,
    Saves,
    Start,
    Apply,
    FirstCall,
    Counter,
    Move,
    RowHandover,
    Failover,
    Idle,
    Pending,
    Actor,
    Callers,
    Delivery,
    Transfers,
    PlainSql,
    IdleActors,
    Reads,
    Alarm,
    Backlog,
    Sleeping,
    Task,
    Tasks,
    Beside,
    Recovery,
    Scheduled,
    StartTime,
    TaskBacklog,
    BacklogStart,
    Rows,
    Keys,
    Send,
    Arrival,
    OpenSender,
}

async fn measure(part: Part, database: &Database, options: &Options) -> Result<Vec<Row>, BoxError> {
    let passes = options.passes.into();
    match part {
        Part::Save => saves::one(database, passes).await,
        Part::Saves => saves::many(database, passes).await,
        Part::Start => starts::one(database, passes).await,
        Part::Apply => starts::apply(database, passes, options.children).await,
        Part::FirstCall => first_calls::with_load(database, passes).await,
        Part::Counter => counter::with_slow_commits(database, passes).await,
        Part::Move => moves::planned(database, passes).await,
        Part::RowHandover => row_handover::in_a_leave(database, options.children).await,
        Part::Failover => moves::failover(database, passes).await,
        Part::Idle => idle::statements(database, options.children).await,
        Part::Pending => actors::alarms::pending(database).await,
        Part::Actor => actors::one_caller(database, passes).await,
        Part::Callers => actors::many_callers(database, passes).await,
        Part::Delivery => actors::delivery(database, passes).await,
        Part::Transfers => actors::transfers(database, passes).await,
        Part::PlainSql => plain_sql::compare(database, passes).await,
        Part::IdleActors => idle_actors::through_faults(database, options.idle_actors).await,
        Part::Reads => reads::by_size(database, passes).await,
        Part::Alarm => actors::alarms::lateness(database, passes).await,
        Part::Backlog => actors::alarms::beside_backlog(database).await,
        Part::Sleeping => tasks::sleeping(database).await,
        Part::Task => tasks::first_line(database, passes).await,
        Part::Tasks => tasks::empty(database, passes).await,
        Part::Beside => tasks::call_beside(database, passes).await,
        Part::Recovery => tasks::recovery(database, passes).await,
        Part::Scheduled => task_queues::scheduled(database).await,
        Part::StartTime => task_queues::lateness(database, passes).await,
        Part::BacklogStart => task_queues::start_with_backlog(database, passes).await,
        Part::TaskBacklog => task_queues::backlog(database, passes).await,
        Part::Rows => rows::large_table(database, passes).await,
        Part::Keys => rows::keyed_calls(database, passes).await,
        Part::Send => outside::function(database, passes).await,
        Part::Arrival => outside::arrival(database, passes).await,
        Part::OpenSender => outside::beside_open_sender(database).await,
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let options = Options::parse();
    if let [scope, seed] = &options.victim[..] {
        return moves::victim(scope, seed).await;
    } else if let [scope, seed] = &options.task_victim[..] {
        return tasks::victim(scope, seed).await;
    } else if let [scope, seed] = &options.cart_host[..] {
        return idle_actors::host(scope, seed).await;
    } else if let [scope, seed] = &options.row_host[..] {
        return row_handover::host(scope, seed, options.children).await;
    }
    let from_environment = || std::env::var_os("HAULOUT_TEST_POSTGRES")?.into_string().ok();
    let url = options.url.clone().or_else(from_environment).ok_or("pass --url, or run this under .ci/postgres")?;
    let database = Database::connect(&url).await?;
    table::print_heading();
    let parts = Part::value_variants().iter().filter(|part| !options.actors || **part >= Part::Pending);
    for part in parts.filter(|part| options.only.is_empty() || options.only.contains(part)) {
        database.create_schema().await?;
        let rows = measure(*part, &database, &options).await;
        database.drop_schema().await?;
        for row in rows? {
            row.print();
        }
    }
    Ok(())
}
