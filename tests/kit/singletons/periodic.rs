//! Periodic jobs through deploys, crashes, outages, changes of the clock and failures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use haulout::admin::AttemptOutcome;
use haulout::singletons::{ChildOptions, Schedule};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildContext, LoadError, Node, SaveError, Shutdown, StateError, Supervisor};

use super::app::{any, problems};
use crate::{millis, secs, seeds};

/// The second at which each run of the kit begins.
pub(super) const START: u64 = 1_893_456_000;

pub(super) fn second(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs() - START
}

#[derive(Default)]
pub(super) struct State {
    /// The tick of each attempt, in seconds from the start of the run.
    pub(super) begun: Vec<u64>,
    finished: Vec<u64>,
    /// How many more attempts at a tick fail.
    pub(super) failures: BTreeMap<u64, u32>,
    panics: bool,
    /// How often an attempt has ended after a later one had begun.
    overlaps: usize,
}

#[derive(Clone, Default)]
pub(super) struct Report(Arc<Mutex<State>>);

#[derive(Clone)]
pub(super) struct Release {
    pub(super) schedule: Schedule,
    pub(super) options: ChildOptions,
    pub(super) has_store: bool,
    pub(super) has_messages: bool,
    pub(super) work: Duration,
    pub(super) is_broken: bool,
    pub(super) version: &'static str,
}

pub(super) fn every(seconds: u64) -> Release {
    Release {
        schedule: Schedule::every(secs(seconds)),
        options: ChildOptions::default(),
        has_store: true,
        has_messages: false,
        work: millis(100),
        is_broken: false,
        version: "",
    }
}

impl Report {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(super) fn finished(&self) -> Vec<u64> {
        self.state().finished.clone()
    }

    pub(super) fn service(&self, release: Release) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + use<> {
        let report = self.clone();
        async move |host| {
            let mut scope = Node::builder(host.config()).start().await?.scope("s").version(release.version);
            if release.has_store {
                scope = scope.store(host.store());
            }
            if release.has_messages {
                scope = scope.durable_messages();
            }
            let Release { schedule, options, work, is_broken, .. } = release.clone();
            let report = report.clone();
            let run = move |tick, _| report.clone().work(second(tick), work, is_broken);
            Ok(scope.periodic_with("report", schedule, options, run).join().await?)
        }
    }

    async fn work(self, tick: u64, duration: Duration, is_broken: bool) -> Result<(), BoxError> {
        self.state().begun.push(tick);
        let number = self.state().begun.len();
        tokio::time::sleep(duration).await;
        if self.state().panics {
            panic!("a null column");
        }

        let mut state = self.state();
        if state.begun.len() != number {
            state.overlaps += 1;
        }
        let failures = state.failures.entry(tick).or_default();
        if is_broken || *failures > 0 {
            *failures = failures.saturating_sub(1);
            return Err("no such table".into());
        }
        state.finished.push(tick);
        Ok(())
    }
}

pub(super) async fn advance_to(cluster: &Cluster, target: u64) {
    let target = UNIX_EPOCH + secs(START + target);
    cluster.advance(target.duration_since(cluster.now()).unwrap()).await;
}

/// Returns the outcomes in the history of the job.
pub(super) async fn outcomes(cluster: &Cluster) -> Result<Vec<AttemptOutcome>, BoxError> {
    let job = any(cluster).describe("report").await?.periodic.ok_or("the job has no progress")?;
    Ok(job.attempts.iter().map(|attempt| attempt.outcome).collect())
}

#[test]
#[ignore = "slow"]
fn twelve_deploys_in_six_periods_neither_miss_nor_repeat_a_tick() {
    for has_store in [true, false] {
        seeds(5, async |cluster| {
            let report = Report::default();
            let release = Release { has_store, work: secs(2), ..every(60) };
            cluster.start(2, report.service(release.clone())).await?;
            for deploy in 1..=12 {
                // Every other deploy begins shortly before a tick, or during it.
                advance_to(&cluster, deploy * 30 - 1 + cluster.random(0..3)).await;
                cluster.deploy(report.service(release.clone())).await?;
            }
            advance_to(&cluster, 390).await;
            assert_eq!(report.state().begun, [60, 120, 180, 240, 300, 360]);
            assert_eq!(report.finished(), [60, 120, 180, 240, 300, 360]);
            Ok(())
        });
    }
}

