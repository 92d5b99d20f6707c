//! A name that keeps going down is a reserve until it is steady, unless the downs have another cause.

use haulout::BoxError;
use haulout::admin::Verdict;
use haulout::testing::{Cluster, TestNode};

use super::fleet::{any, group, problems, with_fleet};
use crate::{millis, secs};

async fn flapping(cluster: &Cluster) -> Result<Vec<String>, BoxError> {
    let members = any(cluster).status().await?.members;
    Ok(members
        .iter()
        .filter(|member| member.state() == "flapping")
        .map(|member| member.info.name.to_string())
        .collect())
}

async fn crash_and_restart(cluster: &Cluster, node: &TestNode) -> Result<(), BoxError> {
    node.crash();
    cluster.advance(secs(3)).await;
    node.restart().await?;
    cluster.advance(secs(3)).await;
    Ok(())
}

#[test]
fn a_node_is_a_reserve_after_its_second_crash_until_it_is_steady() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, group(12)).await?;
        let node = &cluster.nodes()[2];
        crash_and_restart(&cluster, node).await?;
        assert_eq!((fleet.loads(&cluster), problems(&cluster).await?), (vec![4; 3], vec![]));

        crash_and_restart(&cluster, node).await?;
        assert_eq!((fleet.loads(&cluster), flapping(&cluster).await?), (vec![6, 6, 0], vec!["node-3".into()]));
        assert!(problems(&cluster).await?[0].starts_with("node-3 keeps going down"));
        let candidates = any(&cluster).explain("p/0").await?.candidates;
        assert!(candidates.iter().any(|candidate| candidate.verdict == Verdict::Flapping));
        cluster.advance(secs(60)).await;
        assert_eq!((fleet.loads(&cluster), problems(&cluster).await?), (vec![4; 3], vec![]));
        Ok(())
    });
}

#[test]
fn a_reserve_runs_what_no_other_node_can() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, group(12)).await?;
        let nodes = cluster.nodes();
        crash_and_restart(&cluster, &nodes[2]).await?;
        crash_and_restart(&cluster, &nodes[2]).await?;
        nodes[0].leave().await?;
        assert_eq!(fleet.load(&nodes[2]), 0);
        nodes[1].leave().await?;
        cluster.advance(secs(1)).await;
        assert_eq!(fleet.loads(&cluster), [12]);
        Ok(())
    });
}

#[test]
fn a_node_that_keeps_stalling_stops_taking_its_children_back() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, group(30)).await?;
        let node = &cluster.nodes()[2];
        for _ in 0..20 {
            node.pause();
            cluster.advance(millis(2_700)).await;
            node.resume();
            cluster.advance(millis(300)).await;
        }
        assert!(fleet.all_connects() <= 30 + 60, "{} starts", fleet.all_connects());
        assert_eq!(fleet.load(node), 0);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn partitions_and_shared_downs_make_no_reserve() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 4, group(12)).await?;
        let nodes = cluster.nodes();
        for fault in [0, 0, 1, 1, 2, 2] {
            match fault {
                0 => cluster.partition([&nodes[3]]),
                1 => {
                    nodes[2].pause();
                    nodes[3].pause();
                }
                _ => {
                    nodes[2].crash();
                    nodes[3].crash();
                }
            }
            cluster.advance(secs(12)).await;
            match fault {
                0 => cluster.heal(),
                1 => {
                    nodes[2].resume();
                    nodes[3].resume();
                }
                _ => cluster.restart_stopped().await?,
            }
            cluster.advance(secs(15)).await;
            assert_eq!((fleet.loads(&cluster), flapping(&cluster).await?), (vec![3; 4], vec![]), "after fault {fault}");
        }
        Ok(())
    });
}
