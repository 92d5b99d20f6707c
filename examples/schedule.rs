//! A job that runs at the times of a cron expression, once in the whole cluster and without a store. `docs/schedules.md` explains it.
//!
//! `cargo run --example schedule` prints a line every five seconds. `cargo test --example schedule --features testing` takes it through
//! deploys and crashes.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, StartReason};
use serde::{Deserialize, Serialize};

/// The longest sleep, so that the job notices when the wall clock is set.
const SLEEP_MAX: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Job {
    cron: String,
    zone: String,
    /// A job that is behind runs the ticks of this last stretch. After a crash, it does so whether or not the lost run has got to them.
    catch_up: Duration,
}

impl Child for Job {
    const KIND: &'static str = "job";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let cron = parse_cron(&self.cron)?;
        let zone: Tz = self.zone.parse()?;
        let mut done_until: SystemTime = match ctx.inherited()? {
            Some(time) => time,
            None if *ctx.start_reason() == StartReason::FirstKnown => ctx.now(),
            None => ctx.now() - self.catch_up,
        };
        loop {
            ctx.hand_over(&done_until)?;
            let after = DateTime::<Utc>::from(done_until).with_timezone(&zone);
            let next = cron.find_next_occurrence(&after, false)?;
            tokio::select! {
                biased;
                () = ctx.stopping() => return Ok(()),
                () = sleep_until(&ctx, next.into()) => {}
            }
            let tick = skip_old_ticks(&cron, next, ctx.now(), self.catch_up)?;
            work(tick).await;
            done_until = tick.into();
        }
    }
}

/// By croner's default, `0 2,14 * * *` would miss 02:00 when daylight saving begins, and run it twice when it ends.
fn parse_cron(text: &str) -> Result<Cron, CronError> {
    CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build().parse(text)
}

/// Returns the first tick from `due` on that is recent enough to run, or else the latest one that is due.
fn skip_old_ticks(
    cron: &Cron,
    due: DateTime<Tz>,
    now: SystemTime,
    catch_up: Duration,
) -> Result<DateTime<Tz>, CronError> {
    let now = DateTime::<Utc>::from(now).with_timezone(&due.timezone());
    // At least a minute, so that a move loses no tick.
    let too_old = now - catch_up.max(Duration::from_secs(60));
    if due > too_old {
        return Ok(due);
    }
    let latest = cron.find_previous_occurrence(&now, true)?;
    if latest <= too_old {
        return Ok(latest);
    }
    cron.find_next_occurrence(&too_old, false)
}

async fn sleep_until(ctx: &ChildContext, time: SystemTime) {
    while let Ok(left) = time.duration_since(ctx.now())
        && !left.is_zero()
    {
        tokio::time::sleep(left.min(SLEEP_MAX)).await;
    }
}

#[cfg(not(all(test, feature = "testing")))]
async fn work(tick: DateTime<Tz>) {
    println!("tick {tick}");
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let shutdown = haulout::shutdown_signal()?;
    let job = Job { cron: "*/5 * * * * *".into(), zone: "Europe/Berlin".into(), catch_up: Duration::ZERO };
    let node = Node::builder(Config::from_env()?).start().await?;
    node.scope("jobs").kind::<Job>().children([ChildSpec::new("report", &job)?]).join().await?;
    shutdown.await;
    Ok(node.leave().await?)
}

#[cfg(all(test, feature = "testing"))]
use tests::work;

#[cfg(all(test, feature = "testing"))]
mod tests {
    use std::cell::{Cell, RefCell};

    use haulout::Supervisor;
    use haulout::testing::{Cluster, Host, seeds};

    use super::*;

    thread_local! {
        /// The kit runs all nodes on the thread of the test.
        static TICKS: RefCell<Vec<DateTime<Tz>>> = const { RefCell::new(Vec::new()) };
        static PANICS_AT: Cell<Option<DateTime<Tz>>> = const { Cell::new(None) };
    }

    pub(super) async fn work(tick: DateTime<Tz>) {
        assert_ne!(PANICS_AT.get(), Some(tick), "this tick always panics");
        TICKS.with_borrow_mut(|ticks| ticks.push(tick));
    }

    fn service(cron: &'static str, catch_up: u64) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone {
        async move |host: Host| {
            let job = Job { cron: cron.into(), zone: "Europe/Berlin".into(), catch_up: Duration::from_secs(catch_up) };
            let node = Node::builder(host.config()).start().await?;
            Ok(node.scope("jobs").kind::<Job>().children([ChildSpec::new("report", &job)?]).join().await?)
        }
    }

    /// Returns the seconds from each tick to the next.
    fn take_gaps() -> Vec<i64> {
        TICKS.take().windows(2).map(|pair| (pair[1] - pair[0]).num_seconds()).collect()
    }

    #[test]
    fn a_deploy_neither_misses_nor_repeats_a_tick() {
        seeds(1, async |cluster| {
            cluster.start(3, service("* * * * * *", 0)).await?;
            cluster.advance(Duration::from_secs(5)).await;
            cluster.deploy(service("* * * * * *", 0)).await?;
            cluster.advance(Duration::from_secs(5)).await;
            let gaps = take_gaps();
            assert!(gaps.len() >= 9 && gaps.iter().all(|gap| *gap == 1), "{gaps:?}");
            Ok(())
        });
    }

