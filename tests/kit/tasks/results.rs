//! A task on one node: its start, its retries, its result and its end.

use std::sync::atomic::Ordering;

use haulout::actor::TaskOptions;
use haulout::admin::{ProblemKind, TaskState};
use haulout::testing::{Cluster, seeds};
use haulout::{BoxError, ScopeStats};

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{Follow, Foreman, orders, rows, saved, start, task};
use crate::actors::monitoring::warnings;
use crate::{millis, secs};

pub(super) async fn problems(cluster: &Cluster) -> Result<Vec<(ProblemKind, String)>, BoxError> {
    let problems = cluster.client("s").await?.status().await?.problems();
    Ok(problems.into_iter().map(|it| (it.kind, it.text)).collect())
}

pub(super) async fn gauges(cluster: &Cluster) -> ScopeStats {
    cluster.nodes()[0].supervisor().stats().await.unwrap()
}

#[test]
fn a_slow_task_holds_up_nothing_and_needs_no_attention() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        assert!(f.call(orders([task('x', []), Fail])).await.is_err());
        f.call(orders([task('a', [Sleep(70_000), Ballast("x".repeat(60_000))])])).await?;
        cluster.advance(secs(65)).await;
        f.call(orders([Alarm(orders([Note("alarm".into())]))])).within(millis(100)).await?;
        assert_eq!(problems(&cluster).await?, []);
        let description = cluster.client("s").await?.describe("foreman/f").await?;
        assert_eq!(
            Vec::from_iter(description.tasks.iter().map(ToString::to_string)),
            ["\"a\" (job) is running, attempt 1, 1m 5s old"]
        );
        assert!(description.messages.iter().all(|it| it.task().is_none()));
        let stats = gauges(&cluster).await;
        assert_eq!((stats.tasks_running, stats.task_attempt_max, stats.task_age_nanos_max / 1_000_000_000), (1, 1, 65));
        cluster.advance(secs(10)).await;
        assert_eq!(outside.events(), ["a1 begins", "a1 ends"]);
        assert_eq!(saved(&cluster, 'f'), ["alarm", "a: 60000"]);
        assert_eq!((rows(&cluster).await, gauges(&cluster).await.children_running), (0, 0));
        Ok(())
    });
}

#[test]
fn a_task_begins_only_when_its_handler_is_committed() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        cluster.store().crash_before_next_save("foreman/f");
        assert!(f.call(orders([task('a', [])])).await.is_err());
        cluster.restart_stopped().await?;
        cluster.advance(secs(5)).await;
        assert_eq!((outside.events(), saved(&cluster, 'f')), (vec![], vec![]));
        Ok(())
    });
}

#[test]
fn a_stalled_task_stops_when_it_is_cancelled_replaced_or_deleted() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        let stalled = |name| task(name, [LargeCheckpoint(10), Sleep(200_000)]);
        f.call(orders(['a', 'b', 'c'].map(stalled))).await?;
        assert!(f.call(orders([Cancel('c'), Fail])).await.is_err());
        cluster.advance(millis(100)).await;
        f.call(orders([Cancel('a'), task('b', [Output(1)])])).await?;
        cluster.advance(millis(100)).await;
        assert_eq!(outside.events()[3..], ["a1 is dropped", "b1 is dropped", "b1 begins", "b1 ends"]);
        assert_eq!((saved(&cluster, 'f'), rows(&cluster).await), (vec!["b: x".into()], 2));
        f.call(orders([task('d', []), Delete])).await?;
        cluster.advance(millis(100)).await;
        assert_eq!((&outside.events()[7..], rows(&cluster).await), (&["c1 is dropped".to_owned()][..], 0));
        Ok(())
    });
}

#[test]
fn a_result_that_waits_behind_its_cancellation_is_dropped() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        for wait in [500, 3_000] {
            f.call(orders([task('a', [Sleep(100)])])).await?;
            f.call(orders([Wait(wait), Cancel('a')])).await?;
        }
        cluster.advance(secs(3)).await;
        assert_eq!((outside.count("ends"), saved(&cluster, 'f'), rows(&cluster).await), (2, vec![], 0));
        Ok(())
    });
}

