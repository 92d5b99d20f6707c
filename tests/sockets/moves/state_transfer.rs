//! State that children hand over to their next run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, StateStatus};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::support::cluster::{SCOPE, ids};
use crate::support::{Cluster, DEADLINE, Member, Worker, config, require, soon, until};

/// The nodes on which each child has run, according to the state that its last run inherited.
type Routes = Arc<Mutex<BTreeMap<String, Vec<String>>>>;

/// A child whose state is the list of nodes where it has run, plus some padding.
async fn wander(ctx: ChildContext, routes: Routes) -> Result<(), BoxError> {
    let (mut route, ballast): (Vec<String>, Vec<u8>) = ctx.inherited()?.unwrap_or((Vec::new(), vec![7; 10_000]));
    assert_eq!(ballast, [7; 10_000]);
    route.push(ctx.node().to_owned());
    routes.lock().unwrap().insert(ctx.id().to_string(), route.clone());
    ctx.stopping().await;
    ctx.hand_over(&(route, ballast))?;
    Ok(())
}

async fn add(cluster: &mut Cluster, number: usize, routes: &Routes) {
    let config = cluster.config_of(number);
    let routes = routes.clone();
    let member = Member::start(config, |scope| {
        scope.kind::<Worker>().kind_fn("wanderer", move |ctx, _| wander(ctx, routes.clone()))
    });
    cluster.members.push(member.await);
    cluster.know_each_other().await;
}

/// Goal: a child keeps its state wherever it moves. Method: a node joins and leaves again, and each child reports where it has run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_moves_keeps_its_state() {
    let routes = Routes::default();
    let mut cluster = Cluster::of(0).await;
    add(&mut cluster, 0, &routes).await;
    let ids = ids(12);
    for id in &ids {
        cluster[0].start_running(ChildSpec::raw(id.as_str(), "wanderer", "").unwrap()).await;
    }
    add(&mut cluster, 1, &routes).await;
    let moved = until("the newcomer runs its share", async || {
        let routes = routes.lock().unwrap();
        let moved: Vec<String> =
            routes.iter().filter(|(_, route)| route.len() == 2).map(|(id, _)| id.clone()).collect();
        require(moved.len() > 1, || format!("{routes:?}"))?;
        Ok(moved)
    })
    .await;
    soon("it leaves", cluster.take("n1").node.leave()).await.unwrap();
    until("all have come back", async || {
        let routes = routes.lock().unwrap();
        require(moved.iter().all(|id| routes[id] == ["n0", "n1", "n0"]), || format!("{routes:?}"))
    })
    .await;
    cluster.end().await;
}

/// Goal: the state timeout is configurable. Method: a node with a timeout of zero leaves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_moves_without_its_state_if_the_timeout_is_zero() {
    let routes = Routes::default();
    let mut cluster = Cluster::empty();
    let node = Node::builder(cluster.config_of(0)).state_timeout(Duration::ZERO).start().await.unwrap();
    let supervisor =
        node.scope(SCOPE).kind_fn("wanderer", |ctx, _| wander(ctx, Routes::default())).join().await.unwrap();
    cluster.members.push(Member { node, supervisor });
    cluster[0].start_running(ChildSpec::raw("w", "wanderer", "").unwrap()).await;
    add(&mut cluster, 1, &routes).await;
    soon("it leaves", cluster.take("n0").node.leave()).await.unwrap();
    let route = until("it has moved", async || routes.lock().unwrap().remove("w").ok_or_else(String::new)).await;
    assert_eq!(route, ["n1"]);
    assert_eq!(cluster[0].node.stats().await.unwrap().states_lost, 1);
}

/// Goal: a state can have 64 MiB, also if the next node keeps the default limit. Method: a node with such a child leaves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_largest_state_arrives() {
    /// With its five-byte header, the state has 64 MiB.
    fn state() -> String {
        "0123456789a".repeat((64 << 20) / 11 + 1)[..(64 << 20) - 5].to_owned()
    }
    let mut cluster = Cluster::empty();
    cluster.config.leave_timeout = DEADLINE;
    let node = Node::builder(cluster.config_of(0)).state_bytes_max(64 << 20).start().await.unwrap();
    let give = |ctx: ChildContext, _| async move {
        let state = state();
        assert!(ctx.hand_over(&format!("{state}!")).is_err());
        ctx.hand_over(&state)?;
        ctx.stopping().await;
        Ok(())
    };
    let supervisor = node.scope(SCOPE).kind_fn("heavy", give).join().await.unwrap();
    cluster.members.push(Member { node, supervisor });
    cluster[0].start_running(ChildSpec::raw("h", "heavy", "").unwrap()).await;
    let (results, mut result) = mpsc::unbounded_channel();
    let take = move |ctx: ChildContext, _| {
        let results = results.clone();
        async move {
            results.send(ctx.inherited()? == Some(state()))?;
            ctx.stopping().await;
            Ok(())
        }
    };
    let config = cluster.config_of(1);
    cluster.members.push(Member::start(config, |scope| scope.kind_fn("heavy", take)).await);
    cluster.know_each_other().await;
    soon("it leaves", cluster.take("n0").node.leave()).await.unwrap();
    assert_eq!(soon("it has moved", result.recv()).await, Some(true));
}

