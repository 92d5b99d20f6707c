//! The list in the dumps, with its lister and the children of its rows.
//!
//! | child | its history |
//! |---|---|
//! | `feeds/1` | Its row has never changed. |
//! | `feeds/2` | It was suspended, and then its row changed. |
//! | `feeds/3` | Its row has changed. |
//! | `feeds/4` | Its row was deleted, so only its saved state is left. |

use std::sync::{Arc, Mutex};

use haulout::{BoxError, ChildContext, ChildState, Store, Supervisor, Which};
use serde::{Deserialize, Serialize};

use super::node::{await_runs, record_run, runs};
use crate::waiting::until;

pub const LIST: &str = "feeds";
/// The ids and the topics of the last listing before the dump.
const DUMPED_ROWS: [(i64, &str); 3] = [(1, "news"), (2, "tennis"), (3, "storms")];

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Feed {
    topic: String,
}

type Row = (i64, Feed);

/// The service's own table of feeds. It is down until it gets rows, and a listing fails while it is down.
#[derive(Clone, Default)]
pub struct Table(Arc<Mutex<Option<Vec<Row>>>>);

impl Table {
    pub(super) async fn list(self) -> Result<Vec<Row>, BoxError> {
        let rows = self.0.lock().unwrap().clone();
        Ok(rows.ok_or("the table is down")?)
    }

    pub fn go_down(&self) {
        *self.0.lock().unwrap() = None;
    }

    /// Replaces the rows, and returns when the lister has applied them.
    async fn replace(&self, supervisor: &Supervisor, topics: &[(i64, &str)]) {
        let rows = topics.iter().map(|&(id, topic)| (id, Feed { topic: topic.into() })).collect();
        *self.0.lock().unwrap() = Some(rows);
        supervisor.refresh_rows(LIST).await.unwrap();
    }
}

pub(super) async fn follow((id, feed): Row, ctx: ChildContext) -> Result<(), BoxError> {
    record_run(ctx, format!("{id} {}", feed.topic)).await
}

async fn state_of(supervisor: &Supervisor, id: &str) -> Option<ChildState> {
    let children = supervisor.which_children(Which::Global).await.unwrap();
    let child = children.into_iter().find(|child| child.id.to_string() == id)?;
    Some(child.state)
}

async fn is_suspended(supervisor: &Supervisor, id: &str) -> bool {
    matches!(state_of(supervisor, id).await, Some(ChildState::Suspended(by)) if !by.is_empty())
}

async fn await_removal(supervisor: &Supervisor, id: &str) {
    until(&format!("{id} is removed"), async || state_of(supervisor, id).await.is_none()).await;
}

pub async fn fill(supervisor: &Supervisor, store: &Store, table: &Table) {
    let first = [(1, "news"), (2, "sports"), (3, "weather"), (4, "traffic")];
    table.replace(supervisor, &first).await;
    for (id, topic) in first {
        await_runs(store, &format!("{LIST}/{id}"), &[&format!("{id} {topic}")]).await;
    }

    assert_eq!(supervisor.suspend_child("feeds/2").await, Ok(true));
    until("its run has ended", async || is_suspended(supervisor, "feeds/2").await).await;
    table.replace(supervisor, &DUMPED_ROWS).await;
    await_runs(store, "feeds/3", &["3 weather", "3 storms"]).await;
    await_removal(supervisor, "feeds/4").await;
}

pub(super) async fn check_stored(store: &Store) {
    assert_eq!(runs(store, "feeds/1").await, ["1 news"]);
    assert_eq!(runs(store, "feeds/2").await, ["2 sports"]);
    assert_eq!(runs(store, "feeds/3").await, ["3 weather", "3 storms"]);
    assert_eq!(runs(store, "feeds/4").await, ["4 traffic"]);
}

/// Needs a node whose table has been down since it started.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store, table: &Table) {
    // No listing has succeeded, so the ids and the topics of these runs come from the dump.
    await_runs(store, "feeds/1", &["1 news"; 2]).await;
    await_runs(store, "feeds/3", &["3 weather", "3 storms", "3 storms"]).await;
    assert!(is_suspended(supervisor, "feeds/2").await);
    assert_eq!(state_of(supervisor, "feeds/4").await, None);

    // The lister continues the list of the dump: it stops a stored child, and a row that returns finds its saved state.
    table.replace(supervisor, &[DUMPED_ROWS[0], DUMPED_ROWS[1], (4, "trains")]).await;
    await_removal(supervisor, "feeds/3").await;
    await_runs(store, "feeds/4", &["4 traffic", "4 trains"]).await;

    assert!(is_suspended(supervisor, "feeds/2").await, "a listing has ended the suspension");
    assert_eq!(runs(store, "feeds/2").await, ["2 sports"]);
    assert_eq!(supervisor.resume_child("feeds/2").await, Ok(true));
    await_runs(store, "feeds/2", &["2 sports", "2 tennis"]).await;

    assert_eq!(runs(store, "feeds/1").await, ["1 news"; 2], "an unchanged row has restarted its child");
}
