//! Rolling updates of children that take a permit of a shared rate in `init`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use haulout::admin::ProblemKind;
use haulout::rates::RateLimit;
use haulout::testing::{Cluster, Host, Test, TestNode};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use crate::{millis, secs};

/// The time between two permits.
const INTERVAL: Duration = Duration::from_secs(1);
/// The version whose connections the provider refuses.
const BROKEN: &str = "broken";

/// What the provider has seen.
#[derive(Default)]
struct Books {
    is_down: bool,
    connects: Vec<SystemTime>,
    /// The feeds that have been connected and are not now, each with since when.
    closed: BTreeMap<String, SystemTime>,
    closed_max: usize,
    downtime_max: Duration,
}

#[derive(Clone, Default)]
struct Provider(Arc<Mutex<Books>>);

impl Provider {
    fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap()
    }
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Form {
    ConnectsInInit,
    ConnectsInRun,
    InitsFirst,
}

#[derive(Serialize, Deserialize)]
struct Feed {
    form: Form,
    #[serde(skip)]
    is_broken: bool,
    #[serde(skip)]
    provider: Provider,
}

impl Feed {
    fn connect(&self, ctx: &ChildContext) -> Result<(), BoxError> {
        let mut books = self.provider.books();
        if self.is_broken || books.is_down {
            return Err("connection refused".into());
        }
        books.connects.push(ctx.now());
        if let Some(since) = books.closed.remove(&ctx.id().to_string()) {
            books.downtime_max = books.downtime_max.max(ctx.now().duration_since(since)?);
        }
        Ok(())
    }
}

impl Child for Feed {
    const KIND: &'static str = "feed";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        ctx.shared_rate("provider")?.permit().await?;
        if self.form == Form::ConnectsInInit {
            self.connect(ctx)?;
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if self.form != Form::ConnectsInInit {
            self.connect(&ctx)?;
        }
        while timeout(secs(10), ctx.stopping()).await.is_err() {
            if self.provider.books().is_down {
                return Err("connection closed".into());
            }
        }
        let mut books = self.provider.books();
        books.closed.insert(ctx.id().to_string(), ctx.now());
        books.closed_max = books.closed_max.max(books.closed.len());
        Ok(())
    }
}

struct Fleet {
    cluster: Cluster,
    provider: Provider,
    leave_timeout: Duration,
}

impl Fleet {
    async fn add(&self, version: &'static str) -> Result<TestNode, BoxError> {
        let provider = self.provider.clone();
        let leave_timeout = self.leave_timeout;
        let service = async move |host: Host| -> Result<Supervisor, BoxError> {
            let provider = provider.clone();
            let node = Node::builder(Config { leave_timeout, ..host.config() }).start().await?;
            let scope = node.scope("s").version(version).shared_rate("provider", RateLimit::new(1, INTERVAL));
            let equip = move |feed: &mut Feed| {
                feed.provider = provider.clone();
                feed.is_broken = version == BROKEN;
            };
            Ok(scope.kind_with(equip).join().await?)
        };
        Ok(self.cluster.start(1, service).await?.remove(0))
    }

    /// Replaces all nodes as Kubernetes does: the next new node is probed while the last old one is still serving.
    async fn roll_out(&self, version: &'static str) -> Result<(), BoxError> {
        let mut terminating: Option<TestNode> = None;
        for old in self.cluster.nodes().into_iter().filter(TestNode::is_running) {
            let new = self.add(version).await?.supervisor();
            if let Some(node) = terminating.replace(old) {
                assert!(timeout(secs(3), new.ready_for_rollout()).await.is_err(), "ready before the last step");
                let (left, ready) = tokio::join!(node.leave(), new.ready_for_rollout());
                left?;
                ready?;
                assert_eq!(self.provider.books().closed.len(), 0);
            }
            timeout(millis(500), new.ready_for_rollout()).await??;
        }
        Ok(terminating.expect("a node").leave().await?)
    }

