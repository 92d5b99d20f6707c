//! Periodic jobs without a store, whose progress survives a crash in the copies that other nodes hold.

use std::sync::{Arc, Mutex};

use haulout::Node;
use haulout::admin::AttemptOutcome;
use haulout::singletons::{ChildOptions, Schedule};
use haulout::testing::{Cluster, Host, Test, TestNode};

use super::app::{any, problems};
use super::periodic::{Release, Report, advance_to, every, outcomes, second};
use super::periodic_losses::nightly;
use super::periodic_owed::{at, fees, owed};
use crate::{millis, secs, seeds};

fn without_store(release: Release) -> Release {
    Release { has_store: false, ..release }
}

/// Waits until the sides of a partition have met, and have had time to stop their duplicates.
async fn await_one_cluster(cluster: &Cluster) {
    let nodes = cluster.nodes();
    let deadline = cluster.now() + secs(120);
    while nodes.iter().any(|node| node.supervisor().members().borrow().len() < nodes.len()) {
        assert!(cluster.now() < deadline, "the sides have not met");
        cluster.advance(secs(1)).await;
    }
    cluster.advance(secs(10)).await;
}

/// Method: the node fails just before the second tick, during that tick, or after it.
#[test]
#[ignore = "slow"]
fn a_tick_finishes_once_whenever_its_node_fails() {
    let faults: [fn(&TestNode); 2] = [TestNode::crash, TestNode::power_off];
    for (fault, time) in faults.into_iter().flat_map(|fault| [79, 82, 86].map(|time| (fault, time))) {
        seeds(1, async |cluster| {
            let report = Report::default();
            cluster.start(4, report.service(without_store(Release { work: secs(5), ..every(40) }))).await?;
            advance_to(&cluster, time).await;
            fault(&cluster.node_of("s", "report"));
            advance_to(&cluster, 126).await;
            assert_eq!(report.finished(), [40, 80, 120]);
            Ok(())
        });
    }
}