/// How a version of [`Reader`] decodes the previous version's state, which is a string.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Reads {
    Text,
    NumberInInit,
    NumberInRun,
    /// Tries a number, falls back to a string, and fails its first start for another reason.
    BothAndFailsOnce,
}

#[derive(Serialize, Deserialize)]
struct Reader {
    reads: Reads,
    #[serde(skip)]
    statuses: Option<mpsc::UnboundedSender<StateStatus>>,
}

impl Child for Reader {
    const KIND: &'static str = "reader";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        self.statuses.as_ref().ok_or("not equipped")?.send(ctx.state_status())?;
        if self.reads == Reads::NumberInInit {
            ctx.inherited::<u64>()?;
        } else if self.reads == Reads::BothAndFailsOnce && ctx.epoch().run == 1 {
            assert!(ctx.inherited::<u64>().is_err() && ctx.inherited::<String>().is_ok());
            return Err("the database is down".into());
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if self.reads == Reads::NumberInRun {
            ctx.inherited::<u64>()?;
        }
        ctx.stopping().await;
        Ok(ctx.hand_over("text")?)
    }
}

/// Goal: a state that a new version can't decode is dropped and counted once, and one that it can decode is kept. Method: updates with
/// `keep_state` from a version that hands over a string. Each run reports its state status.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_state_is_dropped_and_a_readable_one_kept() {
    use StateStatus::{Inherited, Lost, NoState};
    let (sender, mut statuses) = mpsc::unbounded_channel();
    let equip = move |reader: &mut Reader| reader.statuses = Some(sender.clone());
    let config = Config { backoff_min: Duration::from_millis(10), ..config() };
    let member = Member::start(config, |scope| scope.kind_with(equip)).await;
    for (reads, expected, lost) in [
        (Reads::Text, &[NoState][..], 0),
        (Reads::BothAndFailsOnce, &[Inherited, Inherited], 0),
        (Reads::NumberInInit, &[Inherited, Lost], 1),
        (Reads::NumberInRun, &[Inherited, Lost], 2),
    ] {
        let spec = ChildSpec::new("r", &Reader { reads, statuses: None }).unwrap().keep_state().unwrap();
        member.supervisor.start_child(spec).or_update().await.unwrap();
        for status in expected {
            assert_eq!(soon("a run starts", statuses.recv()).await, Some(*status));
        }
        member.lists("r", |state| *state == haulout::ChildState::Running).await;
        assert_eq!(member.node.stats().await.unwrap().states_lost, lost);
    }
}

/// Goal: a run sees "no state" only if the previous run chose to hand over none. Method: a child ends in a different way each time, on a
/// node that allows 16 bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_learns_why_it_has_no_state() {
    use StateStatus::{Inherited, Lost, NoState, Unknown};
    let (sender, mut statuses) = mpsc::unbounded_channel();
    let run = move |ctx: ChildContext, _| {
        let sender = sender.clone();
        async move {
            ctx.inherited::<String>()?;
            sender.send(ctx.state_status())?;
            match ctx.epoch().run {
                1 => ctx.hand_over("short")?,
                2 => return Err("it fails".into()),
                3 => assert!(ctx.hand_over("this is more than sixteen bytes").is_err()),
                4 => {}
                _ => ctx.stopping().await,
            }
            Ok(())
        }
    };
    let config = Config { backoff_min: Duration::from_millis(10), ..config() };
    let node = Node::builder(config).state_bytes_max(16).start().await.unwrap();
    let supervisor = node.scope(SCOPE).kind_fn("ending", run).join().await.unwrap();
    supervisor.start_child(ChildSpec::raw("e", "ending", "").unwrap()).await.unwrap();
    for status in [NoState, Inherited, Unknown, Lost, NoState] {
        assert_eq!(soon("a run starts", statuses.recv()).await, Some(status));
    }
    assert_eq!(node.stats().await.unwrap().states_lost, 1);
}
