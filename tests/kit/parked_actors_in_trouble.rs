//! Parked actors during slow leaves, outages and the commands of an operator.

use std::sync::Arc;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::admin::{Condition, Plan};
use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, Client, Config, Node};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::dormant_actors::{ACTORS, touch_all};
use crate::scripted_tasks::Step::{Sleep, UseLateTool, UseTool};
use crate::scripted_tasks::{Late, Order, Plain, saved, start, start_nodes};
use crate::{millis, secs, seeds};

#[derive(Default, Serialize, Deserialize)]
struct Sleeper {
    naps: u64,
    #[serde(skip)]
    resource: Option<Arc<()>>,
}

impl Actor for Sleeper {
    const KIND: &'static str = "sleeper";
    type Requests = (Nap,);
}

/// Is answered after this many seconds.
#[derive(Serialize, Deserialize)]
struct Nap(u64);

haulout::impl_request!(Nap as "nap" => u64);

impl Handle<Nap> for Sleeper {
    async fn handle(&mut self, nap: Nap, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.resource = Some(ctx.resource::<Arc<()>>()?.clone());
        tokio::time::sleep(secs(nap.0)).await;
        self.naps += 1;
        Ok(self.naps)
    }
}

/// Starts nodes with idle sleepers. Each sleeper in memory holds a reference to the value that is returned.
async fn idle_sleepers(
    cluster: &Cluster,
    nodes: usize,
    leave_timeout: Duration,
) -> Result<(Client, Arc<()>), BoxError> {
    let resource = Arc::new(());
    let options = ActorOptions::default().resource(resource.clone()).handler_timeout(secs(60));
    let service = async move |host: Host| {
        let node = Node::builder(Config { leave_timeout, ..host.config() }).start().await?;
        Ok(node.scope("s").store(host.store()).actor_with::<Sleeper>(options.clone()).join().await?)
    };
    cluster.start(nodes, service).await?;
    let client = cluster.client("s").await?;
    for key in 0..ACTORS {
        client.actor::<Sleeper>(key).call(Nap(0)).await?;
    }
    cluster.advance(secs(6)).await;
    Ok((client, resource))
}

fn keys_on(cluster: &Cluster, kind: &str, node: &TestNode) -> Vec<usize> {
    (0..ACTORS).filter(|key| cluster.node_of("s", format!("{kind}/{key}")).name() == node.name()).collect()
}

/// Goal: idle actors can be called while their node waits for its own calls. Method: the node has made a call of 15 s before its leave.
#[test]
fn idle_actors_answer_while_their_node_drains_its_calls() {
    seeds(3, async |cluster| {
        let (client, _) = idle_sleepers(&cluster, 3, secs(25)).await?;
        let nodes = cluster.nodes();
        let idle = keys_on(&cluster, "sleeper", &nodes[2]);
        let slow = keys_on(&cluster, "sleeper", &nodes[0])[0];
        let call = nodes[2].supervisor().actor::<Sleeper>(slow).call(Nap(15)).within(secs(20));
        let call = tokio::spawn(call.into_future());
        cluster.advance(millis(100)).await;
        let began = cluster.elapsed();
        let calls = async {
            cluster.advance(secs(1)).await;
            let of_member = nodes[1].supervisor().actor::<Sleeper>(idle[0]).call(Nap(0)).await;
            let of_client = client.actor::<Sleeper>(idle[1]).call(Nap(0)).await;
            (of_member, of_client, cluster.elapsed() - began)
        };
        let (left, (of_member, of_client, answered)) = tokio::join!(nodes[2].leave(), calls);
        call.await??;
        left?;
        of_member?;
        of_client?;
        assert!(answered < secs(2), "{answered:?}");
        Ok(())
    });
}

/// Goal: idle actors can be called while their node waits for a member that is paused, or for the store.
#[test]
fn idle_actors_answer_during_the_last_steps_of_a_leave() {
    for pauses in [true, false] {
        seeds(3, async move |cluster| {
            idle_sleepers(&cluster, 3, secs(25)).await?;
            let nodes = cluster.nodes();
            let idle = keys_on(&cluster, "sleeper", &nodes[2]);
            if pauses {
                nodes[0].pause()
            } else {
                cluster.store().cut_off(&nodes[2])
            }
            let calls = async {
                cluster.advance(if pauses { millis(200) } else { millis(10_200) }).await;
                if pauses {
                    nodes[0].resume();
                }
                let sent = cluster.elapsed();
                let reply = nodes[1].supervisor().actor::<Sleeper>(idle[0]).call(Nap(0)).await;
                (reply, cluster.elapsed() - sent)
            };
            let (left, (reply, took)) = tokio::join!(nodes[2].leave(), calls);
            left?;
            reply?;
            assert!(took < millis(500), "{took:?}");
            Ok(())
        });
    }
}

