//! The paused and ordered tasks in the dumps: how they are written, and what a node must make of them.
//!
//! Each of these feeds has the three tasks of [`NAMES`], which must finish in that order.
//!
//! | feed | its tasks |
//! |---|---|
//! | `paused` | are paused without an end |
//! | `idle` | are paused until 2096. The feed had become idle, so it is the only one that is not dormant. |
//! | `blocked` | wait for the first, which is in a backoff of a year |
//! | `cut-off` | wait for the first, which a leave has cut off |

use std::time::{Duration, SystemTime};

use haulout::admin::{TaskInfo, TaskState, TaskWait};
use haulout::{ChildId, Store, Supervisor};

use super::feeds::{Feed, Printer, Publish, Settings, Submit, Trouble, log};
use super::node::{self, CLUSTER, SCOPE, YEAR, future};
use crate::waiting::{LONG, until};

/// The store lists tasks by name, so these are not in alphabetical order.
const NAMES: [&str; 3] = ["morning", "afternoon", "evening"];
/// Later tasks are quicker, so they would finish first if they ran side by side.
const DURATIONS_MS: [u64; 3] = [200, 100, 0];

async fn configure(supervisor: &Supervisor, feed: &str, settings: Settings) {
    supervisor.actor::<Feed>(feed).call(settings).within(LONG).await.unwrap();
}

async fn create(supervisor: &Supervisor, feed: &str, settings: Settings, trouble: Trouble) {
    configure(supervisor, feed, Settings { edition: 1, ..settings }).await;
    for (name, duration_ms) in NAMES.into_iter().zip(DURATIONS_MS) {
        let publish = Publish { duration: Duration::from_millis(duration_ms), trouble, edition: 0 };
        supervisor.actor::<Feed>(feed).call(Submit { name: name.into(), publish }).within(LONG).await.unwrap();
    }
}

fn in_order(mut tasks: Vec<TaskInfo>) -> Vec<TaskInfo> {
    tasks.sort_by_key(|task| NAMES.iter().position(|name| **name == *task.name));
    tasks
}

async fn stored_tasks(store: &Store, feed: &str) -> Vec<TaskInfo> {
    let id = ChildId::new(format!("feed/{feed}")).unwrap();
    in_order(store.messages(CLUSTER, SCOPE).tasks(Some(&id)).await.unwrap())
}

/// Waits until a running feed reports these reasons for its tasks.
async fn await_waits(supervisor: &Supervisor, feed: &str, waits: [Option<TaskWait>; 3]) {
    until(&format!("the tasks of {feed} wait for {waits:?}"), async || {
        let tasks = in_order(supervisor.describe(format!("feed/{feed}")).await.unwrap().tasks);
        tasks.iter().map(|task| task.wait).eq(waits)
    })
    .await;
}

/// A pause is stored with the tasks only when their actor becomes idle, so this feed is created by a node with a short idle timeout.
pub(super) async fn create_idle_feed(store: &Store) {
    let supervisor = node::start_with_idle_timeout(store, Printer::Down, Duration::from_millis(200)).await;
    create(&supervisor, "idle", Settings { paused_until: Some(future()), ..Settings::default() }, Trouble::Hangs).await;
    until("the feed is removed as idle", async || store.export_children(CLUSTER, SCOPE).await.unwrap().is_empty())
        .await;
    supervisor.node().leave().await.unwrap();
}

/// Creates the other feeds, on a node whose printer is down.
pub async fn fill(supervisor: &Supervisor, store: &Store) {
    create(supervisor, "paused", Settings { is_paused: true, ..Settings::default() }, Trouble::Hangs).await;
    create(supervisor, "blocked", Settings::default(), Trouble::BacksOff).await;
    create(supervisor, "cut-off", Settings::default(), Trouble::Hangs).await;

    let behind = Some(TaskWait::Order);
    await_waits(supervisor, "paused", [Some(TaskWait::Paused); 3]).await;
    await_waits(supervisor, "blocked", [Some(TaskWait::Backoff), behind, behind]).await;
    await_waits(supervisor, "cut-off", [None, behind, behind]).await;
    until("the backoff is stored", async || stored_tasks(store, "blocked").await[0].error.is_some()).await;
}

/// Whether the backoff in `blocked` outlasts this test. A machine's clock may be before or after its end.
async fn is_still_blocked(store: &Store) -> bool {
    let state = store.saved_states(CLUSTER, SCOPE).get("feed/blocked").await.unwrap().unwrap();
    let failed = state.decode::<Feed>().unwrap().failed.unwrap();
    SystemTime::now() + Duration::from_secs(3_600) < failed + YEAR
}

/// Reads the tasks without a node.
pub(super) async fn check_stored(store: &Store) {
    for (feed, first_attempts) in [("paused", 0), ("idle", 0), ("blocked", 1), ("cut-off", 1)] {
        let tasks = stored_tasks(store, feed).await;
        let listed: Vec<(&str, u32)> = tasks.iter().map(|task| (&*task.name, task.attempt)).collect();
        assert_eq!(listed, [("morning", first_attempts), ("afternoon", 0), ("evening", 0)], "{feed}");
        assert!(tasks.iter().all(|task| task.state == TaskState::Stored), "{tasks:?}");
    }
    let blocked = stored_tasks(store, "blocked").await;
    assert_eq!(blocked[0].error.as_deref(), Some("the printer is down"));
    if is_still_blocked(store).await {
        assert_eq!(blocked[0].wait, Some(TaskWait::Backoff));
    }
}

/// Returns the lines of a feed whose tasks have each finished once, in order.
fn finished(first_attempts: u32, edition: u32) -> Vec<String> {
    vec![
        format!("morning: attempt {first_attempts}, edition {edition}"),
        format!("afternoon: attempt 1, edition {edition}"),
        format!("evening: attempt 1, edition {edition}"),
    ]
}

async fn await_tasks(store: &Store, feed: &str) {
    until(&format!("the tasks of {feed} finish"), async || stored_tasks(store, feed).await.is_empty()).await;
}

/// On a node whose printer is up, checks that what is due runs without a call, and that the rest waits until it is released.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    await_tasks(store, "cut-off").await;
    assert_eq!(log(supervisor, "cut-off").await, finished(2, 1));

    for feed in ["paused", "idle"] {
        // This call starts the feed, whose tasks must go on waiting.
        assert!(log(supervisor, feed).await.is_empty(), "{feed}");
        await_waits(supervisor, feed, [Some(TaskWait::Paused); 3]).await;
        configure(supervisor, feed, Settings { edition: 2, ..Settings::default() }).await;
        await_tasks(store, feed).await;
        assert_eq!(log(supervisor, feed).await, finished(1, 2), "{feed}");
    }

    if is_still_blocked(store).await {
        assert_eq!(log(supervisor, "blocked").await, ["morning: failed"]);
        let behind = Some(TaskWait::Order);
        await_waits(supervisor, "blocked", [Some(TaskWait::Backoff), behind, behind]).await;
    }
    supervisor.retry_tasks("feed/blocked", Some("morning")).await.unwrap();
    await_tasks(store, "blocked").await;
    let lines = log(supervisor, "blocked").await;
    assert_eq!(lines[0], "morning: failed");
    assert_eq!(lines[1..], finished(2, 1));
}
