//! What an SQLite file keeps of customers that were erased among others.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::support::{Database, SCOPE, config};

const CUSTOMERS: u64 = 3_000;

#[derive(Default, Serialize, Deserialize)]
struct Customer {
    address: String,
    note: String,
}

haulout::impl_request!(Customer as "edit" => ());

impl Actor for Customer {
    const KIND: &'static str = "customer";
    type Requests = (Customer,);
}

impl Handle<Customer> for Customer {
    async fn handle(&mut self, edited: Customer, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        *self = edited;
        Ok(())
    }
}

/// Scatters the numbers, so that SQLite keeps moving rows between pages.
fn scattered(number: u64) -> u64 {
    (number + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20
}

/// Returns the customers whose address is in the file or its log.
fn found(database: &Database) -> BTreeSet<u64> {
    let files = ["db", "db-wal"].map(|end| std::fs::read(database.path().with_extension(end)).unwrap_or_default());
    let text = String::from_utf8_lossy(&files.concat()).into_owned();
    text.split("person-").skip(1).filter_map(|rest| rest.split_once('@')?.0.parse().ok()).collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn the_command_of_the_manual_leaves_no_erased_address() -> Result<(), BoxError> {
    let database = Database::new().await;
    let node = haulout::Node::builder(config()).start().await?;
    let supervisor = node.scope(SCOPE).store(database.store.clone()).actor::<Customer>().join().await?;
    for round in 1..=3 {
        for batch in Vec::from_iter(0..CUSTOMERS).chunks(100) {
            let mut edits = JoinSet::new();
            for number in batch {
                let note = "x".repeat(scattered(number * round) as usize % 200);
                let edit = Customer { address: format!("person-{number}@example.org"), note };
                let call = supervisor.actor::<Customer>(scattered(*number)).call(edit);
                edits.spawn(call.within(Duration::from_mins(1)).into_future());
            }
            edits.join_all().await.into_iter().collect::<Result<(), _>>()?;
        }
    }
    for number in (0..CUSTOMERS).step_by(2) {
        supervisor.delete_child_with_keys(format!("customer/{}", scattered(number))).await?;
    }
    node.leave().await?;

    let manual = include_str!("../../docs/erasing.md");
    let command = manual.lines().find_map(|line| line.strip_prefix("sqlite3 haulout.db ")).ok_or("no command")?;
    rusqlite::Connection::open(database.path())?.execute_batch(command.trim_matches('\''))?;
    assert_eq!(found(&database), (1..CUSTOMERS).step_by(2).collect());
    Ok(())
}
