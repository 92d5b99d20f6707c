//! The metrics of a node reach the installed recorder. This is a separate test binary because the recorder is global.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use haulout::{ChildSpec, Config, FigureKind, Node, Profile, ScopeStats, Stats, Supervisor};
use metrics::{Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

#[path = "sockets/ports.rs"]
mod ports;

/// The node for which the recorder can be blocked.
const HELD_UP: &str = "n2";

/// The published values by name and labels, and the description of each name.
#[derive(Clone, Default)]
struct Recorded {
    values: Arc<Mutex<BTreeMap<String, (FigureKind, f64)>>>,
    described: Arc<Mutex<BTreeMap<String, String>>>,
    changed: Arc<Notify>,
    /// The lock that is taken to publish a metric of [`HELD_UP`].
    held: Arc<Mutex<()>>,
    /// The number of threads that are waiting for it.
    waiting: Arc<AtomicUsize>,
}

/// The recorder of this process.
static RECORDED: LazyLock<Recorded> = LazyLock::new(|| {
    let recorded = Recorded::default();
    metrics::set_global_recorder(recorded.clone()).map_err(|_| "a recorder is installed already").unwrap();
    recorded
});

struct Slot(Recorded, String);

impl Slot {
    fn put(&self, kind: FigureKind, value: f64) {
        if self.1.contains(&format!("node={HELD_UP}")) {
            self.0.waiting.fetch_add(1, Ordering::SeqCst);
            self.0.changed.notify_one();
            drop(self.0.held.lock().unwrap());
            self.0.waiting.fetch_sub(1, Ordering::SeqCst);
        }
        self.0.values.lock().unwrap().insert(self.1.clone(), (kind, value));
        self.0.changed.notify_one();
    }
}

impl CounterFn for Slot {
    fn increment(&self, _: u64) {
        panic!("metrics are published as absolute values, not as increments");
    }

    fn absolute(&self, value: u64) {
        self.put(FigureKind::Counter, value as f64);
    }
}

impl GaugeFn for Slot {
    fn increment(&self, _: f64) {
        panic!("metrics are published as absolute values, not as increments");
    }

    fn decrement(&self, _: f64) {
        panic!("metrics are published as absolute values, not as increments");
    }

    fn set(&self, value: f64) {
        self.put(FigureKind::Gauge, value);
    }
}

fn spelled(key: &Key) -> String {
    let labels: Vec<_> = key.labels().map(|label| format!("{}={}", label.key(), label.value())).collect();
    format!("{}{{{}}}", key.name(), labels.join(","))
}

impl Recorder for Recorded {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.described.lock().unwrap().insert(name.as_str().to_owned(), help.into_owned());
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.describe_counter(name, unit, help);
    }

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        panic!("{} is published as a histogram", name.as_str());
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(Arc::new(Slot(self.clone(), spelled(key))))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Slot(self.clone(), spelled(key))))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        panic!("{} is published as a histogram", key.name());
    }
}

