//! The log lines that need an operator's attention, with their level, node and subject. This is a separate test binary because the
//! subscriber is global.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildSpec, Client, Config, Event, Node, Restart, Standing, Supervisor};
use tokio::time::timeout;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::prelude::*;

/// The timeout of every wait. It is generous, for loaded machines.
const LONG: Duration = Duration::from_secs(30);

#[derive(Clone, Default)]
struct Lines {
    written: Arc<Mutex<Vec<u8>>>,
    /// The threads on which the subscriber was called.
    threads: Arc<Mutex<BTreeSet<String>>>,
}

impl Lines {
    /// The first line with this message.
    fn with(&self, message: &str) -> Option<String> {
        let bytes = self.written.lock().unwrap();
        String::from_utf8_lossy(&bytes).lines().find(|line| line.contains(message)).map(str::to_owned)
    }

    /// Whether one line has all of these.
    fn any(&self, parts: &[&str]) -> bool {
        let bytes = self.written.lock().unwrap();
        String::from_utf8_lossy(&bytes).lines().any(|line| parts.iter().all(|part| line.contains(part)))
    }
}

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.written.lock().unwrap().extend_from_slice(bytes);
        self.threads.lock().unwrap().insert(std::thread::current().name().unwrap_or_default().to_owned());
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
        tracing_subscriber::fmt()
            .with_ansi(false)
            .with_max_level(tracing::Level::TRACE)
            .with_span_events(FmtSpan::FULL)
            .with_writer(move || writer.clone())
            .finish()
            .with(filter_fn(note_target))
            .init();
        lines
    };
    LINES.get_or_init(start).clone()
}

/// Waits for an event. Its log line has been written by then.
async fn next_event(events: &mut tokio::sync::broadcast::Receiver<Event>, is_it: impl Fn(&Event) -> bool) -> Event {
    let wait = async {
        loop {
            let event = events.recv().await.expect("the node is there");
            if is_it(&event) {
                return event;
            }
        }
    };
    timeout(LONG, wait).await.expect("it is reported")
}

/// Waits for a line that has all of these.
async fn logged(lines: &Lines, parts: &[&str]) {
    let wait = async {
        while !lines.any(parts) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(LONG, wait).await.is_ok(), "no line with {parts:?}");
}

async fn until_stopped(ctx: ChildContext) -> Result<(), BoxError> {
    ctx.stopping().await;
    Ok(())
}

async fn start(supervisor: &Supervisor, id: &str, kind: &str) {
    let spec = ChildSpec::raw(id, kind, "").unwrap().restart(Restart::Temporary);
    supervisor.start_child(spec).await.unwrap();
}

/// Logs a line when it is dropped.
struct Dropped;

impl Drop for Dropped {
    fn drop(&mut self) {
        tracing::warn!("said when dropped");
    }
}