    /// Holds the rate, replaces the first node, and returns the next new one.
    async fn begin_during_hold(&self, version: &'static str, hold: Duration) -> Result<Supervisor, BoxError> {
        let first = self.add(version).await?.supervisor();
        first.node().shared_rate("provider")?.hold(hold).await?;
        timeout(millis(500), first.ready_for_rollout()).await??;
        self.cluster.nodes()[0].leave().await?;
        Ok(self.add(version).await?.supervisor())
    }
}

/// Runs a test on nodes of version 1 whose feeds have all connected.
fn with_feeds(nodes: usize, feeds: u32, form: Form, body: impl AsyncFn(Fleet) -> Result<(), BoxError>) {
    Test::new().time_limit(secs(7_200)).run(0..1, async |cluster| {
        let leave_timeout = if form == Form::InitsFirst { feeds * INTERVAL } else { secs(10) };
        let fleet = Fleet { cluster, provider: Provider::default(), leave_timeout };
        for _ in 0..nodes {
            fleet.add("1").await?;
        }
        let feed = Feed { form, is_broken: false, provider: Provider::default() };
        let mut specs = Vec::new();
        for number in 0..feeds {
            let spec = ChildSpec::new(format!("f/{number}"), &feed)?;
            specs.push(if form == Form::InitsFirst { spec.init_first()? } else { spec });
        }
        fleet.cluster.nodes()[0].supervisor().apply("f", 1, specs).await?;
        sleep(feeds * INTERVAL + secs(10)).await;
        assert_eq!(fleet.provider.books().connects.len(), feeds as usize);
        fleet.provider.books().connects.clear();
        body(fleet).await
    });
}

async fn rollout_problems(supervisor: &Supervisor) -> Result<String, BoxError> {
    let problems = supervisor.status().await?.problems().into_iter();
    Ok(problems.filter(|problem| problem.kind == ProblemKind::Rollout).map(|problem| problem.text).collect())
}

/// Goal: only one node's feeds are down at a time, and each connects once. Method: each step takes longer than 2 minutes.
#[test]
#[ignore = "slow"]
fn an_update_goes_at_the_pace_of_the_rate() {
    with_feeds(3, 450, Form::ConnectsInInit, async |fleet| {
        fleet.roll_out("2").await?;
        sleep(secs(200)).await;
        let books = fleet.provider.books();
        assert_eq!((books.connects.len(), books.closed.len()), (450, 0));
        assert!(books.closed_max < 180, "{}", books.closed_max);
        Ok(())
    });
}