/// Goal: every metric is published with its name, labels and description, and is kept up to date. Method: one node with a child, and a
/// recorder that stores everything.
#[tokio::test(flavor = "multi_thread")]
async fn every_metric_is_published_with_its_labels_and_kept_up_to_date() {
    let recorded = RECORDED.clone();
    let config = Config { name: Some("n1".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let supervisor = node
        .scope("jobs")
        .kind_fn("kind", |ctx, _| async move {
            ctx.stopping().await;
            Ok(())
        })
        .join()
        .await
        .unwrap();
    supervisor.start_child(ChildSpec::raw("a", "kind", "").unwrap()).running(Duration::from_secs(10)).await.unwrap();

    let value = |key: &str| recorded.values.lock().unwrap().get(key).copied();
    let of_node = Stats::default().figures().map(|figure| (format!("{}{{node=n1}}", figure.metric), figure));
    let of_scope = ScopeStats::default().figures();
    let of_scope = of_scope.map(|figure| (format!("{}{{node=n1,scope=jobs}}", figure.metric), figure));
    let figures: Vec<_> = of_node.chain(of_scope).collect();
    let running = "haulout_scope_children_running{node=n1,scope=jobs}";
    let is_published = async {
        while value(running) != Some((FigureKind::Gauge, 1.0)) || figures.iter().any(|(key, _)| value(key).is_none()) {
            recorded.changed.notified().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), is_published).await.expect("published within seconds");
    assert_eq!(value("haulout_starts{node=n1}"), Some((FigureKind::Counter, 1.0)));
    let described = recorded.described.lock().unwrap();
    for (key, figure) in &figures {
        let (kind, _) = value(key).expect("it is there");
        assert_eq!((kind, described[figure.metric].as_str()), (figure.kind, figure.help), "{key}");
    }
}

/// Goal: counters keep increasing when a service restarts its node. Method: a node runs a child and leaves, and a second node with the same
/// name does the same.
#[tokio::test(flavor = "multi_thread")]
async fn counters_continue_when_a_node_is_restarted() {
    let recorded = RECORDED.clone();
    let config = Config { name: Some("again".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    for round in 1..=2 {
        let node = Node::builder(config.clone()).start().await.unwrap();
        let scope = node.scope("jobs").kind_fn("kind", |ctx, _| async move {
            ctx.stopping().await;
            Ok(())
        });
        let supervisor = scope.join().await.unwrap();
        supervisor
            .start_child(ChildSpec::raw("a", "kind", "").unwrap())
            .running(Duration::from_secs(10))
            .await
            .unwrap();
        let value = |key: &str| recorded.values.lock().unwrap().get(key).copied();
        let wanted = [
            ("haulout_starts{node=again}", (FigureKind::Counter, f64::from(round))),
            // Gauges are not summed.
            ("haulout_scope_children_running{node=again,scope=jobs}", (FigureKind::Gauge, 1.0)),
        ];
        let is_counted = async {
            while wanted.iter().any(|(key, wanted)| value(key) != Some(*wanted)) {
                recorded.changed.notified().await;
            }
        };
        timeout(Duration::from_secs(10), is_counted).await.expect("each start is counted");
        node.leave().await.unwrap();
    }
}

async fn join(name: &str, config: &Config) -> (Node, Supervisor) {
    let config = Config { name: Some(name.into()), ..config.clone() };
    let node = Node::builder(config).start().await.unwrap();
    let supervisor = node.scope("jobs").join().await.unwrap();
    (node, supervisor)
}

/// Goal: a recorder that blocks stops no node. Method: the recorder blocks for one node for ten seconds, while another node joins. The node
/// must answer and stay a member, and its latest metrics must be published afterwards.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_recorder_that_blocks_stops_no_node() {
    const LONG: Duration = Duration::from_secs(30);
    let recorded = RECORDED.clone();
    let seed = ports::free_addr();
    let config = Config { seeds: vec![seed.to_string()], profile: Profile::Local, ..Config::default() };
    let (first, _first) = join("first", &Config { bind: seed, ..config.clone() }).await;
    let (node, supervisor) = join(HELD_UP, &config).await;
    let mut members = supervisor.members();
    timeout(LONG, members.wait_for(|members| members.len() == 2)).await.expect("they meet").unwrap();

    let (release, released) = std::sync::mpsc::channel::<()>();
    let (holds, is_held) = tokio::sync::oneshot::channel();
    let held = recorded.held.clone();
    let holding = tokio::task::spawn_blocking(move || {
        let _held = held.lock().unwrap();
        holds.send(()).unwrap();
        let _ = released.recv_timeout(LONG);
    });
    is_held.await.unwrap();
    let is_blocked = async {
        while recorded.waiting.load(Ordering::SeqCst) == 0 {
            recorded.changed.notified().await;
        }
    };
    timeout(LONG, is_blocked).await.expect("metrics are published every second");
    let (third, _third) = join("third", &config).await;
    for _ in 0..100 {
        timeout(Duration::from_secs(4), node.stats()).await.expect("it answers while its recorder blocks").unwrap();
        sleep(Duration::from_millis(100)).await;
    }
    timeout(LONG, members.wait_for(|members| members.len() == 3)).await.expect("all meet").unwrap();
    for node in [&first, &node, &third] {
        let stats = node.stats().await.unwrap();
        assert_eq!((stats.members_down, stats.rejoins), (0, 0), "{}", node.name());
    }
    release.send(()).unwrap();
    holding.await.unwrap();
    let key = format!("haulout_members_alive{{node={HELD_UP}}}");
    let is_published = async {
        while recorded.values.lock().unwrap().get(&key) != Some(&(FigureKind::Gauge, 2.0)) {
            recorded.changed.notified().await;
        }
    };
    timeout(LONG, is_published).await.expect("published within seconds");
    for node in [third, node, first] {
        timeout(LONG, node.leave()).await.expect("it leaves").unwrap();
    }
}

/// Goal: the totals of handlers are published by kind and request. Method: a child runs two, of which one fails.
#[tokio::test(flavor = "multi_thread")]
async fn handlers_are_published_with_their_kind_and_request() {
    async fn run(ctx: haulout::ChildContext) -> Result<(), haulout::BoxError> {
        let mut monitor = haulout::HandlerMonitor::new(&ctx, "k");
        monitor.run("pay", None, async { Ok(()) }).await?;
        monitor.run("pay", None, async { Err::<(), _>("no money".into()) }).await.unwrap_err();
        ctx.stopping().await;
        Ok(())
    }
    let recorded = RECORDED.clone();
    let node = Node::builder(Config { name: Some("handles".into()), ..Config::default() }).start().await.unwrap();
    let supervisor = node.scope("s").kind_fn("k", |ctx, _| run(ctx)).join().await.unwrap();
    supervisor.start_child(ChildSpec::raw("a", "k", "").unwrap()).await.unwrap();
    let value = |name| {
        let key = format!("haulout_handler_{name}{{node=handles,scope=s,kind=k,request=pay}}");
        recorded.values.lock().unwrap().get(&key).map(|(_, value)| *value)
    };
    let is_published = async {
        while ["calls", "errors", "panics", "duration_seconds_count"].map(value) != [2.0, 1.0, 0.0, 2.0].map(Some) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(30), is_published).await.expect("they are published");
    assert!(recorded.described.lock().unwrap().contains_key("haulout_handler_errors"));
}
