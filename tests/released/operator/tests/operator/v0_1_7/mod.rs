//! What 0.1.7 added for operators, and the databases that it has written. It added no SQL.

mod dumps;
mod failures;
mod long_rate;
mod mailers;
mod node;
mod suspended;

use haulout::{Store, Supervisor};
use haulout_console::{Console, Token};

use self::mailers::Relay;
use crate::service::Directory;
use crate::v0_1_3::bank::until;
use crate::{console, program};

/// Starts a node with the children of the dumps.
async fn with_suspended_children(url: &str) -> Supervisor {
    let store = Store::connect(url).await.unwrap();
    let supervisor = node::start(&store, Relay::Up).await;
    suspended::fill(&supervisor, &store).await;
    supervisor
}

#[tokio::test]
async fn the_new_option_of_the_console_is_accepted() {
    program::assert_accepted("console --trust-user-header X-Forwarded-User").await;
}

/// Goal: scripts keep working. Method: the commands that 0.1.7 has answered are repeated in order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("post-program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let supervisor = with_suspended_children(&url).await;
    until("a load is listed", async || !supervisor.busiest_children(1).await.unwrap().by_load.is_empty()).await;
    program::replay("0.1.7/program.jsonl", &supervisor, &url).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let supervisor = with_suspended_children("sqlite::memory:").await;
    let read = Token::random().unwrap();
    let change = Token::random().unwrap();
    let shown = Console::new(read.clone()).scope(supervisor).allow_changes(change.clone());
    let addr = console::serve(shown.trust_user_header("X-Forwarded-User")).await;
    console::replay("0.1.7/console.jsonl", addr, [&read, &change]).await;
}
