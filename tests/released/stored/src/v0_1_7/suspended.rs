//! The suspended children in the dumps.
//!
//! | child | its history |
//! |---|---|
//! | `suspended` | It was suspended, and then updated. |
//! | `exclusive` | It is exclusive, and was suspended. |
//! | `resumed` | It was suspended and resumed. |

use haulout::{BoxError, Child, ChildContext, ChildSpec, ChildState, Store, Supervisor, Which};
use serde::{Deserialize, Serialize};

use super::node::{CLUSTER, SCOPE};
use crate::waiting::{LONG, until};

/// Its saved state has the folder of each of its runs.
#[derive(Serialize, Deserialize)]
pub(super) struct Poller {
    folder: String,
}

impl Child for Poller {
    const KIND: &'static str = "poller";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut runs: Vec<String> = ctx.load().await?.unwrap_or_default();
        runs.push(self.folder);
        ctx.save(&runs).await?;
        ctx.set_load(10.0);
        ctx.stopping().await;
        Ok(())
    }
}

fn spec(id: &str, folder: &str) -> ChildSpec {
    ChildSpec::new(id, &Poller { folder: folder.into() }).unwrap()
}

async fn runs(store: &Store, id: &str) -> Vec<String> {
    let state = store.saved_states(CLUSTER, SCOPE).get(id).await.unwrap();
    state.map(|state| state.decode().unwrap()).unwrap_or_default()
}

async fn await_runs(store: &Store, id: &str, folders: &[&str]) {
    until(&format!("{id} has run with {folders:?}"), async || runs(store, id).await == folders).await;
}

async fn is_suspended(supervisor: &Supervisor, id: &str) -> bool {
    let children = supervisor.which_children(Which::Global).await.unwrap();
    let child = children.iter().find(|child| child.id.to_string() == id).unwrap();
    matches!(&child.state, ChildState::Suspended(by) if !by.is_empty())
}

pub async fn fill(supervisor: &Supervisor, store: &Store) {
    let exclusive = spec("exclusive", "inbox").exclusive().unwrap();
    for spec in [spec("suspended", "inbox"), exclusive, spec("resumed", "inbox")] {
        supervisor.start_child(spec).running(LONG).await.unwrap();
    }
    for id in ["suspended", "exclusive", "resumed"] {
        await_runs(store, id, &["inbox"]).await;
        assert_eq!(supervisor.suspend_child(id).await, Ok(true));
        until("its run has ended", async || is_suspended(supervisor, id).await).await;
    }
    supervisor.update_child(spec("suspended", "archive")).await.unwrap();
    assert_eq!(supervisor.resume_child("resumed").await, Ok(true));
    await_runs(store, "resumed", &["inbox"; 2]).await;
}

pub(super) async fn check_stored(store: &Store) {
    assert_eq!(runs(store, "suspended").await, ["inbox"]);
    assert_eq!(runs(store, "exclusive").await, ["inbox"]);
    assert_eq!(runs(store, "resumed").await, ["inbox"; 2]);
}

/// Checks that only the resumed child starts, and that the others have their latest specs when they are resumed.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    await_runs(store, "resumed", &["inbox"; 3]).await;
    for (id, folder) in [("suspended", "archive"), ("exclusive", "inbox")] {
        assert!(is_suspended(supervisor, id).await, "{id}");
        assert_eq!(runs(store, id).await, ["inbox"], "{id}");
        assert_eq!(supervisor.resume_child(id).await, Ok(true));
        await_runs(store, id, &["inbox", folder]).await;
    }
}
