//! The work that a periodic job has given up, for how long it has been failing, and how operators take work away from it.

use std::time::{SystemTime, UNIX_EPOCH};

use haulout::admin::AttemptOutcome::{Cancelled, Succeeded};
use haulout::admin::{ChildFilter, Condition, PeriodicStatus};
use haulout::singletons::{ChildOptions, Schedule};
use haulout::testing::Cluster;
use haulout::{AdminError, BoxError, Event, Shutdown};

use super::app::{any, problems};
use super::periodic::{Release, Report, START, advance_to, every, outcomes, second};
use crate::{secs, seeds};

pub(super) fn at(second: u64) -> SystemTime {
    UNIX_EPOCH + secs(START + second)
}

pub(super) async fn progress(cluster: &Cluster) -> Result<PeriodicStatus, BoxError> {
    Ok(any(cluster).describe("report").await?.periodic.ok_or("the job has no progress")?)
}

pub(super) async fn owed(cluster: &Cluster) -> Result<Vec<u64>, BoxError> {
    Ok(progress(cluster).await?.owed.iter().map(|owed| second(owed.tick)).collect())
}

/// Returns the sum of the gauge that the alert reads.
async fn failing_jobs(cluster: &Cluster) -> Result<u64, BoxError> {
    let mut sum = 0;
    for node in cluster.nodes().into_iter().filter(|node| node.is_running()) {
        sum += node.supervisor().stats().await?.periodic_jobs_failing;
    }
    Ok(sum)
}

pub(super) fn fees(has_store: bool) -> Release {
    Release { schedule: Schedule::every(secs(20)).catch_up(true).retries(0), has_store, ..every(20) }
}

#[test]
fn a_tick_that_was_given_up_is_reported_until_it_is_repeated_or_dismissed() {
    for has_store in [true, false] {
        seeds(2, async |cluster| {
            let report = Report::default();
            report.state().failures = [(20, 1), (60, 1)].into();
            cluster.start(2, report.service(fees(has_store))).await?;
            advance_to(&cluster, 82).await;
            cluster.deploy(report.service(fees(has_store))).await?;
            cluster.node_of("s", "report").crash();
            cluster.restart_stopped().await?;
            advance_to(&cluster, 125).await;

            let problem = "report owes 2 ticks from 2030-01-01T00:00:20Z to 2030-01-01T00:01:00Z: use haulout run report --failed, or \
                           haulout dismiss report; the last error: no such table";
            assert!(problems(&cluster).await?.contains(problem), "{}", problems(&cluster).await?);
            assert_eq!((owed(&cluster).await?, failing_jobs(&cluster).await?), (vec![20, 60], 1));

            let client = cluster.client("s").await?;
            client.repeat_tick("report", at(20)).await?;
            cluster.advance(secs(1)).await;
            assert!(report.finished().contains(&20));
            assert_eq!(client.dismiss_ticks("report", ..at(60)).await?, 0);
            assert_eq!(client.dismiss_ticks("report", at(60)..=at(60)).await?, 1);
            assert!(!problems(&cluster).await?.contains("report"));
            assert_eq!((failing_jobs(&cluster).await?, report.finished().contains(&60)), (0, false));
            assert_eq!(client.dismiss_ticks("nothing", ..).await, Err(AdminError::NotFound));
            Ok(())
        });
    }
}

#[test]
fn each_tick_that_is_given_up_has_an_event_and_a_dismissal_ends_the_failure() {
    seeds(1, async |cluster| {
        let report = Report::default();
        cluster.start(1, report.service(Release { is_broken: true, ..fees(true) })).await?;
        let mut events = any(&cluster).events();
        advance_to(&cluster, 65).await;
        let mut given_up = Vec::new();
        while let Ok(event) = events.try_recv() {
            if let Event::TickGivenUp { tick, error, .. } = event {
                given_up.push((second(tick), error));
            }
        }
        assert_eq!(given_up, [20, 40, 60].map(|tick| (tick, "no such table".into())));
        let history = any(&cluster).describe("report").await?.history;
        assert!(history.iter().any(|entry| entry.predicate().contains("a tick was given up: no such table")));

        assert_eq!(any(&cluster).dismiss_ticks("report", ..).await?, 3);
        let condition = any(&cluster).explain("report").await?.child.condition;
        assert_eq!((problems(&cluster).await?, condition), (String::new(), Condition::Running));
        Ok(())
    });
}