#[test]
fn a_deploy_aborts_a_long_tick_unless_the_shutdown_timeout_covers_it() {
    for (timeout, begun) in [(5, vec![60, 60]), (30, vec![60])] {
        seeds(3, async |cluster| {
            let report = Report::default();
            let options = ChildOptions::default().shutdown(Shutdown::Timeout(secs(timeout))).staying(true);
            let release = Release { options, work: secs(20), ..every(60) };
            cluster.start(1, report.service(release.clone())).await?;
            advance_to(&cluster, 61).await;
            cluster.deploy(report.service(release)).await?;
            advance_to(&cluster, 110).await;
            assert_eq!(report.state().begun, begun);
            assert_eq!(report.finished(), [60]);
            Ok(())
        });
    }
}

#[test]
fn a_tick_that_a_crash_cuts_off_runs_again() {
    for has_store in [true, false] {
        seeds(5, async |cluster| {
            let report = Report::default();
            cluster.start(2, report.service(Release { has_store, work: secs(2), ..every(30) })).await?;
            advance_to(&cluster, 31).await;
            cluster.node_of("s", "report").crash();
            advance_to(&cluster, 65).await;
            assert_eq!(report.finished(), [30, 60]);
            Ok(())
        });
    }
}

#[test]
fn a_tick_runs_again_if_and_only_if_its_end_was_not_saved() {
    for (is_saved, finished) in [(false, vec![30, 30]), (true, vec![30])] {
        seeds(3, async |cluster| {
            let report = Report::default();
            cluster.start(2, report.service(Release { work: secs(2), ..every(30) })).await?;
            // The start of the attempt has been saved by then.
            advance_to(&cluster, 31).await;
            if is_saved {
                cluster.store().crash_after_next_save("report");
            } else {
                cluster.store().crash_before_next_save("report");
            }
            advance_to(&cluster, 55).await;
            assert_eq!(report.finished(), finished);
            Ok(())
        });
    }
}

/// Goal: even the first tick of a job is not lost, and only the latest missed one runs unless the job catches up.
#[test]
fn missed_ticks_run_after_a_stop_of_all_nodes_or_a_suspension() {
    for (catches_up, is_suspended) in [(false, false), (true, false), (false, true), (true, true)] {
        seeds(2, async |cluster| {
            let report = Report::default();
            let schedule = Schedule::every(secs(20)).catch_up(catches_up);
            cluster.start(1, report.service(Release { schedule, has_store: !is_suspended, ..every(20) })).await?;
            advance_to(&cluster, 10).await;
            if is_suspended {
                any(&cluster).suspend_child("report").await?;
                advance_to(&cluster, 62).await;
                any(&cluster).resume_child("report").await?;
            } else {
                cluster.crash_all();
                advance_to(&cluster, 62).await;
                cluster.restart_stopped().await?;
            }
            advance_to(&cluster, 79).await;
            assert_eq!(report.finished(), if catches_up { vec![20, 40, 60] } else { vec![60] });
            Ok(())
        });
    }
}

#[test]
fn ticks_that_outlast_their_period_do_not_overlap() {
    seeds(2, async |cluster| {
        let report = Report::default();
        cluster.start(1, report.service(Release { work: secs(24), ..every(10) })).await?;
        advance_to(&cluster, 85).await;
        assert_eq!((report.finished(), report.state().overlaps), (vec![10, 30, 50], 0));
        Ok(())
    });
}

