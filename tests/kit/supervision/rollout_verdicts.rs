//! For each sort of child, `ready_for_rollout` lets a healthy release replace all nodes, and halts a broken one while the children work.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::messages::EncodedState;
use haulout::singletons::Schedule;
use haulout::testing::{Cluster, Host, Test, TestNode};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Client, Supervisor};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::{millis, secs};

const CHILDREN: usize = 12;

fn test(body: impl AsyncFn(Cluster) -> Result<(), BoxError>) {
    let count = if std::env::var_os("HAULOUT_TEST_ALL_SEEDS").is_some() { 3 } else { 1 };
    Test::new().time_limit(secs(3_600)).run(0..count, body);
}

/// Probes a node as Kubernetes does, and returns whether it has become ready in time.
async fn becomes_ready(node: &TestNode, within: Duration) -> bool {
    let probes = async {
        while !matches!(timeout(millis(500), node.supervisor().ready_for_rollout()).await, Ok(Ok(()))) {
            sleep(secs(2)).await;
        }
    };
    timeout(within, probes).await.is_ok()
}

/// Replaces one node after another, until a new one is not ready for 150 s. Returns how many old nodes are left.
async fn roll_out<S>(cluster: &Cluster, service: impl Fn() -> S) -> Result<usize, BoxError>
where
    S: AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static,
{
    let mut old = cluster.nodes();
    old.retain(TestNode::is_running);
    while let Some(next) = old.last() {
        let new = cluster.start(1, service()).await?.remove(0);
        if !becomes_ready(&new, secs(150)).await {
            break;
        }
        _ = next.leave().await;
        old.pop();
    }
    Ok(old.len())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sort {
    Plain,
    Singletons,
    Rows,
    Jobs,
}

/// The children that have done some work, and whether a service that all of them need is down.
#[derive(Default)]
struct World {
    has_worked: BTreeSet<String>,
    /// The children that have had their one success in a release with `works_once`.
    has_worked_once: BTreeSet<String>,
    is_down: bool,
}

#[derive(Clone, Default)]
struct Release {
    world: Arc<Mutex<World>>,
    version: &'static str,
    is_broken: bool,
    /// Whether each child of the broken release works the first time.
    works_once: bool,
}

impl Release {
    fn work(&self, ctx: &ChildContext) -> Result<(), BoxError> {
        let mut world = self.world.lock().unwrap();
        let is_spared = self.works_once && world.has_worked_once.insert(ctx.id().to_string());
        if self.is_broken && !is_spared || world.is_down {
            return Err("connection refused".into());
        }
        world.has_worked.insert(ctx.id().to_string());
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        while !ctx.is_stopping() {
            self.work(&ctx)?;
            _ = timeout(secs(5), ctx.stopping()).await;
        }
        Ok(())
    }

    /// Returns how many children work in the next 30 s.
    async fn working(&self) -> usize {
        self.world.lock().unwrap().has_worked.clear();
        sleep(secs(30)).await;
        self.world.lock().unwrap().has_worked.len()
    }

    fn service<A: Arguments>(&self, sort: Sort) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + use<A> {
        let release = self.clone();
        async move |host: Host| {
            let mut scope = host.scope("app").await?.version(release.version);
            let names = (0..CHILDREN).map(|number| format!("child-{number}"));
            let shared = release.clone();
            match sort {
                Sort::Plain => {
                    let specs = names.map(|name| ChildSpec::new(name, &Plain::<A>::default()));
                    scope = scope.children(specs.collect::<Result<Vec<_>, _>>()?);
                    scope = scope.kind_with(move |child: &mut Plain<A>| child.release = shared.clone());
                }
                Sort::Rows => {
                    let list = || async { Ok(Vec::from_iter((0..CHILDREN).map(|id| (id, A::default())))) };
                    scope = scope.child_per_row("rows", secs(10), list, move |_, ctx| shared.clone().run(ctx));
                }
                Sort::Singletons => {
                    for name in names {
                        let shared = shared.clone();
                        scope = scope.singleton(&name, move |ctx| shared.clone().run(ctx));
                    }
                }
                Sort::Jobs => {
                    for name in names {
                        let shared = shared.clone();
                        let tick = move |_, ctx: ChildContext| std::future::ready(shared.work(&ctx));
                        scope = scope.periodic(&name, Schedule::every(secs(10)), tick);
                    }
                }
            }
            Ok(scope.join().await?)
        }
    }
}

trait Arguments: Default + Serialize + DeserializeOwned + Send + Sync + 'static {}
impl<T: Default + Serialize + DeserializeOwned + Send + Sync + 'static> Arguments for T {}

#[derive(Default, Serialize, Deserialize)]
struct Url {
    url: String,
}

/// Either release can decode the other's arguments.
#[derive(Default, Serialize, Deserialize)]
struct Extended {
    url: String,
    #[serde(default)]
    retries: u32,
}

/// Neither release can decode the other's arguments.
#[derive(Default, Serialize, Deserialize)]
struct Port {
    port: u16,
}

#[derive(Default, Serialize, Deserialize)]
struct Plain<A> {
    arguments: A,
    #[serde(skip)]
    release: Release,
}

impl<A: Arguments> Child for Plain<A> {
    const KIND: &'static str = "plain";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        self.release.run(ctx).await
    }
}