/// Method: each tick fails on all three nodes, so the job keeps moving.
#[test]
#[ignore = "slow"]
fn a_job_is_failing_since_its_first_failure_on_whichever_node_it_runs() {
    for (has_store, retries) in [(true, 2), (false, 0)] {
        seeds(1, async |cluster| {
            let report = Report::default();
            let schedule = Schedule::every(secs(30)).retries(retries);
            report.state().failures = (2..=8).map(|tick| (tick * 30, 9)).collect();
            cluster.start(3, report.service(Release { schedule, has_store, ..every(30) })).await?;
            let mut filter = ChildFilter::default();
            filter.conditions = vec![Condition::Failing];

            let mut nodes = Vec::new();
            for tick in (60..=240).step_by(30) {
                advance_to(&cluster, tick + 20).await;
                for node in cluster.nodes() {
                    let found = node.supervisor().find_children(filter.clone()).await?.children;
                    let [job] = &found[..] else { panic!("after the tick {tick}: {found:?}") };
                    assert_eq!(job.info.last_error.as_deref().map(|error| error.contains("no such table")), Some(true));
                    nodes.push(job.info.node.clone());
                }
                assert_eq!(any(&cluster).explain("report").await?.child.condition, Condition::Failing);
                let problems = any(&cluster).status().await?.problems();
                let [problem] = &problems[..] else { panic!("{problems:?}") };
                let failures = report.state().begun.len() - 1;
                let streak = "failed since 2030-01-01T00:01:00Z, and the last success was at 2030-01-01T00:00:30Z";
                assert!(problem.text.contains(streak), "{problem:?}");
                assert_eq!(problem.since.map(second), Some(60));
                assert_eq!(progress(&cluster).await?.failures_in_a_row, failures as u64);
            }
            nodes.dedup();
            assert!(nodes.len() > 1);

            advance_to(&cluster, 275).await;
            assert_eq!(any(&cluster).find_children(filter).await?.matched, 0);
            assert_eq!(problems(&cluster).await?, "");
            Ok(())
        });
    }
}

#[test]
fn a_cancelled_run_is_not_retried_whether_it_waits_or_runs() {
    for has_store in [true, false] {
        seeds(1, async |cluster| {
            let report = Report::default();
            cluster.start(2, report.service(Release { has_store, work: secs(20), ..every(100) })).await?;
            let client = cluster.client("s").await?;
            for request in [10, 11] {
                advance_to(&cluster, request).await;
                client.run_job("report").await?;
            }
            let requested = progress(&cluster).await?.requested;
            assert_eq!(client.cancel_runs("report", requested[1]..).await?, 1);
            assert!(progress(&cluster).await?.running().is_some());
            assert_eq!(client.cancel_runs("report", ..).await?, 1);
            cluster.node_of("s", "report").crash();

            // A tick of the schedule is no manual run.
            advance_to(&cluster, 105).await;
            assert_eq!(any(&cluster).cancel_runs("report", ..).await?, 0);
            advance_to(&cluster, 125).await;
            assert_eq!((outcomes(&cluster).await?, report.finished()), (vec![Cancelled, Succeeded], vec![100]));
            assert!(!problems(&cluster).await?.contains("report"));
            Ok(())
        });
    }
}

#[test]
fn a_job_can_move_again_after_its_run_was_cancelled() {
    seeds(1, async |cluster| {
        let report = Report::default();
        cluster.start(2, report.service(Release { work: secs(500), ..every(3_600) })).await?;
        advance_to(&cluster, 5).await;
        let runner = cluster.node_of("s", "report");
        let other = cluster.nodes().into_iter().find(|node| node.name() != runner.name()).unwrap();
        any(&cluster).run_job("report").await?;
        any(&cluster).cancel_runs("report", ..).await?;
        any(&cluster).move_child("report", other.name()).await?;
        cluster.advance(secs(3)).await;
        assert_eq!(cluster.node_of("s", "report").name(), other.name());
        Ok(())
    });
}

