//! The singleton in the dumps. It is exclusive, and has run once.

use haulout::{BoxError, ChildContext, Store, Supervisor};

use super::node::{await_runs, record_run, runs};

pub(super) const ID: &str = "cleaner";

pub(super) async fn clean(ctx: ChildContext) -> Result<(), BoxError> {
    record_run(ctx, "cleaned".into()).await
}

/// Needs a node, which starts the singleton by itself.
pub async fn fill(store: &Store) {
    await_runs(store, ID, &["cleaned"]).await;
}

pub(super) async fn check_stored(store: &Store) {
    assert_eq!(runs(store, ID).await, ["cleaned"]);
}

/// Checks that the singleton runs again, with its saved state.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    await_runs(store, ID, &["cleaned"; 2]).await;
    assert!(supervisor.whereis(ID).await.unwrap().is_some());
}
