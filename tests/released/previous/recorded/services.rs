//! The nodes against which the answers were recorded. Each function is named after its node's scope, as its recordings are.

use std::time::Duration;

use haulout::{Store, Supervisor};
use released_stored::v0_1_3::bank;
use released_stored::v0_1_4::wallets::{self, Deposit, Wallet};
use released_stored::v0_1_5::outboxes::{self, Provider};
use released_stored::v0_1_6::feeds::Printer;
use released_stored::v0_1_7::mailers::Relay;
use released_stored::v0_1_8::rows::{self, Table};
use released_stored::v0_1_9::jobs::{self, Attempts, Ledger};
use released_stored::v0_2_0::job_history;
use released_stored::waiting::{LONG, until};
use released_stored::{v0_1_4, v0_1_5, v0_1_6, v0_1_7, v0_1_8, v0_1_9};

/// Starts a node with failed, waiting and future messages.
pub(crate) async fn bank(url: &str) -> (Supervisor, Store) {
    bank::with_pending_messages(url).await
}

/// Starts a node with tasks, rows and keys, and gives Ann a message that fails.
pub(crate) async fn wallets(url: &str) -> (Supervisor, Store) {
    let (supervisor, store) = v0_1_4::contents::fill(url).await;
    supervisor.actor::<Wallet>("ann").send(Deposit { cents: 13 }).within(LONG).await.unwrap();
    until("it has failed", async || {
        let pending = store.messages(wallets::CLUSTER, wallets::SCOPE).page(None, None).await.unwrap();
        pending.iter().any(|message| message.error() == Some("unlucky"))
    })
    .await;
    (supervisor, store)
}

/// Starts and restarts a node with tasks that wait. Ben's tasks start him again, and all other actors are dormant.
pub(crate) async fn mail(url: &str) -> (Supervisor, Store) {
    let (supervisor, store) = v0_1_5::contents::fill(url).await;
    supervisor.node().leave().await.unwrap();
    let supervisor = outboxes::start(&store, Provider::Down).await;
    v0_1_5::contents::await_bens_queue(&supervisor).await;
    (supervisor, store)
}

/// Starts a node with paused tasks and an erasure.
pub(crate) async fn press(url: &str) -> (Supervisor, Store) {
    let store = Store::connect(url).await.unwrap();
    let supervisor = v0_1_6::node::start(&store, Printer::Down).await;
    v0_1_6::held_tasks::fill(&supervisor, &store).await;
    v0_1_6::erasure::fill(&supervisor).await;
    (supervisor, store)
}

/// Starts a node with suspended children.
pub(crate) async fn post(url: &str) -> Supervisor {
    let store = Store::connect(url).await.unwrap();
    let supervisor = v0_1_7::node::start(&store, Relay::Up).await;
    v0_1_7::suspended::fill(&supervisor, &store).await;
    supervisor
}

/// Starts a node with a singleton and a list, whose listing then fails and whose rate is held.
pub(crate) async fn app(url: &str) -> Supervisor {
    let store = Store::connect(url).await.unwrap();
    let table = Table::default();
    let supervisor = v0_1_8::node::start(&store, &table).await;
    v0_1_8::singleton::fill(&store).await;
    rows::fill(&supervisor, &store, &table).await;

    table.go_down();
    supervisor.refresh_rows(rows::LIST).await.unwrap_err();
    let rate = supervisor.node().shared_rate(v0_1_8::node::RATE).unwrap();
    rate.hold(Duration::from_hours(1)).await.unwrap();
    supervisor
}

/// Starts a node with periodic jobs, one of which is failing. The store must have the dump with those jobs.
pub(crate) async fn office(url: &str) -> Supervisor {
    let store = Store::connect(url).await.unwrap();
    let attempts = Attempts::default();
    let supervisor = v0_1_9::node::start(&store, Ledger::Up, &attempts).await;
    jobs::check_with_a_node(&supervisor, &store, &attempts).await;
    supervisor
}

/// Starts a node whose periodic jobs have a history, and whose job `sync` has a running attempt. The store must have the dump with those
/// jobs.
pub(crate) async fn agency(url: &str) -> Supervisor {
    let store = Store::connect(url).await.unwrap();
    let supervisor = job_history::resume(&store).await;
    job_history::begin_manual_run(&supervisor, "sync").await;
    supervisor
}
