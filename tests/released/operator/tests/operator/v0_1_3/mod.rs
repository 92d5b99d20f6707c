//! What 0.1.3 added for operators, the databases that it has written, and its SQL.

pub(crate) mod bank;
pub(crate) mod dumps;
pub(crate) mod sql;

use haulout_console::{Console, Token};

use crate::service::Directory;
use crate::{console, databases, program};

#[tokio::test]
async fn every_new_option_and_connection_string_is_accepted() {
    program::assert_accepted(include_str!("../../../files/0.1.3/commands.txt")).await;
    databases::assert_connect("new-urls", include_str!("../../../files/0.1.3/connections.txt")).await;
}

/// Goal: scripts keep working, and exports of format 2 keep loading. Method: the commands that 0.1.3 has answered are repeated in order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("bank-program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let (supervisor, _) = bank::with_pending_messages(&url).await;
    bank::await_overdue(&supervisor).await;
    program::replay("0.1.3/program.jsonl", &supervisor, &url).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let (supervisor, store) = bank::with_pending_messages("sqlite::memory:").await;
    let token = Token::random().unwrap();
    let shown = Console::new(token.clone()).scope(supervisor).store(store, bank::CLUSTER);
    console::replay("0.1.3/console.jsonl", console::serve(shown).await, [&token, &token]).await;
}
