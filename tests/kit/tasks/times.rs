//! Tasks that wait for a time: start times, the retries that attempts choose, and long tasks.

use std::time::SystemTime;

use haulout::actor::{ActorOptions, TaskOptions};
use haulout::admin::TaskWait;
use haulout::testing::{Cluster, Host};

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{Foreman, Outside, orders, rows, saved, start, task};
use super::results::{gauges, problems};
use crate::{millis, secs, seeds};

const HOUR: u64 = 3_600;

/// Returns the milliseconds from a time to the begin of each attempt.
fn delays(outside: &Outside, from: SystemTime) -> Vec<u128> {
    outside.begun().iter().map(|begun| begun.at.duration_since(from).expect("it is not early").as_millis()).collect()
}

async fn running_actors(cluster: &Cluster) -> u64 {
    let mut count = 0;
    for node in cluster.nodes().iter().filter(|node| node.is_running()) {
        count += node.supervisor().stats().await.unwrap().children_running;
    }
    count
}

/// Method: times before, within and beyond what the nodes have looked ahead to when the actor becomes idle.
#[test]
#[ignore = "slow"]
fn an_idle_actor_is_started_for_its_task_on_time() {
    seeds(2, async |cluster| {
        let (_, outside) = start(&cluster, 3, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        let first = cluster.now();
        let times = [3, 29, 61, 119, 125, 200].map(|seconds| first + secs(seconds));
        for (key, time) in times.into_iter().enumerate() {
            client.actor::<Foreman>(key).call(orders([StartAt('a', time, vec![])])).await?;
        }
        cluster.advance(secs(2)).await;
        assert_eq!(running_actors(&cluster).await, 0);
        let [waiting] = &client.describe("foreman/5").await?.tasks[..] else { panic!("one task") };
        assert_eq!((waiting.wait, waiting.until, waiting.attempt), (Some(TaskWait::StartTime), Some(times[5]), 0));

        cluster.advance(secs(200)).await;
        assert_eq!(outside.count("1 begins"), times.len());
        for (begun, time) in outside.begun().iter().zip(times) {
            assert!(begun.at.duration_since(time)? < millis(150), "{begun:?} for {time:?}");
        }
        assert_eq!((rows(&cluster).await, problems(&cluster).await?), (0, vec![]));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_start_time_is_kept_through_a_crash_a_deploy_and_a_full_stop() {
    for fault in ["crash", "deploy", "full stop"] {
        seeds(1, async |cluster| {
            let (_, outside) = start(&cluster, 3, TaskOptions::default()).await?;
            let client = cluster.client("s").await?;
            let time = cluster.now() + secs(25);
            for key in 0..12 {
                client.actor::<Foreman>(key).call(orders([StartAt('a', time, vec![])])).await?;
            }
            cluster.advance(secs(3)).await;
            match fault {
                "crash" => cluster.node_of("s", "foreman/0").crash(),
                "deploy" => drop(cluster.deploy(outside.service(TaskOptions::default())).await?),
                _ => {
                    cluster.crash_all();
                    cluster.restart_stopped().await?;
                }
            }
            cluster.advance(time.duration_since(cluster.now())? + secs(1)).await;
            let delays = delays(&outside, time);
            assert!(delays.len() == 12 && delays.iter().all(|delay| *delay < 150), "{fault}: {delays:?}");
            Ok(())
        });
    }
}

#[test]
fn a_task_that_becomes_due_in_an_outage_of_the_store_begins_soon_after_it() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 2, TaskOptions::default()).await?;
        f.call(orders([StartAt('a', cluster.now() + secs(10), vec![])])).await?;
        cluster.advance(secs(3)).await;
        cluster.store().down();
        cluster.advance(secs(25)).await;
        cluster.store().up();
        cluster.advance(secs(15)).await;
        assert_eq!(outside.events(), ["a1 begins", "a1 ends"]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn other_nodes_start_the_actors_of_one_that_is_cut_off_from_the_store() {
    seeds(2, async |cluster| {
        let (_, outside) = start(&cluster, 3, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        let time = cluster.now() + secs(125);
        for key in 0..12 {
            client.actor::<Foreman>(key).call(orders([StartAt('a', time, vec![])])).await?;
        }
        cluster.advance(secs(110)).await;
        cluster.store().cut_off(&cluster.nodes()[cluster.random(0..3) as usize]);
        cluster.advance(secs(25)).await;
        let delays = delays(&outside, time);
        // That node first has to find that its load fails, which takes 2 s.
        assert!(delays.len() == 12 && delays.iter().all(|delay| *delay < 3_000), "{delays:?}");
        Ok(())
    });
}

#[test]
fn a_checkpoint_that_waits_for_the_store_does_not_use_up_the_timeout() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().timeout(secs(8)).attempts_max(1)).await?;
        f.call(orders([task('a', [Count(5)]), task('b', [Count(50)])])).await?;
        cluster.advance(millis(2_500)).await;
        cluster.store().down();
        cluster.advance(secs(20)).await;
        cluster.store().up();
        cluster.advance(secs(12)).await;
        assert_eq!(saved(&cluster, 'f'), ["a: from 0", "b: the task has exceeded its timeout of 8s"]);
        assert_eq!(outside.count("begins"), 2);
        Ok(())
    });
}

#[test]
fn a_task_that_is_replaced_or_cancelled_loses_its_time() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        let first = cluster.now();
        let at = |name, seconds| StartAt(name, first + secs(seconds), vec![]);
        f.call(orders([at('a', 5), at('b', 5), at('c', 500)])).await?;
        cluster.advance(secs(2)).await;
        f.call(orders([at('a', 9), Cancel('b'), at('c', 7), StartAt('d', SystemTime::UNIX_EPOCH, vec![])])).await?;
        cluster.advance(secs(10)).await;
        assert_eq!(Vec::from_iter(delays(&outside, first).iter().map(|delay| delay / 1_000)), [2, 7, 9]);
        assert_eq!(saved(&cluster, 'f'), ["d: done", "c: done", "a: done"]);
        Ok(())
    });
}

