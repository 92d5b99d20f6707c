//! What 0.1.3 has stored: failed, waiting and future messages and alarms.

pub mod bank;

use std::time::SystemTime;

use haulout::{Store, StoreStatus};

use self::bank::{Account, CLUSTER, FUTURE, Open, PAST, SCOPE, pending, saved, time};
use crate::release::{Database, Release};
use crate::waiting::{LONG, until};

pub const RELEASE: Release = Release { version: "0.1.3", cluster: CLUSTER, functions: 52, dump };

/// If this machine's clock is behind that of the dump, the added statements end the backoffs that have begun there.
fn dump(release: &Release, database: Database) -> String {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros();
    let future = FUTURE * 1_000_000;
    let prefix = match database {
        Database::Postgres => "dumped_schema.",
        Database::Sqlite => "haulout_",
    };
    let dump = release.read_dump(database);
    format!(
        "{dump} UPDATE {prefix}wakes SET at = {now} WHERE at > {now} AND at < {future}; \
         UPDATE {prefix}durable_messages SET next_at = {now} WHERE next_at > {now} AND due < {now}"
    )
}

pub async fn fill(url: &str) {
    let (supervisor, store) = bank::with_pending_messages(url).await;
    supervisor.node().leave().await.unwrap();
    check_pending(&store).await;
}

async fn check_pending(store: &Store) {
    let all = pending(store).await;
    let seen = all.iter().map(|it| (it.to().to_string(), it.alarm(), it.decode(), it.error(), it.starts_kind()));
    let (closed, account) = (Some("the bank is closed"), Some("account"));
    let expected = [
        ("account/alice", Some("interest"), 1_u64, closed, account),
        ("account/bob", None, 30, closed, account),
        ("auditor", None, 2, None, None),
        ("account/carol", None, 4, None, account),
        ("account/alice", Some("bonus"), 8, None, account),
    ];
    assert_eq!(
        Vec::from_iter(seen),
        expected.map(|(to, alarm, cents, error, kind)| (to.into(), alarm, Some(cents), error, kind))
    );
    assert_eq!([0, 1, 3, 4].map(|at| all[at].due()), [PAST, PAST + 1, FUTURE, FUTURE + 1].map(time));
    assert!(all.iter().all(|it| it.name() == "credit" && (it.attempts() > 0) == it.error().is_some()), "{all:?}");
    assert_eq!(saved(store, "alice").await, Some(Account { cents: 100, credits: [(100, 1)].into() }));
}

/// Reads everything, lets a node deliver what is due, and then uses every kind of statement for messages.
pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_pending(&store).await;

    let supervisor = bank::start(&store, true).await;
    until("the alarm and the message arrive", async || pending(&store).await.len() == 3).await;
    assert_eq!(saved(&store, "alice").await, Some(Account { cents: 101, credits: [(1, 1), (100, 1)].into() }));
    assert_eq!(saved(&store, "bob").await, Some(Account { cents: 30, credits: [(30, 1)].into() }));

    // This replaces the alarm for 2096, and deleting the child cancels it.
    supervisor.actor::<Account>("alice").call(Open {}).within(LONG).await.unwrap();
    until("the new ones arrive", async || pending(&store).await.len() == 5).await;
    assert_eq!([saved(&store, "alice").await.unwrap().cents, saved(&store, "bob").await.unwrap().cents], [202, 60]);
    supervisor.delete_child("account/alice").await.unwrap();
    assert_eq!((saved(&store, "alice").await, saved(&store, "carol").await), (None, None));
    let (messages, left) = (store.messages(CLUSTER, SCOPE), pending(&store).await);
    let ids = || left.iter().map(|it| it.id());
    assert!(matches!(messages.retry(ids()).await, Ok(1..=2)));
    assert_eq!((messages.delete(ids()).await, messages.put(left.clone()).await), (Ok(4), Ok(4)));
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}