/// Method: the suspension interrupts a manual run, in each way in which a run can stop. A deploy may follow each change.
#[test]
#[ignore = "slow"]
fn a_suspended_job_takes_cancellations_and_dismissals() {
    let shutdowns = [Shutdown::Brutal, Shutdown::Timeout(secs(2)), Shutdown::Timeout(secs(600))];
    for (has_store, shutdown) in [true, false].into_iter().flat_map(|store| shutdowns.map(|shutdown| (store, shutdown)))
    {
        seeds(2, async |cluster| {
            let report = Report::default();
            report.state().failures = [(60, 1)].into();
            let schedule = Schedule::every(secs(60)).catch_up(true).retries(0);
            let options = ChildOptions::default().shutdown(shutdown);
            let release = Release { schedule, options, has_store, work: secs(20), ..every(60) };
            cluster.start(3, report.service(release.clone())).await?;
            advance_to(&cluster, 81).await;
            any(&cluster).run_job("report").await?;
            cluster.advance(secs(1)).await;
            any(&cluster).suspend_child("report").await?;
            cluster.advance(secs(3)).await;

            assert_eq!(any(&cluster).cancel_runs("report", ..).await?, 1);
            if cluster.random(0..2) == 0 {
                cluster.deploy(report.service(release.clone())).await?;
            }
            cluster.advance(secs(11)).await;
            assert!(problems(&cluster).await?.starts_with("report owes the tick of 2030-01-01T00:01:00Z"));
            assert_eq!(any(&cluster).dismiss_ticks("report", ..).await?, 1);
            assert_eq!((problems(&cluster).await?, progress(&cluster).await?.manual_runs), (String::new(), 0));
            if cluster.random(0..2) == 0 {
                cluster.deploy(report.service(release)).await?;
            }

            any(&cluster).resume_child("report").await?;
            advance_to(&cluster, 145).await;
            assert_eq!(report.state().begun, [60, 81, 120]);
            assert_eq!(report.finished(), [120]);
            assert_eq!(problems(&cluster).await?, "");
            Ok(())
        });
    }
}

#[test]
fn a_terminated_job_owes_its_ticks_until_they_are_dismissed_and_an_outage_is_no_success() {
    seeds(1, async |cluster| {
        let report = Report::default();
        cluster.start(2, report.service(Release { is_broken: true, ..fees(true) })).await?;
        advance_to(&cluster, 22).await;
        any(&cluster).terminate_child("report").stopped(secs(5)).await?;
        assert!(problems(&cluster).await?.contains("owes the tick of"));

        cluster.store().down();
        assert!(any(&cluster).dismiss_ticks("report", ..).await.is_err());
        cluster.store().up();
        cluster.advance(secs(15)).await;
        assert_eq!(any(&cluster).dismiss_ticks("report", ..).await?, 1);
        assert!(!problems(&cluster).await?.contains("owes"));
        any(&cluster).restart_child("report").await?;
        cluster.advance(secs(1)).await;
        assert!(!owed(&cluster).await?.contains(&20));
        Ok(())
    });
}

#[test]
fn a_run_that_holds_up_a_terminate_can_be_cancelled_on_any_node() {
    for (has_store, index) in [(true, 0), (true, 1), (false, 0), (false, 1)] {
        seeds(1, async |cluster| {
            let report = Report::default();
            let options = ChildOptions::default().shutdown(Shutdown::Timeout(secs(600)));
            let nodes = cluster
                .start(2, report.service(Release { options, has_store, work: secs(10), ..every(3_600) }))
                .await?;
            advance_to(&cluster, 5).await;
            any(&cluster).move_child("report", nodes[index].name()).await?;
            advance_to(&cluster, 7).await;
            any(&cluster).run_job("report").await?;
            advance_to(&cluster, 8).await;
            any(&cluster).terminate_child("report").await?;
            assert_eq!(any(&cluster).cancel_runs("report", ..).await?, 1);
            advance_to(&cluster, 20).await;
            assert_eq!(report.finished(), [0; 0]);
            Ok(())
        });
    }
}

#[test]
fn a_job_that_was_deleted_owes_nothing() {
    seeds(1, async |cluster| {
        cluster.start(2, Report::default().service(Release { is_broken: true, ..fees(true) })).await?;
        advance_to(&cluster, 22).await;
        any(&cluster).delete_child("report").await?;
        cluster.advance(secs(11)).await;
        assert_eq!((problems(&cluster).await?.contains("owes"), failing_jobs(&cluster).await?), (false, 0));
        Ok(())
    });
}
