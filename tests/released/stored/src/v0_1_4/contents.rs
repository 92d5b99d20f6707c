//! What the dumps contain: how it is written, and what a node must make of it.

use std::time::{Duration, SystemTime};

use haulout::actor::SqlMessage;
use haulout::admin::TaskState;
use haulout::messages::OutsideMessage;
use haulout::{CallError, ChildId, Store, StoreStatus, Supervisor, Undelivered};

use super::connection::Connection;
use super::wallets::{
    self, Books, CLUSTER, Collect, Deposit, Payout, Provider, SCOPE, Trouble, Wallet, WalletV0, Withdraw, books,
};
use crate::waiting::{LONG, until};

/// Ann's entries: two calls, two messages and three payouts.
const ENTRIES: [i64; 7] = [1_000, 600, 20, 3, -100, -200, -400];
/// More than fits in the first row of a task.
const NOTE_BYTES: usize = 600;

/// A time in 2096.
fn future() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000)
}

/// Its map has another order each time.
fn collect() -> Collect {
    Collect {
        shares: [("bob".into(), 100), ("carol".into(), 200), ("dora".into(), 300)].into(),
        route: ("north".into(), "south".into()),
        references: vec![3, 1, 2],
        rate: Some(0.1),
    }
}

fn withdraw(name: &str, cents: i64, trouble: Trouble, note_bytes: usize) -> Withdraw {
    Withdraw { name: name.into(), payout: Payout { cents, trouble, note: "n".repeat(note_bytes) } }
}

/// Makes Ann's two calls with a key, and checks that they have the replies of their first time.
async fn call_with_keys(supervisor: &Supervisor) {
    let ann = supervisor.actor::<Wallet>("ann");
    assert_eq!(ann.call(Deposit { cents: 1_000 }).key("call-1").within(LONG).await, Ok(1_000));
    assert_eq!(ann.call(collect()).key("call-2").within(LONG).await, Ok(1_600));
}

/// Sends Ann's two messages with a key: one from Rust, and one from SQL.
async fn send_with_keys(supervisor: &Supervisor, connection: &Connection) {
    supervisor.actor::<Wallet>("ann").send(Deposit { cents: 20 }).key("rust-1").within(LONG).await.unwrap();
    connection.deposit("ann", 3, "sql-1").await;
}

/// Starts a node whose provider is down, and leaves Ann with rows, keys and three tasks. Olga's state has no version.
pub async fn fill(url: &str) -> (Supervisor, Store) {
    let store = Store::connect(url).await.unwrap();
    let supervisor = wallets::start(&store, Provider::Down).await;
    let connection = Connection::open(url).await;
    let olga = rmp_serde::to_vec_named(&WalletV0 { euros: 5 }).unwrap();
    store.saved_states(CLUSTER, SCOPE).put(&ChildId::new("wallet/olga").unwrap(), olga).await.unwrap();

    call_with_keys(&supervisor).await;
    send_with_keys(&supervisor, &connection).await;
    until("the messages arrive", async || books(&supervisor, "ann").await.entries.len() == 4).await;

    for request in [
        withdraw("failed", 100, Trouble::FailsOnce, 0),
        withdraw("large", 200, Trouble::Hangs, NOTE_BYTES),
        withdraw("unfinished", 400, Trouble::CannotFinish, 0),
    ] {
        supervisor.actor::<Wallet>("ann").call(request).within(LONG).await.unwrap();
    }
    until("the tasks have stored their trouble", async || {
        let messages = store.messages(CLUSTER, SCOPE);
        let tasks = messages.tasks(None).await.unwrap();
        let is_retried = tasks.iter().any(|task| &*task.name == "failed" && task.attempt == 2);
        let rows = messages.page(None, None).await.unwrap();
        let has_output = rows.iter().any(|row| row.task() == Some("unfinished") && row.name().starts_with("output"));
        is_retried && has_output
    })
    .await;
    (supervisor, store)
}

