//! Two periodic jobs, which run once in the whole cluster: one for every five seconds, and one for each night. `docs/schedules.md` explains
//! them.
//!
//! `cargo run --features cron --example schedule` prints a line every five seconds. In another terminal, try `haulout jobs`,
//! `haulout run report` and `haulout describe report`. `cargo test --features cron,testing --example schedule` takes the nightly job
//! through both changes of daylight saving time.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use haulout::singletons::{ChildOptions, Schedule};
use haulout::{BoxError, ChildContext, Config, Node, Shutdown};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN).init();
    let node = Node::builder(Config::from_env()?).start().await?;
    let scope = node.scope("jobs");

    let schedule = Schedule::every(Duration::from_secs(5));
    let scope = scope.periodic("cleanup", schedule, |tick, _ctx| clean_up(tick));

    let longest = Duration::from_mins(20); // longer than a report takes
    let schedule = Schedule::cron("0 3 * * *", "Europe/Berlin")?.timeout(longest);
    let options = ChildOptions::default().shutdown(Shutdown::Timeout(longest));
    let scope = scope.periodic_with("report", schedule, options, report);

    Ok(scope.serve().await?)
}

async fn clean_up(tick: SystemTime) -> Result<(), BoxError> {
    println!("cleaning up at {}", DateTime::<Utc>::from(tick));
    Ok(())
}

async fn report(tick: SystemTime, ctx: ChildContext) -> Result<(), BoxError> {
    let title = if ctx.is_manual_run() { "the requested report" } else { "the nightly report" };
    println!("{title} of {}", DateTime::<Utc>::from(tick));
    Ok(())
}

#[cfg(all(test, feature = "testing"))]
mod tests {
    use std::sync::{Arc, Mutex};

    use haulout::testing::{Cluster, Host, seeds};

    use super::*;

    const STEP: Duration = Duration::from_mins(30);

    /// Returns the ticks in the three hours after a time, in UTC. All nodes are replaced every half hour.
    async fn ticks_after(cluster: &Cluster, expression: &'static str, start: &str) -> Result<Vec<String>, BoxError> {
        let ticks = Arc::new(Mutex::new(Vec::new()));
        let shared = ticks.clone();
        let service = async move |host: Host| {
            let ticks = shared.clone();
            let note = move |tick, _| {
                ticks.lock().unwrap().push(DateTime::<Utc>::from(tick).format("%H:%M").to_string());
                async { Ok(()) }
            };
            let schedule = Schedule::cron(expression, "Europe/Berlin")?;
            Ok(host.scope("jobs").await?.periodic("report", schedule, note).join().await?)
        };

        cluster.start(2, service.clone()).await?;
        cluster.advance(Duration::from_secs(1)).await;
        let start = SystemTime::from(DateTime::parse_from_rfc3339(start)?);
        cluster.skip(start.duration_since(cluster.now())?).await;
        cluster.advance(Duration::from_secs(11)).await;
        // The latest tick of the skipped months has run by now.
        ticks.lock().unwrap().clear();
        for _ in 0..6 {
            cluster.skip(STEP).await;
            cluster.advance(Duration::from_secs(11)).await;
            cluster.deploy(service.clone()).await?;
        }
        Ok(std::mem::take(&mut *ticks.lock().unwrap()))
    }

    /// In Berlin, both changes are at 01:00 in UTC. In spring 02:00 becomes 03:00, and in autumn 03:00 becomes 02:00.
    #[test]
    fn a_time_of_day_runs_once_when_the_clocks_change_and_an_interval_keeps_its_pace() {
        let spring = "2030-03-30T23:45:00Z";
        let autumn = "2030-10-26T23:15:00Z";
        for (expression, start, expected) in [
            ("0 3 * * *", spring, &["01:00"][..]),
            ("0 2,14 * * *", spring, &["01:00"]),
            ("0 * * * *", spring, &["00:00", "01:00", "02:00"]),
            ("0 2,14 * * *", autumn, &["00:00"]),
            ("0 * * * *", autumn, &["00:00", "01:00", "02:00"]),
        ] {
            seeds(1, async |cluster| {
                assert_eq!(ticks_after(&cluster, expression, start).await?, expected, "{expression} after {start}");
                Ok(())
            });
        }
    }
}
