//! The failures in the dumps whose handler `attempt_failed` has not run. One is followed by a retry, and the other is its task's last.

use std::time::{Duration, SystemTime};

use haulout::{Store, Supervisor};

use super::mailers::{Deliver, await_tasks, saved, stored_tasks, submit};
use crate::waiting::until;

const MAILERS: [&str; 2] = ["retries", "gives-up"];

/// Needs a node whose relay is down.
pub(super) async fn fill(supervisor: &Supervisor, store: &Store) {
    submit(supervisor, "retries", Deliver::Retries).await;
    submit(supervisor, "gives-up", Deliver::GivesUp).await;
    for mailer in MAILERS {
        until("the failure is stored", async || stored_tasks(store, mailer).await[0].error.is_some()).await;
    }
}

pub(super) async fn check_stored(store: &Store) {
    for mailer in MAILERS {
        let tasks = stored_tasks(store, mailer).await;
        let listed: Vec<_> = tasks.iter().map(|task| (&*task.name, task.attempt, task.error.as_deref())).collect();
        assert_eq!(listed, [("letter", 1, Some("relay down"))], "{mailer}");
        assert!(saved(store, mailer).await.log.is_empty(), "{mailer}");
    }
}

/// Checks that each handler runs once and without a call, before whatever follows its failure.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    await_tasks(store, "gives-up").await;
    let expected = ["relay down: failure 1, delay None, last true", "given up: relay down"];
    assert_eq!(saved(store, "gives-up").await.log, expected);

    until("the failure is handled", async || !saved(store, "retries").await.log.is_empty()).await;
    // On a machine whose clock is before the time of the dump, the retry is not due.
    let created = saved(store, "retries").await.created.unwrap();
    if SystemTime::now() + Duration::from_secs(1) < created {
        until("the task is retried", async || supervisor.retry_tasks("mailer/retries", None).await == Ok(1)).await;
    }
    await_tasks(store, "retries").await;
    let expected = ["relay down: failure 1, delay Some(7s), last false", "delivered by attempt 2"];
    assert_eq!(saved(store, "retries").await.log, expected);
}
