//! What operators see of periodic jobs, and what they can ask of them.

use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use haulout::admin::AttemptOutcome::{Aborted, Failed, Interrupted, Running, Succeeded, TimedOut};
use haulout::admin::Condition;
use haulout::singletons::{ChildOptions, Schedule};
use haulout::testing::{Host, Test};
use haulout::{ChildContext, Shutdown};

use super::app::{any, problems};
use super::periodic::{Release, Report, START, advance_to, every, outcomes, second};
use crate::{secs, seeds};

#[test]
fn a_job_is_named_from_when_a_tick_is_overdue_until_one_finishes_in_time() {
    for has_store in [true, false] {
        seeds(1, async |cluster| {
            let report = Report::default();
            cluster.start(2, report.service(Release { has_store, work: secs(50), ..every(20) })).await?;
            advance_to(&cluster, 39).await;
            assert_eq!(problems(&cluster).await?, "");
            advance_to(&cluster, 41).await;
            let overdue = "report is overdue: no tick since that of 2030-01-01T00:00:20Z has finished before the next one fell due; ";
            let node = cluster.node_of("s", "report");
            let activity = format!("the tick of 2030-01-01T00:00:20Z has been running on {} for 2", node.name());
            assert!(problems(&cluster).await?.starts_with(&format!("{overdue}{activity}")));

            // The tick of 60 runs from 70, and again after the deploy.
            advance_to(&cluster, 71).await;
            cluster.deploy(report.service(Release { has_store, work: secs(15), ..every(20) })).await?;
            assert!(problems(&cluster).await?.starts_with(overdue));
            assert_eq!(cluster.node_of("s", "report").supervisor().stats().await?.periodic_jobs_overdue, 1);
            advance_to(&cluster, 158).await;
            assert_eq!(problems(&cluster).await?, "");
            assert!(any(&cluster).describe("report").await?.periodic.unwrap().skipped_ticks >= 1);
            Ok(())
        });
    }
}

/// Method: the job is terminated, and then all nodes are replaced, so that only the store knows its next tick.
#[test]
fn a_job_that_runs_nowhere_is_named_with_its_tick() {
    seeds(1, async |cluster| {
        let report = Report::default();
        cluster.start(2, report.service(every(20))).await?;
        advance_to(&cluster, 25).await;
        any(&cluster).terminate_child("report").await?;
        advance_to(&cluster, 65).await;
        cluster.deploy(report.service(every(20))).await?;
        cluster.advance(secs(11)).await;
        let text = problems(&cluster).await?;
        let expected =
            "no tick since that of 2030-01-01T00:00:40Z has finished before the next one fell due; it runs nowhere";
        assert_eq!(text.matches(expected).count(), 1, "{text}");

        let job = cluster.client("s").await?.jobs().await?.jobs.remove(0);
        assert_eq!((&*job.schedule, job.node, job.problem.is_some()), ("every 20s", None, true));
        let progress = job.progress.unwrap();
        assert_eq!((progress.finished_tick.map(second), progress.next_tick), (Some(20), None));
        assert_eq!(any(&cluster).describe("report").await?.periodic.unwrap().next_tick, None);
        let metrics = any(&cluster).metrics_of(any(&cluster).node().name()).await?;
        let next_tick = metrics.lines().find(|line| line.starts_with("haulout_job_next_tick_timestamp_seconds{"));
        assert!(next_tick.unwrap().ends_with(&format!(" {}", START + 40)), "{next_tick:?}");
        Ok(())
    });
}

#[test]
fn a_suspended_job_is_not_named_and_neither_is_one_that_was_just_resumed() {
    for has_store in [true, false] {
        seeds(1, async |cluster| {
            let report = Report::default();
            cluster.start(2, report.service(Release { has_store, work: secs(5), ..every(20) })).await?;
            advance_to(&cluster, 30).await;
            any(&cluster).suspend_child("report").await?;
            advance_to(&cluster, 101).await;
            assert_eq!(problems(&cluster).await?, "");
            assert!(any(&cluster).run_job("report").await.unwrap_err().to_string().contains("resume it first"));
            let job = any(&cluster).jobs().await?.jobs.remove(0);
            assert!(job.is_suspended && job.progress.is_some());

            any(&cluster).resume_child("report").await?;
            advance_to(&cluster, 103).await;
            assert_eq!(
                (problems(&cluster).await?, outcomes(&cluster).await?),
                (String::new(), vec![Succeeded, Running])
            );
            Ok(())
        });
    }
}

#[test]
fn a_job_without_a_next_tick_is_named() {
    seeds(1, async |cluster| {
        cluster
            .start(1, Report::default().service(Release { schedule: Schedule::from_fn(|_| None), ..every(1) }))
            .await?;
        cluster.advance(secs(1)).await;
        assert!(problems(&cluster).await?.starts_with("report has no next tick"));
        Ok(())
    });
}

