//! A backlog harms nobody: not other actors, not the calls of its own, and not the store while it waits.

use std::assert_matches;

use haulout::AdminError;
use haulout::actor::TaskOptions;
use haulout::admin::TaskWait;

use super::results::gauges;
use super::tenant::{
    Add, Settings, Sleep, Tenant, Work, World, in_order, labelled, notes, paused, row_ids, start, takes, waits,
    written_since,
};
use crate::{millis, secs, seeds};

const DAY: u64 = 86_400;

#[test]
fn a_free_slot_goes_to_the_actor_that_holds_the_fewest() {
    for own_limit in [None, Some(3)] {
        seeds(1, async |cluster| {
            let (t, world) = start(&cluster, 1, TaskOptions::default().running_max(6)).await?;
            let slow = cluster.client("s").await?.actor::<Tenant>("slow");
            slow.call(Add(0..30, takes(2_000))).await?;
            t.call(Settings { running_max: own_limit, ..labelled("quiet") }).await?;
            t.call(Add(0..45, takes(100))).await?;
            // After the first slow attempts, each has three slots.
            t.wait_for_task("44", millis(3_900)).await?;
            assert!(world.count_of("slow") <= 12, "{}", world.count_of("slow"));
            Ok(())
        });
    }
}

#[test]
fn actors_take_turns_under_the_rate_of_their_node() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default().rate_max(1, millis(100))).await?;
        let busy = cluster.client("s").await?.actor::<Tenant>("busy");
        busy.call(Add(0..100, takes(0))).await?;
        cluster.advance(millis(500)).await;
        t.call(Add(0..5, takes(5_000))).await?;
        assert!(waits(&cluster).await.contains(&Some(TaskWait::NodeRate)));
        cluster.advance(millis(1_200)).await;
        let begun = world.begun();
        assert_eq!(world.count_of("t"), 5);
        assert!(begun.len() >= 16, "{}", begun.len());
        for pair in begun.array_windows::<2>() {
            assert!(pair[1].at.duration_since(pair[0].at)? >= millis(100), "{pair:?}");
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn an_even_pace_reaches_its_rate_on_a_slow_store_and_a_crash_is_held_against_no_waiting_task() {
    let options = TaskOptions::default();
    for options in [options.rate_max_per_actor(1, millis(10)), options.rate_max(1, millis(10))] {
        seeds(1, async |cluster| {
            let (t, world) = start(&cluster, 1, options).await?;
            cluster.store().slow(millis(10));
            t.call(labelled("quiet")).await?;
            t.call(Add(0..400, takes(5))).await?;
            cluster.advance(millis(500)).await;
            let before = world.begun().len();
            cluster.advance(secs(2)).await;
            let begun = world.begun();
            assert!(begun.len() - before >= 180, "{}", begun.len() - before);
            for pair in begun.array_windows::<2>() {
                assert!(pair[1].at.duration_since(pair[0].at)? >= millis(10), "{pair:?}");
            }

            cluster.crash_all();
            let last_begun = world.numbers().pop().ok_or("none has begun")?;
            let stopped = TaskOptions::default().rate_max(1, secs(DAY));
            cluster.start(1, world.service(stopped, secs(60))).await?;
            cluster.advance(secs(3)).await;
            for task in cluster.client("s").await?.describe("tenant/t").await?.tasks {
                assert!(task.crashes == 0 || task.name.parse::<u32>()? <= last_begun, "{task}");
            }
            Ok(())
        });
    }
}

#[test]
fn the_period_of_a_rate_moves_with_its_actor() {
    seeds(2, async |cluster| {
        let world = World::default();
        let service = world.service(TaskOptions::default().rate_max_per_actor(3, secs(3_600)), secs(120));
        cluster.start(2, service.clone()).await?;
        let t = cluster.client("s").await?.actor::<Tenant>('t');
        t.call(Add(0..20, takes(0))).await?;
        for _ in 0..2 {
            cluster.deploy(service.clone()).await?;
            t.call(Sleep(100)).await?;
        }
        assert_eq!(world.numbers(), [0, 1, 2]);
        cluster.skip(secs(3_600)).await;
        assert_eq!(world.numbers(), [0, 1, 2, 3, 4, 5]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn an_idle_actor_follows_a_raised_rate_within_minutes_of_the_deploy() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default().rate_max_per_actor(2, secs(DAY))).await?;
        t.call(Add(0..5, takes(0))).await?;
        cluster.advance(secs(4)).await;
        cluster.leave_all().await?;
        cluster.start(1, world.service(TaskOptions::default(), secs(2))).await?;
        cluster.advance(secs(125)).await;
        assert_eq!(world.numbers(), [0, 1, 2, 3, 4]);
        Ok(())
    });
}

#[test]
fn a_paused_head_is_written_once_a_day_and_a_change_of_the_limits_writes_one() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
        t.call(Add(0..40, Work { start_time: Some(cluster.now() + secs(1)), ..takes(0) })).await?;
        let created = row_ids(&cluster).await;
        t.call(paused()).await?;
        assert_eq!(written_since(&cluster, &created).await, 0);
        cluster.advance(secs(4)).await;
        assert_eq!((written_since(&cluster, &created).await, gauges(&cluster).await.children_running), (40, 0));

        let held = row_ids(&cluster).await;
        cluster.skip(secs(DAY / 2)).await;
        t.call(Sleep(0)).await?;
        cluster.advance(secs(4)).await;
        assert_eq!(written_since(&cluster, &held).await, 0);
        cluster.skip(secs(DAY / 2)).await;
        cluster.advance(secs(4)).await;
        assert_eq!((written_since(&cluster, &held).await, world.numbers()), (40, vec![]));

        let held = row_ids(&cluster).await;
        t.call(Settings { rate: Some((1, 3_600_000)), ..Settings::default() }).await?;
        cluster.advance(secs(4)).await;
        // The other row is the record of the rate.
        assert_eq!((written_since(&cluster, &held).await, world.numbers()), (2, vec![0]));
        assert_eq!(waits(&cluster).await, [Some(TaskWait::Rate); 39]);
        cluster.skip(secs(3_600)).await;
        assert_eq!(world.numbers(), [0, 1]);
        Ok(())
    });
}