#[test]
fn failed_attempts_back_off_with_one_id_and_need_attention() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        f.call(orders([task('a', [FailBefore(4)])])).await?;
        // The third attempt begins after 3 to 4.5 s, and the fourth after 7 to 10.5 s.
        cluster.advance(millis(6_500)).await;
        let [(ProblemKind::Task, text)] = &problems(&cluster).await?[..] else { panic!("one problem") };
        let start = "foreman/f has a failing task: \"a\" (job) is stored, attempt 3, 6s old; waits for its retry until 2030-01-01T";
        assert!(text.starts_with(start) && text.ends_with("Z; last error: as scripted"), "{text}");
        let stats = cluster.nodes()[0].supervisor().node().stats().await?;
        assert_eq!((stats.task_attempts_failed, stats.scopes.tasks_waiting, stats.scopes.tasks_failing), (3, 1, 1));
        cluster.advance(millis(4_200)).await;
        assert_eq!((saved(&cluster, 'f'), problems(&cluster).await?), (vec!["a: done".into()], vec![]));
        let ids = outside.ids.lock().unwrap().clone();
        assert!(ids.len() == 4 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
        Ok(())
    });
}

#[test]
fn finish_gets_the_error_of_the_last_attempt() {
    seeds(1, async |cluster| {
        warnings("");
        let (f, outside) = start(&cluster, 1, TaskOptions::default().attempts_max(2).timeout(secs(2))).await?;
        let steps = [FailBefore(9), Panic, Sleep(9_000), Output(70_000), LargeCheckpoint(70_000)];
        f.call(orders("abcde".chars().zip(steps).map(|(name, step)| task(name, [step])))).await?;
        cluster.advance(secs(6)).await;
        let mut notes = saved(&cluster, 'f');
        notes.sort();
        let expected = [
            "a: as scripted",
            "b: the task has panicked: as scripted",
            "c: the task has exceeded its timeout of 2s",
            "d: the task has succeeded, but its output has 70005 bytes, and the limit is 65536",
            "e: the checkpoint has 70005 bytes, and the limit is 65536",
        ];
        assert_eq!((notes, outside.count("begins"), rows(&cluster).await), (expected.map(String::from).to_vec(), 9, 0));
        let [line] = &warnings("the last attempt at a task")[..] else { panic!("not one line") };
        assert!(line.contains("attempt=2") && line.contains("id=task-"), "{line}");
        let error = f.call(orders([task('a', [Ballast("x".repeat(70_000))])])).await.unwrap_err().to_string();
        assert!(error.contains("the input of the task job has 700"), "{error}");
        Ok(())
    });
}

#[test]
fn a_bug_in_finish_repeats_no_work_even_through_a_crash() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        outside.breaks_finish.store(true, Ordering::Relaxed);
        f.call(orders([task('a', [Output(2)])])).await?;
        cluster.advance(secs(2)).await;
        let [(ProblemKind::Task, text)] = &problems(&cluster).await?[..] else { panic!("one problem") };
        assert!(
            text.ends_with("is finishing, attempt 1, 2s old; last error: its result can't be handled: a bug"),
            "{text}"
        );
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(2)).await;
        outside.breaks_finish.store(false, Ordering::Relaxed);
        cluster.advance(secs(5)).await;
        assert_eq!((outside.count("begins"), saved(&cluster, 'f'), rows(&cluster).await), (1, vec!["a: xx".into()], 0));
        Ok(())
    });
}

#[test]
fn checkpoints_progress_and_results_pass_a_handler_that_hangs() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        let mut items = f.subscribe(Follow {}).await?;
        f.call(orders([task('a', [Sleep(300), Publish(7), Count(9)]), task('b', [Sleep(300)])])).await?;
        tokio::spawn(f.call(orders([Note("half done".into()), Wait(100_000)])).into_future());
        assert_eq!(tokio::time::timeout(millis(400), items.next()).await?, Some(Ok(7)));
        cluster.advance(millis(3_500)).await;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(10)).await;
        assert_eq!((saved(&cluster, 'f'), outside.count("begins")), (vec!["b: done".into(), "a: from 3".into()], 3));
        Ok(())
    });
}

