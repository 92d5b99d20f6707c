//! What 0.1.6 added for operators, and the databases that it has written. It added no option and no SQL.

mod deep_values;
mod dumps;
mod erasure;
mod feeds;
mod held_tasks;
mod node;
mod trees;

use haulout::{Store, Supervisor};
use haulout_console::{Console, Token};

use self::feeds::Printer;
use crate::service::Directory;
use crate::{console, program};

/// Starts a node with the tasks and the erasure of the dumps.
async fn with_held_tasks(url: &str) -> (Supervisor, Store) {
    let store = Store::connect(url).await.unwrap();
    let supervisor = node::start(&store, Printer::Down).await;
    held_tasks::fill(&supervisor, &store).await;
    erasure::fill(&supervisor).await;
    (supervisor, store)
}

/// Goal: scripts keep working. Method: the commands that 0.1.6 has answered are repeated in order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("feeds-program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let (supervisor, _) = with_held_tasks(&url).await;
    program::replay("0.1.6/program.jsonl", &supervisor, &url).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let dir = Directory::new("feeds-console");
    let (supervisor, store) = with_held_tasks(&format!("sqlite:{}/store.db", dir.0.display())).await;
    let token = Token::random().unwrap();
    let shown = Console::new(token.clone()).scope(supervisor).store(store, node::CLUSTER);
    console::replay("0.1.6/console.jsonl", console::serve(shown).await, [&token, &token]).await;
}