#[test]
fn actors_whose_tasks_back_off_make_room() {
    seeds(1, async |cluster| {
        let outside = Outside::default();
        let options = outside.options(TaskOptions::default()).idle_timeout(secs(120));
        let service = async move |host: Host| {
            let options: ActorOptions = options.clone();
            Ok(host.scope("s").await?.on_demand_max("foreman", 4).actor_with::<Foreman>(options).join().await?)
        };
        cluster.start(1, service).await?;
        let client = cluster.client("s").await?;
        for key in 0..30 {
            client.actor::<Foreman>(key).call(orders([task('a', [FailBefore(4)])])).within(millis(500)).await?;
        }
        assert!(gauges(&cluster).await.children_running <= 4);
        cluster.advance(secs(12)).await;
        assert!((0..30).all(|key| saved(&cluster, key) == ["a: done"]));
        assert_eq!(outside.count("begins"), 120);
        Ok(())
    });
}

#[test]
fn an_attempt_chooses_its_retry() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().attempts_max(2)).await?;
        let first = cluster.now();
        f.call(orders([task('l', [PostponeBefore(4, 3_000)])])).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(problems(&cluster).await?, []);
        cluster.advance(secs(5)).await;
        assert_eq!(Vec::from_iter(delays(&outside, first).iter().map(|delay| delay / 1_000)), [0, 3, 6, 9]);

        f.call(orders([task('n', [Never]), task('a', [RetryBefore(9, 7_000)])])).await?;
        cluster.advance(millis(6_900)).await;
        assert_eq!((outside.count("a2 begins"), problems(&cluster).await?.len()), (0, 1));
        cluster.advance(millis(300)).await;
        assert_eq!(saved(&cluster, 'f'), ["l: done", "n: for good", "a: as scripted"]);
        assert_eq!(outside.count("begins"), 4 + 1 + 2);
        Ok(())
    });
}

#[test]
fn a_skip_passes_backoffs_and_start_times_of_idle_and_of_running_actors() {
    for idle_timeout in [1, 120] {
        seeds(1, async |cluster| {
            let outside = Outside::default();
            let tasks = TaskOptions::default().backoff(secs(HOUR), secs(24 * HOUR));
            let options = outside.options(tasks).idle_timeout(secs(idle_timeout));
            let service = async move |host: Host| {
                Ok(host.scope("s").await?.actor_with::<Foreman>(options.clone()).join().await?)
            };
            cluster.start(2, service).await?;
            let f = cluster.client("s").await?.actor::<Foreman>('f');
            f.call(orders([task('a', [FailBefore(9)]), StartAt('b', cluster.now() + secs(HOUR), vec![])])).await?;
            cluster.advance(secs(3)).await;
            assert!(cluster.skip(secs(2 * HOUR)).await);
            assert_eq!((outside.count("a2 begins"), outside.count("b1 ends"), outside.count("begins")), (1, 1, 3));
            Ok(())
        });
    }
}

#[test]
fn a_skip_in_steps_makes_a_week_of_retries_and_rates_happen_on_time() {
    seeds(1, async |cluster| {
        let options = TaskOptions::default().attempts_max(99).rate_max_per_actor(1, secs(5 * HOUR));
        let (f, outside) = start(&cluster, 2, options).await?;
        let first = cluster.now();
        f.call(orders([task('a', [Sleep(3_000), RetryBefore(99, 24 * HOUR * 1_000)]), task('b', []), task('c', [])]))
            .await?;
        assert!(cluster.skip_in_steps(secs(7 * 24 * HOUR - HOUR)).await);
        let seconds = Vec::from_iter(delays(&outside, first).into_iter().map(|delay| delay as u64 / 1_000));
        assert_eq!(Vec::from_iter(seconds.iter().map(|second| second / HOUR)), [0, 5, 10, 24, 48, 72, 96, 120, 144]);
        assert!(seconds.iter().all(|second| second % HOUR < 40), "{seconds:?}");
        assert!(cluster.elapsed() < secs(200));
        Ok(())
    });
}

#[test]
fn only_with_the_option_does_a_new_checkpoint_restart_the_timeout_and_the_failures() {
    let short = TaskOptions::default().timeout(millis(2_500)).attempts_max(2);
    let timed_out = "the task has exceeded its timeout of 2s 500ms";
    for (options, of_progress, of_failures) in
        [(short, timed_out, "as scripted"), (short.reset_on_checkpoint(), "from 0", "done")]
    {
        seeds(1, async |cluster| {
            let (f, _) = start(&cluster, 1, options).await?;
            let failing = (1..5).flat_map(|step| [Checkpoint(step), RetryBefore(step as u32 + 1, 0)]);
            let stuck = [Checkpoint(1), Sleep(2_000), Checkpoint(1), Sleep(2_000)];
            f.call(orders([task('a', [Count(10)]), task('b', failing), task('c', stuck)])).await?;
            cluster.advance(secs(15)).await;
            let mut notes = saved(&cluster, 'f');
            notes.sort();
            assert_eq!(notes, [format!("a: {of_progress}"), format!("b: {of_failures}"), format!("c: {timed_out}")]);
            Ok(())
        });
    }
}