#[test]
fn a_clock_that_is_set_back_repeats_no_tick() {
    seeds(3, async |cluster| {
        let report = Report::default();
        let release = Release { has_messages: true, ..every(20) };
        cluster.start(2, report.service(release.clone())).await?;
        advance_to(&cluster, 5).await;
        cluster.skip(secs(100)).await;
        advance_to(&cluster, 125).await;
        cluster.undo_skip(secs(50));
        cluster.advance(secs(10)).await;
        cluster.deploy(report.service(release)).await?;
        advance_to(&cluster, 150).await;
        assert_eq!(report.finished(), [100, 120, 140]);
        Ok(())
    });
}

#[test]
fn a_release_with_another_schedule_follows_it_and_replays_nothing() {
    for has_store in [true, false] {
        seeds(3, async |cluster| {
            let report = Report::default();
            let release =
                |period| Release { schedule: Schedule::every(secs(period)).catch_up(true), has_store, ..every(1) };
            cluster.start(2, report.service(release(3_600))).await?;
            advance_to(&cluster, 42).await;
            cluster.deploy(report.service(release(20))).await?;
            advance_to(&cluster, 82).await;
            cluster.deploy(report.service(release(3_600))).await?;
            advance_to(&cluster, 130).await;
            assert_eq!(report.finished(), [60, 80]);
            Ok(())
        });
    }
}

#[test]
fn a_failed_tick_is_retried_and_operators_see_how_far_the_job_is() {
    seeds(2, async |cluster| {
        let report = Report::default();
        let schedule = Schedule::every(secs(30)).retries(2);
        cluster.start(1, report.service(Release { schedule, ..every(30) })).await?;
        report.state().failures = [(30, 2), (60, 9)].into();
        advance_to(&cluster, 33).await;
        assert_eq!(
            problems(&cluster).await?,
            "report has a tick that failed and is retried: no such table; 2 attempts have failed since 2030-01-01T00:00:30Z, and the \
             job has never succeeded"
        );
        advance_to(&cluster, 40).await;
        assert_eq!((report.finished(), problems(&cluster).await?), (vec![30], String::new()));

        advance_to(&cluster, 70).await;
        cluster.deploy(report.service(Release { schedule: Schedule::every(secs(30)).retries(2), ..every(30) })).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(report.state().begun, [30, 30, 30, 60, 60, 60]);
        assert_eq!(
            problems(&cluster).await?,
            "report has a tick that failed and was given up: no such table; 3 attempts have failed since 2030-01-01T00:01:00Z, and the \
             last success was at 2030-01-01T00:00:35Z; it owes the tick of 2030-01-01T00:01:00Z: use haulout run report --failed, or \
             haulout dismiss report"
        );
        assert_eq!(any(&cluster).stats().await?.periodic_jobs_failing, 1);
        let job = cluster.client("s").await?.describe("report").await?.periodic.unwrap();
        let ticks = [job.finished_tick, job.failed_tick, job.next_tick].map(|tick| second(tick.unwrap()));
        assert_eq!((ticks, job.failed_attempts, job.last_error.as_deref()), ([30, 60, 90], 3, Some("no such table")));

        report.state().panics = true;
        advance_to(&cluster, 100).await;
        assert!(problems(&cluster).await?.contains("it panicked: a null column"));
        report.state().panics = false;
        advance_to(&cluster, 122).await;
        assert_eq!((report.finished(), problems(&cluster).await?), (vec![30, 120], String::new()));
        Ok(())
    });
}

/// Goal: the tick succeeds on the other replica, and later ticks do not fail again.
#[test]
#[ignore = "slow"]
fn a_job_leaves_a_replica_on_which_its_ticks_fail() {
    for has_store in [true, false] {
        seeds(5, async |cluster| {
            let report = Report::default();
            let options = ChildOptions::default().staying(cluster.random(0..2) == 0);
            let release = Release { has_store, options, ..every(60) };
            cluster.start(1, report.service(Release { is_broken: true, ..release.clone() })).await?;
            cluster.start(1, report.service(release)).await?;
            advance_to(&cluster, 610).await;
            assert_eq!(report.finished(), Vec::from_iter((1..=10).map(|minute| minute * 60)));
            assert!(report.state().begun.len() <= 13);
            assert_eq!(problems(&cluster).await?, "");
            Ok(())
        });
    }
}