/// Goal: whatever the last commit before a crash is, some head has the actor started without a caller.
/// Method: all heads are held. The node crashes after the commit that resumes the idle actor, or after one of the next.
#[test]
fn a_backlog_that_was_held_goes_on_after_a_crash() {
    for settings in [in_order(), Settings { rate: Some((1, 1_000)), ..Settings::default() }] {
        for begun_before in 0..3 {
            seeds(1, async |cluster| {
                let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
                t.call(paused()).await?;
                t.call(Add(0..4, takes(200))).await?;
                cluster.advance(secs(4)).await;
                let resume = tokio::spawn(t.call(settings.clone()).within(millis(500)).into_future());
                while world.begun().len() < begun_before {
                    cluster.advance(millis(20)).await;
                }
                cluster.store().crash_after_next_save("tenant/t");
                _ = resume.await?;
                cluster.advance(secs(1)).await;
                cluster.restart_stopped().await?;
                cluster.advance(secs(8)).await;
                assert_eq!(notes(&cluster).len(), 4);
                Ok(())
            });
        }
    }
}

#[test]
fn a_large_backlog_is_held_before_its_actor_stops_and_is_read_in_parts() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
        t.call(paused()).await?;
        t.call(Add(0..2_000, takes(0))).await?;
        t.call(Add(2_000..2_200, takes(0))).await?;
        let created = row_ids(&cluster).await;
        cluster.advance(millis(1_500)).await;
        assert_eq!((written_since(&cluster, &created).await, gauges(&cluster).await.children_running), (2_199, 1));
        cluster.advance(secs(4)).await;
        assert_eq!(gauges(&cluster).await.children_running, 0);

        t.call(Settings { rate: Some((3, 60_000)), ..Settings::default() }).await?;
        cluster.advance(millis(200)).await;
        assert_eq!((world.numbers(), gauges(&cluster).await.tasks_waiting), (vec![0, 1, 2], 2_197));
        Ok(())
    });
}

