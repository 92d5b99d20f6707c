//! Why a child does not run: the reason after a wait has timed out, as data, as text and in the log. This is a separate test binary because
//! the subscriber is global.

use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use haulout::{
    BoxError, Child, ChildContext, ChildSpec, Config, Event, Node, NotRunning, Restart, Shutdown, StartError,
    Supervisor, Unavailable, Unplaced, UpdateError, WaitError,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The timeout of every wait. It is generous, for loaded machines.
const LONG: Duration = Duration::from_secs(30);

/// The timeout of waits that are expected to expire.
const SHORT: Duration = Duration::from_millis(100);

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Lines {
    fn with(&self, parts: &[&str]) -> usize {
        let bytes = self.0.lock().unwrap();
        String::from_utf8_lossy(&bytes).lines().filter(|line| parts.iter().all(|part| line.contains(part))).count()
    }
}

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// All lines of this process.
fn lines() -> Lines {
    static LINES: OnceLock<Lines> = OnceLock::new();
    let start = || {
        let lines = Lines::default();
        let writer = lines.clone();
        tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).init();
        lines
    };
    LINES.get_or_init(start).clone()
}

/// Lets a child exit that has received the stop signal.
static RELEASED: Semaphore = Semaphore::const_new(0);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Act {
    Live,
    HangInInit,
    Fail,
    Return,
    StayUntilReleased,
}

impl Child for Act {
    const KIND: &'static str = "act";

    async fn init(&mut self, _ctx: &ChildContext) -> Result<(), BoxError> {
        if matches!(self, Act::HangInInit) {
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        match self {
            Act::Live | Act::HangInInit => ctx.stopping().await,
            Act::Fail => return Err("no luck".into()),
            Act::Return => {}
            Act::StayUntilReleased => drop(RELEASED.acquire().await),
        }
        Ok(())
    }
}

async fn node(name: &str) -> (Node, Supervisor) {
    let config = Config {
        name: Some(name.into()),
        settle_timeout: Some(Duration::ZERO),
        backoff_min: LONG,
        backoff_max: LONG,
        ..Config::default()
    };
    let node = Node::builder(config).start().await.unwrap();
    let supervisor = node.scope(name).kind::<Act>().join().await.unwrap();
    supervisor.ready().await.unwrap();
    (node, supervisor)
}

/// Starts a child that does not come up, and returns the reason.
async fn reason(supervisor: &Supervisor, spec: ChildSpec) -> NotRunning {
    let id = spec.id().clone();
    let late = supervisor.start_child(spec).running(SHORT).await;
    assert_eq!(late, Err(StartError::NotRunning(WaitError::Timeout)));
    supervisor.why_not_running(id).await.unwrap().expect("it does not run")
}

/// Goal: after a wait for a child has timed out, the reason is available to the caller and in the log. Method: one child for each reason
/// that is possible on a single node, started with a short timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_reason_can_be_asked_for_and_is_logged() {
    let lines = lines();
    let (node, supervisor) = node("asked").await;
    let name = || -> Arc<str> { "asked".into() };

    let unknown = ChildSpec::raw("typo", "atc", "").unwrap();
    assert_eq!(reason(&supervisor, unknown).await, NotRunning::Unplaced(Unplaced::UnknownKind));
    let elsewhere = ChildSpec::new("far", &Act::Live).unwrap().node_selector([("zone", "b")]).unwrap();
    assert_eq!(reason(&supervisor, elsewhere).await, NotRunning::Unplaced(Unplaced::NodeSelector));
    let odd = reason(&supervisor, ChildSpec::raw("odd", "act", vec![0xff]).unwrap()).await;
    assert!(matches!(&odd, NotRunning::Unplaced(Unplaced::Declined(error)) if !error.is_empty()), "{odd:?}");
    let slow = reason(&supervisor, ChildSpec::new("slow", &Act::HangInInit).unwrap().shutdown(Shutdown::Brutal)).await;
    assert_eq!(slow, NotRunning::Starting { node: name(), last_error: None });

    let failing = ChildSpec::new("poor", &Act::Fail).unwrap().max_restarts(0, LONG);
    let mut events = supervisor.events();
    supervisor.start_child(failing).await.unwrap();
    let backs_off = async { while !matches!(events.recv().await.unwrap(), Event::ChildBackoff { .. }) {} };
    timeout(LONG, backs_off).await.expect("it fails");
    assert_eq!(supervisor.wait_until_running("poor", SHORT).await, Err(WaitError::Timeout));
    let poor = supervisor.why_not_running("poor").await.unwrap();
    assert_eq!(poor, Some(NotRunning::Backoff { node: name(), restarts: 0, last_error: Some("no luck".into()) }));