#[test]
fn an_outage_of_the_store_repeats_no_tick_and_stops_only_an_exclusive_job() {
    for (is_exclusive, finished) in [(true, vec![20, 60, 80]), (false, vec![20, 40, 60, 80])] {
        seeds(3, async |cluster| {
            let report = Report::default();
            let options = ChildOptions::default().exclusive(is_exclusive);
            cluster.start(2, report.service(Release { options, ..every(20) })).await?;
            advance_to(&cluster, 19).await;
            cluster.store().down();
            advance_to(&cluster, 62).await;
            cluster.store().up();
            advance_to(&cluster, 95).await;
            assert_eq!(report.finished(), finished);
            Ok(())
        });
    }
}

/// Goal: with a store, ticks never go back, and none is missed unless it was running in three crashes. The closure never fails here, so
/// only such a tick is owed.
#[test]
#[ignore = "slow"]
fn a_job_that_catches_up_runs_every_tick_through_chaos() {
    seeds(40, async |cluster| {
        let report = Report::default();
        let schedule = Schedule::every(secs(5)).catch_up(true);
        cluster.start(3, report.service(Release { schedule, work: secs(1), ..every(5) })).await?;
        cluster.advance(secs(10)).await;
        cluster.chaos(secs(100)).await;
        cluster.advance(secs(90)).await;
        let mut finished = report.finished();
        finished.dedup();
        assert!(finished.is_sorted(), "{finished:?}");
        let last = finished[finished.len() - 1];
        assert!(last + 7 >= second(cluster.now()));

        let owed = any(&cluster).describe("report").await?.periodic.unwrap().owed;
        for tick in (finished[0]..last).step_by(5).filter(|tick| !finished.contains(tick)) {
            assert!(owed.iter().any(|owed| second(owed.tick) == tick), "the tick {tick} is not owed");
            any(&cluster).repeat_tick("report", UNIX_EPOCH + secs(START + tick)).await?;
            cluster.advance(secs(5)).await;
            assert!(report.finished().contains(&tick), "the tick {tick} has not finished");
        }
        Ok(())
    });
}

async fn touch_state(ctx: ChildContext) -> Result<(), BoxError> {
    assert_eq!(ctx.load::<u32>().await, Err(LoadError::Reserved));
    assert_eq!(ctx.save(&1).await, Err(SaveError::State(StateError::Reserved)));
    assert_eq!(ctx.delete_saved().await, Err(SaveError::State(StateError::Reserved)));
    assert_eq!(ctx.hand_over(&1), Err(StateError::Reserved));
    assert_eq!(ctx.inherited::<u32>(), Err(StateError::Reserved));
    ctx.token().ok_or("the job has no token")?;
    Ok(())
}

#[test]
fn the_closure_cannot_touch_the_state_of_its_job() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let scope = host.scope("s").await?.periodic("report", Schedule::every(secs(5)), |_, ctx| touch_state(ctx));
            Ok(scope.join().await?)
        };
        cluster.start(1, service).await?;
        advance_to(&cluster, 12).await;
        let job = any(&cluster).describe("report").await?.periodic.unwrap();
        assert_eq!((job.finished_tick.map(second), job.last_error), (Some(10), None));
        Ok(())
    });
}

