//! Delivers webhooks to made-up servers: two that work, of which one wants its events in order, one that is busy, one that is gone
//! and one that never answers.
//!
//! ```sh
//! cargo run --features sqlite --example webhooks
//! ```
//!
//! Kill it and start it again with `--events 0`, and it goes on with what is left. `examples/webhooks/README.md` explains it.

mod endpoint;
mod http;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::Parser;
use endpoint::{Endpoint, Publish, Settings, Status};
use haulout::{BoxError, Config, Node, Store, Supervisor};
use http::Http;

const SERVERS: [&str; 5] = ["ok", "ordered", "busy", "gone", "dead"];

#[derive(Parser)]
#[command(about = "Delivers webhooks with rates and retries")]
struct Flags {
    /// The URL of the store.
    #[arg(long, default_value = "sqlite:webhooks.db")]
    store: String,
    /// How many events to publish to each endpoint.
    #[arg(long, default_value_t = 50)]
    events: u32,
    /// Prints each request, and no totals.
    #[arg(long)]
    requests: bool,
}

fn http(prints_requests: bool) -> Http {
    let seen = Mutex::new(BTreeSet::new());
    let log = move |url: &str, event_id: &str| {
        let request = format!("POST {url} {event_id}");
        if prints_requests {
            println!("{request}");
        }
        let is_new = seen.lock().expect("no thread has panicked").insert(request);
        !is_new
    };
    Http { log: Arc::new(log) }
}

async fn publish(webhooks: &Supervisor, server: &str, events: u32) -> Result<(), BoxError> {
    let endpoint = webhooks.actor::<Endpoint>(server);
    let url = format!("https://example.com/{server}");
    let settings = Settings { url, per_second: 20, is_enabled: true, is_in_order: server == "ordered" };
    // A service would use the id of the request that changes the settings.
    endpoint.call(settings).key(format!("settings_{}", std::process::id())).await?;
    for number in 0..events {
        let event_id = format!("evt_{}_{number}", std::process::id());
        endpoint.call(Publish { event_id: event_id.clone(), body: "{}".into() }).key(event_id).await?;
    }
    Ok(())
}

async fn print_totals(webhooks: Supervisor) {
    loop {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let mut totals = Vec::new();
        for server in SERVERS {
            totals.push(match webhooks.actor::<Endpoint>(server).call(Status {}).await {
                Ok(Endpoint { settings, failed, .. }) if !settings.is_enabled => {
                    format!("{server}: paused, {failed} failed")
                }
                Ok(Endpoint { delivered, .. }) => format!("{server}: {delivered} delivered"),
                Err(error) => format!("{server}: {error}"),
            });
        }
        println!("{}", totals.join("; "));
    }
}

async fn serve(node: &Node, flags: Flags) -> Result<(), BoxError> {
    let store = Store::connect(&flags.store).await.map_err(|error| error.to_string())?;
    let scope = node.scope("webhooks").store(store).actor_with::<Endpoint>(endpoint::options(http(flags.requests)));
    let webhooks = scope.join().await?;
    webhooks.ready().await?;
    println!("Ready. Stop with Ctrl-C.");

    if flags.events > 0 {
        for server in SERVERS {
            publish(&webhooks, server, flags.events).await?;
        }
    }
    if !flags.requests {
        tokio::spawn(print_totals(webhooks));
    }
    std::future::pending().await
}

#[tokio::main]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), BoxError> {
    let shutdown = haulout::shutdown_signal()?; // first, so that no SIGTERM or Ctrl-C is missed
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    let flags = Flags::parse();
    let node = Node::builder(Config::from_env()?).start().await?;
    tokio::select! {
        () = shutdown => {}
        result = serve(&node, flags) => result?,
    }
    Ok(node.leave().await?)
}