/// Method: the request is made during a tick, and the node crashes as soon as it is acknowledged.
#[test]
fn a_manual_run_survives_a_crash_overlaps_no_tick_and_shifts_none() {
    seeds(2, async |cluster| {
        let calls = Arc::new(Mutex::new(Vec::new()));
        let shared = calls.clone();
        let work = move |tick, ctx: ChildContext| {
            shared.lock().unwrap().push((second(tick), ctx.is_manual_run()));
            async {
                tokio::time::sleep(secs(5)).await;
                Ok(())
            }
        };
        let service = async move |host: Host| {
            Ok(host.scope("s").await?.periodic("report", Schedule::every(secs(40)), work.clone()).join().await?)
        };
        cluster.start(2, service).await?;
        advance_to(&cluster, 42).await;
        cluster.client("s").await?.run_job("report").await?;
        assert_eq!(*calls.lock().unwrap(), [(40, false)]);
        cluster.node_of("s", "report").crash();
        advance_to(&cluster, 81).await;
        assert_eq!(*calls.lock().unwrap(), [(40, false), (42, true), (40, false), (80, false)]);
        Ok(())
    });
}

#[test]
fn a_request_waits_for_a_failover_and_is_not_acknowledged_in_an_outage() {
    seeds(1, async |cluster| {
        let report = Report::default();
        let options = ChildOptions::default().exclusive(false);
        cluster.start(3, report.service(Release { options, ..every(3_600) })).await?;
        advance_to(&cluster, 10).await;
        cluster.node_of("s", "report").crash();
        cluster.advance(secs(1)).await;
        any(&cluster).run_job("report").await?;
        cluster.advance(secs(1)).await;
        assert_eq!(outcomes(&cluster).await?, [Succeeded]);

        cluster.store().down();
        assert_matches!(any(&cluster).run_job("report").await, Err(haulout::commands::AdminError::Unanswered { .. }));
        cluster.advance(secs(15)).await;
        assert!(any(&cluster).run_job("report").await.unwrap_err().to_string().contains("its store is away"));
        assert_eq!(any(&cluster).run_job("nothing").await, Err(haulout::commands::AdminError::NotFound));
        Ok(())
    });
}

#[test]
fn a_failed_tick_can_be_repeated_with_its_time_after_a_deploy() {
    for has_store in [true, false] {
        seeds(1, async |cluster| {
            let report = Report::default();
            let release = Release { schedule: Schedule::every(secs(30)).retries(0), has_store, ..every(1) };
            cluster.start(1, report.service(release.clone())).await?;
            report.state().failures = [(30, 1)].into();
            advance_to(&cluster, 32).await;
            cluster.deploy(report.service(release)).await?;
            let tick = UNIX_EPOCH + secs(START + 30);
            any(&cluster).repeat_tick("report", tick).await?;
            cluster.advance(secs(1)).await;
            assert_eq!((report.finished(), problems(&cluster).await?), (vec![30], String::new()));
            assert!(any(&cluster).repeat_tick("report", tick).await.is_err());

            let attempts = any(&cluster).describe("report").await?.periodic.unwrap().attempts;
            let [failed, repeated] = &attempts[..] else { panic!("{attempts:?}") };
            assert_eq!(
                (failed.outcome, failed.is_manual, failed.error.as_deref()),
                (Failed, false, Some("no such table"))
            );
            assert_eq!((repeated.outcome, repeated.is_manual, repeated.tick), (Succeeded, true, tick));
            assert_eq!((second(failed.started), failed.duration.map(|took| took.as_millis() / 50)), (30, Some(2)));
            assert_ne!(failed.node, repeated.node);
            Ok(())
        });
    }
}

#[test]
fn an_attempt_that_exceeds_its_timeout_fails() {
    seeds(1, async |cluster| {
        let report = Report::default();
        let schedule = Schedule::every(secs(30)).timeout(secs(2)).retries(1);
        cluster.start(1, report.service(Release { schedule, work: secs(3), ..every(1) })).await?;
        advance_to(&cluster, 45).await;
        assert_eq!((outcomes(&cluster).await?, report.finished()), (vec![TimedOut; 2], vec![]));
        assert!(problems(&cluster).await?.contains("was given up: it has exceeded its timeout of 2s;"));
        Ok(())
    });
}

#[test]
fn an_attempt_can_be_aborted_while_a_stop_waits_for_it() {
    for is_terminated in [false, true] {
        seeds(1, async |cluster| {
            let report = Report::default();
            let options = ChildOptions::default().shutdown(Shutdown::Timeout(secs(1_200)));
            cluster.start(2, report.service(Release { options, work: secs(9_999), ..every(30) })).await?;
            let client = cluster.client("s").await?;
            assert!(!client.abort_attempt("report").await?);
            assert!(client.abort_attempt("nothing").await.is_err());
            advance_to(&cluster, 31).await;
            if is_terminated {
                client.terminate_child("report").await?;
            }
            client.restart_child("report").await?;
            cluster.advance(secs(6)).await;
            let text = problems(&cluster).await?;
            assert!(text.contains("the stop waits") && text.contains("haulout abort report"), "{text}");

            assert!(client.abort_attempt("report").await?);
            cluster.advance(secs(3)).await;
            assert_eq!(outcomes(&cluster).await?, [Aborted, Running]);
            Ok(())
        });
    }
}

