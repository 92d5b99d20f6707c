//! What it costs the database to send jobs while nothing handles them.

use haulout::BoxError;

use crate::jobs::Jobs;
use crate::process::System;
use crate::server::Server;

/// Returns the median CPU time for one job in microseconds. It includes making up the job.
async fn cost(server: &Server, system: System, jobs: &Jobs, statement: &str, rounds: u16) -> Result<f64, BoxError> {
    let mut times = Vec::new();
    for _ in 0..rounds {
        let database = server.new_database(system).await?;
        let before = server.cpu_time()?;
        jobs.send(&database, statement).await?;
        times.push(server.cpu_time()?.saturating_sub(before));
    }
    times.sort_unstable();
    Ok(times[times.len() / 2].as_secs_f64() * 1e6 / jobs.count as f64)
}

pub(crate) async fn compare(server: &Server, rounds: u16) -> Result<(), BoxError> {
    println!("| CPU to send one of many | `send` | `send_many` | graphile-worker's `add_jobs` | ratio |");
    println!("|---|--:|--:|--:|--:|");
    let cases = [
        ("50 bytes", Jobs::USUAL),
        ("50 bytes, with a key", Jobs { has_keys: true, ..Jobs::USUAL }),
        ("50 kB", Jobs { count: 2_000, text_bytes: 50_000, ..Jobs::USUAL }),
    ];
    for (name, jobs) in cases {
        let each = cost(server, System::Haulout, &jobs, &jobs.one_by_one(), rounds).await?;
        let own = cost(server, System::Haulout, &jobs, &jobs.in_bulk(System::Haulout), rounds).await?;
        let peer = cost(server, System::Graphile, &jobs, &jobs.in_bulk(System::Graphile), rounds).await?;
        println!("| {name} | {each:.1} µs | {own:.1} µs | {peer:.1} µs | {:.2} |", peer / own);
    }
    Ok(())
}
