//! No tick of a periodic job is lost silently: it finishes, or the status names the job.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use haulout::admin::AttemptOutcome;
use haulout::singletons::{ChildOptions, Schedule};
use haulout::testing::{Cluster, Host, Test};
use haulout::{BoxError, ChildContext};

use super::app::{any, problems};
use super::periodic::{Release, Report, START, advance_to, every, outcomes, second};
use crate::{millis, secs, seeds};

#[derive(Clone, Copy, Debug)]
enum Look {
    Never,
    OnlyBefore,
    Awaits,
    Asks,
    AsksForReason,
    #[cfg(feature = "tokio-util")]
    TakesToken,
}

async fn work_and_look(ctx: ChildContext, look: Look) {
    match look {
        Look::OnlyBefore => assert!(!ctx.is_stopping() && ctx.stop_reason().is_none()),
        #[cfg(feature = "tokio-util")]
        Look::TakesToken => drop(ctx.cancellation_token()),
        _ => {}
    }
    tokio::time::sleep(secs(4)).await;
    match look {
        Look::Awaits => _ = tokio::time::timeout(millis(1), ctx.stopping()).await,
        Look::Asks => _ = ctx.is_stopping(),
        Look::AsksForReason => _ = ctx.stop_reason(),
        _ => {}
    }
}

/// Method: the node leaves during a tick that returns `Ok` within the shutdown timeout.
#[test]
fn a_tick_runs_again_if_and_only_if_its_closure_has_seen_the_stop_signal() {
    let looks = [
        (Look::Never, 1),
        (Look::OnlyBefore, 1),
        (Look::Awaits, 2),
        (Look::Asks, 2),
        (Look::AsksForReason, 2),
        #[cfg(feature = "tokio-util")]
        (Look::TakesToken, 2),
    ];
    for (look, expected) in looks {
        seeds(1, async |cluster| {
            let calls = Arc::new(AtomicUsize::new(0));
            let shared = calls.clone();
            let work = move |_, ctx| {
                shared.fetch_add(1, Ordering::Relaxed);
                async move {
                    work_and_look(ctx, look).await;
                    Ok(())
                }
            };
            let service = async move |host: Host| {
                Ok(host.scope("s").await?.periodic("report", Schedule::every(secs(20)), work.clone()).join().await?)
            };
            cluster.start(2, service).await?;
            advance_to(&cluster, 21).await;
            cluster.node_of("s", "report").leave().await?;
            advance_to(&cluster, 35).await;
            assert_eq!(calls.load(Ordering::Relaxed), expected, "{look:?}");
            Ok(())
        });
    }
}

/// Goal: that also holds if each tick follows the last one at once, and the job then does move.
#[test]
fn a_job_moves_only_between_its_ticks() {
    for (has_store, period) in [(true, 60), (false, 60), (true, 20), (false, 20)] {
        seeds(1, async |cluster| {
            let report = Report::default();
            let release = Release { has_store, work: secs(30), ..every(period) };
            let first = cluster.start(1, report.service(release.clone())).await?.remove(0);
            advance_to(&cluster, period + 1).await;
            let other = cluster.start(1, report.service(release)).await?.remove(0);
            other.supervisor().move_child("report", other.name()).await?;
            advance_to(&cluster, period + 29).await;
            assert_eq!(cluster.node_of("s", "report").name(), first.name());
            advance_to(&cluster, period + 31).await;
            assert_eq!(cluster.node_of("s", "report").name(), other.name());
            assert_eq!(report.finished(), [period]);
            assert!(!outcomes(&cluster).await?.contains(&AttemptOutcome::Interrupted));
            Ok(())
        });
    }
}