/// Rolls out a healthy and a broken release, whose children have the arguments `A`.
fn assert_judged_rightly<A: Arguments>(sort: Sort) {
    for is_broken in [false, true] {
        test(async |cluster| {
            let old = Release { version: "1", ..Release::default() };
            let new = Release { version: "2", is_broken, ..old.clone() };
            cluster.start(3, old.service::<Url>(sort)).await?;
            cluster.advance(secs(40)).await;
            let left = roll_out(&cluster, || new.service::<A>(sort)).await?;
            assert_eq!((left > 0, old.working().await), (is_broken, CHILDREN), "{sort:?}, broken: {is_broken}");
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn releases_that_keep_their_arguments() {
    for sort in [Sort::Plain, Sort::Singletons, Sort::Rows, Sort::Jobs] {
        assert_judged_rightly::<Url>(sort);
    }
}

/// Goal: the first success of a job does not prove its release, because the job has to work for as long as any other child.
#[test]
fn a_release_whose_jobs_work_only_once_is_halted() {
    test(async |cluster| {
        let old = Release { version: "1", ..Release::default() };
        let new = Release { version: "2", is_broken: true, works_once: true, ..old.clone() };
        cluster.start(3, old.service::<Url>(Sort::Jobs)).await?;
        // The jobs move shortly before a tick, so that their second tick is due within the 15 s that the check watches.
        cluster.advance(secs(46)).await;
        assert_eq!(roll_out(&cluster, || new.service::<Url>(Sort::Jobs)).await?, 2);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn releases_that_add_an_argument() {
    assert_judged_rightly::<Extended>(Sort::Plain);
    assert_judged_rightly::<Extended>(Sort::Rows);
}

/// Goal: a release is halted if it can't decode the arguments of the running children, because nothing shows whether it works.
#[test]
#[ignore = "slow"]
fn releases_that_replace_the_arguments_of_start_up_children() {
    test(async |cluster| {
        let old = Release { version: "1", ..Release::default() };
        let new = Release { version: "2", ..old.clone() };
        cluster.start(3, old.service::<Url>(Sort::Plain)).await?;
        let left = roll_out(&cluster, || new.service::<Port>(Sort::Plain)).await?;
        assert_eq!((left, old.working().await), (2, CHILDREN));
        Ok(())
    });
}

/// Goal: rows are judged by the new version alone, once its lister has given them arguments that the old version can't decode.
#[test]
#[ignore = "slow"]
fn releases_that_replace_the_arguments_of_rows() {
    for is_broken in [false, true] {
        test(async |cluster| {
            let old = Release { version: "1", ..Release::default() };
            let new = Release { version: "2", is_broken, ..old.clone() };
            cluster.start(3, old.service::<Url>(Sort::Rows)).await?;
            cluster.advance(secs(5)).await;
            let lister = cluster.node_of("app", "rows");
            cluster.start(1, new.service::<Port>(Sort::Rows)).await?;
            lister.leave().await?;
            let second = cluster.start(1, new.service::<Port>(Sort::Rows)).await?.remove(0);
            assert_eq!(becomes_ready(&second, secs(150)).await, !is_broken);
            Ok(())
        });
    }
}

/// Goal: an outage halts no healthy release, whether the children have worked on that release before or not. Method: the outage begins
/// before or after the first old node has left.
#[test]
#[ignore = "slow"]
fn an_outage_for_both_releases_halts_no_update() {
    for (sort, worked_for) in [(Sort::Jobs, 0), (Sort::Jobs, 40), (Sort::Singletons, 0), (Sort::Singletons, 40)] {
        test(async |cluster| {
            let old = Release { version: "1", ..Release::default() };
            let new = Release { version: "2", ..old.clone() };
            let nodes = cluster.start(3, old.service::<Url>(sort)).await?;
            cluster.advance(secs(40)).await;
            cluster.start(1, new.service::<Url>(sort)).await?;
            nodes[0].leave().await?;
            cluster.advance(secs(worked_for)).await;
            old.world.lock().unwrap().is_down = true;
            cluster.advance(secs(18)).await;
            old.world.lock().unwrap().is_down = false;

            let second = cluster.start(1, new.service::<Url>(sort)).await?.remove(0);
            let within = if worked_for > 0 { secs(1) } else { secs(150) };
            assert!(becomes_ready(&second, within).await, "{sort:?}, after {worked_for} s");
            Ok(())
        });
    }
}

#[test]
fn the_first_new_node_is_ready_at_once_after_a_crashed_node_was_started_again() {
    test(async |cluster| {
        let old = Release { version: "1", ..Release::default() };
        let nodes = cluster.start(3, old.service::<Url>(Sort::Plain)).await?;
        nodes[0].crash();
        cluster.advance(secs(10)).await;
        nodes[0].restart().await?;
        cluster.advance(secs(20)).await;
        let first = cluster.start(1, Release { version: "2", ..old }.service::<Url>(Sort::Plain)).await?.remove(0);
        assert!(becomes_ready(&first, secs(1)).await);
        Ok(())
    });
}

#[derive(Serialize, Deserialize)]
struct Visit {}

haulout::impl_request!(Visit as "visit" => ());

/// An actor whose state has this shape and this version.
#[derive(Default, Serialize, Deserialize)]
struct Tenant<S, const VERSION: u32 = 0> {
    shape: S,
    visits: u64,
}

impl<S: Arguments, const VERSION: u32> Actor for Tenant<S, VERSION> {
    const KIND: &'static str = "tenant";
    const VERSION: u32 = VERSION;
    type Requests = (Visit,);

    fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
        Ok(old.decode()?)
    }
}

impl<S: Arguments, const VERSION: u32> Handle<Visit> for Tenant<S, VERSION> {
    async fn handle(&mut self, _: Visit, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.visits += 1;
        Ok(())
    }
}

fn tenants<A: Actor>(version: &'static str) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> {
    async move |host: Host| Ok(host.scope("app").await?.version(version).actor::<A>().join().await?)
}

/// Calls the first tenants, and returns how many have answered.
async fn visit(client: &Client, count: usize) -> usize {
    let mut calls = JoinSet::new();
    for key in 0..count {
        let tenant = client.actor::<Tenant<Url>>(key);
        calls.spawn(async move { tenant.call(Visit {}).await });
    }
    calls.join_all().await.into_iter().filter(Result::is_ok).count()
}

/// Rolls the actor `A` out while the tenants are busy and new ones keep coming. Returns how many old nodes are left, and how many of the
/// earlier tenants answer.
async fn roll_out_tenants<A: Actor>(cluster: &Cluster, version: &'static str) -> Result<(usize, usize), BoxError> {
    let client = cluster.client("app").await?;
    let traffic = async {
        for round in 0..1_000 {
            visit(&client, CHILDREN + round.min(30)).await;
            sleep(secs(2)).await;
        }
    };
    let left = tokio::select! {
        biased;
        left = roll_out(cluster, || tenants::<A>(version)) => left?,
        () = traffic => return Err("the update has not ended".into()),
    };
    Ok((left, visit(&client, CHILDREN).await))
}

/// Starts three nodes with the actor `A`, and saves a state for each tenant.
async fn start_tenants<A: Actor>(cluster: &Cluster) -> Result<(), BoxError> {
    cluster.start(3, tenants::<A>("1")).await?;
    assert_eq!(visit(&cluster.client("app").await?, CHILDREN).await, CHILDREN);
    Ok(())
}

#[test]
#[ignore = "slow"]
fn a_release_that_cannot_load_or_migrate_the_saved_states_is_halted() {
    test(async |cluster| {
        start_tenants::<Tenant<Url>>(&cluster).await?;
        assert_eq!(roll_out_tenants::<Tenant<Port>>(&cluster, "2").await?, (2, CHILDREN));
        Ok(())
    });
    test(async |cluster| {
        start_tenants::<Tenant<Url>>(&cluster).await?;
        assert_eq!(roll_out_tenants::<Tenant<Port, 1>>(&cluster, "2").await?, (2, CHILDREN));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_release_that_raises_the_version_of_the_states_is_rolled_out_and_back() {
    test(async |cluster| {
        start_tenants::<Tenant<Url>>(&cluster).await?;
        assert_eq!(roll_out_tenants::<Tenant<Extended, 1>>(&cluster, "2").await?, (0, CHILDREN));
        assert_eq!(roll_out_tenants::<Tenant<Url>>(&cluster, "1").await?, (0, 0));
        Ok(())
    });
}

/// Goal: states that no release can read halt nothing. Method: an earlier service has saved the first three tenants in another shape.
#[test]
#[ignore = "slow"]
fn damaged_states_halt_no_update() {
    test(async |cluster| {
        let earlier = cluster.start(1, tenants::<Tenant<Port>>("0")).await?.remove(0);
        assert_eq!(visit(&cluster.client("app").await?, 3).await, 3);
        earlier.leave().await?;
        cluster.start(3, tenants::<Tenant<Url>>("1")).await?;
        assert_eq!(visit(&cluster.client("app").await?, CHILDREN).await, CHILDREN - 3);
        assert_eq!(roll_out_tenants::<Tenant<Extended>>(&cluster, "2").await?, (0, CHILDREN - 3));
        Ok(())
    });
}
