//! Tasks that crashes cut off, and those that cause them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use haulout::BoxError;
use haulout::actor::TaskOptions;
use haulout::testing::{Cluster, Host};

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{Foreman, Outside, orders, rows, saved, start, task};
use super::results::problems;
use crate::actors::monitoring::warnings;
use crate::{millis, secs, seeds};

/// Crashes and restarts the nodes on which a task asks for that, until `is_done` holds. Returns how often it has.
pub(super) async fn crash_on_request(
    cluster: &Cluster,
    outside: &Outside,
    within: Duration,
    is_done: impl Fn() -> bool,
) -> Result<usize, BoxError> {
    let until = cluster.elapsed() + within;
    let mut crashes = 0;
    while !is_done() {
        assert!(cluster.elapsed() < until, "not done after {crashes} crashes");
        cluster.advance(millis(100)).await;
        let names = std::mem::take(&mut *outside.crashing.lock().unwrap());
        for node in cluster.nodes().iter().filter(|node| names.iter().any(|name| name == node.name())) {
            node.crash();
            crashes += 1;
            cluster.restart_stopped().await?;
        }
    }
    Ok(crashes)
}

#[test]
fn healthy_tasks_end_beside_one_that_ends_its_process_and_that_one_is_named() {
    seeds(2, async |cluster| {
        warnings("");
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        for key in 0..15 {
            client.actor::<Foreman>(key).call(orders([task('a', [Sleep(5_000)])])).await?;
        }
        f.call(orders([task('a', [Sleep(5_000)]), task('p', [Sleep(1_000), Crash])])).await?;
        let are_healthy_done = || saved(&cluster, 'f').len() == 1 && (0..15).all(|key| saved(&cluster, key).len() == 1);
        crash_on_request(&cluster, &outside, secs(120), are_healthy_done).await?;
        crash_on_request(&cluster, &outside, secs(120), || outside.count("p7 is dropped") == 1).await?;

        // The actor is idle by now, because the task backs off.
        cluster.advance(secs(5)).await;
        let [(_, text)] = &problems(&cluster).await?[..] else { panic!("one problem") };
        assert!(text.contains("\"p\" (job)") && text.contains("7 attempts in a row were cut off by a crash"), "{text}");
        let lines = warnings("keeps being cut off by crashes");
        assert!(lines.last().is_some_and(|line| line.contains("task=p") && line.contains("crashes=7")), "{lines:?}");

        assert_eq!(cluster.client("s").await?.cancel_tasks("foreman/f", Some("p")).await?, 1);
        cluster.advance(secs(1)).await;
        assert_eq!(problems(&cluster).await?, []);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn crashes_max_ends_the_task_that_crashes_alone_and_not_those_beside_it() {
    seeds(2, async |cluster| {
        warnings("");
        let (f, outside) = start(&cluster, 1, TaskOptions::default().crashes_max(2)).await?;
        f.call(orders([StartEach(0..5, vec![Sleep(25_000)]), task('p', [Sleep(1_000), Crash])])).await?;
        crash_on_request(&cluster, &outside, secs(400), || saved(&cluster, 'f').len() == 6).await?;
        let failed = Vec::from_iter(saved(&cluster, 'f').into_iter().filter(|note| !note.ends_with("done")));
        assert_eq!(failed, ["p: the task was given up, because its process has crashed too often while it ran"]);
        assert!(warnings("the last attempt at a task").iter().any(|line| line.contains("was given up")));
        Ok(())
    });
}

#[test]
fn an_operator_can_remove_a_task_whose_finish_keeps_crashing() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        outside.crashes_in_finish.store(true, Ordering::Relaxed);
        f.call(orders([task('a', [])])).await?;
        let began = cluster.elapsed();
        crash_on_request(&cluster, &outside, secs(60), || cluster.elapsed() > began + secs(40)).await?;
        assert_eq!(cluster.client("s").await?.cancel_tasks("foreman/f", Some("a")).await?, 1);
        assert_eq!((outside.count("begins"), saved(&cluster, 'f'), rows(&cluster).await), (1, vec![], 0));
        Ok(())
    });
}

#[test]
fn tasks_that_never_end_all_run_again_after_two_crashes() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        f.call(orders([StartEach(0..12, vec![Sleep(200_000)])])).await?;
        for _ in 0..2 {
            cluster.advance(secs(1)).await;
            cluster.crash_all();
            cluster.restart_stopped().await?;
        }
        cluster.advance(secs(35)).await;
        assert_eq!((outside.count("3 begins"), problems(&cluster).await?), (12, vec![]));
        Ok(())
    });
}

#[test]
fn tasks_resume_with_their_actors_beside_many_that_have_none() {
    seeds(1, async |cluster| {
        let outside = Outside::default();
        let options = outside.options(TaskOptions::default()).idle_timeout(secs(120));
        let service =
            async move |host: Host| Ok(host.scope("s").await?.actor_with::<Foreman>(options.clone()).join().await?);
        cluster.start(1, service).await?;
        let client = cluster.client("s").await?;
        let mut calls = tokio::task::JoinSet::new();
        for key in 0..400 {
            let order = if key % 100 == 99 { task('a', [Sleep(100_000)]) } else { Note("saved".into()) };
            calls.spawn(client.actor::<Foreman>(key).call(orders([order])).into_future());
        }
        assert!(calls.join_all().await.iter().all(Result::is_ok));
        cluster.crash_all();
        cluster.store().slow(millis(50));
        cluster.restart_stopped().await?;
        // One statement for each actor, two at a time, would take 10 s.
        cluster.advance(secs(3)).await;
        assert_eq!(outside.count("a2 begins"), 4);
        Ok(())
    });
}