#[test]
fn a_job_does_not_overwrite_the_state_of_a_singleton_with_its_name() {
    seeds(1, async |cluster| {
        let save = |ctx: ChildContext| async move {
            ctx.load::<u32>().await?;
            ctx.save(&7_u32).await?;
            ctx.stopping().await;
            Ok(())
        };
        cluster
            .start(1, async move |host: Host| Ok(host.scope("s").await?.singleton("report", save).join().await?))
            .await?;
        cluster.advance(secs(1)).await;
        cluster.deploy(Report::default().service(every(5))).await?;
        cluster.advance(secs(5)).await;
        let advice = "the saved state of another child: use haulout delete report and then haulout restart report";
        assert!(problems(&cluster).await?.contains(advice));
        assert_eq!(cluster.store().saved::<u32>("report")?, Some(7));

        any(&cluster).delete_child("report").await?;
        any(&cluster).restart_child("report").await?;
        cluster.advance(secs(6)).await;
        assert_eq!(outcomes(&cluster).await?[0], AttemptOutcome::Succeeded);
        Ok(())
    });
}

/// Goal: an outage of all replicas does not leave the job on the one that is broken for good.
#[test]
#[ignore = "slow"]
fn a_job_returns_from_a_broken_replica_after_an_outage() {
    seeds(6, async |cluster| {
        let report = Report::default();
        cluster.start(1, report.service(Release { is_broken: true, ..every(10) })).await?;
        cluster.start(1, report.service(every(10))).await?;
        advance_to(&cluster, 200).await;
        report.state().panics = true;
        advance_to(&cluster, 225).await;
        report.state().panics = false;
        advance_to(&cluster, 325).await;
        assert!(report.finished().ends_with(&[300, 310, 320]), "{:?}", report.finished());
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_job_that_is_not_exclusive_keeps_its_pace_while_the_store_is_away() {
    seeds(3, async |cluster| {
        let report = Report::default();
        let release = Release { options: ChildOptions::default().exclusive(false), ..every(1) };
        cluster.start(1, report.service(release)).await?;
        advance_to(&cluster, 10).await;
        cluster.store().down();
        advance_to(&cluster, 60).await;
        assert!(report.finished().ends_with(&Vec::from_iter(25..60)), "{:?}", report.finished());

        cluster.store().up();
        advance_to(&cluster, 80).await;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        advance_to(&cluster, 110).await;
        assert!(report.finished().array_windows().all(|[last, next]| last < next));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_release_whose_first_ticks_fail_halts_the_rollout() {
    seeds(8, async |cluster| {
        let report = Report::default();
        let new = Release { version: "2", is_broken: true, ..every(5) };
        cluster.start(3, report.service(Release { version: "1", ..every(5) })).await?;
        cluster.advance(secs(20)).await;
        let replaced = cluster.node_of("s", "report");
        cluster.start(1, report.service(new.clone())).await?[0].supervisor().ready_for_rollout().await?;
        replaced.leave().await?;
        let next = cluster.start(1, report.service(new)).await?[0].supervisor();
        for _ in 0..20 {
            assert!(next.ready_for_rollout().await.unwrap_err().to_string().contains("no such table"));
            cluster.advance(secs(30)).await;
        }
        Ok(())
    });
}

/// Goal: a halted update loses no further tick of a job without retries, because the new version does not try that job again.
#[test]
#[ignore = "slow"]
fn a_job_without_retries_stays_on_the_old_release() {
    seeds(2, async |cluster| {
        let failures = Arc::new(AtomicUsize::new(0));
        let service = |version: &'static str| {
            let failures = failures.clone();
            let tick = move |_, _| {
                failures.fetch_add(usize::from(version == "2"), Ordering::Relaxed);
                std::future::ready(if version == "2" { Err("no such table".into()) } else { Ok(()) })
            };
            async move |host: Host| {
                let schedule = Schedule::every(secs(5)).retries(0);
                Ok(host.scope("s").await?.version(version).periodic("report", schedule, tick.clone()).join().await?)
            }
        };
        cluster.start(2, service("1")).await?;
        cluster.advance(secs(10)).await;
        let replaced = cluster.node_of("s", "report");
        cluster.start(1, service("2")).await?;
        replaced.leave().await?;
        cluster.advance(secs(180)).await;
        assert_eq!(failures.load(Ordering::Relaxed), 3);
        Ok(())
    });
}
