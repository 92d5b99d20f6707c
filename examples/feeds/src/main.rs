//! A service with a singleton, and one child for each row of a table. See README.md.

mod web;
mod work;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use haulout::{BoxError, Config, Node, Store};
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;
use tracing_subscriber::filter::LevelFilter;

/// One replica of a service that polls feeds.
#[derive(Parser)]
struct Settings {
    /// The address at which it serves HTTP.
    #[arg(long, env = "FEEDS_LISTEN", default_value = "127.0.0.1:8095")]
    listen: SocketAddr,
    /// The URL of PostgreSQL.
    #[arg(long, env = "DATABASE_URL", hide_env_values = true)]
    database: String,
    /// The time between two polls of a feed, and between two rounds of the cleaner.
    #[arg(long, env = "FEEDS_WORK_INTERVAL", default_value = "2s", value_parser = humantime::parse_duration)]
    work_interval: Duration,
    /// The time between two listings of the table.
    #[arg(long, env = "FEEDS_LIST_INTERVAL", default_value = "10s", value_parser = humantime::parse_duration)]
    list_interval: Duration,
    /// The version of the service. With it, a rolling deploy moves each child only once.
    #[arg(long, env = "FEEDS_RELEASE", default_value = env!("CARGO_PKG_VERSION"))]
    release: String,
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_writer(std::io::stderr).init();
    if let Err(error) = run(Settings::parse()).await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run(settings: Settings) -> Result<(), BoxError> {
    let shutdown = haulout::shutdown_signal()?;
    let node = Node::builder(Config::from_env()?).start().await?;
    let served = tokio::select! {
        () = shutdown => Ok(()),
        served = serve(&node, settings) => served,
    };
    // Also after an error, or the other replicas would have to wait for the lease.
    let left = node.leave().await;
    served?;
    Ok(left?)
}

async fn serve(node: &Node, settings: Settings) -> Result<(), BoxError> {
    let Settings { listen, database, work_interval, list_interval, release } = settings;
    let listener = TcpListener::bind(listen).await.map_err(|error| format!("cannot listen on {listen}: {error}"))?;
    let store = Store::connect(&database).await?;
    let pool = PgPoolOptions::new().max_connections(4).connect(&database).await?;
    // A real service does this in its migrations. The lock is for replicas that start together.
    sqlx::raw_sql(AssertSqlSafe(format!("SELECT pg_advisory_xact_lock(1); {}", work::TABLE))).execute(&pool).await?;

    let clean = {
        let pool = pool.clone();
        move |ctx| work::clean(pool.clone(), work_interval, ctx)
    };
    let list = {
        let pool = pool.clone();
        move || work::list(pool.clone())
    };
    let follow = {
        let pool = pool.clone();
        move |(id, _version), ctx| work::follow(pool.clone(), id, work_interval, ctx)
    };
    let supervisor = node
        .scope("app")
        .version(release)
        .store(store)
        .singleton("cleaner", clean)
        .child_per_row("feeds", list_interval, list, follow)
        .join()
        .await?;
    supervisor.ready().await?;

    println!("process {} serves http://{}", std::process::id(), listener.local_addr()?);
    Ok(axum::serve(listener, web::routes(supervisor, pool)).await?)
}
