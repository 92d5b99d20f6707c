//! `ready_for_rollout` stops a rolling update of a broken release, and no other.

use std::assert_matches;
use std::time::Duration;

use haulout::admin::ProblemKind;
use haulout::nodes::RolloutError;
use haulout::testing::{Cluster, TestNode};
use haulout::{BoxError, ChildSpec};
use tokio::time::timeout;

use super::fleet::{Fleet, any, group, link, links, with_fleet};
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
        let refused = cluster.nodes().pop().expect("a new node");
        refused.supervisor().ready().await?;
        let error = refused.supervisor().ready_for_rollout().await.expect_err("its version is broken");
        assert_matches!(&error, RolloutError::CannotStart { kind, .. } if kind.as_str() == "link");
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

/// Halts an update of two nodes to a broken version. Returns the old node that is left, the first new one and the refused one.
async fn halt(cluster: &Cluster, fleet: &Fleet) -> Result<[TestNode; 3], BoxError> {
    fleet.start(cluster, 2, group(6)).await?;
    fleet.world().refused.insert("2".into());
    let first = cluster.start(1, fleet.service("2")).await?.remove(0);
    first.supervisor().ready_for_rollout().await?;
    let old = cluster.nodes();
    old[0].leave().await?;
    let refused = cluster.start(1, fleet.service("2")).await?.remove(0);
    refused.supervisor().ready_for_rollout().await.expect_err("its version is broken");
    Ok([old[1].clone(), first, refused])
}

async fn halted_updates(cluster: &Cluster) -> Result<Vec<String>, BoxError> {
    let problems = any(cluster).status().await?.problems().into_iter();
    Ok(problems.filter(|problem| problem.kind == ProblemKind::Rollout).map(|problem| problem.text).collect())
}

#[test]
fn a_node_that_serves_stays_ready_and_the_status_names_the_halted_update() {
    with_fleet(1, async |cluster, fleet| {
        let [_, first, refused] = halt(&cluster, &fleet).await?;
        timeout(millis(100), first.supervisor().ready_for_rollout()).await??;
        let halted = halted_updates(&cluster).await?;
        let [text] = &halted[..] else { panic!("{halted:?}") };
        assert!(
            text.starts_with(r#"the update to version "2" is halted, because it can't start the kind link"#),
            "{text}"
        );
        assert!(text.ends_with("connection refused"), "{text}");

        fleet.world().refused.clear();
        assert!(becomes_ready(&cluster, &refused).await);
        assert_eq!(halted_updates(&cluster).await?, Vec::<String>::new());
        Ok(())
    });
}

/// Goal: replacing the last old node does not resume a halted update, also for a new node that starts afterwards. Method: the replacement
/// is up before that node leaves.
#[test]
#[ignore = "slow"]
fn an_update_stays_halted_when_the_old_nodes_are_replaced() {
    with_fleet(1, async |cluster, fleet| {
        let [mut old, _, refused] = halt(&cluster, &fleet).await?;
        for _ in 0..2 {
            let replacement = cluster.start(1, fleet.service("1")).await?.remove(0);
            timeout(millis(500), replacement.supervisor().ready_for_rollout()).await??;
            old.leave().await?;
            old = replacement;
        }
        refused.leave().await?;
        let next = cluster.start(1, fleet.service("2")).await?.remove(0);
        assert!(!becomes_ready(&cluster, &next).await);
        Ok(())
    });
}

/// Goal: as above. Method: the last old node is evicted, and its replacement starts 20 s later.
#[test]
#[ignore = "slow"]
fn it_stays_halted_although_the_old_version_is_absent_for_a_while() {
    with_fleet(1, async |cluster, fleet| {
        let [old, _, refused] = halt(&cluster, &fleet).await?;
        old.leave().await?;
        let replace = async {
            cluster.advance(secs(20)).await;
            cluster.start(1, fleet.service("1")).await
        };
        let (is_ready, replacement) = tokio::join!(becomes_ready(&cluster, &refused), replace);
        assert!(!is_ready);
        assert!(becomes_ready(&cluster, &replacement?[0]).await);

        refused.leave().await?;
        let next = cluster.start(1, fleet.service("2")).await?.remove(0);
        assert!(!becomes_ready(&cluster, &next).await);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn it_stays_halted_through_an_outage_that_hits_both_versions() {
    with_fleet(1, async |cluster, fleet| {
        let [_, _, refused] = halt(&cluster, &fleet).await?;
        fleet.world().refused.insert("1".into());
        assert!(!becomes_ready(&cluster, &refused).await);
        assert!(!becomes_ready(&cluster, &refused).await);
        Ok(())
    });
}

/// Goal: the processes that a deploy has killed say nothing about their version. Method: a rollback right after such a deploy, and then
/// the same deploy again.
#[test]
#[ignore = "slow"]
fn a_version_that_returns_is_not_blamed_for_the_deploy_that_killed_it() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, group(6)).await?;
        for version in ["2", "1", "2"] {
            let old = Vec::from_iter(cluster.nodes().into_iter().filter(TestNode::is_running));
            let first = cluster.start(1, fleet.service(version)).await?.remove(0);
            timeout(millis(500), first.supervisor().ready_for_rollout()).await??;
            cluster.start(2, fleet.service(version)).await?;
            for node in old {
                node.crash();
                cluster.advance(secs(2)).await;
            }
        }
        Ok(())
    });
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
#[ignore = "slow"]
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
