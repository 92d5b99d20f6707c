//! What operators see of tasks, and do to them.

use std::assert_matches;
use std::sync::atomic::Ordering;

use haulout::AdminError;
use haulout::actor::TaskOptions;
use haulout::testing::seeds;

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{orders, rows, saved, start, task};
use super::results::problems;
use crate::{millis, secs};

const CANCELLED: &str = "an operator has cancelled the task";

#[test]
fn a_retry_ends_backoffs_and_a_start_time_only_by_name() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 2, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        let failing = || vec![RetryBefore(2, 3_600_000)];
        let tomorrow = cluster.now() + secs(86_400);
        f.call(orders([Start('a', failing()), StartEach(0..2, failing()), StartAt('t', tomorrow, vec![])])).await?;
        cluster.advance(secs(3)).await;

        assert_eq!(client.retry_tasks("foreman/f", Some("a")).await?, 1);
        assert_eq!(client.retry_tasks("foreman/f", None).await?, 2);
        assert_eq!(client.retry_tasks("foreman/f", Some("missing")).await?, 0);
        cluster.advance(millis(200)).await;
        assert_eq!((outside.count("2 ends"), rows(&cluster).await, problems(&cluster).await?), (3, 1, vec![]));
        assert_eq!(client.retry_tasks("foreman/f", Some("t")).await?, 1);
        cluster.advance(millis(200)).await;
        assert_eq!(saved(&cluster, 'f').len(), 4);

        let refusal = client.retry_tasks("other/f", None).await;
        assert_matches!(&refusal, Err(AdminError::Refused(why)) if why.contains("KIND/KEY"));
        Ok(())
    });
}

#[test]
fn a_retry_goes_behind_the_tasks_that_are_due() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default().running_max_per_actor(1)).await?;
        f.call(orders([task('a', [RetryBefore(2, 3_600_000)]), task('b', [Sleep(2_000)]), task('c', [])])).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(cluster.client("s").await?.retry_tasks("foreman/f", Some("a")).await?, 1);
        cluster.advance(secs(2)).await;
        assert_eq!(saved(&cluster, 'f'), ["b: done", "c: done", "a: done"]);
        Ok(())
    });
}

#[test]
fn finish_learns_of_a_cancellation_once_also_if_the_node_crashes_first() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().running_max_per_actor(1)).await?;
        let client = cluster.client("s").await?;
        let later = StartAt('c', cluster.now() + secs(3_600), vec![]);
        f.call(orders([task('a', [Count(100)]), task('b', [Sleep(100_000)]), later])).await?;
        cluster.advance(millis(1_500)).await;

        assert_eq!(client.cancel_tasks("foreman/f", Some("a")).await?, 1);
        cluster.advance(millis(200)).await;
        assert_eq!(outside.events(), ["a1 begins", "a1 is dropped", "b1 begins"]);
        assert_eq!(client.cancel_tasks("foreman/f", None).await?, 2);
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(3)).await;
        let mut notes = saved(&cluster, 'f');
        notes.sort();
        assert_eq!(notes, ["a", "b", "c"].map(|name| format!("{name}: {CANCELLED}")));
        assert_eq!((outside.count("begins"), rows(&cluster).await), (2, 0));
        Ok(())
    });
}

#[test]
fn a_cancellation_removes_a_task_whose_finish_fails() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        outside.breaks_finish.store(true, Ordering::Relaxed);
        f.call(orders([task('a', [])])).await?;
        cluster.advance(secs(2)).await;
        assert_eq!(cluster.client("s").await?.cancel_tasks("foreman/f", Some("a")).await?, 1);
        assert_eq!((saved(&cluster, 'f'), rows(&cluster).await, problems(&cluster).await?), (vec![], 0, vec![]));
        Ok(())
    });
}

#[test]
fn the_failing_task_of_an_idle_actor_needs_attention_until_it_is_deleted() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 2, TaskOptions::default()).await?;
        f.call(orders([task('a', [RetryBefore(2, 3_600_000)])])).await?;
        cluster.advance(secs(30)).await;
        assert_eq!(problems(&cluster).await?.len(), 1);
        cluster.client("s").await?.delete_child("foreman/f").await?;
        cluster.advance(secs(12)).await;
        assert_eq!(problems(&cluster).await?, []);
        Ok(())
    });
}

#[test]
fn a_listing_without_tasks_has_the_messages_before_and_after_them() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default().running_max(1)).await?;
        let steps = vec![Sleep(100_000), Ballast("x".repeat(600))];
        f.call(orders([StartEach(0..1_100, steps), AlarmIn("last".into(), 1 << 38), AlarmIn("first".into(), 3_600)]))
            .await?;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
        let mut listed = Vec::new();
        loop {
            let page = messages.page_without_tasks(None, listed.last()).await?;
            if page.is_empty() {
                break;
            }
            listed.extend(page);
        }
        assert_eq!(Vec::from_iter(listed.iter().map(|message| message.alarm())), [Some("first"), Some("last")]);
        assert_eq!(messages.tasks(None).await?.len(), 1_100);
        f.call(orders([Delete])).await?;
        Ok(())
    });
}

#[test]
fn a_task_that_fails_between_two_pages_of_a_listing_is_listed_once() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default().running_max(8)).await?;
        f.call(orders([StartEach(0..1_100, vec![Sleep(100), RetryBefore(2, 3_600_000)])])).await?;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
        cluster.store().slow(millis(500));

        // Eight tasks fail at once, a little less often than a listing ends. So one of these has a failure between its pages.
        let mut tasks = Vec::new();
        for _ in 0..12 {
            tasks = messages.tasks(None).await?;
            assert_eq!(tasks.len(), 1_100);
        }
        assert!(tasks.iter().any(|task| task.error.is_some()));
        cluster.store().up();
        f.call(orders([Delete])).await?;
        Ok(())
    });
}
