//! Two periodic jobs, which run once in the whole cluster: one for every five seconds, and one for each night. `docs/schedules.md` explains
//! them.
//!
//! `cargo run --example schedule` prints a line every five seconds. `cargo test --example schedule --features testing` takes the nightly
//! job through both changes of daylight saving.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::parser::{CronParser, FixedTimeRule};
use haulout::singletons::{ChildOptions, Schedule};
use haulout::{BoxError, Config, Node, Shutdown};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN).init();
    let node = Node::builder(Config::from_env()?).start().await?;
    let scope = node.scope("jobs");

    let schedule = Schedule::every(Duration::from_secs(5));
    let scope = scope.periodic("cleanup", schedule, |tick, _ctx| clean_up(tick));

    let schedule = cron("0 3 * * *", Tz::Europe__Berlin)?;
    let options = ChildOptions::default()
        .shutdown(Shutdown::Timeout(Duration::from_secs(20 * 60))) // longer than a report takes
        .staying(true);
    let scope = scope.periodic_with("report", schedule, options, |tick, _ctx| report(tick));

    Ok(scope.serve().await?)
}

async fn clean_up(tick: SystemTime) -> Result<(), BoxError> {
    println!("cleaning up at {}", DateTime::<Utc>::from(tick));
    Ok(())
}

async fn report(tick: SystemTime) -> Result<(), BoxError> {
    println!("the report of {}", DateTime::<Utc>::from(tick));
    Ok(())
}

fn cron(expression: &str, zone: Tz) -> Result<Schedule, BoxError> {
    // By croner's default, `0 2,14 * * *` would miss 02:00 when daylight saving begins, and run it twice when it ends.
    let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
    let cron = parser.parse(expression)?;
    Ok(Schedule::from_fn(move |after| {
        let after = DateTime::<Utc>::from(after).with_timezone(&zone);
        let next = cron.find_next_occurrence(&after, false).ok()?;
        Some(next.into())
    }))
}

#[cfg(all(test, feature = "testing"))]
mod tests {
    use std::sync::{Arc, Mutex};

    use haulout::testing::{Cluster, Host, seeds};

    use super::*;

    const STEP: Duration = Duration::from_secs(30 * 60);

    /// Returns the ticks in the three hours after a time, in Berlin. All nodes are replaced every half hour.
    async fn ticks_after(cluster: &Cluster, expression: &'static str, start: &str) -> Result<Vec<String>, BoxError> {
        let ticks = Arc::new(Mutex::new(Vec::new()));
        let shared = ticks.clone();
        let service = async move |host: Host| {
            let ticks = shared.clone();
            let note = move |tick, _| {
                let tick = DateTime::<Utc>::from(tick).with_timezone(&Tz::Europe__Berlin);
                ticks.lock().unwrap().push(tick.format("%H:%M %Z").to_string());
                async { Ok(()) }
            };
            // With durable messages, the job follows the store's clock, which `skip` sets.
            let scope = host.scope("jobs").await?.durable_messages();
            Ok(scope.periodic("report", cron(expression, Tz::Europe__Berlin)?, note).join().await?)
        };

        cluster.start(2, service.clone()).await?;
        let start = SystemTime::from(DateTime::parse_from_rfc3339(start)?);
        cluster.skip(start.duration_since(cluster.now())?).await;
        cluster.advance(Duration::from_secs(10)).await;
        // The latest tick of the skipped months has run by now.
        ticks.lock().unwrap().clear();
        for _ in 0..6 {
            cluster.skip(STEP).await;
            cluster.advance(Duration::from_secs(6)).await;
            cluster.deploy(service.clone()).await?;
        }
        Ok(std::mem::take(&mut *ticks.lock().unwrap()))
    }

    #[test]
    fn a_time_of_day_runs_once_when_the_clocks_change_and_an_interval_keeps_its_pace() {
        let spring = "2030-03-31T00:45:00+01:00";
        let autumn = "2030-10-27T01:15:00+02:00";
        for (expression, start, expected) in [
            ("0 3 * * *", spring, &["03:00 CEST"][..]),
            ("0 2,14 * * *", spring, &["03:00 CEST"]),
            ("0 * * * *", spring, &["01:00 CET", "03:00 CEST", "04:00 CEST"]),
            ("0 2,14 * * *", autumn, &["02:00 CEST"]),
            ("0 * * * *", autumn, &["02:00 CEST", "02:00 CET", "03:00 CET"]),
        ] {
            seeds(1, async |cluster| {
                assert_eq!(ticks_after(&cluster, expression, start).await?, expected, "{expression} after {start}");
                Ok(())
            });
        }
    }
}
