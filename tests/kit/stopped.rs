//! `stopped`, `ended` and the listing call a child stopped only when its run is over.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, ChildContext, ChildSpec, ChildState, StopError, Supervisor, TerminateError, Which};

use crate::{secs, seeds};

/// The runs that exist by their child, and the rows of the list.
#[derive(Clone, Default)]
struct World {
    runs: Arc<Mutex<BTreeMap<String, usize>>>,
    rows: Arc<Mutex<Vec<(u32, u32)>>>,
}

struct Running(World, String);

impl Drop for Running {
    fn drop(&mut self) {
        *self.0.runs.lock().unwrap().entry(self.1.clone()).or_default() -= 1;
    }
}

impl World {
    /// Needs two seconds to stop.
    async fn work(self, ctx: ChildContext, version: String) -> Result<(), BoxError> {
        let name = format!("{}{version}", ctx.id());
        *self.runs.lock().unwrap().entry(name.clone()).or_default() += 1;
        let _running = Running(self, name);
        ctx.stopping().await;
        tokio::time::sleep(secs(2)).await;
        Ok(())
    }

    fn runs(&self, name: &str) -> usize {
        self.runs.lock().unwrap().get(name).copied().unwrap_or(0)
    }

    async fn start(cluster: &Cluster, count: usize) -> Result<(World, Vec<TestNode>), BoxError> {
        let world = World::default();
        let nodes = world.add_nodes(cluster, count).await?;
        Ok((world, nodes))
    }

    async fn add_nodes(&self, cluster: &Cluster, count: usize) -> Result<Vec<TestNode>, BoxError> {
        let shared = self.clone();
        let service = async move |host: Host| {
            let [for_kind, for_list, for_rows] = [(); 3].map(|()| shared.clone());
            let work = move |ctx, args: bytes::Bytes| for_kind.clone().work(ctx, String::from_utf8_lossy(&args).into());
            let list = move || std::future::ready(Ok(for_list.rows.lock().unwrap().clone()));
            let row = move |(_, version): (u32, u32), ctx| for_rows.clone().work(ctx, format!(":{version}"));
            Ok(host
                .scope("s")
                .await?
                .kind_fn("work", work)
                .child_per_row("rows", secs(3_600), list, row)
                .join()
                .await?)
        };
        cluster.start(count, service).await
    }
}

const LIMIT: Duration = Duration::from_secs(60);

fn spec(id: &str, args: &'static str) -> ChildSpec {
    ChildSpec::raw(id, "work", args).unwrap()
}

/// Starts the child `x`, and returns its node and the supervisor of another node.
async fn start_x(cluster: &Cluster, spec: ChildSpec) -> Result<(TestNode, Supervisor), BoxError> {
    cluster.nodes()[0].supervisor().start_child(spec).running(secs(10)).await?;
    cluster.advance(secs(5)).await;
    let host = cluster.node_of("s", "x");
    let other = cluster.nodes().into_iter().find(|node| node.name() != host.name()).unwrap();
    Ok((host, other.supervisor()))
}

#[test]
fn each_command_can_wait_for_the_runs_that_it_ends() {
    for count in [1, 3] {
        seeds(5, async |cluster| {
            let (world, nodes) = World::start(&cluster, count).await?;
            let client = cluster.client("s").await?;
            for way in 0..11 {
                let supervisor = nodes[way % count].supervisor();
                let id = &*format!("set{way}/x");
                supervisor.start_child(spec(id, "")).running(secs(10)).await?;
                let began = cluster.elapsed();
                match way {
                    0 => supervisor.terminate_child(id).stopped(LIMIT).await?,
                    1 => _ = supervisor.suspend_child(id).stopped(LIMIT).await?,
                    2 => supervisor.update_child(spec(id, ":new")).stopped(LIMIT).await?,
                    3 => _ = supervisor.start_child(spec(id, ":new")).or_update().stopped(LIMIT).await?,
                    4 => supervisor.delete_child(id).stopped(LIMIT).await?,
                    5 => _ = supervisor.apply("set5", 1, []).stopped(LIMIT).await?,
                    6 => client.terminate_child(id).stopped(LIMIT).await?,
                    7 => _ = client.suspend_child(id).stopped(LIMIT).await?,
                    8 => client.update_child(spec(id, ":new")).stopped(LIMIT).await?,
                    9 => client.delete_child_with_keys(id).stopped(LIMIT).await?,
                    _ => {
                        supervisor.terminate_child(id).await?;
                        nodes[0].supervisor().child(id).ended().await?;
                    }
                }
                assert_eq!(world.runs(id), 0, "way {way}");
                assert!(cluster.elapsed() - began < secs(3), "way {way}");
            }
            Ok(())
        });
    }
}

