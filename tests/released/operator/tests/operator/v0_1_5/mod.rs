//! What 0.1.5 added for operators, the databases that it has written, and its SQL.

mod contents;
mod dumps;
mod next_version;
mod outboxes;
mod sql;

use haulout::{Store, Supervisor};
use haulout_console::{Console, Token};

use self::outboxes::Provider;
use crate::service::Directory;
use crate::{console, program};

/// Restarts the node of the dumps. Ben's tasks start him again, and all other actors are dormant.
async fn with_dormant_actors(url: &str) -> (Supervisor, Store) {
    let (supervisor, store) = contents::fill(url).await;
    supervisor.node().leave().await.unwrap();
    let supervisor = outboxes::start(&store, Provider::Down).await;
    contents::await_bens_queue(&supervisor).await;
    (supervisor, store)
}

#[tokio::test]
async fn every_new_option_is_accepted() {
    program::assert_accepted(include_str!("../../../files/0.1.5/commands.txt")).await;
}

/// Goal: scripts keep working. Method: the commands that 0.1.5 has answered are repeated in order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("outboxes-program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let (supervisor, _) = with_dormant_actors(&url).await;
    program::replay("0.1.5/program.jsonl", &supervisor, &url).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let dir = Directory::new("outboxes-console");
    let (supervisor, store) = with_dormant_actors(&format!("sqlite:{}/store.db", dir.0.display())).await;
    let token = Token::random().unwrap();
    let shown = Console::new(token.clone()).scope(supervisor).store(store, outboxes::CLUSTER);
    console::replay("0.1.5/console.jsonl", console::serve(shown).await, [&token, &token]).await;
}