/// Sends five messages from outside. No node may run, so that they are not moved.
pub(super) async fn leave_unmoved_messages(url: &str, store: &Store) {
    let connection = Connection::open(url).await;
    // A repeat of one that was handled, and a new one with its own repeat.
    connection.deposit("ann", 3, "sql-1").await;
    connection.deposit("ann", 50, "sql-2").await;
    connection.deposit("ann", 50, "sql-2").await;
    connection.send(SqlMessage::<Wallet>::new(SCOPE, "bob", Deposit { cents: 8 }).key("typed-1")).await;
    let later = OutsideMessage::json("wallet", "carol", "deposit", r#"{"cents": 9}"#).unwrap().at(future());
    store.messages(CLUSTER, SCOPE).send(later).await.unwrap();
}

/// Reads everything without a node.
pub(super) async fn check_stored(url: &str, store: &Store) {
    let states = store.saved_states(CLUSTER, SCOPE).page(None).await.unwrap();
    let versions: Vec<u32> = states.iter().map(|state| state.version()).collect();
    assert_eq!(versions, [1, 0]);

    let rows = store.rows(CLUSTER, SCOPE).page(None, None).await.unwrap();
    let keys: Vec<String> = rows.iter().map(|row| row.key()).collect();
    assert_eq!(keys, ["1", "2", "3", "4", "5", "6", "7"]);
    assert_eq!(Connection::open(url).await.entries("ann").await, ENTRIES);

    let messages = store.messages(CLUSTER, SCOPE);
    let mut tasks = messages.tasks(None).await.unwrap();
    tasks.sort_by_key(|task| task.name.clone());
    let listed: Vec<_> = tasks.iter().map(|task| (&*task.name, &*task.task_type, task.state)).collect();
    assert_eq!(listed, ["failed", "large", "unfinished"].map(|name| (name, "payout", TaskState::Stored)));
    assert_eq!(tasks[0].error.as_deref().map(|error| error.contains("the provider is down")), Some(true));

    let outside = messages.outside(None).await.unwrap();
    let cents: Vec<_> = outside.iter().map(|message| message.decode::<Deposit>().unwrap().cents).collect();
    assert_eq!(cents, [3, 50, 50, 8, 9]);
    assert_eq!(messages.keys(None).await.unwrap().len(), 4);
}

/// Lets a node take over what is stored, repeats every call and message, and then uses each feature anew.
pub(super) async fn check_with_a_node(url: &str, store: &Store) {
    let supervisor = wallets::start(store, Provider::Up).await;
    let connection = Connection::open(url).await;
    check_pending_work(&supervisor, store).await;
    check_repeats(&supervisor, store, &connection).await;
    check_new_work(&supervisor, store, &connection).await;
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}

/// Waits until all tasks have finished, and all messages but the one for 2096 are handled or dropped.
async fn await_idle(store: &Store) {
    let messages = store.messages(CLUSTER, SCOPE);
    until("the messages are moved", async || messages.outside(None).await.unwrap().is_empty()).await;
    until("the messages are handled", async || {
        let pending = messages.page(None, None).await.unwrap();
        pending.iter().all(|message| message.due() >= future())
    })
    .await;
    until("the tasks finish", async || messages.tasks(None).await.unwrap().is_empty()).await;
}

fn anns_books() -> Books {
    Books {
        cents: 973,
        entries: [&ENTRIES[..], &[50]].concat(),
        receipts: vec![
            "failed 100: Up, checkpoint Some(7), 0 bytes".into(),
            format!("large 200: Up, checkpoint None, {NOTE_BYTES} bytes"),
            // Its result was stored, so it has not run again.
            "unfinished 400: Down, checkpoint None, 0 bytes".into(),
        ],
    }
}

async fn check_pending_work(supervisor: &Supervisor, store: &Store) {
    await_idle(store).await;
    assert_eq!(books(supervisor, "ann").await, anns_books());
    assert_eq!(books(supervisor, "bob").await.entries, [8]);
    assert_eq!(books(supervisor, "olga").await.cents, 500);
    assert_eq!(supervisor.actor_keys::<Wallet>(None).await.unwrap(), ["ann", "bob", "olga"]);
    let pending = store.messages(CLUSTER, SCOPE).page(Some(&ChildId::new("wallet/carol").unwrap()), None).await;
    let due: Vec<SystemTime> = pending.unwrap().iter().map(|message| message.due()).collect();
    assert_eq!(due, [future()]);
}

async fn check_repeats(supervisor: &Supervisor, store: &Store, connection: &Connection) {
    call_with_keys(supervisor).await;
    let other = supervisor.actor::<Wallet>("ann").call(Deposit { cents: 1 }).key("call-1").within(LONG).await;
    assert!(matches!(other, Err(CallError::Undelivered(Undelivered::Refused(_)))), "{other:?}");

    send_with_keys(supervisor, connection).await;
    connection.deposit("ann", 50, "sql-2").await;
    connection.send(SqlMessage::<Wallet>::new(SCOPE, "bob", Deposit { cents: 8 }).key("typed-1")).await;
    await_idle(store).await;
    assert_eq!(books(supervisor, "ann").await, anns_books());
    assert_eq!(books(supervisor, "bob").await.entries, [8]);
}

async fn check_new_work(supervisor: &Supervisor, store: &Store, connection: &Connection) {
    let olga = supervisor.actor::<Wallet>("olga");
    for _ in 0..2 {
        assert_eq!(olga.call(Deposit { cents: 1 }).key("new").within(LONG).await, Ok(501));
        olga.send(Deposit { cents: 2 }).key("new").within(LONG).await.unwrap();
        connection.deposit("olga", 4, "new-sql").await;
        connection.send(SqlMessage::<Wallet>::new(SCOPE, "olga", Deposit { cents: 8 }).key("new-typed")).await;
    }
    olga.send(withdraw("new", 16, Trouble::Hangs, 0)).within(LONG).await.unwrap();
    await_idle(store).await;
    let receipts = vec!["new 16: Up, checkpoint None, 0 bytes".into()];
    assert_eq!(books(supervisor, "olga").await, Books { cents: 499, entries: vec![1, 2, 4, 8, -16], receipts });
    assert_eq!(connection.entries("olga").await, [1, 2, 4, 8, -16]);
    let saved = store.saved_states(CLUSTER, SCOPE).get("wallet/olga").await.unwrap();
    assert_eq!(saved.map(|state| state.version()), Some(1));

    // The rows go with their actor, and the keys stay.
    supervisor.delete_child("wallet/ann").await.unwrap();
    call_with_keys(supervisor).await;
    assert_eq!(books(supervisor, "ann").await, Books::default());
    assert!(connection.entries("ann").await.is_empty());
}
