//! An actor decides about its tasks: their limits, a pause, their order, their inputs and their failures.

use haulout::actor::TaskOptions;
use haulout::admin::TaskWait;
use haulout::testing::Cluster;

use super::results::problems;
use super::tenant::{
    Add, Settings, Sleep, Work, fails, in_order, labelled, notes, paused, row_ids, start, takes, waits,
};
use crate::{millis, secs, seeds};

pub(super) async fn unhandled_failures(cluster: &Cluster) -> u64 {
    cluster.nodes()[0].supervisor().node().stats().await.unwrap().task_failures_unhandled
}

#[test]
fn a_pause_lets_attempts_end_and_begins_none() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default().running_max_per_actor(1)).await?;
        t.call(Settings { running_max: Some(2), ..Settings::default() }).await?;
        t.call(Add(0..4, takes(500))).await?;
        cluster.advance(millis(100)).await;
        t.call(paused()).await?;
        assert!(t.call(labelled("refused")).await.is_err());
        cluster.advance(secs(1)).await;
        assert_eq!((notes(&cluster).len(), waits(&cluster).await), (2, vec![Some(TaskWait::Paused); 2]));
        cluster.advance(secs(4)).await;
        assert_eq!((world.numbers(), waits(&cluster).await), (vec![0, 1], vec![Some(TaskWait::Paused); 2]));

        t.call(Settings::default()).await?;
        cluster.advance(millis(300)).await;
        assert_eq!(world.numbers(), [0, 1, 2]);
        Ok(())
    });
}

/// Method: on a slow store, several attempts have had their turn and wait for the rate when the pause comes.
#[test]
fn no_attempt_begins_after_a_pause_has_been_answered_and_none_is_counted() {
    seeds(2, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default().rate_max_per_actor(1, millis(20))).await?;
        cluster.store().slow(millis(50));
        t.call(Add(0..60, takes(0))).await?;
        cluster.advance(millis(500)).await;
        t.call(paused()).await?;
        let before = world.begun().len();
        cluster.advance(secs(1)).await;
        assert_eq!(world.begun().len(), before);
        t.call(Settings::default()).await?;
        cluster.advance(secs(2)).await;
        assert_eq!(world.numbers(), Vec::from_iter(0..60));
        assert!(world.begun().iter().all(|begun| begun.attempt == 1));
        Ok(())
    });
}

#[test]
fn a_pause_ends_on_time_for_an_idle_actor() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
        let end = cluster.now() + secs(3_600);
        t.call(Settings { paused_until: Some(end), ..Settings::default() }).await?;
        t.call(Add(0..3, takes(0))).await?;
        cluster.advance(secs(4)).await;
        cluster.skip(secs(3_590)).await;
        cluster.advance(secs(6)).await;
        assert_eq!(world.numbers(), [0, 1, 2]);
        assert!(world.begun().iter().all(|begun| (end..end + secs(1)).contains(&begun.at)), "{:?}", world.begun());
        Ok(())
    });
}

#[test]
fn an_attempt_sees_only_a_committed_state_and_the_wait_is_not_its_time() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default().timeout(secs(1))).await?;
        t.call(Settings { label: "old".into(), ..paused() }).await?;
        t.call(Add(0..1, Work { takes: 900, ..fails(1, 0) })).await?;
        cluster.store().down();
        let resume = tokio::spawn(t.call(labelled("new")).within(secs(20)).into_future());
        cluster.advance(secs(3)).await;
        assert_eq!(world.numbers(), [0; 0]);
        cluster.store().up();
        resume.await??;
        cluster.advance(millis(100)).await;
        t.call(labelled("newer")).await?;
        t.wait_for_task("0", secs(5)).await?;
        assert_eq!(Vec::from_iter(world.begun().into_iter().map(|begun| begun.label)), ["new", "newer"]);
        assert_eq!(notes(&cluster), ["0 had failure 1", "0 is done"]);
        Ok(())
    });
}

