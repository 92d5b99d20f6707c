//! How soon an idle system handles a job, and what being idle costs.

use std::time::Duration;

use haulout::messages::OutsideMessage;
use haulout::{BoxError, Config, Store};
use tokio::time::sleep;

use crate::jobs::Jobs;
use crate::process::{Delays, Process, System, await_handled, cpu_time};
use crate::server::{Server, url_of};

const JOB: Jobs = Jobs { count: 1, receivers: 1, is_timed: true, ..Jobs::USUAL };
const SAMPLES: u64 = 21;
/// How long the CPU time of an idle system is measured.
const WINDOW: Duration = Duration::from_secs(10);

/// Sends single jobs with pauses, and returns their delays. The first job starts the actor, and does not count.
async fn delays(processes: &mut [Process], send: impl AsyncFn() -> Result<(), BoxError>) -> Result<Delays, BoxError> {
    for number in 0..=SAMPLES {
        send().await?;
        // A node is idle again 1.2 s after a message. The pauses differ, so that the jobs do not fall into step with its timers.
        sleep(Duration::from_micros(1_400_000 + number * 61_803 % 100_000)).await;
        await_handled(processes, number + 1).await?;
        if number == 0 {
            Delays::take(processes, "message").await?;
        }
    }
    Delays::take(processes, "message").await
}

async fn print_row(server: &Server, name: &str, processes: &[Process], delays: &Delays) -> Result<(), BoxError> {
    let database_before = server.cpu_time()?;
    let processes_before = cpu_time(processes);
    sleep(WINDOW).await;
    let percent = |time: Duration| time.div_duration_f64(WINDOW) * 100.0;
    let of_database = percent(server.cpu_time()?.saturating_sub(database_before));
    let of_processes = percent(cpu_time(processes) - processes_before);
    println!("| {name} | {} | {of_database:.1} % | {of_processes:.1} % |", delays.summary());
    Ok(())
}

async fn on_postgres(server: &Server, name: &str, system: System, count: usize) -> Result<(), BoxError> {
    let database = server.new_database(system).await?;
    let mut processes = database.start(count).await?;
    let delays = delays(&mut processes, async || JOB.send(&database, &JOB.in_bulk(system)).await).await?;
    print_row(server, name, &processes, &delays).await
}

async fn through_pgbouncer(server: &Server) -> Result<(), BoxError> {
    let database = server.new_database(System::Haulout).await?;
    let mut processes = [Process::spawn(System::Haulout, &server.peer, &url_of("HAULOUT_TEST_PGBOUNCER")?)?];
    processes[0].ask("start").await?;
    let delays = delays(&mut processes, async || JOB.send(&database, &JOB.in_bulk(System::Haulout)).await).await?;
    print_row(server, "haulout through PgBouncer", &processes, &delays).await
}

/// An operator's send only appends a row, as SQL does.
#[allow(clippy::disallowed_methods, reason = "a delay between two processes needs the machine's clock")]
async fn on_sqlite(server: &Server) -> Result<(), BoxError> {
    let url = format!("sqlite:{}/queues.db", std::env::var("HAULOUT_TEST_POSTGRES_DIR")?);
    let mut processes = [Process::spawn(System::Haulout, &server.peer, &url)?];
    processes[0].ask("start").await?;
    let messages = Store::connect(&url).await?.messages(&Config::default().cluster, "jobs");
    let send = async || {
        let sent = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_micros();
        messages.send(OutsideMessage::json(JOB.kind, "0", "job", &format!(r#"{{"sent": {sent}}}"#))?).await?;
        Ok(())
    };
    let delays = delays(&mut processes, send).await?;
    print_row(server, "haulout on SQLite", &processes, &delays).await
}

pub(crate) async fn compare(server: &Server) -> Result<(), BoxError> {
    println!("| when idle | ms from the send to the handler: median; longest | CPU of PostgreSQL | of the processes |");
    println!("|---|--:|--:|--:|");
    on_postgres(server, "haulout", System::Haulout, 1).await?;
    on_postgres(server, "haulout on 10 nodes", System::Haulout, 10).await?;
    through_pgbouncer(server).await?;
    on_sqlite(server).await?;
    on_postgres(server, "graphile-worker", System::Graphile, 1).await
}
