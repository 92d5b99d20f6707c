//! How fast one process of each system handles a backlog.

use std::time::Duration;

use haulout::BoxError;
use tokio::time::{Instant, sleep};

use crate::jobs::Jobs;
use crate::process::{System, await_handled, cpu_time};
use crate::server::{Database, Server};

/// What haulout has in place of the peer's jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Messages,
    Alarms,
    /// Handlers start the tasks, which is part of the measured time.
    Tasks,
}

const USUAL: Jobs = Jobs::USUAL;
const CASES: [(&str, Form, Jobs); 11] = [
    ("100,000 messages of 50 bytes for 1,000 receivers", Form::Messages, USUAL),
    ("for 1 receiver", Form::Messages, Jobs { receivers: 1, ..USUAL }),
    ("for 10,000 receivers", Form::Messages, Jobs { receivers: 10_000, ..USUAL }),
    ("for 100,000 receivers", Form::Messages, Jobs { receivers: 100_000, ..USUAL }),
    ("ten times the backlog", Form::Messages, Jobs { count: 1_000_000, ..USUAL }),
    ("50,000 of 1 kB", Form::Messages, Jobs { count: 50_000, text_bytes: 1_000, ..USUAL }),
    ("5,000 of 50 kB", Form::Messages, Jobs { count: 5_000, text_bytes: 50_000, ..USUAL }),
    ("with keys", Form::Messages, Jobs { has_keys: true, ..USUAL }),
    ("50,000 that update a state in order", Form::Messages, Jobs { count: 50_000, is_ordered: true, ..USUAL }),
    ("100,000 alarms", Form::Alarms, USUAL),
    ("100,000 tasks", Form::Tasks, USUAL),
];

/// The time of one run, and the CPU time of the process and the database together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    elapsed: Duration,
    cpu: Duration,
}

async fn fill(database: &Database, form: Form, jobs: &Jobs) -> Result<(), BoxError> {
    match form {
        Form::Messages => jobs.send(database, &jobs.in_bulk(database.system)).await?,
        Form::Alarms => {
            let mut process = database.start(1).await?.remove(0);
            process.ask(&format!("alarms {} {}", jobs.receivers, jobs.count / jobs.receivers)).await?;
            process.ask("stop").await?;
            let advance = "UPDATE haulout.durable_messages SET due = due - 3600000000, next_at = next_at - 3600000000; \
                           UPDATE haulout.wakes SET at = at - 3600000000";
            database.client.batch_execute(advance).await?;
            database.client.batch_execute("VACUUM FULL haulout.durable_messages").await?;
        }
        Form::Tasks => {}
    }
    if jobs.is_ordered {
        let states = format!(
            "CREATE TABLE states (receiver integer PRIMARY KEY, count bigint) WITH (fillfactor = 70); \
             INSERT INTO states SELECT generate_series(0, {}), 0",
            jobs.receivers
        );
        database.client.batch_execute(&states).await?;
    }
    // Otherwise the run would pay for the sending, at a random moment.
    database.client.batch_execute("VACUUM ANALYZE").await?;
    Ok(database.client.batch_execute("CHECKPOINT").await?)
}

/// Measures from the start of the node or the worker until the database has no job left.
async fn drain(server: &Server, system: System, form: Form, jobs: &Jobs) -> Result<Cost, BoxError> {
    let database = server.new_database(system).await?;
    fill(&database, form, jobs).await?;
    let mut processes = [database.spawn()?];
    // The answer shows that the program is loaded.
    processes[0].ask("handled").await?;

    let cpu_before = server.cpu_time()? + cpu_time(&processes);
    let began = Instant::now();
    processes[0].ask("start").await?;
    if form == Form::Tasks {
        processes[0].ask(&format!("tasks {} {}", jobs.receivers, jobs.count / jobs.receivers)).await?;
    }
    await_handled(&mut processes, jobs.count).await?;
    while database.has_jobs().await? {
        sleep(Duration::from_millis(5)).await;
    }
    Ok(Cost { elapsed: began.elapsed(), cpu: (server.cpu_time()? + cpu_time(&processes)).saturating_sub(cpu_before) })
}

pub(crate) async fn compare(server: &Server, filter: &str, rounds: u16) -> Result<(), BoxError> {
    println!("| backlog | haulout, a second | graphile-worker | ratio | CPU for each, haulout | graphile-worker |");
    println!("|---|--:|--:|--:|--:|--:|");
    for (name, form, jobs) in CASES.iter().filter(|(name, ..)| name.contains(filter)) {
        let mut own = Vec::new();
        let mut peer = Vec::new();
        for _ in 0..rounds {
            own.push(drain(server, System::Haulout, *form, jobs).await?);
            peer.push(drain(server, System::Graphile, Form::Messages, jobs).await?);
        }
        let [(own_rate, own_cpu), (peer_rate, peer_cpu)] = [own, peer].map(|mut costs| {
            costs.sort_unstable();
            let Cost { elapsed, cpu } = costs[costs.len() / 2];
            (jobs.count as f64 / elapsed.as_secs_f64(), cpu.as_secs_f64() * 1e6 / jobs.count as f64)
        });
        let ratio = own_rate / peer_rate;
        println!("| {name} | {own_rate:.0} | {peer_rate:.0} | {ratio:.2} | {own_cpu:.0} µs | {peer_cpu:.0} µs |");
    }
    Ok(())
}