    let stays = ChildSpec::new("busy", &Act::StayUntilReleased).unwrap().shutdown(Shutdown::Timeout(LONG));
    supervisor.start_child(stays).running(LONG).await.unwrap();
    assert_eq!(supervisor.why_not_running("busy").await, Ok(None));
    let late = supervisor.update_child(ChildSpec::new("busy", &Act::Live).unwrap()).running(SHORT).await;
    assert_eq!(late, Err(UpdateError::NotRunning(WaitError::Timeout)));
    assert_eq!(supervisor.why_not_running("busy").await, Ok(Some(NotRunning::Stopping { node: name() })));
    RELEASED.add_permits(1);

    assert_eq!(supervisor.why_not_running("nobody").await, Err(WaitError::NotFound));
    assert!(matches!(supervisor.why_not_running("").await, Err(WaitError::Spec(_))));

    // A second child of that kind is not worth a second warning.
    reason(&supervisor, ChildSpec::raw("again", "atc", "").unwrap()).await;
    node.leave().await.unwrap();
    let unknown =
        ["WARN", "scope=\"asked\"", "no live member knows the kind of a child", "kind=atc", "nearest=\"act\""];
    assert_eq!(lines.with(&unknown), 1);
    let waited = ["INFO", "scope=\"asked\"", "timed out waiting for a child"];
    for (child, why) in [
        ("child=typo", "no live member knows its kind"),
        ("child=far", "labels"),
        ("child=odd", "can run it"),
        ("child=slow", "its init has not returned"),
        ("child=poor", "its last error: no luck"),
        ("child=busy", "an earlier run of it has not ended yet"),
    ] {
        let parts = [&waited[..], &[child, why]].concat();
        assert_eq!(lines.with(&parts), 1, "{child}: {why}");
    }
}

/// Goal: a command on a node that has not joined its cluster does not look like a fault of the child. Method: a seed that never answers,
/// and a start with a short timeout.
#[tokio::test]
async fn a_node_that_has_not_settled_says_so() {
    let lines = lines();
    let seed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let seeds = vec![seed.local_addr().unwrap().to_string()];
    let config = Config { name: Some("outside".into()), seeds, settle_timeout: Some(LONG), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let supervisor = node.scope("outside").kind::<Act>().join().await.unwrap();
    let why = reason(&supervisor, ChildSpec::new("child", &Act::Live).unwrap()).await;
    assert!(matches!(why, NotRunning::NotSettled(_)), "{why:?}");
    node.leave().await.unwrap();
    assert_eq!(supervisor.why_not_running("child").await, Err(WaitError::Unavailable(Unavailable::NodeGone)));
    assert_eq!(
        lines.with(&["INFO", "scope=\"outside\"", "child=child", "timed out waiting for a child", "cluster"]),
        1
    );
}

/// Goal: a Permanent child that keeps returning `Ok` causes one hint about which policy to use, and no other child does. Method: a
/// Permanent child that returns `Ok` until it backs off, one that fails, and a Transient one that returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_permanent_child_that_returns_is_explained_once() {
    let lines = lines();
    let (node, supervisor) = node("returns").await;
    let mut events = supervisor.events();
    for (id, act, restart) in [
        ("returns", Act::Return, Restart::Permanent),
        ("fails", Act::Fail, Restart::Permanent),
        ("ends", Act::Return, Restart::Transient),
    ] {
        let spec = ChildSpec::new(id, &act).unwrap().restart(restart).max_restarts(5, LONG);
        supervisor.start_child(spec).await.unwrap();
    }
    let mut reported = Vec::new();
    let mut ended = 0;
    while ended < 3 {
        match timeout(LONG, events.recv()).await.expect("they end").unwrap() {
            Event::PermanentReturned { id } => reported.push(id.to_string()),
            Event::ChildBackoff { .. } | Event::ChildCompleted { .. } => ended += 1,
            _ => {}
        }
    }
    assert_eq!(reported, ["returns"]);
    node.leave().await.unwrap();
    assert_eq!(lines.with(&["INFO", "child=returns", "Restart::Transient"]), 1);
    assert_eq!(lines.with(&["Restart::Transient", "scope=\"returns\""]), 1);
}
