//! What 0.1.8 added for operators, and the databases that it has written. It added no SQL.

mod dumps;
mod node;
mod rows;
mod singleton;

use std::time::Duration;

use haulout::{Store, Supervisor};
use haulout_console::{Console, Token};

use self::rows::Table;
use crate::service::Directory;
use crate::{console, program};

/// Starts a node with the children of the dumps, whose listing then fails and whose rate is held.
async fn with_a_failing_list_and_a_hold(url: &str) -> Supervisor {
    let store = Store::connect(url).await.unwrap();
    let table = Table::default();
    let supervisor = node::start(&store, &table).await;
    singleton::fill(&store).await;
    rows::fill(&supervisor, &store, &table).await;

    table.go_down();
    supervisor.refresh_rows(rows::LIST).await.unwrap_err();
    let rate = supervisor.node().shared_rate(node::RATE).unwrap();
    rate.hold(Duration::from_secs(3_600)).await.unwrap();
    supervisor
}

/// Goal: scripts keep working. Method: the commands that 0.1.8 has answered are repeated in order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("app-program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let supervisor = with_a_failing_list_and_a_hold(&url).await;
    program::replay("0.1.8/program.jsonl", &supervisor, &url).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let supervisor = with_a_failing_list_and_a_hold("sqlite::memory:").await;
    let read = Token::random().unwrap();
    let change = Token::random().unwrap();
    let addr = console::serve(Console::new(read.clone()).scope(supervisor).allow_changes(change.clone())).await;
    console::replay("0.1.8/console.jsonl", addr, [&read, &change]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_seeds_the_program_finds_the_nodes_through_the_store() {
    let dir = Directory::new("app-discovery");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let store = Store::connect(&url).await.unwrap();
    let without_nodes = program::run("describe cleaner", &[("HAULOUT_STORE", &url)]).await;
    assert_eq!(without_nodes.status.code(), Some(4), "{without_nodes:?}");

    let _supervisor = node::start(&store, &Table::default()).await;
    singleton::fill(&store).await;
    let with_a_node = program::run("describe cleaner", &[("HAULOUT_STORE", &url)]).await;
    assert_eq!(with_a_node.status.code(), Some(0), "{with_a_node:?}");
}
