//! A service for containers. It reads its configuration from the environment, answers Kubernetes probes, and moves its jobs to other
//! nodes when it receives SIGTERM.
//!
//! `docs/kubernetes.md` explains it, and `docs/deploy/` has its manifests.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

/// The port for probes, on the same interfaces as the node.
const PROBES_PORT: u16 = 8080;

/// A protocol loop that lags by more than this is considered stuck.
const LATENESS_MAX: Duration = Duration::from_secs(10);

/// The timeout for reading a probe's request and for writing the response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The work that the cluster supervises.
#[derive(Serialize, Deserialize)]
struct Job {}

impl Child for Job {
    const KIND: &'static str = "job";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        println!("{} begins on {}", ctx.id(), ctx.node());
        ctx.stopping().await; // your work goes here
        println!("{} ends on {}", ctx.id(), ctx.node());
        Ok(())
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(io::stderr).init();
    // Install the handler first: PID 1 in a container ignores SIGTERM until it has one.
    let mut terminate = signal(SignalKind::terminate())?;
    let config = Config::from_env()?;
    let probes = TcpListener::bind((config.bind.ip(), PROBES_PORT))?;
    let node = Node::builder(config).start().await?;
    answer_probes(probes, node.clone());

    let jobs =
        (1..=12).map(|number| ChildSpec::new(format!("job-{number}"), &Job {})).collect::<Result<Vec<_>, _>>()?;
    // No job runs before two pods have found each other. Never ask for more than you always start.
    let scope = node.scope("jobs").kind::<Job>().children(jobs).members_min(2).version(version());
    let _supervisor = scope.join().await?;

    run_until(terminate.recv(), &node).await
}

/// Leaves the cluster when `terminated` completes. Fails if the node dies first, so that the process exits and is restarted.
pub(crate) async fn run_until(terminated: impl Future, node: &Node) -> Result<(), BoxError> {
    let mut standing = node.standing();
    let died = async { while standing.changed().await.is_ok() {} }; // it closes when the node is gone
    tokio::select! {
        _ = terminated => Ok(node.leave().await?), // hands the jobs over first
        () = died => Err("the node has died".into()),
    }
}

/// Returns the service version. The operator sets a new one for every deployment, so that each job moves only once.
#[allow(clippy::disallowed_methods, reason = "the library reads no variables but its own")]
fn version() -> String {
    std::env::var("JOBS_VERSION").unwrap_or_default()
}

/// Answers probes on a dedicated thread, which no job can block.
#[allow(clippy::disallowed_methods, reason = "a job may block every thread that jobs run on")]
fn answer_probes(listener: TcpListener, node: Node) {
    std::thread::spawn(move || {
        for probe in listener.incoming().flatten() {
            if let Err(error) = answer(&probe, &node) {
                tracing::debug!(%error, "failed to answer a probe");
            }
        }
    });
}

fn answer(mut probe: &TcpStream, node: &Node) -> io::Result<()> {
    probe.set_read_timeout(Some(PROBE_TIMEOUT))?;
    probe.set_write_timeout(Some(PROBE_TIMEOUT))?;
    // Read only once, so that a slow client can't block the others for long. Probes are small and arrive in one piece.
    let mut request = [0; 4_096];
    let length = probe.read(&mut request)?;
    let status = match String::from_utf8_lossy(&request[..length]).split(' ').nth(1) {
        Some("/live") if node.lateness().is_ok_and(|late| late < LATENESS_MAX) => "200 OK",
        Some("/ready") if node.standing().borrow().is_let_in() => "200 OK",
        Some("/live" | "/ready") => "503 Service Unavailable",
        _ => "404 Not Found",
    };
    write!(probe, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
}
