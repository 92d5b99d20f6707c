//! A store that reads from one snapshot, in each back end.

use super::messages::setting_alarm;
use super::support::*;
use crate::error::StoreError;
use crate::proto::store::{Operation, Saved};
use crate::runtime::store::{DeleteStateError, Store};

super::for_each_back_end!(
    a_snapshot_sees_no_later_change_and_delays_no_writer,
    a_snapshot_outlives_a_failed_read,
    a_snapshot_of_a_miscounted_scope_locks_nothing,
);

async fn snapshot(place: &Place) -> Scope {
    Scope::of(&Store::builder(place.url()).connect_snapshot().await.unwrap(), "shop", "bank")
}

/// Returns the numbers of scopes, children, states and messages, and the state of `a`.
async fn contents(scope: &Scope) -> ([usize; 4], Vec<u8>) {
    let (store, states) = (&scope.store, scope.store.saved_states("shop", "bank"));
    let counts = [
        store.scopes("shop").await.unwrap().len(),
        store.export_children("shop", "bank").await.unwrap().len(),
        states.page(None).await.unwrap().len(),
        scope.messages().await.len(),
    ];
    (counts, states.get("a").await.unwrap().unwrap().bytes().into())
}

/// Method: everything changes before the snapshot's first read, and again between two of them.
async fn a_snapshot_sees_no_later_change_and_delays_no_writer(place: Place) {
    let live = place.connect().await;
    live.run(write(vec![start("a", dot(1, 1))])).await.unwrap();
    let (token, _) = live.load("a", 1).await;
    live.commit("a", token, 1, setting_alarm("a")).await;
    let snapshot = snapshot(&place).await;
    for (number, id) in [(2, "b"), (3, "c")] {
        Scope::of(&live.store, "shop", id).open().await;
        live.run(write(vec![start(id, dot(1, number))])).await.unwrap();
        live.commit(id, live.load(id, 1).await.0, 1, setting_alarm(id)).await;
        assert_eq!(live.save("a", token, number, id.as_bytes()).await, Saved::Done);
        assert_eq!(contents(&snapshot).await, ([1; 4], b"state".into()));
        assert_eq!(contents(&live).await, ([number as usize; 4], id.into()));
    }
    let deleted = snapshot.store.saved_states("shop", "bank").delete("a").await;
    assert!(matches!(deleted, Err(DeleteStateError::Store(StoreError::ReadOnly(_)))), "{deleted:?}");
}

async fn a_snapshot_outlives_a_failed_read(place: Place) {
    let live = place.connect().await;
    let token = live.save_cart("a", 1).await;
    place.sql("DROP TABLE @children").await;
    let snapshot = snapshot(&place).await;
    live.save("a", token, 2, b"later").await;
    assert_eq!(snapshot.run(Operation::Snapshot { unless: None }).await.err(), Some(StoreError::Replaced));
    assert_eq!(snapshot.store.saved_states("shop", "bank").get("a").await.unwrap().unwrap().bytes(), b"milk");
}

/// Method: a row is deleted by hand, so an ordinary read would repair the checksum in the row that the next write changes.
async fn a_snapshot_of_a_miscounted_scope_locks_nothing(place: Place) {
    let live = place.connect().await;
    live.run(write(vec![start("a", dot(1, 1))])).await.unwrap();
    place.sql("DELETE FROM @children").await;
    let snapshot = snapshot(&place).await;
    for (number, id) in [(2, "b"), (3, "c")] {
        live.run(write(vec![start(id, dot(1, number))])).await.unwrap();
        assert_eq!(snapshot.snapshot().await.rows, Some(Vec::new()));
    }
}