/// Method: without a store, the job's node or another is cut off or paused, so that a second run begins and then replaces the first.
#[test]
fn a_tick_that_has_begun_finishes_although_a_duplicate_replaces_its_run() {
    for (is_runner, is_paused) in [(false, false), (true, false), (true, true)] {
        seeds(2, async |cluster| {
            let report = Report::default();
            let release = Release { has_store: false, work: secs(40), ..every(1) };
            let once =
                Schedule::from_fn(|after| Some(UNIX_EPOCH + secs(START + if second(after) < 10 { 10 } else { 9_999 })));
            let nodes = cluster.start(3, report.service(Release { schedule: once, ..release })).await?;
            advance_to(&cluster, 12).await;
            let runner = cluster.node_of("s", "report");
            let faulty = nodes.iter().find(|node| (node.name() == runner.name()) == is_runner).unwrap();
            if is_paused {
                faulty.pause();
            } else {
                cluster.partition([faulty]);
            }
            cluster.advance(secs(20)).await;
            faulty.resume();
            cluster.heal();
            advance_to(&cluster, 100).await;
            assert_eq!(report.finished(), [10]);
            Ok(())
        });
    }
}

/// Method: the outage begins before the last tick of the old node, or after it.
#[test]
#[ignore = "slow"]
fn a_job_that_is_not_exclusive_goes_on_after_a_move_in_an_outage() {
    for down_at in [25, 41] {
        seeds(2, async |cluster| {
            let report = Report::default();
            let options = ChildOptions::default().exclusive(false);
            cluster.start(3, report.service(Release { options, ..every(20) })).await?;
            advance_to(&cluster, down_at).await;
            cluster.store().down();
            advance_to(&cluster, 42).await;
            // The leave may report that the last save is not committed.
            _ = cluster.node_of("s", "report").leave().await;
            advance_to(&cluster, 125).await;
            assert_eq!(report.finished(), [20, 40, 60, 80, 100, 120]);

            cluster.store().up();
            advance_to(&cluster, 138).await;
            cluster.crash_all();
            cluster.restart_stopped().await?;
            advance_to(&cluster, 175).await;
            assert_eq!(report.finished(), [20, 40, 60, 80, 100, 120, 140, 160]);
            Ok(())
        });
    }
}

/// A schedule with a tick at the second 10, and the next one a day later.
pub(super) fn nightly() -> Release {
    let schedule =
        Schedule::from_fn(|after| Schedule::every(secs(86_400)).next_after(after - secs(10))?.checked_add(secs(10)));
    Release { schedule: schedule.retries(0), work: secs(60), ..every(1) }
}

#[test]
fn a_tick_is_given_up_and_reported_after_three_crashes() {
    for replicas in [1, 3] {
        seeds(1, async |cluster| {
            let report = Report::default();
            cluster.start(replicas, report.service(nightly())).await?;
            advance_to(&cluster, 11).await;
            for _ in 0..3 {
                assert!(!problems(&cluster).await?.contains("report"));
                cluster.node_of("s", "report").crash();
                cluster.restart_stopped().await?;
                cluster.advance(secs(25)).await;
            }
            assert_eq!(outcomes(&cluster).await?, [AttemptOutcome::Crashed; 3]);
            assert!(
                problems(&cluster)
                    .await?
                    .contains("report has a tick that failed and was given up: it was running in 3 crashes")
            );
            Ok(())
        });
    }
}

/// Method: the only replica stops before the next one starts, so nothing is handed over. Then the store is away for longer than the lease.
#[test]
#[ignore = "slow"]
fn neither_deploys_nor_outages_count_as_crashes_or_use_up_retries() {
    seeds(2, async |cluster| {
        let report = Report::default();
        cluster.start(1, report.service(nightly())).await?;
        advance_to(&cluster, 11).await;
        for _ in 0..4 {
            cluster.leave_all().await?;
            cluster.restart_stopped().await?;
            cluster.advance(secs(5)).await;
        }
        for _ in 0..4 {
            cluster.store().down();
            cluster.advance(secs(12)).await;
            cluster.store().up();
            cluster.advance(secs(15)).await;
        }
        cluster.advance(secs(60)).await;
        let mut expected = vec![AttemptOutcome::Interrupted; 8];
        expected.push(AttemptOutcome::Succeeded);
        assert_eq!((outcomes(&cluster).await?, report.finished()), (expected, vec![10]));
        Ok(())
    });
}

