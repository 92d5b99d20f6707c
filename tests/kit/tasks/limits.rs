//! The limits of a node and of each actor, and the order in which tasks begin.

use haulout::actor::TaskOptions;
use haulout::admin::TaskWait;
use haulout::testing::{Cluster, Host};

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{Foreman, Outside, orders, saved, start, task};
use super::results::gauges;
use crate::{millis, secs, seeds};

fn names(outside: &Outside) -> Vec<u32> {
    outside.begun().iter().map(|begun| begun.name.parse().unwrap()).collect()
}

/// Returns why the tasks of the foreman `f` wait, and how many wait for that.
async fn waits(cluster: &Cluster) -> (Option<TaskWait>, usize) {
    let tasks = cluster.client("s").await.unwrap().describe("foreman/f").await.unwrap().tasks;
    let waits = Vec::from_iter(tasks.iter().filter_map(|task| task.wait));
    assert!(waits.iter().all(|wait| *wait == waits[0]), "{waits:?}");
    (waits.first().copied(), waits.len())
}

#[test]
fn actors_take_turns_under_the_limit_of_their_node() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().running_max(2)).await?;
        f.call(orders([StartEach(0..40, vec![Sleep(1_000)])])).await?;
        cluster.advance(millis(100)).await;
        assert_eq!(waits(&cluster).await, (Some(TaskWait::NodeLimit), 38));
        let small = cluster.client("s").await?.actor::<Foreman>('s');
        small.call(orders([StartEach(0..3, vec![Sleep(1_000)])])).await?;
        cluster.advance(secs(5)).await;
        let keys = String::from_iter(outside.begun().iter().map(|begun| &*begun.key));
        assert_eq!((keys[..8].matches('s').count(), keys.len()), (3, 12), "{keys}");
        Ok(())
    });
}

/// Method: the names are numbers, whose order as text is another. Calls arrive while the next run reads the stored tasks.
#[test]
#[ignore = "slow"]
fn first_attempts_begin_in_order_and_once_through_deploys() {
    for options in [TaskOptions::default().running_max(3), TaskOptions::default().running_max_per_actor(3)] {
        seeds(2, async |cluster| {
            let (f, outside) = start(&cluster, 2, options).await?;
            f.call(orders([StartEach(0..120, vec![Sleep(300)])])).await?;
            let keep_starting = async {
                for number in 120..200 {
                    f.call(orders([StartEach(number..number + 1, vec![Sleep(300)])])).await?;
                    cluster.advance(millis(50)).await;
                }
                Ok(())
            };
            tokio::try_join!(cluster.deploy(outside.service(options)), keep_starting)?;
            cluster.advance(secs(25)).await;
            assert_eq!((names(&outside), outside.count("1 begins")), (Vec::from_iter(0..200), 200));
            Ok(())
        });
    }
}

#[test]
fn an_actor_runs_only_as_many_as_its_own_limit_also_when_it_replaces_them() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().running_max_per_actor(2)).await?;
        f.call(orders([StartEach(0..6, vec![Sleep(1_000)])])).await?;
        cluster.client("s").await?.actor::<Foreman>('g').call(orders([task('x', [])])).await?;
        cluster.advance(millis(100)).await;
        assert_eq!((waits(&cluster).await, outside.count("x1 ends")), ((Some(TaskWait::ActorLimit), 4), 1));
        f.call(orders([StartEach(0..3, vec![Sleep(1_000)])])).await?;
        cluster.advance(secs(4)).await;

        let mut running = 0;
        for event in outside.events().iter().filter(|event| !event.starts_with('x')) {
            running += if event.ends_with("begins") { 1 } else { -1 };
            assert!(running <= 2, "{:?}", outside.events());
        }
        assert_eq!((running, saved(&cluster, 'f').len()), (0, 6));
        Ok(())
    });
}

/// Method: retries count too, and the store stalls while attempts are about to begin.
#[test]
fn no_period_has_more_begins_than_the_rate_allows() {
    seeds(2, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().rate_max_per_actor(5, secs(1))).await?;
        f.call(orders([StartEach(0..20, vec![RetryBefore(2, 0)])])).await?;
        cluster.advance(millis(500)).await;
        assert_eq!(waits(&cluster).await, (Some(TaskWait::Rate), 20));
        cluster.store().down();
        cluster.advance(secs(3)).await;
        cluster.store().up();
        cluster.advance(secs(10)).await;

        let begun = outside.begun();
        assert_eq!((begun.len(), saved(&cluster, 'f').len()), (40, 20));
        for six in begun.windows(6) {
            assert!(six[5].at.duration_since(six[0].at)? >= secs(1), "{six:?}");
        }
        Ok(())
    });
}

