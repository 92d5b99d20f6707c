//! A node tells a run to stop before it acknowledges the command that stops the run.
//!
//! The protocol's thread can be descheduled after any datagram. In the other order, the command could return while the old run still takes
//! requests. The kit has no such pauses, so this test follows the order in the log. It is a program of its own, because its subscriber is
//! global and wants every line.

use std::fmt::Debug;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildContext, ChildSpec, Node, Supervisor};
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// The latest run of the child.
static RUN: Mutex<Option<ChildContext>> = Mutex::new(None);
/// The virtual time of each datagram, and whether that run had been told to stop by then.
static DATAGRAMS: Mutex<Vec<(SystemTime, bool)>> = Mutex::new(Vec::new());
/// When each run has noticed its stop.
static STOPS: Mutex<Vec<SystemTime>> = Mutex::new(Vec::new());

struct Recorder;

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut is_datagram = false;
        event.record(&mut |_: &Field, value: &dyn Debug| is_datagram |= format!("{value:?}") == "datagram sent");
        if is_datagram && let Some(run) = &*RUN.lock().unwrap() {
            DATAGRAMS.lock().unwrap().push((run.now(), run.is_stopping()));
        }
    }
}

async fn work(ctx: ChildContext) -> Result<(), BoxError> {
    *RUN.lock().unwrap() = Some(ctx.clone());
    ctx.stopping().await;
    STOPS.lock().unwrap().push(ctx.now());
    // The next run of an update must not begin in the same instant.
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(())
}

async fn host_of_child(host: Host) -> Result<Supervisor, BoxError> {
    let scope = Node::builder(host.config()).start().await?.scope("s");
    Ok(scope.kind_fn("worker", |ctx, _| work(ctx)).join().await?)
}

async fn caller(host: Host) -> Result<Supervisor, BoxError> {
    Ok(Node::builder(host.config()).start().await?.scope("s").join().await?)
}

/// Checks the datagrams that were sent in the instant of the latest stop.
async fn assert_stop_came_first(cluster: &Cluster, command: &str) {
    cluster.advance(Duration::from_secs(1)).await;
    let stop = STOPS.lock().unwrap().pop().expect("the run was stopped");
    let datagrams = std::mem::take(&mut *DATAGRAMS.lock().unwrap());
    let was_stopping = Vec::from_iter(datagrams.iter().filter(|(at, _)| *at == stop).map(|(_, was)| *was));
    assert!(!was_stopping.is_empty(), "the {command} was not acknowledged in the instant of its stop");
    assert!(!was_stopping.contains(&false), "a datagram left before the stop of the {command}: {was_stopping:?}");
}

#[test]
fn a_run_is_told_to_stop_before_the_command_is_acknowledged() {
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(Recorder)).unwrap();
    haulout::testing::seeds(5, async |cluster| {
        cluster.start(1, host_of_child).await?;
        let supervisor = cluster.start(1, caller).await?.remove(0).supervisor();
        supervisor.start_child(ChildSpec::raw("child", "worker", "1")?).await?;
        cluster.advance(Duration::from_secs(1)).await;

        supervisor.update_child(ChildSpec::raw("child", "worker", "2")?).await?;
        assert_stop_came_first(&cluster, "update").await;
        supervisor.suspend_child("child").await?;
        assert_stop_came_first(&cluster, "suspend").await;
        supervisor.resume_child("child").await?;
        cluster.advance(Duration::from_secs(1)).await;
        supervisor.terminate_child("child").await?;
        assert_stop_came_first(&cluster, "terminate").await;
        *RUN.lock().unwrap() = None;
        Ok(())
    });
}