/// Goal: a child that fails and one that blocks its thread are logged with what is needed to find them, in a span that names the node. A
/// child's own lines are in its own span. Method: one node, these children, and a recording subscriber. The second child blocks until it
/// has been reported. The thread of the protocol loop must never call the subscriber, not even for spans.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn what_needs_attention_is_logged_with_its_node_scope_and_child() {
    let lines = lines();
    let config = Config { name: Some("n1".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let (release, released) = mpsc::channel::<()>();
    let released = Arc::new(Mutex::new(released));
    let supervisor = node
        .scope("jobs")
        .kind_fn("fails", |_, _| async { Err("no database".into()) })
        .kind_fn("blocks", move |_, _| {
            let released = released.clone();
            async move {
                let _ = released.lock().unwrap().recv_timeout(LONG);
                Ok(())
            }
        })
        .kind_fn("stays", |ctx, _| async move {
            ctx.stopping().await;
            Ok(())
        })
        .children([ChildSpec::raw("listed", "stays", "").unwrap()])
        .kind_fn("talks", |_, _| async {
            let _dropped = Dropped;
            tokio::task::yield_now().await;
            tracing::warn!("said while running");
            Ok(())
        })
        .join()
        .await
        .unwrap();
    let mut events = supervisor.events();

    start(&supervisor, "poor", "fails").await;
    next_event(&mut events, |event| matches!(event, Event::ChildExited { .. })).await;
    let line = lines.with("child failed; see its error scope=\"jobs\"").expect("it is logged");
    for part in ["WARN", "node{name=\"n1\"}", "scope=\"jobs\"", "child=poor", "error=no database"] {
        assert!(line.contains(part), "{part:?} in {line:?}");
    }

    start(&supervisor, "hog", "blocks").await;
    let event = next_event(&mut events, |event| matches!(event, Event::ChildBlocks { .. })).await;
    let Event::ChildBlocks { id, lasted } = event else { unreachable!("that was waited for") };
    assert!(id.to_string() == "hog" && lasted >= Duration::from_secs(1) && lasted < LONG, "{id} for {lasted:?}");
    let line = lines.with("child blocks its thread").expect("it is logged");
    for part in ["WARN", "node{name=\"n1\"}", "scope=\"jobs\"", "child=hog", "lasted="] {
        assert!(line.contains(part), "{part:?} in {line:?}");
    }
    release.send(()).unwrap();
    next_event(&mut events, |event| matches!(event, Event::ChildCompleted { id, .. } if id.to_string() == "hog")).await;
    assert!(node.stats().await.unwrap().blocks_noticed >= 1);

    start(&supervisor, "guest", "talks").await;
    let event =
        next_event(&mut events, |event| matches!(event, Event::ChildCompleted { id, .. } if id.to_string() == "guest"));
    event.await;
    for message in ["said while running", "said when dropped"] {
        let line = lines.with(message).expect("it is logged");
        let around = "WARN node{name=\"n1\"}:child{scope=\"jobs\" child=guest epoch=";
        assert!(line.contains(around) && line.contains("}: logging:"), "{line:?}");
    }

    supervisor.start_child(ChildSpec::raw("called", "stays", "").unwrap()).await.unwrap();
    node.leave().await.unwrap();
    let line = lines.with("children are gone with the last node").expect("it is logged");
    assert!(line.contains("WARN") && line.contains("children=1"), "the listed one comes back by itself: {line:?}");
    assert!(lines.with("node has left").expect("it is logged").contains("INFO"));
    let threads = lines.threads.lock().unwrap();
    let protocol_loop = format!("haulout-{}", node.addr().port());
    let has_courier = threads.iter().any(|name| name.starts_with(&format!("{protocol_loop}-")));
    assert!(has_courier && !threads.contains(&protocol_loop), "{threads:?}");
}

/// Goal: a node whose peers have left warns of nothing. Method: one of two nodes leaves.
#[tokio::test]
#[ignore = "slow"]
async fn the_last_member_logs_that_the_others_have_gone() {
    let lines = lines();
    let first = Node::builder(Config { name: Some("goes".into()), ..Config::default() }).start().await.unwrap();
    let seeds = vec![first.addr().to_string()];
    let last = Node::builder(Config { name: Some("stays".into()), seeds, ..Config::default() }).start().await.unwrap();
    let leaver = first.scope("pair").join().await.unwrap();
    let supervisor = last.scope("pair").join().await.unwrap();
    leaver.ready().await.unwrap();
    supervisor.ready().await.unwrap();
    let mut events = supervisor.events();
    let mut standing = last.standing();
    timeout(LONG, standing.wait_for(|now| *now == Standing::Member)).await.expect("they meet").unwrap();
    first.leave().await.unwrap();
    next_event(&mut events, |event| *event == Event::Standing(Standing::Alone)).await;
    let line = lines.with("the other members have left").expect("it is logged");
    assert!(line.contains("INFO") && line.contains("stays"), "{line:?}");
    last.leave().await.unwrap();
}

/// Goal: two services that share a scope and an id by mistake both log that, with the other's address and kinds. Method: two nodes with no
/// kind in common list the same start-up child.
#[tokio::test]
#[ignore = "slow"]
async fn two_services_in_one_scope_name_each_other() {
    let lines = lines();
    let service = async |name: &str, kind: &str, seeds: Vec<String>| {
        let config =
            Config { name: Some(name.into()), seeds, settle_timeout: Some(Duration::ZERO), ..Config::default() };
        let node = Node::builder(config).start().await.unwrap();
        let scope = node
            .scope("main")
            .kind_fn(kind, |ctx, _| until_stopped(ctx))
            .children([ChildSpec::raw("cleaner", kind, "").unwrap()]);
        (scope.join().await.unwrap(), node)
    };
    let (_shop, first) = service("shop", "order", Vec::new()).await;
    let (_mail, second) = service("mail", "letter", vec![first.addr().to_string()]).await;
    for (node, other, kind) in [("shop", &second, "letter"), ("mail", &first, "order")] {
        let own = format!("node{{name=\"{node}\"}}");
        let parts = ["another service", "WARN", &own, "child=cleaner", &format!("addr={}", other.addr()), kind];
        logged(&lines, &parts).await;
    }
    second.leave().await.unwrap();
    first.leave().await.unwrap();
}

/// Goal: a world-readable key file causes a warning, and a private one does not. Method: both. No line may contain a key.
#[cfg(unix)]
#[tokio::test]
async fn a_world_readable_key_file_causes_a_warning() {
    use std::os::unix::fs::PermissionsExt;

    let lines = lines();
    let key = haulout::Key::generate().to_base64();
    for (name, mode, is_reported) in [("open", 0o644, true), ("closed", 0o600, false)] {
        let path = std::env::temp_dir().join(format!("haulout-logging-{}-{name}.keys", std::process::id()));
        std::fs::write(&path, &key).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
        let security = haulout::Security::Keyring { keys: Vec::new(), file: Some(path.clone()), env: None };
        let node = Node::builder(Config { security, ..Config::default() }).start().await.unwrap();
        node.leave().await.unwrap();
        std::fs::remove_file(&path).unwrap();
        let line = lines.with(&format!("{name}.keys"));
        assert_eq!(
            line.is_some_and(|line| line.contains("WARN") && line.contains("everybody on this host")),
            is_reported
        );
    }
    assert_eq!(lines.with(&key), None);
}

/// The targets of the library's lines and spans so far.
static TARGETS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// A filter that enables everything.
fn note_target(metadata: &tracing::Metadata<'_>) -> bool {
    if metadata.module_path().is_some_and(|module| module.starts_with("haulout")) {
        TARGETS.lock().unwrap().insert(metadata.target().to_owned());
    }
    true
}

/// Goal: every line and span has a target that the operator's guide documents, and every documented target is in use. Method: two
/// nodes run at TRACE level, with the failures that are logged outside the protocol loop and a command of an operator.
#[tokio::test]
async fn every_line_has_a_documented_target() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Ping;
    impl haulout::Request for Ping {
        const NAME: &'static str = "ping";
        type Reply = ();
    }
    let lines = lines();
    let config = || Config { settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let first = Node::builder(config()).start().await.unwrap();
    // A seed of the other IP version is logged as unusable.
    let seeds = vec![first.addr().to_string(), "[::1]:1".into()];
    let second = Node::builder(Config { seeds, ..config() }).start().await.unwrap();
    let fails_to_stop = |ctx: ChildContext, _| async move {
        ctx.stopping().await;
        Err("no flush".into())
    };
    let supervisor = first.scope("targets").kind_fn("deaf", fails_to_stop).join().await.unwrap();
    let caller = second.scope("targets").join().await.unwrap();
    start(&supervisor, "deaf", "deaf").await;
    supervisor.wait_until_running("deaf", LONG).await.unwrap();
    caller.child("deaf").send(Ping).within(Duration::from_millis(100)).detach().unwrap();
    logged(&lines, &["haulout::calls:", "a detached send"]).await;
    let as_client = Config { seeds: vec![first.addr().to_string()], ..Config::default() };
    let operator = Client::connect_as_operator(as_client, "targets", "ops").await.unwrap();
    operator.terminate_child("deaf").await.unwrap();
    logged(&lines, &["haulout::operator:", "deaf"]).await;
    logged(&lines, &["haulout::scope:", "no flush"]).await;
    logged(&lines, &["haulout::net:", "datagram sent"]).await;
    second.leave().await.unwrap();
    first.leave().await.unwrap();

    let rows = include_str!("../src/operations/log.md").lines().filter(|line| line.starts_with("| `haulout::"));
    let documented = rows.filter_map(|row| row.split('`').nth(1)).chain(["haulout::child"]).map(str::to_owned);
    let targets = TARGETS.lock().unwrap().clone();
    assert_eq!(targets, documented.collect::<BTreeSet<_>>());
}

/// Goal: an abort at the shutdown timeout is not silent. Method: a child that never ends is terminated.
#[tokio::test(flavor = "multi_thread")]
async fn a_child_that_does_not_stop_in_time_is_warned_of() {
    let lines = lines();
    let node = Node::builder(Config { bind: ([127, 0, 0, 1], 0).into(), ..Config::default() }).start().await.unwrap();
    let supervisor = node.scope("abort").kind_fn("deaf", |_, _| std::future::pending()).join().await.unwrap();
    let shutdown = haulout::Shutdown::Timeout(Duration::from_millis(10));
    supervisor.start_child(ChildSpec::raw("deaf-child", "deaf", "").unwrap().shutdown(shutdown)).await.unwrap();
    supervisor.wait_until_running("deaf-child", LONG).await.unwrap();
    supervisor.terminate_child("deaf-child").await.unwrap();
    logged(&lines, &["WARN", "did not stop in time", "child=deaf-child"]).await;
}

/// Goal: like warnings are folded, and none is missing from the count. Method: 200 children fail once.
#[tokio::test]
async fn many_like_warnings_are_counted_in_one_line() {
    let lines = lines();
    let config = Config { name: Some("folds".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let supervisor = node.scope("many").kind_fn("fails", |_, _| async { Err("boom".into()) }).join().await.unwrap();
    let mut events = supervisor.events();
    for number in 0..200 {
        start(&supervisor, &format!("job-{number}"), "fails").await;
        next_event(&mut events, |event| matches!(event, Event::ChildCompleted { .. })).await;
    }
    node.leave().await.unwrap();
    let text = String::from_utf8_lossy(&lines.written.lock().unwrap()).into_owned();
    let warnings = text.lines().filter(|it| it.contains("\"folds\"") && it.contains("child failed; see"));
    let times = |line: &str| line.split(' ').find_map(|it| it.strip_prefix("times=")?.parse().ok()).unwrap_or(1);
    let counts: Vec<u64> = warnings.map(times).collect();
    assert!(counts.iter().sum::<u64>() == 200 && counts.len() < 50, "{counts:?}");
}

/// Goal: a hung handler is reported without any help from its task. Method: it blocks the only thread of the children's runtime, until
/// it has seen its own line.
#[tokio::test]
#[ignore = "takes 30 s"]
async fn a_handler_that_blocks_its_thread_is_logged_as_hung() {
    async fn run(ctx: ChildContext) -> Result<(), BoxError> {
        let is_logged =
            || lines().any(&["WARN", "a handler hangs", "child=stuck", "request=\"wait\"", "lasted_secs=3"]);
        #[allow(clippy::disallowed_methods, reason = "it is meant to block")]
        let block = async { Ok((0..600).any(|_| (std::thread::sleep(Duration::from_millis(100)), is_logged()).1)) };
        let was_logged = haulout::HandlerMonitor::new(&ctx, "blocks").run("wait", None, block).await?;
        if was_logged { Ok(()) } else { Err("it was not logged within a minute".into()) }
    }
    lines();
    let node = Node::builder(Config::default()).start().await.unwrap();
    let supervisor = node.scope("hung").kind_fn("blocks", |ctx, _| run(ctx)).join().await.unwrap();
    let mut events = supervisor.events();
    start(&supervisor, "stuck", "blocks").await;
    loop {
        if let Event::ChildExited { outcome, .. } = events.recv().await.unwrap() {
            return assert_eq!(outcome, haulout::Outcome::Success);
        }
    }
}