#[test]
fn a_long_error_keeps_its_cause() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let fail = |_, _| async { Err(format!("{}: expired", "u".repeat(5_000)).into()) };
            Ok(host.scope("s").await?.periodic("report", Schedule::every(secs(5)), fail).join().await?)
        };
        cluster.start(1, service).await?;
        advance_to(&cluster, 7).await;
        assert!(problems(&cluster).await?.contains("u: expired;"));
        let job = any(&cluster).describe("report").await?.periodic.unwrap();
        assert!(job.attempts[0].error.as_ref().unwrap().ends_with("u: expired"));
        Ok(())
    });
}

/// Goal: a node that joins is ready although the job that it will own is in a long tick.
#[test]
fn a_rolling_update_does_not_wait_for_a_tick() {
    seeds(2, async |cluster| {
        let report = Report::default();
        let release = |version| Release { version, work: secs(500), ..every(600) };
        cluster.start(3, report.service(release("1"))).await?;
        cluster.advance(secs(1)).await;
        cluster.skip(secs(600)).await;
        cluster.advance(secs(11)).await;
        let began = cluster.now();
        cluster.deploy(report.service(release("2"))).await?;
        assert!(cluster.now() < began + secs(120));
        assert_eq!(outcomes(&cluster).await?.first(), Some(&Interrupted));
        Ok(())
    });
}

/// Method: a release with few jobs, whose kinds fit, is replaced by one with 5,000, and that by one with a job more and a job less.
#[test]
#[ignore = "slow"]
fn thousands_of_jobs_run_each_tick_once_through_deploys() {
    Test::new().watchdog(secs(600)).run(0..1, async |cluster| {
        let ticks = Arc::new(Mutex::new(Vec::new()));
        let service = |version: &'static str, tenants: std::ops::Range<usize>| {
            let ticks = ticks.clone();
            async move |host: Host| {
                let mut scope = host.scope("s").await?.version(version);
                for tenant in tenants.clone() {
                    let ticks = ticks.clone();
                    let work = move |tick, _| {
                        ticks.lock().unwrap().push((second(tick), tenant));
                        async { Ok(()) }
                    };
                    scope = scope.periodic(&format!("nightly-report-{tenant}"), Schedule::every(secs(150)), work);
                }
                Ok(scope.join().await?)
            }
        };
        let mut expected = Vec::new();
        for (version, tenants, tick) in [("1", 0..100, 150), ("2", 0..5_000, 300), ("3", 1..5_001, 450)] {
            if version == "1" {
                cluster.start(2, service(version, tenants.clone())).await?;
            } else {
                cluster.deploy(service(version, tenants.clone())).await?;
            }
            advance_to(&cluster, tick + 10).await;
            assert_eq!(problems(&cluster).await?, "");
            expected.extend(tenants.map(|tenant| (tick, tenant)));
        }
        ticks.lock().unwrap().sort_unstable();
        assert!(*ticks.lock().unwrap() == expected, "{} of {} ticks", ticks.lock().unwrap().len(), expected.len());
        let jobs = cluster.client("s").await?.jobs().await?.jobs;
        assert_eq!(jobs.iter().filter(|job| job.node.is_some()).count(), 5_000);
        Ok(())
    });
}

/// Method: the failures end at each step of the job's way from node to node, and of the nodes' tests.
#[test]
#[ignore = "slow"]
fn a_job_is_failing_while_its_ticks_fail_and_running_after_they_recover() {
    for (nodes, until) in [1, 2, 3].into_iter().flat_map(|nodes| [14, 26, 34, 50, 70, 100].map(|until| (nodes, until)))
    {
        seeds(1, async |cluster| {
            let report = Report::default();
            report.state().failures = (0..until).map(|tick| (tick, 1)).collect();
            let release = Release { schedule: Schedule::every(secs(2)).retries(0), ..every(2) };
            cluster.start(nodes, report.service(release)).await?;
            let child = async || any(&cluster).explain("report").await.map(|explanation| explanation.child);
            advance_to(&cluster, 11).await;
            while report.state().failures.values().all(|left| *left == 1)
                || child().await?.condition != Condition::Failing
            {
                cluster.advance(secs(1)).await;
                assert!(second(cluster.now()) <= until, "{:?}", child().await?);
            }
            assert_eq!(problems(&cluster).await?.lines().filter(|line| line.contains("report")).count(), 1);

            for at in (until + 9..until + 130).step_by(4) {
                advance_to(&cluster, at).await;
                let child = child().await?;
                assert_eq!(
                    (child.condition, child.info.last_error),
                    (Condition::Running, None),
                    "{nodes} nodes, {until}, at {at}"
                );
            }
            Ok(())
        });
    }
}