#[test]
fn a_large_input_is_read_when_it_is_needed_and_a_failed_read_costs_no_attempt() {
    seeds(1, async |cluster| {
        let world = World::default();
        cluster.start(1, world.service(TaskOptions::default(), secs(120))).await?;
        let client = cluster.client("s").await?;
        let t = client.actor::<Tenant>('t');
        t.call(labelled("weighs")).await?;
        let start_time = Some(cluster.now() + secs(5));
        t.call(Add(0..40, Work { start_time, ballast: "x".repeat(1_000), ..takes(0) })).await?;
        cluster.deploy(world.service(TaskOptions::default(), secs(120))).await?;
        assert_eq!(client.cancel_tasks("tenant/t", Some("39")).await?, 1);
        t.wait_for_task("39", secs(1)).await?;

        let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
        messages.delete([row_ids(&cluster).await["haulout:task-input:38"]]).await?;
        cluster.store().down();
        cluster.advance(secs(7)).await;
        cluster.store().up();
        cluster.advance(secs(5)).await;
        assert_eq!(world.numbers(), Vec::from_iter(0..38));
        assert!(world.begun().iter().all(|begun| begun.attempt == 1));
        assert_eq!(notes(&cluster).iter().filter(|note| note.ends_with("has Ok(1000)")).count(), 39);
        assert_eq!(waits(&cluster).await, [Some(TaskWait::Unreadable)]);

        assert_eq!(client.cancel_tasks("tenant/t", None).await?, 1);
        t.wait_for_task("38", secs(1)).await?;
        assert!(row_ids(&cluster).await.is_empty());
        Ok(())
    });
}

/// Method: the store is so slow that the cancel outlasts its request. The tasks become due meanwhile, and a new one is started.
#[test]
fn a_cancel_takes_turns_with_calls_and_covers_what_was_there() {
    seeds(1, async |cluster| {
        let (t, world) = start(&cluster, 1, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        let work = Work { start_time: Some(cluster.now() + secs(1)), ..takes(0) };
        t.call(Add(0..2_000, work.clone())).await?;
        t.call(Add(2_000..2_600, work)).await?;
        cluster.store().slow(millis(900));
        let calls = async {
            cluster.advance(millis(100)).await;
            t.call(Add(9_000..9_001, takes(0))).await?;
            t.call(labelled("meanwhile")).within(secs(3)).await
        };
        let (cancelled, called) = tokio::join!(client.cancel_tasks("tenant/t", None), calls);
        called?;
        assert_eq!(cancelled?, 2_600);
        cluster.advance(secs(3)).await;
        let saved: Tenant = cluster.store().saved("tenant/t")?.ok_or("no state")?;
        assert_eq!((saved.cancelled, world.numbers()), (2_600, vec![9_000]));
        Ok(())
    });
}

#[test]
fn an_interrupted_cancel_says_so_and_can_be_repeated() {
    seeds(1, async |cluster| {
        let (t, _) = start(&cluster, 2, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        t.call(Add(0..1_600, Work { start_time: Some(cluster.now() + secs(DAY)), ..takes(0) })).await?;
        cluster.store().slow(millis(1_500));
        let crash = async {
            cluster.advance(millis(4_400)).await;
            cluster.node_of("s", "tenant/t").crash();
        };
        let (cancelled, ()) = tokio::join!(client.cancel_tasks("tenant/t", None), crash);
        assert_matches!(&cancelled, Err(AdminError::Refused(why)) if why.contains("interrupted after"));
        cluster.store().up();
        assert!(client.cancel_tasks("tenant/t", None).await? > 0);
        cluster.advance(secs(1)).await;
        let saved: Tenant = cluster.store().saved("tenant/t")?.ok_or("no state")?;
        assert_eq!((saved.cancelled, row_ids(&cluster).await.len()), (1_600, 0));
        Ok(())
    });
}

#[test]
fn the_age_of_a_task_counts_from_its_start_time() {
    seeds(1, async |cluster| {
        let (t, _) = start(&cluster, 1, TaskOptions::default().running_max(1)).await?;
        let age = async || gauges(&cluster).await.task_age_nanos_max / 1_000_000_000;
        t.call(Add(0..2, Work { start_time: Some(cluster.now() + secs(30 * DAY)), ..takes(60_000) })).await?;
        cluster.advance(millis(1_500)).await;
        assert_eq!(age().await, 0);
        cluster.advance(secs(2)).await;
        cluster.skip(secs(30 * DAY - 10)).await;
        cluster.advance(secs(10)).await;
        assert_eq!((age().await, gauges(&cluster).await.tasks_waiting), (5, 1));
        Ok(())
    });
}