#[test]
fn idle_actors_are_dropped_when_the_leave_returns() {
    seeds(3, async |cluster| {
        let (_, resource) = idle_sleepers(&cluster, 2, secs(25)).await?;
        let leaving = cluster.nodes().remove(1);
        let idle = keys_on(&cluster, "sleeper", &leaving).len();
        let before = Arc::strong_count(&resource);
        leaving.supervisor().node().leave().await?;
        let dropped = before - Arc::strong_count(&resource);
        assert!(dropped >= idle);
        Ok(())
    });
}

#[test]
fn short_and_repeated_leaves_end() {
    for timeout in [0, 1, 30, 2_000] {
        for is_store_down in [false, true] {
            seeds(3, async move |cluster| {
                let (client, _) = idle_sleepers(&cluster, 2, millis(timeout)).await?;
                if is_store_down {
                    cluster.store().down();
                }
                let node = cluster.nodes()[1].supervisor().node().clone();
                let (first, second) = tokio::join!(node.leave(), node.leave());
                first?;
                second?;
                cluster.store().up();
                cluster.advance(secs(3)).await;
                for key in 0..ACTORS {
                    assert_eq!(client.actor::<Sleeper>(key).call(Nap(0)).await?, 2);
                }
                Ok(())
            });
        }
    }
}

/// Returns a client, the old node, the newcomer, and the keys of the actors that the newcomer owns.
async fn after_join(cluster: &Cluster) -> Result<(Client, TestNode, TestNode, Vec<usize>), BoxError> {
    let (client, attempts) = start_nodes(cluster, 1).await?;
    touch_all(cluster, &client).await?;
    let old = cluster.nodes().remove(0);
    let newcomer = cluster.start(1, attempts.service()).await?.remove(0);
    cluster.advance(secs(3)).await;
    let mut parked = Vec::new();
    for key in 0..ACTORS {
        if client.explain(format!("plain/{key}")).await?.summary.contains("when it is in use") {
            parked.push(key);
        }
    }
    Ok((client, old, newcomer, parked))
}

#[test]
fn an_operator_moves_restarts_and_drains_parked_actors() {
    seeds(3, async |cluster| {
        let (client, old, newcomer, parked) = after_join(&cluster).await?;
        let operator = old.supervisor();
        let id = |index: usize| format!("plain/{}", parked[index]);
        assert_eq!(operator.plan(Plan::default().without(old.name()).list_idle_actors()).await?.len(), ACTORS);
        operator.move_child(id(0), newcomer.name()).await?;
        operator.move_child(id(1), old.name()).await?;
        operator.restart_child(id(2)).await?;
        cluster.advance(secs(7)).await;
        operator.move_child_back(id(1)).await?;
        cluster.advance(secs(2)).await;
        assert_ne!(client.explain(id(0)).await?.child.info.node.as_deref(), Some(old.name()));
        operator.drain(old.name()).await?;
        cluster.advance(secs(2)).await;
        assert_eq!(operator.stats().await?.children_running, 0);
        Ok(())
    });
}

/// Goal: an operator sees that a busy actor waits for its move. Method: its task takes longer than the join.
#[test]
fn a_busy_actor_that_waits_for_its_move_is_reported_as_moving() {
    seeds(1, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        for key in 0..ACTORS {
            client.actor::<Plain>(key).call(start("long", [Sleep(20)])).await?;
        }
        cluster.start(1, attempts.service()).await?;
        cluster.advance(secs(3)).await;
        let moving = client.status().await?.children[&Condition::Moving];
        // A third node can't tell such an actor from a parked one, and has to ask.
        let third = cluster.start(1, async |host: Host| Ok(host.scope("s").await?.store(host.store()).join().await?));
        let third = third.await?.remove(0).supervisor();
        let mut explained = 0;
        for key in 0..ACTORS {
            let explanation = third.explain(format!("plain/{key}")).await?;
            explained += usize::from(explanation.child.condition == Condition::Moving);
        }
        assert_eq!(explained, moving);
        Ok(())
    });
}

