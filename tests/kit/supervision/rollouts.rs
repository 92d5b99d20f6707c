//! `ready_for_rollout` stops a rolling update of a broken release, and no other.

use std::time::Duration;

use haulout::nodes::RolloutError;
use haulout::testing::{Cluster, TestNode};
use haulout::{BoxError, ChildSpec};
use tokio::time::timeout;

use super::fleet::{Fleet, group, link, links, with_fleet};
use crate::{millis, secs};

/// How an orchestrator replaces a node.
#[derive(Clone, Copy)]
enum Order {
    /// As a Deployment: an old node leaves when a new one is ready, and the next new one starts at the same time.
    StartFirst,
    /// As a StatefulSet.
    StopFirst,
}

/// Probes a node as Kubernetes does, and returns whether it has become ready within 150 s.
async fn becomes_ready(cluster: &Cluster, node: &TestNode) -> bool {
    for _ in 0..75 {
        if let Ok(Ok(())) = timeout(millis(500), node.supervisor().ready_for_rollout()).await {
            return true;
        }
        cluster.advance(secs(2)).await;
    }
    false
}

/// Replaces the nodes by those of version 2 until one does not become ready. Returns how many old nodes have left, and how long it took.
async fn roll_out(cluster: &Cluster, fleet: &Fleet, order: Order) -> Result<(usize, Duration), BoxError> {
    let began = cluster.elapsed();
    let mut left = 0;
    let mut next = None;
    for old in cluster.nodes() {
        if let Order::StopFirst = order {
            old.leave().await?;
            left += 1;
        }
        let new = match next.take() {
            Some(new) => new,
            None => cluster.start(1, fleet.service("2")).await?.remove(0),
        };
        if !becomes_ready(cluster, &new).await {
            break;
        }
        if let Order::StartFirst = order {
            // The next node is probed before the old one has given anything away.
            let following = cluster.start(1, fleet.service("2")).await?.remove(0);
            _ = timeout(millis(500), following.supervisor().ready_for_rollout()).await;
            next = Some(following);
            old.leave().await?;
            left += 1;
        }
    }
    Ok((left, cluster.elapsed() - began))
}

fn assert_stops(order: Order, connects_in_run: bool) {
    with_fleet(1, async |cluster, fleet| {
        fleet.world().connects_in_run = connects_in_run;
        fleet.start(&cluster, 3, group(12)).await?;
        let old = cluster.nodes();
        fleet.world().refused.insert("2".into());
        let (left, _) = roll_out(&cluster, &fleet, order).await?;
        assert_eq!(left, 1);

        // The new nodes test themselves with one child each from time to time, which takes a moment.
        for _ in 0..10 {
            if fleet.connected() < 12 {
                cluster.advance(millis(100)).await;
            }
        }
        assert_eq!(fleet.load(&old[1]) + fleet.load(&old[2]), 12);
        old[1].supervisor().ready_for_rollout().await?;
        for new in &cluster.nodes()[3..] {
            new.supervisor().ready().await?;
            let error = new.supervisor().ready_for_rollout().await.expect_err("its version is broken");
            assert!(matches!(&error, RolloutError::CannotStart { kind, .. } if kind.as_str() == "link"), "{error}");
        }
        let rolled_back = cluster.start(1, fleet.service("1")).await?.remove(0);
        timeout(millis(500), rolled_back.supervisor().ready_for_rollout()).await??;
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_release_that_can_start_no_child_stops_after_one_old_node() {
    assert_stops(Order::StartFirst, false);
    assert_stops(Order::StopFirst, false);
}

#[test]
#[ignore = "slow"]
fn so_does_one_whose_runs_fail_after_their_start() {
    assert_stops(Order::StartFirst, true);
}

/// Asserts that an update to a broken version stops early, and that the old nodes get all children.
fn assert_falls_back(children: fn() -> Vec<ChildSpec>, connects_in_run: bool, left_max: usize) {
    with_fleet(1, async |cluster, fleet| {
        fleet.world().connects_in_run = connects_in_run;
        fleet.start(&cluster, 4, children()).await?;
        fleet.world().refused.insert("2".into());
        let (left, _) = roll_out(&cluster, &fleet, Order::StartFirst).await?;
        assert!(left <= left_max, "{left} old nodes have left");
        cluster.advance(secs(1)).await;
        assert_eq!(fleet.connected(), children().len());
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn it_stops_too_if_children_are_few_or_are_prepared_before_they_move() {
    assert_falls_back(|| links(2), false, 3);
    assert_falls_back(|| group(3), true, 2);
    assert_falls_back(|| group(12).into_iter().map(|spec| spec.init_first().unwrap()).collect(), false, 1);
}

#[test]
fn it_stops_if_the_processes_of_the_new_version_crash() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, group(12)).await?;
        for _ in 0..2 {
            let new = cluster.start(1, fleet.service("2")).await?.remove(0);
            cluster.advance(secs(3)).await;
            new.crash();
        }
        let new = cluster.start(1, fleet.service("2")).await?.remove(0);
        let error = new.supervisor().ready_for_rollout().await.expect_err("its version crashes");
        assert!(error.to_string().ends_with("2 processes of this version have crashed"), "{error}");

        // It takes its share all the same, which shows that the crashes had another cause.
        assert!(becomes_ready(&cluster, &new).await);
        Ok(())
    });
}

#[test]
fn staying_children_that_do_not_reach_the_new_version_hold_no_update_up() {
    with_fleet(1, async |cluster, fleet| {
        let staying = (0..12).map(|number| link(&format!("p/{number}"), 0).staying().unwrap());
        fleet.start(&cluster, 3, staying.collect()).await?;
        let (left, took) = roll_out(&cluster, &fleet, Order::StopFirst).await?;
        assert!(left == 3 && took < secs(100), "{left} nodes have left in {took:?}");
        Ok(())
    });
}

#[test]
fn the_first_node_of_a_deploy_is_ready_at_once_also_right_after_another_deploy() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 2, group(4)).await?;
        cluster.deploy(fleet.service("2")).await?;
        cluster.advance(secs(1)).await;
        let new = cluster.start(1, fleet.service("3")).await?.remove(0);
        Ok(timeout(secs(1), new.supervisor().ready_for_rollout()).await??)
    });
}

#[test]
#[ignore = "slow"]
fn neither_a_faulty_child_nor_a_shared_outage_holds_an_update_up() {
    for refused in [&[][..], &["p/0"], &["1", "2"]] {
        with_fleet(1, async |cluster, fleet| {
            fleet.start(&cluster, 3, group(12)).await?;
            fleet.world().refused = refused.iter().map(|name| (*name).to_owned()).collect();
            cluster.advance(secs(10)).await;
            let (left, took) = roll_out(&cluster, &fleet, Order::StartFirst).await?;
            assert!(left == 3 && took < secs(25), "with {refused:?} refused, {left} nodes have left in {took:?}");
            Ok(())
        });
    }
}