/// Method: the progress does not change while all the nodes that have held its copies are replaced.
#[test]
#[ignore = "slow"]
fn new_members_get_the_copies() {
    seeds(2, async |cluster| {
        let report = Report::default();
        let options = ChildOptions::default().staying(true);
        let release = without_store(Release { options, work: secs(60), ..nightly() });
        let first = cluster.start(3, report.service(release.clone())).await?;
        advance_to(&cluster, 11).await;
        let runner = cluster.node_of("s", "report");
        cluster.start(2, report.service(release)).await?;
        for node in first.iter().filter(|node| node.name() != runner.name()) {
            node.leave().await?;
        }
        cluster.advance(secs(1)).await;
        runner.crash();
        advance_to(&cluster, 100).await;
        assert_eq!(report.finished(), [10]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_tick_that_kills_its_nodes_is_given_up_in_the_third_crash() {
    seeds(1, async |cluster| {
        let report = Report::default();
        cluster.start(3, report.service(without_store(nightly()))).await?;
        advance_to(&cluster, 11).await;
        for _ in 0..3 {
            cluster.node_of("s", "report").crash();
            cluster.restart_stopped().await?;
            cluster.advance(secs(25)).await;
        }
        assert_eq!((outcomes(&cluster).await?, owed(&cluster).await?), (vec![AttemptOutcome::Crashed; 3], vec![10]));
        Ok(())
    });
}

#[test]
fn a_holder_that_is_paused_costs_no_tick() {
    seeds(2, async |cluster| {
        let report = Report::default();
        let nodes = cluster.start(3, report.service(without_store(every(1)))).await?;
        advance_to(&cluster, 10).await;
        let runner = cluster.node_of("s", "report");
        nodes.iter().find(|node| node.name() != runner.name()).unwrap().pause();
        advance_to(&cluster, 30).await;
        cluster.advance(millis(500)).await;
        assert!(report.finished().ends_with(&Vec::from_iter(8..=30)), "{:?}", report.finished());
        Ok(())
    });
}

/// Method: each node in turn is cut off and runs a duplicate, which begins without a copy on the nodes that hold none.
#[test]
#[ignore = "slow"]
fn the_ticks_that_are_owed_survive_partitions() {
    seeds(2, async |cluster| {
        let report = Report::default();
        report.state().failures = [(20, 1)].into();
        let nodes = cluster.start(5, report.service(fees(false))).await?;
        advance_to(&cluster, 22).await;
        for node in &nodes {
            cluster.partition([node]);
            cluster.advance(secs(20)).await;
            cluster.heal();
            await_one_cluster(&cluster).await;
            assert_eq!(owed(&cluster).await?, [20]);
        }
        Ok(())
    });
}

/// Method: one node after another is paused until it is declared down. Later, each is cut off and runs a duplicate.
#[test]
#[ignore = "slow"]
fn a_holder_that_was_away_repeats_no_ticks_from_an_old_copy() {
    for index in 0..3 {
        seeds(1, async |cluster| {
            let report = Report::default();
            let mut nodes = cluster.start(4, report.service(fees(false))).await?;
            advance_to(&cluster, 22).await;
            let runner = cluster.node_of("s", "report");
            nodes.retain(|node| node.name() != runner.name());
            nodes[index].pause();
            advance_to(&cluster, 42).await;
            nodes[index].resume();
            advance_to(&cluster, 82).await;
            cluster.partition([&nodes[index]]);
            advance_to(&cluster, 99).await;
            assert_eq!(report.finished(), [20, 40, 60, 80]);
            Ok(())
        });
    }
}

/// Method: each node in turn is the one that is cut off, while an operator settles all three entries on the other side.
#[test]
#[ignore = "slow"]
fn what_was_settled_in_a_partition_is_not_owed_again() {
    for index in 0..3 {
        seeds(1, async |cluster| {
            let report = Report::default();
            report.state().failures = [(20, 1), (40, 1), (41, 1)].into();
            let nodes = cluster.start(3, report.service(fees(false))).await?;
            advance_to(&cluster, 41).await;
            any(&cluster).run_job("report").await?;
            advance_to(&cluster, 42).await;
            assert_eq!(owed(&cluster).await?, [20, 40, 41]);
            cluster.partition([&nodes[index]]);
            advance_to(&cluster, 65).await;
            let operator = nodes[(index + 1) % 3].supervisor();
            operator.repeat_tick("report", at(20)).await?;
            assert_eq!(operator.dismiss_ticks("report", at(40)..).await?, 2);
            cluster.advance(secs(1)).await;
            cluster.heal();
            await_one_cluster(&cluster).await;
            assert_eq!(owed(&cluster).await?, [0; 0]);
            Ok(())
        });
    }
}

#[test]
fn a_cancellation_holds_although_a_holder_is_paused_and_the_node_crashes() {
    seeds(2, async |cluster| {
        let report = Report::default();
        let nodes = cluster.start(3, report.service(without_store(Release { work: secs(10), ..every(3_600) }))).await?;
        advance_to(&cluster, 10).await;
        let runner = cluster.node_of("s", "report");
        let paused = nodes.iter().find(|node| node.name() != runner.name()).unwrap();
        paused.pause();
        runner.supervisor().run_job("report").await?;
        runner.supervisor().run_job("report").await?;
        assert_eq!(runner.supervisor().cancel_runs("report", ..).await?, 2);
        runner.crash();
        advance_to(&cluster, 45).await;
        assert_eq!((report.finished(), cluster.node_of("s", "report").is_running()), (vec![], true));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_job_that_is_terminated_and_restarted_begins_anew() {
    seeds(2, async |cluster| {
        let report = Report::default();
        report.state().failures = [(20, 1)].into();
        cluster.start(3, report.service(fees(false))).await?;
        advance_to(&cluster, 22).await;
        any(&cluster).terminate_child("report").stopped(secs(5)).await?;
        advance_to(&cluster, 65).await;
        any(&cluster).restart_child("report").await?;
        cluster.advance(secs(1)).await;
        cluster.node_of("s", "report").crash();
        advance_to(&cluster, 85).await;
        assert_eq!(report.finished(), [80]);
        assert!(!problems(&cluster).await?.contains("report"));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_crash_loses_no_tick_of_thousands_of_jobs() {
    for (nodes, jobs) in [(3, 3_000), (20, 300)] {
        Test::new().watchdog(secs(600)).run(0..1, async |cluster| {
            let finished = Arc::new(Mutex::new(Vec::new()));
            let shared = finished.clone();
            let service = async move |host: Host| {
                let mut scope = Node::builder(host.config()).start().await?.scope("s");
                for job in 0..jobs {
                    let finished = shared.clone();
                    let work = move |tick, _| {
                        let finished = finished.clone();
                        async move {
                            tokio::time::sleep(secs(10)).await;
                            finished.lock().unwrap().push((second(tick), job));
                            Ok(())
                        }
                    };
                    scope = scope.periodic(&format!("report-{job}"), Schedule::every(secs(120)), work);
                }
                Ok(scope.join().await?)
            };
            cluster.start(nodes, service).await?;
            advance_to(&cluster, 125).await;
            cluster.node_of("s", "report-0").crash();
            advance_to(&cluster, 180).await;
            let mut finished = finished.lock().unwrap().clone();
            finished.sort_unstable();
            assert!(finished == Vec::from_iter((0..jobs).map(|job| (120, job))), "{} of {jobs}", finished.len());
            Ok(())
        });
    }
}
