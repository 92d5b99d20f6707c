//! Shared rates, in children and in any other code. `tasks/shared_rates.rs` has those of tasks.

use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::rates::{RateError, RateLimit};
use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, JoinScopeError, Node, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{millis, secs, seeds};

/// When permits were used.
#[derive(Clone, Default)]
struct Uses(Arc<Mutex<Vec<std::time::SystemTime>>>);

impl Uses {
    fn count(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    /// Returns the shortest and the longest time from one to the next.
    fn take_gaps(&self) -> (Duration, Duration) {
        let mut times = std::mem::take(&mut *self.0.lock().unwrap());
        times.sort();
        let gaps = Vec::from_iter(times.array_windows().map(|[last, next]| next.duration_since(*last).unwrap()));
        (*gaps.iter().min().unwrap(), *gaps.iter().max().unwrap())
    }
}

/// Takes a permit in `init`, or one after the other while it runs.
#[derive(Serialize, Deserialize)]
struct Feed {
    polls: bool,
    #[serde(skip)]
    uses: Uses,
}

impl Feed {
    async fn use_permit(&self, ctx: &ChildContext) -> Result<(), BoxError> {
        ctx.shared_rate("provider")?.permit().await?;
        self.uses.0.lock().unwrap().push(ctx.now());
        Ok(())
    }
}

impl Child for Feed {
    const KIND: &'static str = "feed";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        if self.polls { Ok(()) } else { self.use_permit(ctx).await }
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        loop {
            tokio::select! {
                biased;
                () = ctx.stopping() => return Ok(()),
                result = self.use_permit(&ctx), if self.polls => result?,
            }
        }
    }
}

fn service(uses: &Uses, per_second: u32) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone + use<> {
    let uses = uses.clone();
    async move |host: Host| {
        let uses = uses.clone();
        let node = Node::builder(Config { start_timeout: secs(2), ..host.config() }).start().await?;
        let scope = node.scope("s").kind_with(move |feed: &mut Feed| feed.uses = uses.clone());
        Ok(scope.shared_rate("provider", RateLimit::new(per_second, secs(1))).join().await?)
    }
}

async fn start_feeds(cluster: &Cluster, count: usize, polls: bool) -> Result<(), BoxError> {
    for number in 0..count {
        let spec = ChildSpec::new(format!("feed-{number}"), &Feed { polls, uses: Uses::default() })?;
        cluster.nodes()[0].supervisor().start_child(spec).await?;
    }
    Ok(())
}

fn running(cluster: &Cluster) -> Vec<TestNode> {
    cluster.nodes().into_iter().filter(TestNode::is_running).collect()
}

