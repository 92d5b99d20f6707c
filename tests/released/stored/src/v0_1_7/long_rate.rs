//! The record of a rate in the dumps. Its actor has one attempt left in the period, and no task that could carry that count.

use std::time::{Duration, SystemTime};

use haulout::admin::TaskWait;
use haulout::{Store, Supervisor};

use super::mailers::{Deliver, await_tasks, saved, stored_tasks, submit};
use crate::waiting::until;

pub(super) const ATTEMPTS: usize = 3;
/// The longest that a period can be.
pub(super) const PERIOD: Duration = Duration::from_secs(365 * 24 * 3_600);
/// Longer than writing the dump and than a test.
const MARGIN: Duration = Duration::from_secs(3_600);

pub(super) async fn fill(supervisor: &Supervisor, store: &Store) {
    for _ in 1..ATTEMPTS {
        submit(supervisor, "limited", Deliver::Succeeds).await;
        await_tasks(store, "limited").await;
    }
}

/// Checks that the record is not listed as a task.
pub(super) async fn check_stored(store: &Store) {
    assert_eq!(stored_tasks(store, "limited").await, []);
    assert_eq!(saved(store, "limited").await.log.len(), ATTEMPTS - 1);
}

/// Checks that one more task runs, and that the next waits unless the period has ended by this machine's clock.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    submit(supervisor, "limited", Deliver::Succeeds).await;
    await_tasks(store, "limited").await;
    submit(supervisor, "limited", Deliver::Succeeds).await;

    let end = saved(store, "limited").await.created.unwrap() + PERIOD;
    if SystemTime::now() + MARGIN < end {
        until("the task waits for the rate", async || {
            let tasks = supervisor.describe("mailer/limited").await.unwrap().tasks;
            tasks.iter().any(|task| task.wait == Some(TaskWait::Rate))
        })
        .await;
        assert_eq!(saved(store, "limited").await.log.len(), ATTEMPTS);
    } else if SystemTime::now() > end + MARGIN {
        await_tasks(store, "limited").await;
    }
}
