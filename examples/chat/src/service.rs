//! Starts a node and a web server, and stops them in the right order.

use std::io::{Write, stderr};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use futures_util::future::join_all;
use haulout::actor::ActorOptions;
use haulout::{BoxError, Config, Node, Store};
use tokio::sync::{oneshot, watch};

use crate::room::Room;
use crate::web::{App, routes};

/// How long a load balancer needs to notice that this process is no longer ready.
const DRAIN_DELAY: Duration = Duration::from_secs(1);
/// How long requests in progress may take after that: a little longer than a call.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(6);

/// A chat service. Without --listen, it runs three processes, on the ports 8081 to 8083.
#[derive(Parser)]
struct Flags {
    /// Runs one process, which serves HTTP at this address.
    #[arg(long)]
    listen: Option<SocketAddr>,
    /// The URL of the store.
    #[arg(long, default_value = "sqlite:chat.db")]
    store: String,
    /// After how many seconds without a post or a follower a room stops.
    #[arg(long, default_value_t = 120)]
    idle: u64,
}

pub(crate) async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN).with_writer(stderr).init();
    let flags = Flags::parse();
    let result = match flags.listen {
        Some(listen) => serve(listen, &flags).await,
        None => run_three().await,
    };
    if let Err(error) = result {
        _ = stderr().write_all(format!("error: {error}\n").as_bytes());
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn serve(listen: SocketAddr, flags: &Flags) -> Result<(), BoxError> {
    let mut stop = haulout::shutdown_signal()?;
    let listener =
        tokio::net::TcpListener::bind(listen).await.map_err(|error| format!("cannot listen on {listen}: {error}"))?;
    let store = tokio::select! {
        () = &mut stop => return Ok(()),
        store = Store::connect(&flags.store) => store?,
    };
    let node = Node::builder(Config::from_env()?).start().await?;
    let options = ActorOptions::default().idle_timeout(Duration::from_secs(flags.idle));
    let scope = node.scope("chat").store(store).actor_with::<Room>(options);
    let supervisor = scope.on_demand_max("room", 10_000).join().await?;

    let (drain, is_draining) = watch::channel(false);
    let app = routes(App { supervisor, is_draining });
    println!("process {} serves http://{}", std::process::id(), listener.local_addr()?);
    let (close, closed) = oneshot::channel::<()>();
    let server =
        tokio::spawn(axum::serve(listener, app).with_graceful_shutdown(async { _ = closed.await }).into_future());

    stop.await;
    drain.send_replace(true);
    tokio::time::sleep(DRAIN_DELAY).await;
    drop(close);
    // First HTTP, because requests in progress need the node. Then the rooms move to the other processes.
    _ = tokio::time::timeout(REQUESTS_TIMEOUT, server).await;
    Ok(node.leave().await?)
}

/// Runs three processes until all have ended, and passes a stop signal on to them.
async fn run_three() -> Result<(), BoxError> {
    let stop = haulout::shutdown_signal()?;
    let mut processes = Vec::new();
    for port in 8081..=8083 {
        let mut command = tokio::process::Command::new(std::env::current_exe()?);
        command.args(std::env::args_os().skip(1)).arg(format!("--listen=127.0.0.1:{port}"));
        processes.push(command.spawn()?);
    }

    tokio::select! {
        _ = join_all(processes.iter_mut().map(|process| process.wait())) => {}
        () = stop => {}
    }
    // On Windows, Ctrl-C reaches every process of the console by itself.
    #[cfg(unix)]
    for id in processes.iter().filter_map(|process| rustix::process::Pid::from_raw(process.id()?.cast_signed())) {
        rustix::process::kill_process(id, rustix::process::Signal::TERM)?;
    }
    let ends = join_all(processes.iter_mut().map(|process| process.wait())).await;
    if ends.into_iter().flatten().any(|end| end.success()) { Ok(()) } else { Err("no process has ended well".into()) }
}
