//! What a node does while its leave waits for tasks.

use std::time::Duration;

use haulout::BoxError;
use haulout::testing::Cluster;

use crate::scripted_tasks::Step::{Sleep, Touch, UseLateTool, UseTool};
use crate::scripted_tasks::{Late, Order, Plain, saved, start, start_nodes};
use crate::{millis, secs, seeds};

/// Lets all nodes leave, each this long after the one before. Returns how long that has taken.
async fn leave_all(cluster: &Cluster, apart: Duration) -> Result<Duration, BoxError> {
    let began = cluster.elapsed();
    let nodes = cluster.nodes();
    let leave = async |number: usize| {
        let Some(node) = nodes.get(number) else { return Ok(()) };
        cluster.advance(apart * number as u32).await;
        node.leave().await
    };
    tokio::try_join!(leave(0), leave(1), leave(2))?;
    Ok(cluster.elapsed() - began)
}

#[test]
#[ignore = "slow"]
fn the_only_node_serves_and_starts_actors_until_its_task_has_ended() {
    seeds(2, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        // This one is idle when its alarm is due.
        client.actor::<Plain>("sleeper").call(Order::TouchIn(430)).await?;
        cluster.advance(secs(400)).await;
        client.actor::<Plain>("busy").call(start("long", [Sleep(80)])).await?;
        let keep_calling = async {
            cluster.advance(secs(1)).await;
            let newcomer = cluster.client("s").await?;
            for round in 0..75 {
                newcomer.actor::<Plain>(round / 3).call(start("held", [Sleep(60)])).within(secs(1)).await?;
                cluster.advance(secs(1)).await;
            }
            Ok(())
        };
        let (lasted, ()) = tokio::try_join!(leave_all(&cluster, secs(0)), keep_calling)?;
        assert_eq!((lasted.as_secs(), attempts.of("long"), attempts.of("held")), (80, 1, 0));
        assert_eq!(saved(&cluster, "plain/sleeper").touches, 1);
        cluster.restart_stopped().await?;
        cluster.advance(secs(70)).await;
        assert_eq!((attempts.of("held"), cluster.unhandled()), (25, vec![]));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn tasks_call_other_actors_while_all_nodes_leave() {
    for apart in [secs(0), secs(3)] {
        seeds(3, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, 3).await?;
            // With two tasks, at least one node has none, and goes at once.
            for key in 0..2 {
                let touches = (0..8).flat_map(|other| [Touch(format!("other-{other}")), Sleep(1)]);
                client
                    .actor::<Plain>(key)
                    .call(start("paid", [Sleep(10 + 5 * key)].into_iter().chain(touches)))
                    .await?;
            }
            for other in 0..4 {
                client.actor::<Plain>(format!("other-{other}")).call(Order::Count).await?;
            }
            let lasted = leave_all(&cluster, apart).await?;
            assert!(lasted < secs(26), "{lasted:?}");
            assert_eq!((attempts.of("paid"), cluster.failures(), cluster.unhandled()), (2, vec![], vec![]));
            assert!((0..8).all(|other| saved(&cluster, &format!("plain/other-{other}")).touches == 2));
            Ok(())
        });
    }
}

#[test]
fn a_node_without_running_tasks_leaves_at_once() {
    for nodes in [1, 3] {
        seeds(1, async move |cluster| {
            let (client, _) = start_nodes(&cluster, nodes).await?;
            for key in 0..20 {
                client.actor::<Plain>(key).call(Order::Touch).await?;
                client.actor::<Late>(key).call(Order::Touch).await?;
            }
            let began = cluster.elapsed();
            cluster.nodes()[0].leave().await?;
            let lasted = cluster.elapsed() - began;
            assert!(lasted < millis(300), "{lasted:?}");
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn two_stages_share_one_grace_period() {
    for nodes in [1, 2] {
        seeds(1, async move |cluster| {
            let (client, _) = start_nodes(&cluster, nodes).await?;
            for key in 0..12 {
                client.actor::<Plain>(key).call(start("again", [Sleep(60)])).await?;
                client.actor::<Late>(key).call(start("again", [Sleep(60)])).await?;
                cluster.advance(secs(5)).await;
            }
            let began = cluster.elapsed();
            cluster.nodes()[0].leave().await?;
            assert!(cluster.elapsed() - began < secs(62));
            assert_eq!(cluster.unhandled(), Vec::<String>::new());
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_task_beyond_its_grace_period_does_not_keep_the_only_node() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 1).await?;
        client.actor::<Plain>("a").call(start("endless", [Sleep(280)])).await?;
        client.actor::<Late>("a").call(start("endless", [Sleep(280)])).await?;
        assert_eq!(leave_all(&cluster, secs(0)).await?.as_secs(), 90);
        assert_eq!(cluster.unhandled().len(), 2);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_task_that_another_one_waits_for_begins_during_the_leave() {
    // Of how many nodes how many leave, and how far apart.
    for (nodes, all_leave, apart) in [(1, true, 0), (3, true, 0), (3, true, 2), (3, false, 0)] {
        seeds(2, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, nodes).await?;
            for key in 0..3 {
                let tools = [
                    UseTool(format!("own-{key}")),
                    UseTool(format!("running-{key}")),
                    UseTool(format!("new-{key}")),
                    UseLateTool(format!("running-{key}")),
                    UseLateTool(format!("new-{key}")),
                ];
                client.actor::<Plain>(format!("running-{key}")).call(Order::Touch).await?;
                client.actor::<Late>(format!("running-{key}")).call(Order::Touch).await?;
                let turn = start("turn", [Sleep(10)].into_iter().chain(tools));
                client.actor::<Plain>(format!("own-{key}")).call(turn).await?;
            }
            let began = cluster.elapsed();
            if all_leave {
                leave_all(&cluster, secs(apart)).await?;
            } else {
                cluster.node_of("s", "plain/own-0").leave().await?;
                // A turn on a node that stays has waited for the actors of the later stage to move.
                for key in 0..3 {
                    client.actor::<Plain>(format!("own-{key}")).wait_for_task("turn", secs(10)).await?;
                }
            }
            assert!(cluster.elapsed() - began < secs(35));
            assert_eq!((attempts.of("turn"), attempts.of("tool")), (3, 15));
            assert_eq!((cluster.failures(), cluster.unhandled()), (vec![], vec![]));
            Ok(())
        });
    }
}
