//! What 0.1.4 added for operators, the databases that it has written, and its SQL.

pub(crate) mod connection;
mod contents;
mod dumps;
pub(crate) mod sql;
mod wallets;

use haulout::{Store, Supervisor};
use haulout_console::{Console, Token};

use self::wallets::{Deposit, Wallet};
use crate::service::{Directory, LONG};
use crate::v0_1_3::bank::until;
use crate::{console, program};

/// Starts the node of the dumps, and gives Ann a message that fails.
async fn with_failures(url: &str) -> (Supervisor, Store) {
    let (supervisor, store) = contents::fill(url).await;
    supervisor.actor::<Wallet>("ann").send(Deposit { cents: 13 }).within(LONG).await.unwrap();
    until("it has failed", async || {
        let pending = store.messages(wallets::CLUSTER, wallets::SCOPE).page(None, None).await.unwrap();
        pending.iter().any(|message| message.error() == Some("unlucky"))
    })
    .await;
    (supervisor, store)
}

#[tokio::test]
async fn every_new_option_is_accepted() {
    program::assert_accepted(include_str!("../../../files/0.1.4/commands.txt")).await;
}

/// Goal: scripts keep working, and exports of formats 3 and 4 keep loading. Method: the commands that 0.1.4 has answered are repeated in
/// order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("wallets-program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    let (supervisor, _) = with_failures(&url).await;
    program::replay("0.1.4/program.jsonl", &supervisor, &url).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let dir = Directory::new("wallets-console");
    let (supervisor, store) = with_failures(&format!("sqlite:{}/store.db", dir.0.display())).await;
    let token = Token::random().unwrap();
    let shown = Console::new(token.clone()).scope(supervisor).store(store, wallets::CLUSTER);
    console::replay("0.1.4/console.jsonl", console::serve(shown).await, [&token, &token]).await;
}