#[test]
fn a_refresh_can_wait_for_the_runs_of_deleted_and_changed_rows() {
    seeds(5, async |cluster| {
        let (world, nodes) = World::start(&cluster, 3).await?;
        *world.rows.lock().unwrap() = (0..20).map(|id| (id, 1)).collect();
        nodes[0].supervisor().refresh_rows("rows").stopped(secs(1)).await?;
        cluster.advance(secs(1)).await;

        world.rows.lock().unwrap().splice(..2, [(1, 2)]);
        nodes[1].supervisor().refresh_rows("rows").stopped(LIMIT).await?;
        assert_eq!(["rows/0:1", "rows/1:1", "rows/2:1"].map(|name| world.runs(name)), [0, 0, 1]);

        world.rows.lock().unwrap().clear();
        nodes[2].supervisor().refresh_rows("rows").await?;
        cluster.client("s").await?.refresh_rows("rows").stopped(LIMIT).await?;
        assert!(world.runs.lock().unwrap().values().all(|count| *count == 0));
        Ok(())
    });
}

#[test]
fn a_wait_that_has_timed_out_can_be_repeated() {
    seeds(5, async |cluster| {
        let (world, _) = World::start(&cluster, 3).await?;
        let (host, other) = start_x(&cluster, spec("x", "")).await?;
        let error = other.terminate_child("x").stopped(secs(1)).await.unwrap_err();
        assert_matches!(error, StopError::StillRunning { node, .. } if &*node == host.name());
        other.terminate_child("x").stopped(LIMIT).await?;
        assert_eq!(world.runs("x"), 0);
        assert_matches!(
            other.terminate_child("").stopped(LIMIT).await,
            Err(StopError::Command(TerminateError::Spec(_)))
        );
        Ok(())
    });
}

#[test]
fn many_waits_at_once_do_not_block_each_other() {
    seeds(1, async |cluster| {
        let (world, nodes) = World::start(&cluster, 3).await?;
        let ids = Vec::from_iter((0..500).map(|number| format!("all/{number}")));
        nodes[0].supervisor().apply("all", 1, ids.iter().map(|id| spec(id, ""))).await?;
        cluster.advance(secs(5)).await;
        let mut waits = tokio::task::JoinSet::new();
        for id in ids {
            let (supervisor, world) = (nodes[0].supervisor(), world.clone());
            waits.spawn(async move { (supervisor.terminate_child(&*id).stopped(secs(4)).await, world.runs(&id)) });
        }
        assert!(waits.join_all().await.iter().all(|result| *result == (Ok(()), 0)));
        Ok(())
    });
}

#[test]
fn an_ordinary_child_on_a_silent_node_is_unconfirmed_until_that_node_is_back() {
    for waits_for_down in [false, true] {
        seeds(5, async |cluster| {
            let (world, _) = World::start(&cluster, 3).await?;
            let (host, other) = start_x(&cluster, spec("x", "")).await?;
            cluster.partition([&host]);
            cluster.advance(secs(if waits_for_down { 30 } else { 0 })).await;
            for _ in 0..2 {
                let error = other.terminate_child("x").stopped(LIMIT).await.unwrap_err();
                assert_matches!(error, StopError::Unconfirmed { node, .. } if &*node == host.name());
            }
            cluster.heal();
            cluster.advance(secs(30)).await;
            other.terminate_child("x").stopped(LIMIT).await?;
            assert_eq!(world.runs("x"), 0);
            Ok(())
        });
    }
}

