//! What a backlog does to the calls, alarms and messages of the actors that it is not for.

use std::time::Duration;

use haulout::BoxError;
use tokio::time::sleep;

use crate::jobs::Jobs;
use crate::process::{Delays, Process, System, await_handled};
use crate::server::{Database, Server};

const BACKLOG: Jobs = Jobs { count: 500_000, ..Jobs::USUAL };
const MESSAGE: Jobs = Jobs { count: 1, receivers: 1, kind: "neighbour", is_timed: true, ..Jobs::USUAL };
const MEASURED: [&str; 4] = ["same-kind-call", "call", "alarm", "message"];

/// Sends the other kind a message every 50 ms, until `wait` has ended.
async fn send_during(database: &Database, wait: impl Future<Output = Result<(), BoxError>>) -> Result<(), BoxError> {
    let statement = MESSAGE.one_by_one();
    let sending = async {
        loop {
            MESSAGE.send(database, &statement).await?;
            sleep(Duration::from_millis(50)).await;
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
        send_during(&database, pause(2)).await?;
        take_cells(&mut processes).await?;
        send_during(&database, pause(5)).await?;
        println!("| {name} | {} |", take_cells(&mut processes).await?);

        // One transaction, so that the whole backlog appears at once.
        database.client.batch_execute("BEGIN").await?;
        BACKLOG.send(&database, &BACKLOG.in_bulk(System::Haulout)).await?;
        take_cells(&mut processes).await?;
        database.client.batch_execute("COMMIT").await?;
        send_during(&database, await_handled(&mut processes, BACKLOG.count)).await?;
        println!("| {name} with a backlog | {} |", take_cells(&mut processes).await?);
    }
    Ok(())
}