/// Goal: the job follows the store's clock although the scope has no durable messages, and a clock that was ahead is reported.
#[test]
fn progress_in_the_future_is_reported_with_advice_that_works() {
    seeds(1, async |cluster| {
        let report = Report::default();
        cluster.start(2, report.service(every(20))).await?;
        cluster.advance(secs(1)).await;
        cluster.skip(secs(86_400)).await;
        cluster.advance(secs(11)).await;
        assert_eq!(report.finished(), [86_400]);
        cluster.undo_skip(secs(86_400));
        cluster.advance(secs(6)).await;
        assert!(problems(&cluster).await?.starts_with("report runs no tick until 2030-01-02T00:00:00Z"));

        any(&cluster).delete_child("report").await?;
        any(&cluster).restart_child("report").await?;
        cluster.advance(secs(22)).await;
        assert_eq!((report.finished().len(), problems(&cluster).await?), (2, String::new()));
        Ok(())
    });
}

const DAY: u64 = 86_400;

/// Lets the store's clock jump to a second of the run.
async fn skip_to(cluster: &Cluster, target: u64) {
    let target = UNIX_EPOCH + secs(START + target);
    cluster.skip(target.duration_since(cluster.now()).unwrap_or(Duration::ZERO)).await;
    cluster.advance(secs(11)).await;
}

/// Injects a random fault, which may last until the tick after the next is due.
async fn disturb(cluster: &Cluster, report: &Report, release: &Release, night: u64) -> Result<(), BoxError> {
    match cluster.random(0..6) {
        0 => cluster.deploy(report.service(release.clone())).await?,
        1 | 2 => {
            let running = Vec::from_iter(cluster.nodes().into_iter().filter(|node| node.is_running()));
            running[cluster.random(0..running.len() as u64) as usize].crash();
            cluster.restart_stopped().await?;
        }
        3 => {
            cluster.store().down();
            cluster.advance(secs(cluster.random(1..20))).await;
            cluster.store().up();
        }
        4 => _ = report.state().failures.insert(night, cluster.random(1..5) as u32),
        _ => {
            cluster.crash_all();
            if cluster.random(0..3) == 0 {
                skip_to(cluster, night + DAY + 60).await;
            }
            cluster.restart_stopped().await?;
        }
    }
    Ok(())
}

/// Goal: through a week of deploys, crashes, outages and errors, each tick of a nightly job finishes, or the status has named the job while
/// that tick or the next was the latest.
#[test]
#[ignore = "slow"]
fn every_tick_of_a_week_finishes_or_is_reported() {
    Test::new().time_limit(secs(20_000)).run(0..12, async |cluster| {
        let report = Report::default();
        let release = Release { schedule: Schedule::every(secs(DAY)).retries(2), work: secs(30), ..every(1) };
        cluster.start(3, report.service(release.clone())).await?;
        cluster.advance(secs(1)).await;
        let mut named_in = Vec::new();
        for night in (1..=7).map(|day| day * DAY) {
            skip_to(&cluster, night - 15).await;
            for round in 0..24 {
                if round < 6 && cluster.random(0..2) == 0 {
                    disturb(&cluster, &report, &release, night).await?;
                }
                cluster.advance(secs(10)).await;
                if problems(&cluster).await.unwrap_or_default().contains("report ") {
                    named_in.push(second(cluster.now()) / DAY * DAY);
                }
            }
        }

        let finished = report.finished();
        for night in (1..=7).map(|day| day * DAY) {
            let is_named = named_in.contains(&night) || named_in.contains(&(night + DAY));
            assert!(finished.contains(&night) || is_named, "{night}: finished {finished:?}, named in {named_in:?}");
        }
        Ok(())
    });
}
