mod account;
#[cfg(test)]
mod tests;
mod web;

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use haulout::{BoxError, Config, Node, Store};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().init();
    if let Err(error) = run().await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), BoxError> {
    let mut shutdown = haulout::shutdown_signal()?; // SIGTERM or Ctrl-C
    let config = Config::from_env()?;
    let port = env::var("PORT").map_or(Ok(8080), |port| port.parse())?;
    let listener = TcpListener::bind((config.bind.ip(), port)).await?;

    let store = tokio::select! {
        () = &mut shutdown => return Ok(()),
        store = Store::from_env() => store?,
    };
    let node = Node::builder(config).start().await?;
    let scope = node.scope("bank").store(store).actor::<account::Account>();
    let bank = scope.version(env::var("SERVICE_VERSION").unwrap_or_default()).join().await?;

    println!("process {} serves {}", std::process::id(), listener.local_addr()?);
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, web::routes(bank)).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());
    shutdown.await;
    tokio::time::sleep(Duration::from_secs(2)).await; // until the load balancer has noticed
    drop(close);
    _ = tokio::time::timeout(Duration::from_secs(6), server).await; // requests in progress still need the node
    Ok(node.leave().await?)
}
