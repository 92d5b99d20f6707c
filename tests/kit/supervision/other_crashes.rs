//! Crashes that no child causes cost the children little, although some of them become suspects.

use std::cell::Cell;
use std::time::Duration;

use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, Supervisor};

use super::fleet::{Fleet, any, link, links, with_fleet};
use super::orchestrator::Orchestrator;
use crate::{millis, secs};

#[test]
#[ignore = "slow"]
fn crashes_that_are_simultaneous_or_far_apart_make_no_suspect() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 4, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        orchestrator.restart_after = secs(65);
        let nodes = cluster.nodes();
        for crashed in [&nodes[..1], &nodes[1..3]] {
            orchestrator.run_for(secs(70)).await;
            for node in crashed {
                orchestrator.crash(node.clone());
            }
            // Two crashes at once take longer to confirm, because each lacks a witness.
            orchestrator.run_for(secs(5)).await;
            assert_eq!((fleet.connected(), any(&cluster).stats().await?.children_suspected), (50, 0));
        }
        Ok(())
    });
}

fn assert_deploy_waits_briefly(nodes: usize, keeps_names: bool, interval: Duration, seeds: u64) {
    with_fleet(seeds, async |cluster, fleet| {
        fleet.start(&cluster, nodes, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        orchestrator.restart_after = interval.min(secs(10));
        for node in cluster.nodes() {
            if keeps_names {
                orchestrator.crash(node);
            } else {
                node.crash();
                cluster.start(1, fleet.service("2")).await?;
            }
            orchestrator.run_for(interval).await;
        }
        orchestrator.run_for(secs(20)).await;
        assert!(orchestrator.outage_max <= secs(15), "a child was down for {:?}", orchestrator.outage_max);
        assert_eq!((orchestrator.listed().await?, any(&cluster).stats().await?.children_quarantined), (50, 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_deploy_that_kills_its_processes_holds_no_child_for_15_s() {
    assert_deploy_waits_briefly(3, false, secs(2), 1);
    assert_deploy_waits_briefly(4, true, secs(10), 1);
}

#[test]
#[ignore = "slow"]
fn neither_does_a_rollback_that_kills_the_new_processes() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 3, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        for version in ["2", "1"] {
            for node in cluster.nodes().into_iter().filter(TestNode::is_running).collect::<Vec<_>>() {
                node.crash();
                cluster.start(1, fleet.service(version)).await?;
                orchestrator.run_for(secs(8)).await;
            }
        }
        orchestrator.run_for(secs(20)).await;
        assert!(orchestrator.outage_max <= secs(15), "a child was down for {:?}", orchestrator.outage_max);
        assert_eq!((orchestrator.listed().await?, any(&cluster).stats().await?.children_quarantined), (50, 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn two_hosts_that_crash_in_turn_keep_no_child_in_quarantine() {
    with_fleet(1, async |cluster, fleet| {
        fleet.start(&cluster, 5, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        for node in cluster.nodes()[..2].iter().cycle().take(8) {
            orchestrator.crash(node.clone());
            orchestrator.run_for(secs(20)).await;
        }
        assert!(orchestrator.outage_max <= secs(15), "a child was down for {:?}", orchestrator.outage_max);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn killing_deploys_hold_no_child_at_any_pace_and_size() {
    for nodes in [3, 4, 5, 10] {
        for interval in [1, 3, 10, 25] {
            assert_deploy_waits_briefly(nodes, false, secs(interval), 1);
            assert_deploy_waits_briefly(nodes, true, secs(interval), 1);
        }
    }
}

/// The longest outage that counts as none. A process that has just started takes suspects half a second later.
const AT_ONCE: Duration = millis(1_250);

/// Kills one node after another, each when the one before has been replaced.
fn assert_deploy_holds_no_child(nodes: usize, version: &'static str, interval: Duration, seeds: u64) {
    with_fleet(seeds, async |cluster, fleet| {
        fleet.start(&cluster, nodes, links(50)).await?;
        let mut orchestrator = Orchestrator::new(&cluster, &fleet, 50);
        for node in cluster.nodes() {
            node.crash();
            orchestrator.run_for(millis(500)).await;
            cluster.start(1, fleet.service(version)).await?;
            orchestrator.run_for(interval).await;
        }
        orchestrator.run_for(secs(20)).await;
        let outage = orchestrator.outage_max;
        assert!(outage <= AT_ONCE, "with {nodes} nodes and {interval:?}, a child was down for {outage:?}");
        Ok(())
    });
}

#[test]
fn suspects_start_at_once_on_the_new_processes_of_a_deploy() {
    assert_deploy_holds_no_child(3, "2", secs(2), 1);
}

#[test]
#[ignore = "slow"]
fn they_do_so_at_any_pace_and_size_and_without_a_new_version() {
    for nodes in [3, 4, 5, 10] {
        for interval in [1, 3, 10, 25] {
            assert_deploy_holds_no_child(nodes, "1", secs(interval), 2);
            assert_deploy_holds_no_child(nodes, "2", secs(interval), 2);
        }
    }
}

/// Loses two of three nodes 20 s apart, so that some of 12 children are suspects. Returns the orchestrator, which replaces neither.
async fn lose_two_hosts<'a>(
    cluster: &'a Cluster,
    fleet: &'a Fleet,
    service: impl AsyncFn(Host) -> Result<Supervisor, BoxError> + 'static,
) -> Result<Orchestrator<'a>, BoxError> {
    cluster.start(3, service).await?;
    cluster.advance(secs(3)).await;
    for spec in links(12) {
        any(cluster).start_child(spec).await?;
    }
    cluster.advance(secs(3)).await;
    let mut orchestrator = Orchestrator::new(cluster, fleet, 12);
    for node in &cluster.nodes()[..2] {
        node.crash();
        orchestrator.run_for(secs(20)).await;
    }
    assert!(!orchestrator.outages.is_empty(), "no child waits");
    Ok(orchestrator)
}

/// What would bring the children back after a crash of the last node.
#[derive(Clone, Copy, Debug)]
enum Backup {
    None,
    Store,
    StartupList,
    /// The store has those of this scope, and nothing has that of another.
    OfOneScope,
}

#[test]
#[ignore = "slow"]
fn suspects_wait_for_a_second_node_for_2_minutes_or_for_40_s_if_nothing_would_be_lost() {
    for (backup, wait) in
        [(Backup::None, 120), (Backup::Store, 40), (Backup::StartupList, 40), (Backup::OfOneScope, 120)]
    {
        with_fleet(1, async |cluster, fleet| {
            let shared = fleet.clone();
            let service = async move |host: Host| {
                let scope = match backup {
                    Backup::None => shared.scope(&host, "1").await?,
                    Backup::StartupList => shared.scope(&host, "1").await?.children(links(12)),
                    _ => shared.register(host.scope("fleet").await?.quarantine(true), "1"),
                };
                let supervisor = scope.join().await?;
                if let Backup::OfOneScope = backup {
                    let second = shared.register(supervisor.node().scope("second"), "1").join().await?;
                    second.start_child(link("q/0", 0)).await?;
                }
                Ok(supervisor)
            };
            let mut orchestrator = lose_two_hosts(&cluster, &fleet, service).await?;
            orchestrator.run_for(secs(wait - 15)).await;
            let outage = orchestrator.outage_max;
            assert!(orchestrator.outages.is_empty(), "with {backup:?}, children are still down");
            assert!((secs(wait - 1)..secs(wait + 5)).contains(&outage), "with {backup:?}, they waited {outage:?}");
            Ok(())
        });
    }
}

#[test]
fn explain_says_how_to_end_that_wait() {
    with_fleet(1, async |cluster, fleet| {
        let mut orchestrator = lose_two_hosts(&cluster, &fleet, fleet.service("1")).await?;
        for id in orchestrator.outages.keys() {
            let summary = any(&cluster).explain(id.as_str()).await?.summary;
            assert!(summary.contains("second node: start one, or try it now with haulout restart"), "{summary}");
            any(&cluster).restart_child(id.as_str()).await?;
        }
        orchestrator.run_for(secs(2)).await;
        assert_eq!(fleet.connected(), 12);
        Ok(())
    });
}

/// Goal: crashes at random, as from a request to the service's own HTTP handler, cause no long pause and rarely a quarantine. Method: one
/// every 15 s for 4 minutes. Chance can always hit one child several times in a row, so the seeds that do so are counted.
#[test]
#[ignore = "slow"]
fn random_crashes_hold_no_child_for_long() {
    const SEEDS: u64 = 20;
    for (nodes, children) in [(3, 12), (5, 50)] {
        let with_quarantine = Cell::new(0);
        with_fleet(SEEDS, async |cluster, fleet| {
            fleet.start(&cluster, nodes, links(children)).await?;
            let mut orchestrator = Orchestrator::new(&cluster, &fleet, children);
            let mut has_quarantined = false;
            for _ in 0..16 {
                orchestrator.crash_any();
                orchestrator.run_for(secs(5)).await;
                has_quarantined |= any(&cluster).stats().await?.children_quarantined > 0;
                orchestrator.run_for(secs(10)).await;
            }
            with_quarantine.set(with_quarantine.get() + u64::from(has_quarantined));
            orchestrator.run_for(secs(15)).await;
            println!("{nodes} nodes: quarantine {has_quarantined}, down for {:?} at most", orchestrator.outage_max);
            // Suspects share a node after 12 s, so each child is back at about the time of the next crash.
            assert!(orchestrator.outage_max <= secs(16), "a child was down for {:?}", orchestrator.outage_max);
            assert_eq!((fleet.connected(), any(&cluster).stats().await?.children_quarantined), (children, 0));
            Ok(())
        });
        assert!(with_quarantine.get() <= SEEDS / 4, "with {nodes} nodes, {} seeds had one", with_quarantine.get());
    }
}

/// Goal: an ordinary failover test does not look like a child that ends its process. Method: it crashes the child's node again and again,
/// in a scope that says nothing about the quarantine.
#[test]
fn in_the_kit_the_quarantine_is_off_by_default() {
    with_fleet(1, async |cluster, fleet| {
        let shared = fleet.clone();
        let service = async move |host: Host| {
            Ok(shared.register(host.scope("fleet").await?, "1").children(links(1)).join().await?)
        };
        cluster.start(3, service.clone()).await?;
        cluster.advance(secs(3)).await;
        for _ in 0..6 {
            let node = cluster.node_of("fleet", "p/0");
            node.crash();
            cluster.advance(secs(1)).await;
            assert_eq!((fleet.connected(), any(&cluster).stats().await?.children_suspected), (1, 0));
            cluster.start(1, service.clone()).await?;
            cluster.advance(secs(2)).await;
        }
        Ok(())
    });
}