#[test]
fn a_panic_holds_the_tasks_costs_no_attempt_and_is_reported() {
    for function in ["limits_for", "prepare_attempt"] {
        seeds(1, async |cluster| {
            let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
            t.call(labelled(&format!("panics in {function}"))).await?;
            t.call(Add(0..2, takes(0))).await?;
            for pause in [millis(500), secs(4)] {
                cluster.advance(pause).await;
                assert_eq!((world.numbers(), waits(&cluster).await), (vec![], vec![Some(TaskWait::Panic); 2]));
                let [(_, problem)] = &problems(&cluster).await?[..] else { panic!("one problem") };
                assert!(problem.contains(&format!("{function} has panicked")), "{problem}");
            }
            t.call(Settings::default()).await?;
            cluster.advance(millis(500)).await;
            assert_eq!(Vec::from_iter(world.begun().iter().map(|begun| begun.attempt)), [1, 1]);
            assert_eq!(problems(&cluster).await?, []);
            Ok(())
        });
    }
}

/// Method: the first task waits for its start time, the second is retried and the third postponed, each for longer than a deploy takes.
#[test]
fn in_order_a_retry_holds_up_the_rest_also_in_a_deploy_and_a_start_time_does_not() {
    seeds(2, async |cluster| {
        let options = TaskOptions::default().grace_period(secs(0));
        let (t, world) = start(&cluster, 2, options).await?;
        t.call(in_order()).await?;
        t.call(Add(0..1, Work { start_time: Some(cluster.now() + secs(3)), ..takes(0) })).await?;
        t.call(Add(1..2, fails(1, 8_000))).await?;
        t.call(Add(2..3, Work { postponements: 1, ..fails(0, 3_000) })).await?;
        t.call(Add(3..5, takes(200))).await?;
        cluster.advance(millis(500)).await;
        let (backoff, order) = (Some(TaskWait::Backoff), Some(TaskWait::Order));
        assert_eq!(waits(&cluster).await, [backoff, Some(TaskWait::StartTime), order, order, order]);
        cluster.advance(secs(4)).await;
        assert_eq!(waits(&cluster).await, [backoff, order, order, order, order]);

        cluster.deploy(world.service(options, secs(2))).await?;
        t.call(Add(5..6, takes(0))).await?;
        t.wait_for_task("5", secs(30)).await?;
        assert_eq!(world.numbers(), [1, 1, 2, 2, 3, 4, 0, 5]);
        Ok(())
    });
}

#[test]
fn in_order_the_next_begins_when_finish_is_committed() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
        t.call(Add(0..2, takes(500))).await?;
        t.call(in_order()).await?;
        t.call(Add(2..4, takes(500))).await?;
        cluster.advance(millis(700)).await;
        assert_eq!(world.numbers(), [0, 1, 2]);
        cluster.store().down();
        cluster.advance(secs(3)).await;
        assert_eq!(world.numbers(), [0, 1, 2]);
        cluster.store().up();
        Ok(t.wait_for_task("3", secs(10)).await?)
    });
}

#[test]
fn in_order_an_operator_sees_the_task_that_blocks_and_cancels_it() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
        t.call(in_order()).await?;
        t.call(Add(0..150, Work { start_time: Some(cluster.now() + secs(1)), ..takes(0) })).await?;
        t.call(Add(150..151, Work { postponements: 1, ..fails(0, 3_600_000) })).await?;
        let client = cluster.client("s").await?;
        for pause in [millis(1_500), secs(4)] {
            cluster.advance(pause).await;
            let tasks = client.describe("tenant/t").await?.tasks;
            assert_eq!((&*tasks[0].name, tasks[1].wait), ("150", Some(TaskWait::Order)));
        }
        assert_eq!(client.cancel_tasks("tenant/t", Some("150")).await?, 1);
        t.wait_for_task("149", secs(30)).await?;
        assert_eq!(world.numbers()[1..], Vec::from_iter(0..150));
        Ok(())
    });
}