#[test]
fn a_crash_ends_a_run_and_a_silent_bystander_does_not_matter() {
    seeds(5, async |cluster| {
        let (world, nodes) = World::start(&cluster, 4).await?;
        let (host, other) = start_x(&cluster, spec("x", "")).await?;
        let is_bystander = |node: &&TestNode| node.name() != host.name() && node.name() != other.node().name();
        let bystander = nodes.iter().find(is_bystander).unwrap();
        bystander.pause();
        other.terminate_child("x").stopped(secs(10)).await?;
        assert_eq!(world.runs("x"), 0);
        bystander.resume();
        cluster.advance(secs(30)).await;

        let (host, other) = start_x(&cluster, spec("x", "")).await?;
        host.crash();
        other.terminate_child("x").stopped(secs(10)).await?;
        Ok(())
    });
}

#[test]
fn an_exclusive_child_on_a_silent_node_has_stopped_when_its_lock_is_free() {
    for way in 0..5 {
        seeds(5, async |cluster| {
            let (world, _) = World::start(&cluster, 3).await?;
            let (host, other) = start_x(&cluster, spec("x", "").exclusive()?).await?;
            cluster.partition([&host]);
            match way {
                0 => other.terminate_child("x").stopped(LIMIT).await?,
                1 => {
                    other.terminate_child("x").await?;
                    cluster.advance(secs(8)).await;
                    cluster.client("s").await?.delete_child("x").stopped(LIMIT).await?;
                }
                2 => {
                    other.terminate_child("x").await?;
                    other.child("x").ended().await?;
                }
                3 => _ = other.suspend_child("x").stopped(LIMIT).await?,
                _ => {
                    other.suspend_child("x").await?;
                    let is_suspended = |child: &haulout::ChildInfo| matches!(child.state, ChildState::Suspended(_));
                    while !other.which_children(Which::Global).await?.iter().any(is_suspended) {
                        cluster.advance(secs(1) / 10).await;
                    }
                }
            }
            assert_eq!(world.runs("x"), 0, "way {way}");
            cluster.advance(secs(60)).await;
            assert_eq!(world.runs("x"), 0, "way {way}");
            Ok(())
        });
    }
}

#[test]
fn a_node_that_never_knew_the_holder_of_a_lock_waits_for_the_children_of_a_set() {
    seeds(2, async |cluster| {
        let (world, nodes) = World::start(&cluster, 3).await?;
        let ids = Vec::from_iter((0..12).map(|number| format!("set/{number}")));
        nodes[0].supervisor().apply("set", 1, ids.iter().map(|id| spec(id, "").exclusive().unwrap())).await?;
        cluster.advance(secs(10)).await;
        // The node still reaches the store, so it keeps its locks.
        cluster.partition([&nodes[2]]);
        cluster.advance(secs(30)).await;
        let latecomer = world.add_nodes(&cluster, 1).await?.remove(0);
        cluster.advance(secs(20)).await;

        latecomer.supervisor().apply("set", 2, []).stopped(LIMIT).await?;
        assert_eq!(ids.iter().map(|id| world.runs(id)).sum::<usize>(), 0);
        Ok(())
    });
}

#[test]
fn ended_returns_although_the_id_is_started_again_while_its_last_run_stops() {
    for args in ["", ":new"] {
        seeds(2, async |cluster| {
            let (world, _nodes) = World::start(&cluster, 3).await?;
            let (_host, other) = start_x(&cluster, spec("x", "")).await?;
            let child = other.child("x");
            let ended = async {
                let ended = tokio::time::timeout(secs(5), child.ended()).await;
                (ended, cluster.elapsed())
            };
            let start_again = async {
                cluster.advance(secs(1)).await;
                let terminated_at = cluster.elapsed();
                other.terminate_child("x").await.unwrap();
                cluster.advance(secs(1)).await;
                other.start_child(spec("x", args)).await.unwrap();
                terminated_at
            };
            let ((ended, ended_at), terminated_at) = tokio::join!(ended, start_again);
            assert_matches!(ended, Ok(Ok(None)));
            assert!(ended_at - terminated_at >= secs(2));
            cluster.advance(secs(1)).await;
            assert_eq!(world.runs(&format!("x{args}")), 1);
            Ok(())
        });
    }
}