#[test]
fn a_node_runs_only_as_many_as_its_limit_and_a_task_can_call_its_actor() {
    seeds(1, async |cluster| {
        let (_, outside) = start(&cluster, 1, TaskOptions::default().running_max(2).timeout(secs(2))).await?;
        let client = cluster.client("s").await?;
        for key in "uvwxyz".chars() {
            let steps = [Sleep(1_000), Ask(key, orders([Note("asked".into())]))];
            client.actor::<Foreman>(key).call(orders([task('a', steps)])).await?;
        }
        let stats = gauges(&cluster).await;
        assert_eq!((outside.count("begins"), stats.tasks_running, stats.tasks_waiting), (2, 2, 4));
        let [last] = &client.describe("foreman/z").await?.tasks[..] else { panic!("one task") };
        assert_eq!((last.state, last.attempt), (TaskState::Waiting, 0));
        cluster.advance(secs(4)).await;
        assert!("uvwxyz".chars().all(|key| saved(&cluster, key) == ["asked", "a: asked"]));
        assert_eq!(outside.count("begins"), 6);
        Ok(())
    });
}

#[test]
fn tasks_that_fail_together_are_retried_apart_and_within_the_longest_wait() {
    for (longest, expected) in [(secs(60), 3..18), (secs(10), 20..21)] {
        seeds(1, async |cluster| {
            let (f, outside) = start(&cluster, 1, TaskOptions::default().backoff(secs(10), longest)).await?;
            f.call(orders(('a'..='t').map(|name| task(name, [FailBefore(2)])))).await?;
            cluster.advance(millis(9_900)).await;
            assert_eq!(outside.count("ends"), 0);
            cluster.advance(millis(2_600)).await;
            assert!(expected.contains(&outside.count("ends")), "{:?}", outside.events());
            cluster.advance(millis(2_700)).await;
            assert_eq!(outside.count("ends"), 20);
            Ok(())
        });
    }
}

/// Method: each result starts its task again, and they come faster than they are handled.
#[test]
fn results_that_never_run_out_starve_neither_calls_nor_messages() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        outside.repeats_tasks.store(true, Ordering::Relaxed);
        f.call(orders([StartMany(50, 0)])).await?;
        cluster.advance(secs(1)).await;
        let before = outside.count("ends");
        f.call(orders([Alarm(orders([Note("alarm".into())]))])).within(millis(100)).await?;
        cluster.advance(millis(500)).await;
        assert_eq!(saved(&cluster, 'f'), ["alarm"]);
        assert!(outside.count("ends") > before + 30);
        outside.repeats_tasks.store(false, Ordering::Relaxed);
        Ok(())
    });
}

#[test]
fn an_alarm_cannot_take_the_place_of_a_task() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default()).await?;
        f.call(orders([task('a', [Ballast("x".repeat(1_000)), LargeCheckpoint(1), Sleep(5_000)])])).await?;
        cluster.advance(millis(100)).await;
        for name in ["haulout:task:a", "haulout:task-input:a", "haulout:task-progress:a"] {
            let error = f.call(orders([CancelAlarm(name.into())])).await.unwrap_err().to_string();
            assert!(error.contains("reserved for tasks"), "{error}");
        }
        f.call(orders([CancelAlarm("a".into()), CancelAlarm("haulout:tasks".into())])).await?;
        assert_eq!(rows(&cluster).await, 3);
        Ok(())
    });
}

#[test]
fn a_handler_can_start_as_many_tasks_as_the_manual_says_and_not_many_more() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default().running_max(1)).await?;
        for (count, bytes) in [(300, 60_000), (11_000, 0)] {
            let error = f.call(orders([StartMany(count, bytes)])).await.unwrap_err().to_string();
            assert!(error.contains("a handler can start 2,000 tasks"), "{error}");
        }
        f.call(orders([StartMany(2_000, (15 << 20) / 2_000 - 30)])).await?;
        f.call(orders([Delete])).await?;
        Ok(())
    });
}