#[test]
fn each_counted_failure_is_handled_once_and_committed_with_its_handler() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default().attempts_max(2)).await?;
        t.call(Add(0..1, Work { postponements: 1, takes: 300, ..fails(9, 100) })).await?;
        cluster.advance(millis(600)).await;
        // The first failure is lost together with its handler, and the second is committed with it.
        cluster.store().crash_before_next_save("tenant/t");
        cluster.advance(secs(1)).await;
        cluster.restart_stopped().await?;
        while world.begun().len() < 3 {
            cluster.advance(millis(50)).await;
        }
        cluster.store().crash_after_next_save("tenant/t");
        cluster.advance(secs(1)).await;
        cluster.restart_stopped().await?;
        t.wait_for_task("0", secs(20)).await?;
        assert_eq!(notes(&cluster), ["0 had failure 3", "0 had failure 4", "0 ends with failure 4"]);
        Ok(())
    });
}

#[test]
fn a_failure_is_committed_without_a_handler_that_fails_but_waits_for_a_late_one() {
    seeds(1, async |cluster| {
        let (t, _) = start(&cluster, 1, TaskOptions::default().attempts_max(2)).await?;
        t.call(labelled("fails in attempt_failed")).await?;
        t.call(Add(0..1, fails(2, 0))).await?;
        t.wait_for_task("0", secs(1)).await?;
        assert_eq!((notes(&cluster), unhandled_failures(&cluster).await), (vec!["0 ends with failure 2".into()], 2));

        t.call(Settings::default()).await?;
        t.call(Add(1..2, Work { takes: 100, ..fails(1, 0) })).await?;
        cluster.advance(millis(50)).await;
        t.call(Sleep(2_000)).await?;
        t.wait_for_task("1", secs(1)).await?;
        assert_eq!(
            (&notes(&cluster)[1..], unhandled_failures(&cluster).await),
            (&["1 had failure 1".into(), "1 is done".into()][..], 2)
        );
        Ok(())
    });
}

/// Goal: a failure that waits for its handler is handled once by the next run, at once and with its backoff kept. Method: a handler
/// hangs until a crash or a restart.
#[test]
#[ignore = "slow"]
fn a_failure_that_waits_for_its_handler_outlasts_the_run() {
    for (attempts_max, crashes) in [(1, true), (2, true), (1, false), (2, false)] {
        seeds(1, async |cluster| {
            let (t, world) = start(&cluster, 1, TaskOptions::default().attempts_max(attempts_max)).await?;
            t.call(labelled("describes")).await?;
            t.call(Add(0..1, Work { takes: 100, ..fails(1, 60_000) })).await?;
            cluster.advance(millis(50)).await;
            _ = t.call(Sleep(600_000)).within(secs(2)).await;
            if crashes {
                cluster.crash_all();
                cluster.restart_stopped().await?;
            } else {
                cluster.client("s").await?.restart_child("tenant/t").await?;
            }
            cluster.advance(secs(20)).await;
            let described = if attempts_max == 1 { "None 1 true None" } else { "Some(60s) 1 false None" };
            assert_eq!(
                (&notes(&cluster)[..2], world.begun().len()),
                (&["0 had failure 1".into(), described.into()][..], 1)
            );
            t.wait_for_task("0", secs(60)).await?;
            assert_eq!((notes(&cluster).len(), world.begun().len()), (3, attempts_max as usize));
            Ok(())
        });
    }
}

