//! Idle actors stay where they are when a node joins, and end with their node when it leaves.

use haulout::admin::Condition;
use haulout::testing::Cluster;
use haulout::{BoxError, Client};
use tokio::task::JoinSet;

use crate::dormant_actors::{ACTORS, listed, touch_all};
use crate::scripted_tasks::Step::Sleep;
use crate::scripted_tasks::{Exclusive, Order, Plain, saved, start, start_nodes};
use crate::{millis, secs, seeds};

/// Returns the name of the node on which an actor runs.
async fn node_with(client: &Client, key: usize) -> Result<String, BoxError> {
    let explanation = client.explain(format!("plain/{key}")).await?;
    Ok(explanation.child.info.node.ok_or("it runs nowhere")?.to_string())
}

/// Returns the key of an actor that runs on a node which does not own it.
async fn find_parked(client: &Client) -> Result<usize, BoxError> {
    for key in 0..ACTORS {
        if client.explain(format!("plain/{key}")).await?.summary.contains("when it is in use") {
            return Ok(key);
        }
    }
    Err("no actor is parked".into())
}

async fn idle_stops(cluster: &Cluster) -> Result<u64, BoxError> {
    let mut stops = 0;
    for node in cluster.nodes() {
        stops += node.supervisor().node().stats().await?.stops_idle;
    }
    Ok(stops)
}

#[test]
fn a_join_stops_no_idle_actor_and_each_moves_at_its_next_call() {
    seeds(3, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        touch_all(&cluster, &client).await?;
        let newcomer = cluster.start(1, attempts.service()).await?.remove(0);
        cluster.advance(secs(90)).await;
        assert_eq!(idle_stops(&cluster).await?, 0);
        let status = client.status().await?;
        assert!(status.problems().is_empty());
        assert_eq!(status.children[&Condition::Running], ACTORS);

        let key = find_parked(&client).await?;
        client.actor::<Plain>(key).call(Order::Touch).await?;
        cluster.advance(millis(200)).await;
        assert_eq!(node_with(&client, key).await?, newcomer.name());
        assert_eq!(saved(&cluster, &format!("plain/{key}")).touches, 2);
        Ok(())
    });
}

#[test]
fn an_alarm_moves_a_parked_actor() {
    seeds(2, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        for key in 0..ACTORS {
            client.actor::<Plain>(key).call(Order::TouchIn(30)).await?;
        }
        touch_all(&cluster, &client).await?;
        let newcomer = cluster.start(1, attempts.service()).await?.remove(0);
        cluster.advance(secs(5)).await;
        let key = find_parked(&client).await?;
        cluster.advance(secs(22)).await;
        assert_eq!(node_with(&client, key).await?, newcomer.name());
        assert!((0..ACTORS).all(|key| saved(&cluster, &format!("plain/{key}")).touches == 2));
        Ok(())
    });
}

/// Goal: a leave cuts off no actor that comes into use late, and a task that it starts runs once. Method: the store is slow, so that
/// commits are under way at every step of the leave. One idle actor after another is called until after the node has gone.
#[test]
fn actors_that_are_called_during_a_leave_lose_nothing() {
    for interval in [1, 7, 40] {
        seeds(3, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, 2).await?;
            touch_all(&cluster, &client).await?;
            cluster.store().slow(millis(20));
            let leaving = cluster.node_of("s", "plain/0");
            let call_all = async {
                let mut calls = JoinSet::new();
                for key in 0..ACTORS {
                    let order = if key % 2 == 0 { Order::Touch } else { start("late", [Sleep(1)]) };
                    calls.spawn(client.actor::<Plain>(key).call(order).into_future());
                    cluster.advance(millis(interval)).await;
                }
                calls.join_all().await
            };
            let (left, replies) = tokio::join!(leaving.leave(), call_all);
            left?;
            for reply in replies {
                reply?;
            }

            cluster.advance(secs(5)).await;
            assert_eq!(attempts.of("late"), ACTORS / 2);
            for key in 0..ACTORS {
                let state = saved(&cluster, &format!("plain/{key}"));
                assert_eq!((state.touches, state.results.len()), if key % 2 == 0 { (2, 0) } else { (1, 1) });
            }
            Ok(())
        });
    }
}

#[test]
fn a_leave_releases_idle_actors_and_is_no_loss() {
    seeds(3, async |cluster| {
        let (client, _) = start_nodes(&cluster, 3).await?;
        touch_all(&cluster, &client).await?;
        let leaving = cluster.node_of("s", "plain/0");
        let left_behind = leaving.supervisor().stats().await?.children_running as usize;
        leaving.leave().await?;
        cluster.advance(millis(100)).await;
        assert_eq!(listed(&client).await?.1, left_behind);
        assert!(client.status().await?.problems().is_empty());
        Ok(())
    });
}

/// Goal: the next run need not wait for the lease of the node that has left.
#[test]
fn an_idle_exclusive_actor_gives_up_its_lock_in_a_leave() {
    seeds(2, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        client.actor::<Exclusive>(0).call(Order::Touch).await?;
        cluster.advance(secs(6)).await;
        cluster.node_of("s", "exclusive/0").leave().await?;
        client.actor::<Exclusive>(0).call(Order::Touch).within(millis(200)).await?;
        Ok(())
    });
}
