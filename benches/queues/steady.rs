//! Whether each system stays as fast under a lasting load, which leaves dead rows for autovacuum.

use std::time::Duration;

use haulout::BoxError;
use tokio::time::interval;

use crate::jobs::Jobs;
use crate::process::{Delays, System, await_handled, cpu_time};
use crate::server::Server;

/// Each transaction sends this many jobs, and there are 100 transactions a second.
const JOBS_PER_SEND: i64 = 20;
const SENDS_PER_MINUTE: i64 = 6_000;

const SIZE: &str = "SELECT pg_size_pretty(sum(pg_total_relation_size(relid))) FROM pg_stat_user_tables";

async fn run(server: &Server, name: &str, system: System, minutes: u32) -> Result<(), BoxError> {
    let database = server.new_database(system).await?;
    let mut processes = database.start(1).await?;
    let statement = database.client.prepare(&Jobs { is_timed: true, ..Jobs::USUAL }.in_bulk(system)).await?;
    let mut ticks = interval(Duration::from_millis(10));
    let mut sent = 0;
    for minute in 1..=minutes {
        let before = server.cpu_time()? + cpu_time(&processes);
        for _ in 0..SENDS_PER_MINUTE {
            ticks.tick().await;
            database.client.execute(&statement, &[&(sent + 1), &(sent + JOBS_PER_SEND)]).await?;
            sent += JOBS_PER_SEND;
        }
        let cpu = (server.cpu_time()? + cpu_time(&processes)).saturating_sub(before);
        let delays = Delays::take(&mut processes, "message").await?;
        if minute == 1 || minute == minutes {
            let each = cpu.as_secs_f64() * 1e6 / (JOBS_PER_SEND * SENDS_PER_MINUTE) as f64;
            let size: String = database.client.query_one(SIZE, &[]).await?.get(0);
            println!("| {name}, minute {minute} | {} | {each:.0} µs | {size} |", delays.summary());
        }
    }
    await_handled(&mut processes, sent.unsigned_abs()).await
}

pub(crate) async fn compare(server: &Server, minutes: u32) -> Result<(), BoxError> {
    println!(
        "| 2,000 jobs a second | ms to the handler: median; 99th percentile | CPU for each, with its send | tables |"
    );
    println!("|---|--:|--:|--:|");
    run(server, "haulout", System::Haulout, minutes).await?;
    run(server, "graphile-worker", System::Graphile, minutes).await
}