#[test]
fn the_handler_of_a_failure_sees_the_input_of_its_attempt_and_what_follows() {
    seeds(1, async |cluster| {
        let (t, _) = start(&cluster, 1, TaskOptions::default().attempts_max(2)).await?;
        t.call(labelled("old")).await?;
        t.call(Add(0..1, Work { takes: 100, ..fails(2, 300) })).await?;
        cluster.advance(millis(50)).await;
        t.call(labelled("describes")).await?;
        t.wait_for_task("0", secs(1)).await?;
        let notes = notes(&cluster);
        assert_eq!([&notes[1], &notes[3]], [r#"Some(300ms) 1 false Some("old")"#, r#"None 2 true Some("describes")"#]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_long_rate_outlasts_crashes_moves_and_a_lower_count_until_its_record_expires() {
    seeds(1, async |cluster| {
        let per_minute = |count| Settings { rate: Some((count, 120_000)), ..labelled("quiet") };
        let (t, world) = start(&cluster, 2, TaskOptions::default()).await?;
        t.call(per_minute(5)).await?;
        t.call(Add(0..4, takes(0))).await?;
        t.wait_for_task("3", secs(1)).await?;
        t.call(per_minute(1)).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        t.call(Sleep(0)).await?;
        cluster.deploy(world.service(TaskOptions::default(), secs(2))).await?;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
        assert_eq!((messages.tasks(None).await?.len(), messages.page_without_tasks(None, None).await?.len()), (0, 0));

        t.call(per_minute(5)).await?;
        t.call(Add(4..6, takes(0))).await?;
        cluster.advance(secs(10)).await;
        assert_eq!(world.begun().len(), 5);
        t.wait_for_task("5", secs(125)).await?;
        let begun = world.begun();
        assert!(begun[5].at >= begun[0].at + secs(120));

        cluster.advance(secs(130)).await;
        assert_eq!(row_ids(&cluster).await.len(), 1);
        t.call(Sleep(0)).await?;
        cluster.advance(secs(1)).await;
        assert_eq!(row_ids(&cluster).await.len(), 0);
        Ok(())
    });
}

#[test]
fn the_handler_of_a_failure_can_cancel_its_task_pause_or_delete() {
    for (label, tasks_left, noted) in [("cancels", 0, 1), ("pauses", 1, 1), ("deletes", 0, 0)] {
        for attempts_max in [1, 5] {
            seeds(1, async |cluster| {
                let (t, world) = start(&cluster, 1, TaskOptions::default().attempts_max(attempts_max)).await?;
                t.call(labelled(label)).await?;
                t.call(Add(0..1, fails(9, 0))).await?;
                cluster.advance(millis(500)).await;
                let has_finished = usize::from(label == "pauses" && attempts_max == 1);
                let rows = super::foreman::rows(&cluster).await;
                assert_eq!((rows, notes(&cluster).len()), (tasks_left - has_finished, noted + has_finished), "{label}");
                assert_eq!(world.numbers(), [0]);
                Ok(())
            });
        }
    }
}

#[test]
fn an_equal_set_is_no_new_checkpoint_and_a_list_in_another_order_is() {
    seeds(1, async |cluster| {
        let (t, _) = start(&cluster, 1, TaskOptions::default().reset_on_checkpoint().attempts_max(2)).await?;
        t.call(Add(0..1, Work { saves_set: true, ..fails(4, 0) })).await?;
        t.call(Add(1..2, Work { saves_list: true, ..fails(4, 0) })).await?;
        cluster.advance(secs(1)).await;
        let mut ends = notes(&cluster);
        ends.retain(|note| !note.contains("had"));
        assert_eq!(ends, ["0 ends with failure 2", "1 is done"]);
        Ok(())
    });
}

/// Goal: a type without `prepare_attempt` never waits for a handler, although only a call shows that it has none.
/// Method: the first attempt of a new process becomes due during a long handler.
#[test]
fn an_attempt_that_needs_no_preparation_begins_during_a_handler() {
    use super::foreman::Order::{StartAt, Wait};
    use super::foreman::{orders, start};

    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        f.call(orders([StartAt('a', cluster.now() + millis(500), vec![])])).await?;
        let handler = tokio::spawn(f.call(orders([Wait(2_000)])).into_future());
        cluster.advance(secs(1)).await;
        assert_eq!(outside.events(), ["a1 begins", "a1 ends"]);
        handler.await??;
        Ok(())
    });
}