    async fn gaps_around_a_lost_host(cluster: &Cluster, catch_up: u64) -> Result<Vec<i64>, BoxError> {
        cluster.start(3, service("* * * * * *", catch_up)).await?;
        cluster.advance(Duration::from_secs(40)).await;
        cluster.node_of("jobs", "report").power_off();
        cluster.advance(Duration::from_secs(30)).await;
        Ok(take_gaps().into_iter().filter(|gap| *gap != 1).collect())
    }

    #[test]
    fn a_crash_misses_ticks_without_catching_up_and_repeats_some_with_it() {
        seeds(1, async |cluster| {
            let gaps = gaps_around_a_lost_host(&cluster, 0).await?;
            assert!(matches!(gaps[..], [gap] if gap > 1), "{gaps:?}");
            Ok(())
        });
        seeds(1, async |cluster| {
            let gaps = gaps_around_a_lost_host(&cluster, 30).await?;
            assert!(matches!(gaps[..], [gap] if gap < 1), "{gaps:?}");
            Ok(())
        });
    }

    #[test]
    fn a_resumed_job_runs_only_the_ticks_within_catch_up() {
        for (catch_up, expected) in [(0, 1), (120, 2)] {
            seeds(1, async |cluster| {
                let supervisor = cluster.start(1, service("* * * * *", catch_up)).await?[0].supervisor();
                cluster.advance(Duration::from_secs(70)).await;
                supervisor.suspend_child("report").await?;
                let last = SystemTime::from(TICKS.take().pop().ok_or("no tick has run")?);
                // Halfway between two ticks.
                let resume_at = last + Duration::from_secs(3 * 60 + 30);
                cluster.advance(resume_at.duration_since(cluster.now())?).await;
                supervisor.resume_child("report").await?;
                cluster.advance(Duration::from_secs(5)).await;
                assert_eq!(TICKS.take().len(), expected);
                Ok(())
            });
        }
    }

    #[test]
    fn a_tick_that_always_panics_is_the_only_one_missed() {
        seeds(1, async |cluster| {
            cluster.start(1, service("* * * * *", 0)).await?;
            cluster.advance(Duration::from_secs(70)).await;
            let last = TICKS.take().pop().ok_or("no tick has run")?;
            PANICS_AT.set(Some(last + Duration::from_secs(60)));
            cluster.advance(Duration::from_secs(240)).await;
            PANICS_AT.set(None);
            let minutes: Vec<i64> = TICKS.take().into_iter().map(|tick| (tick - last).num_minutes()).collect();
            assert_eq!(minutes, [2, 3, 4]);
            assert!(!cluster.failures().is_empty());
            Ok(())
        });
    }

    fn in_berlin(time: &str) -> DateTime<Tz> {
        DateTime::parse_from_rfc3339(time).unwrap().with_timezone(&Tz::Europe__Berlin)
    }

    #[test]
    fn the_latest_due_tick_runs_however_old_it_is() {
        let due = in_berlin("2030-01-01T02:00:00+01:00");
        for (cron, now, expected) in [
            ("* * * * *", "2030-01-01T10:00:00+01:00", "2030-01-01T10:00:00+01:00"),
            ("0 2 * * *", "2030-01-01T10:00:00+01:00", "2030-01-01T02:00:00+01:00"),
            ("0 2,14 * * *", "2030-03-31T03:00:00.5+02:00", "2030-03-31T03:00:00+02:00"),
            ("0 2,14 * * *", "2030-03-31T10:00:00+02:00", "2030-03-31T03:00:00+02:00"),
            ("0 2,14 * * *", "2030-10-27T02:30:00+01:00", "2030-10-27T02:00:00+02:00"),
        ] {
            let tick = skip_old_ticks(&parse_cron(cron).unwrap(), due, in_berlin(now).into(), Duration::ZERO);
            assert_eq!(tick.unwrap(), in_berlin(expected), "{cron} at {now}");
        }
    }

    #[test]
    fn a_time_of_day_runs_once_when_the_clocks_change_and_an_interval_keeps_its_pace() {
        let spring = "2030-03-31T01:30:00+01:00";
        let autumn = "2030-10-27T01:30:00+02:00";
        for (text, start, expected) in [
            ("0 3 * * *", spring, ["03-31 03:00 CEST", "04-01 03:00 CEST"]),
            ("0 2,14 * * *", spring, ["03-31 03:00 CEST", "03-31 14:00 CEST"]),
            ("0 2,14 * * *", autumn, ["10-27 02:00 CEST", "10-27 14:00 CET"]),
            ("0 * * * *", autumn, ["10-27 02:00 CEST", "10-27 02:00 CET"]),
        ] {
            let cron = parse_cron(text).unwrap();
            let mut tick = in_berlin(start);
            for time in expected {
                tick = cron.find_next_occurrence(&tick, false).unwrap();
                assert_eq!(tick.format("%m-%d %H:%M %Z").to_string(), time, "{text}");
            }
        }
    }
}