async fn metric(node: &TestNode, series: &str) -> f64 {
    let text = node.supervisor().node().prometheus_text().await.unwrap();
    let (name, labels) = series.split_once('{').unwrap_or((series, ""));
    let lines = text.lines().filter(|line| line.starts_with(&format!("{name}{{")) && line.contains(labels));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

async fn total(cluster: &Cluster, series: &str) -> f64 {
    let mut total = 0.0;
    for node in running(cluster) {
        total += metric(&node, series).await;
    }
    total
}

#[test]
fn inits_wait_beyond_their_timeout_and_operators_see_why() {
    seeds(3, async |cluster| {
        let uses = Uses::default();
        cluster.start(3, service(&uses, 5)).await?;
        let supervisor = cluster.nodes()[0].supervisor();
        supervisor.node().shared_rate("provider")?.hold(secs(4)).await?;
        start_feeds(&cluster, 30, false).await?;
        cluster.advance(secs(3)).await;

        let client = cluster.client("s").await?;
        let summary = client.explain("feed-7").await?.summary;
        assert!(summary.contains(r#"for a permit of the shared rate "provider""#), "{summary}");
        assert_eq!(total(&cluster, "haulout_rate_waiting").await, 30.0);
        assert_eq!(total(&cluster, r#"haulout_kind_children{kind="feed",condition="starting""#).await, 30.0);
        assert_eq!(haulout::Client::scopes(cluster.config()).await?, ["s"]);
        timeout(millis(500), supervisor.terminate_child("feed-7")).await??;

        cluster.advance(secs(8)).await;
        assert_eq!((uses.count(), total(&cluster, "haulout_rate_permits_total").await), (29, 29.0));
        assert_eq!(total(&cluster, "haulout_scope_children_running").await, 29.0);
        assert_eq!(total(&cluster, "haulout_kind_failures_total").await, 0.0);
        assert!(uses.take_gaps().0 >= millis(180));
        Ok(())
    });
}

#[test]
fn deploys_crashes_and_drains_never_exceed_the_rate() {
    seeds(5, async |cluster| {
        let uses = Uses::default();
        cluster.start(3, service(&uses, 5)).await?;
        start_feeds(&cluster, 12, true).await?;
        cluster.deploy(service(&uses, 5)).await?;
        for node in running(&cluster) {
            node.crash();
            cluster.advance(secs(3)).await;
            node.restart().await?;
        }
        let client = cluster.client("s").await?;
        for node in running(&cluster) {
            client.drain(node.name()).await?;
            cluster.advance(secs(2)).await;
            client.undrain(node.name()).await?;
        }
        let (shortest, longest) = uses.take_gaps();
        assert!(shortest >= millis(180) && longest < millis(1_000), "{shortest:?} to {longest:?}");

        let rate = running(&cluster)[0].supervisor().node().shared_rate("provider")?;
        timeout(secs(3), cluster.leave_all()).await??;
        assert_matches!(timeout(secs(1), rate.permit()).await?, Err(RateError::Unavailable(_)));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn the_lowest_rate_applies_while_releases_differ_and_a_hold_survives_a_deploy() {
    seeds(3, async |cluster| {
        let uses = Uses::default();
        cluster.start(2, service(&uses, 20)).await?;
        start_feeds(&cluster, 4, true).await?;
        cluster.start(1, service(&uses, 2)).await?;
        cluster.advance(secs(1)).await;
        uses.0.lock().unwrap().clear();
        cluster.advance(secs(3)).await;
        assert!(uses.take_gaps().0 >= millis(480));

        let held_at = cluster.elapsed();
        running(&cluster)[0].supervisor().node().shared_rate("provider")?.hold(secs(100)).await?;
        cluster.advance(millis(100)).await;
        let before = uses.count();
        cluster.deploy(service(&uses, 20)).await?;
        cluster.advance(held_at + millis(99_900) - cluster.elapsed()).await;
        assert_eq!(uses.count(), before);
        cluster.advance(millis(1_100)).await;
        assert!((19..=21).contains(&(uses.count() - before)), "{}", uses.count() - before);
        Ok(())
    });
}

#[test]
fn a_backlog_on_any_one_node_gets_nine_tenths_of_a_high_rate() {
    seeds(1, async |cluster| {
        cluster.start(2, service(&Uses::default(), 1_000)).await?;
        cluster.advance(secs(1)).await;
        for node in running(&cluster) {
            let rate = node.supervisor().node().shared_rate("provider")?;
            let began = cluster.elapsed();
            let mut waiters = tokio::task::JoinSet::new();
            for _ in 0..1_000 {
                let rate = rate.clone();
                waiters.spawn(async move { rate.permit().await.unwrap() });
            }
            waiters.join_all().await;
            let took = cluster.elapsed() - began;
            assert!((millis(990)..millis(1_111)).contains(&took), "{took:?}");
        }
        Ok(())
    });
}

#[test]
fn the_permits_of_a_short_pause_expire() {
    seeds(3, async |cluster| {
        let uses = Uses::default();
        cluster.start(1, service(&uses, 20)).await?;
        start_feeds(&cluster, 10, true).await?;
        cluster.advance(secs(1)).await;
        cluster.nodes()[0].pause();
        cluster.advance(millis(400)).await;
        cluster.nodes()[0].resume();
        cluster.advance(secs(1)).await;
        assert!(uses.take_gaps().0 >= millis(30));
        Ok(())
    });
}

#[test]
fn a_drained_node_that_is_alone_still_gets_permits() {
    seeds(1, async |cluster| {
        cluster.start(1, service(&Uses::default(), 5)).await?;
        let node = &cluster.nodes()[0];
        _ = timeout(secs(1), cluster.client("s").await?.drain(node.name())).await;
        cluster.advance(secs(5)).await;
        Ok(timeout(secs(1), node.supervisor().node().shared_rate("provider")?.permit()).await??)
    });
}

#[test]
fn a_rate_must_be_declared_with_one_limit() {
    seeds(1, async |cluster| {
        cluster.start(1, service(&Uses::default(), 5)).await?;
        let node = cluster.nodes()[0].supervisor().node().clone();
        assert_eq!(node.shared_rate("other").unwrap_err(), RateError::Undeclared("other".into()));
        let joined = node.scope("t").shared_rate("provider", RateLimit::new(6, secs(1))).join().await;
        assert_matches!(joined, Err(JoinScopeError::InvalidRate { .. }));
        node.scope("t").shared_rate("provider", RateLimit::new(5, secs(1))).join().await?;
        Ok(())
    });
}

/// Goal: a child can use its supervisor from its first moment, and holding it keeps no node alive. Failures are counted by kind.
#[test]
fn a_child_reaches_its_supervisor_without_keeping_the_node_alive() {
    seeds(1, async |cluster| {
        cluster.start(1, service(&Uses::default(), 5)).await?;
        let manage = async |ctx: ChildContext, _| {
            let supervisor = ctx.supervisor();
            supervisor.start_child(ChildSpec::raw("made", "broken", "")?.restart(haulout::Restart::Temporary)).await?;
            ctx.stopping().await;
            drop(supervisor);
            Ok(())
        };
        let node = Node::builder(Config { name: Some("own".into()), ..cluster.config() }).start().await?;
        let scope = node.scope("t").kind_fn("manager", manage).kind_fn("broken", async |_, _| Err("broken".into()));
        let supervisor = scope.children([ChildSpec::raw("manager", "manager", "")?]).join().await?;
        cluster.advance(secs(5)).await;
        let text = node.prometheus_text().await?;
        assert!(text.contains(r#"haulout_kind_failures_total{node="own",scope="t",kind="broken"} 1"#), "{text}");

        let standing = node.standing();
        drop((node, supervisor));
        cluster.advance(secs(15)).await;
        assert!(standing.has_changed().is_err());
        Ok(())
    });
}
