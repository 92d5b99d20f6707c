//! A shop whose actors and SQL work together. See README.md.

mod books;
mod order;
mod provider;
mod stock;
mod web;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use haulout::actor::ActorOptions;
use haulout::{BoxError, Config, Node, Store};
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgPoolOptions;
use tracing_subscriber::filter::LevelFilter;

use crate::provider::Provider;

/// One process of a shop.
#[derive(Parser)]
struct Flags {
    /// The address at which it serves HTTP.
    #[arg(long, default_value = "127.0.0.1:8090")]
    listen: SocketAddr,
    /// The URL of PostgreSQL.
    #[arg(long, env = "DATABASE_URL", hide_env_values = true)]
    database: String,
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_writer(std::io::stderr).init();
    if let Err(error) = serve(Flags::parse()).await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn start(node: &Node, database: &str) -> Result<web::App, BoxError> {
    let store = Store::connect(database).await?;
    let pool = PgPoolOptions::new().max_connections(8).connect(database).await?;
    // A real service does this in its migrations. The lock is for processes that start together.
    sqlx::raw_sql(AssertSqlSafe(format!("SELECT pg_advisory_xact_lock(1); {}; {}", web::TABLES, provider::TABLE)))
        .execute(&pool)
        .await?;

    let scope = node.scope("shop").store(store).outside_messages();
    let scope = scope.actor_with::<order::Order>(ActorOptions::default().resource(Provider(pool.clone())));
    let shop = scope.actor::<stock::Stock>().actor::<books::Books>().join().await?;
    shop.ready().await?;
    Ok(web::App { shop, pool })
}

async fn serve(Flags { listen, database }: Flags) -> Result<(), BoxError> {
    let mut shutdown = haulout::shutdown_signal()?;
    let listener =
        tokio::net::TcpListener::bind(listen).await.map_err(|error| format!("cannot listen on {listen}: {error}"))?;
    let addr = listener.local_addr()?;
    let node = Node::builder(Config::from_env()?).start().await?;
    let app = tokio::select! {
        () = &mut shutdown => return Ok(node.leave().await?),
        app = start(&node, &database) => app?,
    };

    let provider = Provider(app.pool.clone());
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, web::routes(app)).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());
    println!("process {} serves http://{addr}", std::process::id());

    tokio::select! {
        () = provider.post_webhooks(addr) => {}
        () = shutdown => {}
    }
    drop(close);
    // First HTTP, because requests in progress need the node.
    _ = tokio::time::timeout(Duration::from_secs(6), server).await;
    Ok(node.leave().await?)
}