#[test]
fn all_nodes_leave_while_parked_actors_start_tasks() {
    for delay in [0, 3, 15, 40] {
        seeds(3, async move |cluster| {
            let (client, old, _, parked) = after_join(&cluster).await?;
            cluster.store().slow(millis(20));
            let calls = async {
                let mut calls = JoinSet::new();
                for &key in &parked {
                    let call = old.supervisor().actor::<Plain>(key).call(start("late", [Sleep(1)]));
                    calls.spawn(async move { (key, call.await.is_ok()) });
                }
                calls.join_all().await
            };
            let leave = async {
                cluster.advance(millis(delay)).await;
                cluster.leave_all().await
            };
            let (replies, left) = tokio::join!(calls, leave);
            left?;
            drop(client);
            cluster.restart_stopped().await?;
            cluster.advance(secs(30)).await;
            for (key, is_answered) in replies {
                assert!(!is_answered || saved(&cluster, &format!("plain/{key}")).results == ["late"]);
            }
            Ok(())
        });
    }
}

/// Goal: a task can use idle actors of both stages while its node lingers, whether or not the others leave too.
#[test]
fn a_lingering_node_uses_parked_actors() {
    for leaves_all in [false, true] {
        seeds(3, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, 1).await?;
            for key in 0..ACTORS {
                client.actor::<Late>(key).call(Order::Touch).await?;
            }
            touch_all(&cluster, &client).await?;
            cluster.start(1, attempts.service()).await?;
            cluster.advance(secs(3)).await;
            for key in 0..8 {
                let steps = [Sleep(1), UseTool(key.to_string()), UseLateTool(key.to_string())];
                client.actor::<Plain>(format!("user{key}")).call(start("use", steps)).await?;
            }
            let began = cluster.elapsed();
            if leaves_all {
                cluster.leave_all().await?
            } else {
                cluster.nodes()[0].leave().await?
            }
            assert!(cluster.elapsed() - began < secs(10));
            if !leaves_all {
                cluster.advance(secs(8)).await;
            }
            for key in 0..8 {
                assert_eq!(saved(&cluster, &format!("plain/user{key}")).results, ["use"]);
            }
            assert_eq!(attempts.of("use"), 8);
            Ok(())
        });
    }
}

/// Goal: a parked copy that has missed a change never answers. Method: its node is paused or cut off while the owner runs the actor.
#[test]
fn a_parked_actor_does_not_outlive_a_takeover() {
    for pauses in [false, true] {
        seeds(3, async move |cluster| {
            let (client, old, newcomer, parked) = after_join(&cluster).await?;
            if pauses {
                old.pause()
            } else {
                cluster.partition([&old])
            }
            cluster.advance(secs(25)).await;
            for &key in &parked {
                newcomer.supervisor().actor::<Plain>(key).call(start("once", [])).await?;
            }
            cluster.advance(secs(6)).await;
            if pauses {
                old.resume()
            } else {
                cluster.heal()
            }
            cluster.advance(secs(40)).await;
            for &key in &parked {
                assert_eq!(old.supervisor().actor::<Plain>(key).call(Order::Count).await?, 1);
            }
            assert!(client.status().await?.problems().is_empty());
            old.leave().await?;
            Ok(())
        });
    }
}

#[test]
fn an_empty_plan_moves_no_parked_actor() {
    seeds(1, async |cluster| {
        let (_, old, _, _) = after_join(&cluster).await?;
        assert_eq!(old.supervisor().plan(Plan::default().list_idle_actors()).await?, []);
        Ok(())
    });
}

/// Goal: a scope that is larger than a page loses no call in a leave or after a crash.
#[test]
#[ignore = "slow"]
fn a_large_scope_answers_after_a_leave_and_a_crash() {
    const MANY: usize = 5_000;
    seeds(1, async |cluster| {
        let (_, _) = start_nodes(&cluster, 3).await?;
        let nodes = cluster.nodes();
        let touch = async |step: usize| {
            for first in (0..MANY).step_by(250) {
                let mut calls = JoinSet::new();
                for key in (first..first + 250).step_by(step) {
                    calls.spawn(
                        nodes[0].supervisor().actor::<Plain>(key).call(Order::Touch).within(secs(30)).into_future(),
                    );
                }
                for reply in calls.join_all().await {
                    reply.unwrap();
                }
            }
        };
        touch(1).await;
        cluster.advance(secs(6)).await;
        nodes[2].leave().await?;
        touch(25).await;
        nodes[1].crash();
        cluster.advance(secs(1)).await;
        touch(25).await;
        assert!((0..MANY).step_by(25).all(|key| saved(&cluster, &format!("plain/{key}")).touches == 3));
        Ok(())
    });
}
