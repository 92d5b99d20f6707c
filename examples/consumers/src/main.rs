mod broker;
mod consumer;
mod fleet;
#[cfg(test)]
mod tests;

use std::env;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::{Router, extract::State, http::StatusCode, routing::get};
use haulout::{BoxError, Config, Node, Supervisor};
use tokio::net::TcpListener;

/// A release whose list is refused must never be ready, or a rolling update would go on.
static HAS_APPLIED: AtomicBool = AtomicBool::new(false);

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN).init();
    if let Err(error) = run().await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), BoxError> {
    let shutdown = haulout::shutdown_signal()?; // SIGTERM or Ctrl-C
    let config = Config::from_env()?;
    let port = env::var("PORT").map_or(Ok(8080), |port| port.parse())?;
    let listener = TcpListener::bind((config.bind.ip(), port)).await?;
    let url = env::var("REDIS_URL").map_err(|_| "set REDIS_URL, for example to redis://127.0.0.1:6379")?;
    let version = env::var("SERVICE_VERSION").unwrap_or_default();

    let node = Node::builder(config).start().await?;
    let supervisor = fleet::join(&node, broker::Redis { url, connection: None }, &version).await?;
    let probes = Router::new().route("/ready", get(ready)).route("/live", get(live));
    let probes = probes.route("/metrics", get(metrics)).with_state(supervisor.clone());
    tokio::spawn(axum::serve(listener, probes).into_future());

    let serve = async {
        fleet::apply(&supervisor).await?;
        HAS_APPLIED.store(true, Ordering::Relaxed);
        std::future::pending().await
    };
    let result = tokio::select! {
        () = shutdown => Ok(()),
        failure = serve => failure,
    };
    node.leave().await?; // moves the consumers to the other processes
    result
}

async fn ready(supervisor: State<Supervisor>) -> StatusCode {
    match tokio::time::timeout(Duration::from_millis(500), supervisor.ready_for_rollout()).await {
        Ok(Ok(())) if HAS_APPLIED.load(Ordering::Relaxed) => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn metrics(supervisor: State<Supervisor>) -> Result<String, StatusCode> {
    supervisor.node().prometheus_text().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}

async fn live(supervisor: State<Supervisor>) -> StatusCode {
    match supervisor.node().lateness() {
        Ok(lag) if lag < Duration::from_secs(10) => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}
