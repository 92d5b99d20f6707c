//! A job that runs at the times of a cron expression, once in the whole cluster and without a store. `docs/schedules.md` explains it.
//!
//! `cargo run --example schedule` prints a line every five seconds. `cargo test --example schedule --features testing` takes it through
//! deploys and crashes.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::Cron;
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, StartReason};
use serde::{Deserialize, Serialize};

/// The longest sleep, so that the job notices when the wall clock is set.
const SLEEP_MAX: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Job {
    cron: String,
    zone: String,
    /// After a crash, the ticks of this last stretch are run, whether or not the lost run has got to them.
    catch_up: Duration,
}

impl Child for Job {
    const KIND: &'static str = "job";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let cron: Cron = self.cron.parse()?;
        let zone: Tz = self.zone.parse()?;
        let mut done_until: SystemTime = match ctx.inherited()? {
            Some(time) => time,
            None if *ctx.start_reason() == StartReason::FirstKnown => ctx.now(),
            None => ctx.now() - self.catch_up,
        };
        loop {
            ctx.hand_over(&done_until)?;
            let after = DateTime::<Utc>::from(done_until).with_timezone(&zone);
            let tick = cron.find_next_occurrence(&after, false)?;
            tokio::select! {
                biased;
                () = ctx.stopping() => return Ok(()),
                () = sleep_until(&ctx, tick.into()) => {}
            }
            work(tick).await;
            done_until = tick.into();
        }
    }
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
    use std::cell::RefCell;

    use haulout::Supervisor;
    use haulout::testing::{Cluster, Host, seeds};

    use super::*;

    thread_local! {
        /// The kit runs all nodes on the thread of the test.
        static TICKS: RefCell<Vec<DateTime<Tz>>> = const { RefCell::new(Vec::new()) };
    }

    pub(super) async fn work(tick: DateTime<Tz>) {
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
    fn a_daily_job_follows_the_clocks_of_its_zone() {
        let cron: Cron = "0 3 * * *".parse().unwrap();
        let before_summer: DateTime<Utc> = "2030-03-30T02:00:00Z".parse().unwrap();
        let next = cron.find_next_occurrence(&before_summer.with_timezone(&Tz::Europe__Berlin), false).unwrap();
        assert_eq!(next.to_rfc3339(), "2030-03-31T03:00:00+02:00");
    }
}