#[test]
fn an_actor_that_is_parked_between_tasks_keeps_its_rate_and_repeats_no_id() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().rate_max_per_actor(2, secs(10))).await?;
        for _ in 0..3 {
            f.call(orders([task('a', [])])).await?;
            cluster.advance(millis(300)).await;
        }
        assert_eq!(outside.begun().len(), 2);
        cluster.advance(secs(10)).await;
        let ids = std::collections::BTreeSet::from_iter(outside.ids.lock().unwrap().clone());
        assert_eq!(ids.len(), 3);
        Ok(())
    });
}

#[test]
fn the_period_of_a_rate_outlasts_an_idle_stop() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().rate_max_per_actor(1, secs(10))).await?;
        f.call(orders([task('a', [])])).await?;
        cluster.advance(secs(4)).await;
        assert!(cluster.client("s").await?.describe("foreman/f").await?.spec.is_none(), "it is idle");
        f.call(orders([task('b', [])])).await?;
        cluster.advance(secs(7)).await;
        let [first, second] = &outside.begun()[..] else { panic!("two attempts") };
        assert_eq!(second.at.duration_since(first.at)?.as_secs(), 10);
        Ok(())
    });
}

#[test]
fn a_crash_counts_no_attempt_of_the_tasks_that_were_waiting_for_a_limit() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().running_max_per_actor(1)).await?;
        f.call(orders("abc".chars().map(|name| task(name, [Sleep(1_000)])))).await?;
        cluster.advance(millis(100)).await;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(5)).await;
        let begins = Vec::from_iter(outside.events().into_iter().filter(|event| event.ends_with("begins")));
        assert_eq!(begins, ["a1 begins", "a2 begins", "b1 begins", "c1 begins"]);
        Ok(())
    });
}

/// Method: the wait is longer than the interval of the scan, which starts the actors meanwhile.
#[test]
fn actors_behind_the_limit_of_their_node_make_room_and_keep_their_place() {
    seeds(1, async |cluster| {
        let outside = Outside::default();
        let options = outside.options(TaskOptions::default().running_max(1));
        let service = async move |host: Host| {
            Ok(host.scope("s").await?.on_demand_max("foreman", 4).actor_with::<Foreman>(options.clone()).join().await?)
        };
        cluster.start(1, service).await?;
        let client = cluster.client("s").await?;
        for key in 0..25 {
            client.actor::<Foreman>(key).call(orders([task('a', [Sleep(3_000)])])).within(millis(500)).await?;
        }
        client.actor::<Foreman>(20).call(orders([])).within(millis(500)).await?;
        client.delete_child("foreman/5").await?;
        cluster.advance(secs(2)).await;
        assert_eq!(gauges(&cluster).await.children_running, 4, "they are not idle");

        cluster.advance(secs(74)).await;
        let keys = Vec::from_iter(outside.begun().iter().map(|begun| begun.key.parse::<u32>().unwrap()));
        assert_eq!((keys, outside.count("1 ends")), (Vec::from_iter((0..25).filter(|key| *key != 5)), 24));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn an_actor_is_idle_during_a_long_wait_for_its_rate_and_its_tasks_keep_their_order() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default().rate_max_per_actor(2, secs(150))).await?;
        f.call(orders([StartEach(0..5, vec![])])).await?;
        cluster.advance(secs(5)).await;
        f.call(orders([StartEach(5..6, vec![])])).await?;
        cluster.advance(secs(3)).await;
        assert_eq!(waits(&cluster).await, (Some(TaskWait::Rate), 4));
        for _ in 0..140 {
            assert_eq!(gauges(&cluster).await.children_running, 0);
            cluster.advance(secs(1)).await;
        }
        assert!(cluster.skip_in_steps(secs(200)).await);
        let begun = outside.begun();
        let periods = begun.iter().map(|later| later.at.duration_since(begun[0].at).unwrap().as_secs() / 3 * 3);
        assert_eq!((names(&outside), Vec::from_iter(periods)), (Vec::from_iter(0..6), vec![0, 0, 150, 150, 300, 300]));
        Ok(())
    });
}
