//! What a backlog does to the calls, alarms and messages of the actors that it is not for.

use std::time::Duration;

use haulout::BoxError;
use tokio::time::{Instant, sleep};

use crate::jobs::Jobs;
use crate::process::{Delays, Process, System, await_handled};
use crate::server::{Database, Server};

const BACKLOG: Jobs = Jobs { count: 500_000, ..Jobs::USUAL };
const MESSAGE: Jobs = Jobs { count: 1, receivers: 1, kind: "neighbour", is_timed: true, ..Jobs::USUAL };
const OFTEN: Duration = Duration::from_millis(50);
const RARELY: Duration = Duration::from_secs(3);
const MEASURED: [&str; 4] = ["same-kind-call", "call", "alarm", "message"];

/// Sends the other kind messages with this gap between them, until `wait` has ended.
async fn send_during(
    database: &Database,
    gap: Duration,
    wait: impl Future<Output = Result<(), BoxError>>,
) -> Result<(), BoxError> {
    let statement = MESSAGE.one_by_one();
    let sending = async {
        loop {
            sleep(gap).await;
            MESSAGE.send(database, &statement).await?;
        }
    };
    tokio::select! {
        result = wait => result,
        result = sending => result,
    }
}

async fn take_cells(processes: &mut [Process]) -> Result<String, BoxError> {
    let mut cells = Vec::new();
    for what in MEASURED {
        cells.push(Delays::take(processes, what).await?.summary());
    }
    Ok(cells.join(" | "))
}

async fn pause(seconds: u64) -> Result<(), BoxError> {
    sleep(Duration::from_secs(seconds)).await;
    Ok(())
}

pub(crate) async fn measure(server: &Server) -> Result<(), BoxError> {
    println!(
        "| ms: median; 99th percentile | a call to the same kind | a call to another kind | its alarm | its message from SQL |"
    );
    println!("|---|--:|--:|--:|--:|");
    for (nodes, name) in [(1, "1 node"), (3, "3 nodes")] {
        let database = server.new_database(System::Haulout).await?;
        let mut processes = database.start(nodes).await?;
        processes[0].ask("probe").await?;
        // The first calls start the actors.
        send_during(&database, OFTEN, pause(2)).await?;
        take_cells(&mut processes).await?;
        send_during(&database, OFTEN, pause(5)).await?;
        println!("| {name} | {} |", take_cells(&mut processes).await?);

        // The moves are small while the other kind gets a message each second, and large otherwise.
        for (round, (what, gap)) in (1..).zip([("a backlog", OFTEN), ("a backlog, and rare other messages", RARELY)]) {
            // One transaction, so that the whole backlog appears at once.
            database.client.batch_execute("BEGIN").await?;
            BACKLOG.send(&database, &BACKLOG.in_bulk(System::Haulout)).await?;
            take_cells(&mut processes).await?;
            database.client.batch_execute("COMMIT").await?;
            let began = Instant::now();
            send_during(&database, gap, await_handled(&mut processes, round * BACKLOG.count)).await?;
            let seconds = began.elapsed().as_secs_f64();
            println!("| {name} with {what}, for {seconds:.0} s | {} |", take_cells(&mut processes).await?);
        }
    }
    Ok(())
}
