//! A name that keeps going down is a reserve until it is steady, unless the downs have another cause.

use haulout::BoxError;
use haulout::admin::Verdict;
use haulout::testing::{Cluster, Host, TestNode};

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

async fn crash_and_restart(cluster: &Cluster, node: &TestNode, times: usize) -> Result<(), BoxError> {
    for _ in 0..times {
        node.crash();
        cluster.advance(secs(3)).await;
        node.restart().await?;
        cluster.advance(secs(3)).await;
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn a_node_is_a_reserve_after_its_third_crash_until_it_is_steady() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, group(12)).await?;
        let node = &cluster.nodes()[2];
        crash_and_restart(&cluster, node, 2).await?;
        assert_eq!((fleet.loads(&cluster), problems(&cluster).await?), (vec![4; 3], vec![]));

        crash_and_restart(&cluster, node, 1).await?;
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
        crash_and_restart(&cluster, &nodes[2], 3).await?;
        nodes[0].leave().await?;
        assert_eq!(fleet.load(&nodes[2]), 0);
        nodes[1].leave().await?;
        cluster.advance(secs(1)).await;
        assert_eq!(fleet.loads(&cluster), [12]);
        Ok(())
    });
}

#[test]
fn a_reserve_takes_its_share_when_another_member_crashes() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 4, group(12)).await?;
        let nodes = cluster.nodes();
        crash_and_restart(&cluster, &nodes[3], 3).await?;
        assert_eq!(fleet.loads(&cluster), [4, 4, 4, 0]);
        cluster.advance(secs(10)).await;
        nodes[0].crash();
        cluster.advance(secs(2)).await;
        assert_eq!(flapping(&cluster).await?, Vec::<String>::new());
        assert!(fleet.load(&nodes[3]) > 0 && fleet.connected() == 12, "{:?}", fleet.loads(&cluster));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_node_does_not_return_as_a_reserve_if_another_has_crashed_meanwhile() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 6, group(12)).await?;
        let nodes = cluster.nodes();
        crash_and_restart(&cluster, &nodes[5], 2).await?;
        for node in [&nodes[5], &nodes[0]] {
            node.crash();
            cluster.advance(secs(7)).await;
        }
        nodes[5].restart().await?;
        cluster.advance(secs(3)).await;
        assert_eq!(flapping(&cluster).await?, Vec::<String>::new());
        assert!(fleet.load(&nodes[5]) > 0);
        Ok(())
    });
}

/// Goal: two faulty hosts both become reserves. Method: without the quarantine, which could blame some of the crashes on the children that were on both nodes.
#[test]
#[ignore = "slow"]
fn nodes_that_crash_in_turn_do_not_release_each_other() {
    with_fleet(1, async |cluster, fleet| {
        let shared = fleet.clone();
        let service = async move |host: Host| {
            Ok(shared.scope(&host, "1").await?.quarantine(false).children(group(12)).join().await?)
        };
        cluster.start(6, service).await?;
        for node in cluster.nodes()[4..].iter().cycle().take(8) {
            cluster.advance(secs(14)).await;
            crash_and_restart(&cluster, node, 1).await?;
        }
        assert_eq!(flapping(&cluster).await?, ["node-5", "node-6"]);
        Ok(())
    });
}

#[test]
fn a_scope_can_turn_reserves_off() {
    with_fleet(1, async |cluster, fleet| {
        let shared = fleet.clone();
        let service = async move |host: Host| {
            Ok(shared.scope(&host, "1").await?.reserves(false).children(group(12)).join().await?)
        };
        cluster.start(3, service).await?;
        cluster.advance(secs(5)).await;
        crash_and_restart(&cluster, &cluster.nodes()[2], 4).await?;
        assert_eq!((fleet.loads(&cluster), problems(&cluster).await?), (vec![4; 3], vec![]));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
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
        for fault in [0, 0, 0, 1, 1, 1, 2, 2, 2] {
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