/// Goal: a web tier with versions of its own takes no part in the pace. Method: moved feeds wait during a hold, while a worker is added and
/// the web tier is deployed.
#[test]
#[ignore = "slow"]
fn nodes_that_replace_no_worker_wait_for_no_permits() {
    let web = |version: &'static str| {
        async move |host: Host| {
            Ok(Node::builder(host.config()).start().await?.scope("s").version(version).join().await?)
        }
    };
    Test::new().run(0..1, async |cluster| {
        cluster.start(1, web("web-1")).await?;
        let fleet = Fleet { cluster, provider: Provider::default(), leave_timeout: secs(10) };
        let first = fleet.add("1").await?.supervisor();
        let feed = Feed { form: Form::ConnectsInInit, is_broken: false, provider: Provider::default() };
        for number in 0..20 {
            first.start_child(ChildSpec::new(format!("f/{number}"), &feed)?).await?;
        }
        sleep(secs(30)).await;
        first.node().shared_rate("provider")?.hold(secs(3_600)).await?;

        for is_worker in [true, true, false] {
            let new =
                if is_worker { fleet.add("1").await? } else { fleet.cluster.start(1, web("web-2")).await?.remove(0) };
            sleep(secs(3)).await;
            assert!(!fleet.provider.books().closed.is_empty());
            timeout(millis(500), new.supervisor().ready_for_rollout()).await??;
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_single_node_is_replaced_and_rolled_back_without_a_wait() {
    with_feeds(1, 20, Form::ConnectsInInit, async |fleet| {
        fleet.roll_out("2").await?;
        fleet.roll_out("1").await?;
        sleep(secs(25)).await;
        assert_eq!(fleet.provider.books().closed.len(), 0);
        Ok(())
    });
}

/// Goal: a wait for a permit is no proof that a release works. Method: a hold, and more feeds on a node than get a permit in 30 s.
#[test]
#[ignore = "slow"]
fn a_broken_release_halts_although_its_feeds_wait_for_long() {
    for form in [Form::ConnectsInInit, Form::ConnectsInRun] {
        with_feeds(3, 150, form, async |fleet| {
            let next = fleet.begin_during_hold(BROKEN, secs(200)).await?;
            let began = Instant::now();
            next.ready_for_rollout().await.expect_err("its version is broken");
            // Most feeds still wait for their first permit then.
            assert!(form == Form::ConnectsInRun || began.elapsed() < secs(215), "{:?}", began.elapsed());
            let text = rollout_problems(&next).await?;
            assert!(text.contains("is halted") && !text.contains("permit"), "{text}");
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_hold_delays_the_next_node_by_ten_minutes_and_a_rollback_not_at_all() {
    with_feeds(3, 30, Form::ConnectsInInit, async |fleet| {
        let next = fleet.begin_during_hold("2", secs(3_600)).await?;
        let waiters = fleet.provider.books().closed.len();
        assert!(timeout(secs(595), next.ready_for_rollout()).await.is_err());
        assert_eq!(fleet.provider.books().closed_max, waiters);
        let text = rollout_problems(&next).await?;
        assert!(text.contains(&format!("while {waiters} moved children wait for their first permit")), "{text}");

        timeout(secs(10), next.ready_for_rollout()).await??;
        assert_eq!(rollout_problems(&next).await?, "");
        let rolled_back = fleet.add("1").await?.supervisor();
        Ok(timeout(millis(500), rolled_back.ready_for_rollout()).await??)
    });
}

#[test]
#[ignore = "slow"]
fn prepared_feeds_stay_up_through_a_join_and_an_update_and_keep_the_rate() {
    with_feeds(3, 160, Form::InitsFirst, async |fleet| {
        let joined = fleet.add("1").await?.supervisor();
        sleep(secs(10)).await;
        let mut waiters = 0;
        for number in 0..160 {
            let summary = joined.explain(format!("f/{number}")).await?.summary;
            waiters += usize::from(summary.starts_with("it runs on") && summary.contains("shared rate"));
        }
        assert!(waiters > 10, "{waiters}");
        sleep(secs(60)).await;
        let moved = fleet.provider.books().connects.len();

        fleet.roll_out("2").await?;
        sleep(secs(1)).await;
        let books = fleet.provider.books();
        assert_eq!((books.connects.len(), books.closed.len()), (moved + 160, 0));
        assert!(books.downtime_max < millis(100), "{:?}", books.downtime_max);
        let closest =
            books.connects.array_windows().map(|[last, next]| next.duration_since(*last).unwrap_or_default()).min();
        assert!(closest >= Some(INTERVAL * 9 / 10), "{closest:?}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn in_an_outage_explain_names_the_error_too_and_retries_hold_no_update_up() {
    with_feeds(3, 30, Form::ConnectsInInit, async |fleet| {
        fleet.provider.books().is_down = true;
        sleep(secs(40)).await;
        let supervisor = fleet.cluster.nodes()[0].supervisor();
        let mut waiters = 0;
        for number in 0..30 {
            let summary = supervisor.explain(format!("f/{number}")).await?.summary;
            assert!(summary.contains("its last error: connection"), "{summary}");
            waiters += usize::from(summary.contains("shared rate"));
        }
        assert!(waiters > 15, "{waiters}");

        let next = fleet.begin_during_hold("2", Duration::ZERO).await?;
        Ok(timeout(secs(100), next.ready_for_rollout()).await??)
    });
}
