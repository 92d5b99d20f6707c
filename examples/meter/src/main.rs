mod usage;
mod web;

use std::env;
use std::sync::atomic::Ordering;
use std::time::Duration;

use haulout::singletons::{ChildOptions, Schedule};
use haulout::{BoxError, Config, Node, Shutdown, Store};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let mut shutdown = haulout::shutdown_signal()?; // SIGTERM or Ctrl-C
    let config = Config::from_env()?;
    let port = env::var("PORT").map_or(Ok(8080), |port| port.parse())?;
    let listener = TcpListener::bind((config.bind.ip(), port)).await?;
    let store = tokio::select! {
        () = &mut shutdown => return Ok(()),
        store = Store::from_env() => store?,
    };

    let longest_attempt = Duration::from_secs(8);
    let schedule = Schedule::every(Duration::from_secs(10)).timeout(longest_attempt).catch_up(true);
    let options = ChildOptions::default().shutdown(Shutdown::Timeout(longest_attempt));

    let node = Node::builder(config).start().await?;
    let meter = node
        .scope("meter")
        .store(store)
        .version(env::var("SERVICE_VERSION").unwrap_or_default())
        .actor::<usage::Usage>()
        .on_demand_max("usage", 10_000)
        .periodic_with("fees", schedule, options, usage::charge_subscribers)
        .join()
        .await?;

    println!("process {} serves {}", std::process::id(), listener.local_addr()?);
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, web::routes(meter)).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());
    shutdown.await;
    web::IS_STOPPING.store(true, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_secs(2)).await; // until the load balancer has noticed
    drop(close);
    _ = tokio::time::timeout(Duration::from_secs(6), server).await; // requests in progress still need the node
    Ok(node.leave().await?)
}
