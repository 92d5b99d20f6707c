//! An actor with very many tasks for much later starts without reading them all, and loses none (K19).

use std::time::Duration;

use haulout::BoxError;
use haulout::actor::{ActorRef, TaskOptions};
use haulout::testing::Cluster;

use super::results::gauges;
use super::tenant::{Add, Sleep, Tenant, Work, World, fails, labelled, takes};
use crate::{secs, seeds};

/// More than one page of a listing. The names that begin with a 9 come last, and so are left out.
const COUNT: u32 = 9_500;
const HOUR: u64 = 3_600;

fn after(cluster: &Cluster, seconds: u64) -> Work {
    Work { start_time: Some(cluster.now() + secs(seconds)), ..takes(0) }
}

/// Stores the tasks for two hours from now, and starts the actor again. Of the last ones, 997 is due in a minute, and 998 waits for a retry.
async fn restart_with_tasks(cluster: &Cluster, idle_timeout: Duration) -> Result<(ActorRef<Tenant>, World), BoxError> {
    let world = World::default();
    let service = world.service(TaskOptions::default(), idle_timeout);
    cluster.start(1, service.clone()).await?;
    let t = cluster.client("s").await?.actor::<Tenant>('t');
    t.call(labelled("quiet")).await?;
    t.call(Add(0..COUNT / 2, after(cluster, 2 * HOUR))).await?;
    t.call(Add(COUNT / 2..COUNT, after(cluster, 2 * HOUR))).await?;
    t.call(Add(997..998, after(cluster, 60))).await?;
    t.call(Add(998..999, fails(1, 3 * HOUR * 1_000))).await?;
    cluster.advance(secs(1)).await;

    cluster.deploy(service).await?;
    t.call(Sleep(0)).await?;
    cluster.advance(secs(1)).await;
    let gauges = gauges(cluster).await;
    assert_eq!((gauges.tasks_waiting, gauges.tasks_failing), (8_002, 1));
    Ok((t, world))
}

fn sorted_numbers(world: &World) -> Vec<u32> {
    let mut numbers = world.numbers();
    numbers.sort_unstable();
    numbers
}

#[test]
#[ignore = "slow"]
fn each_begins_once_and_on_time_whether_the_actor_stays_or_becomes_idle() {
    for idle_timeout in [secs(5), secs(10 * HOUR)] {
        seeds(1, async |cluster| {
            let (t, world) = restart_with_tasks(&cluster, idle_timeout).await?;
            t.call(Add(999..1_000, after(&cluster, 120))).await?;
            cluster.skip(secs(HOUR + HOUR / 2)).await;
            assert_eq!(world.numbers(), [998, 997, 999]);
            cluster.skip(secs(HOUR / 2 + 60)).await;
            assert_eq!(sorted_numbers(&world), Vec::from_iter(0..COUNT));
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_caller_waits_for_a_task_that_was_left_out() {
    seeds(1, async |cluster| {
        let (t, _) = restart_with_tasks(&cluster, secs(HOUR)).await?;
        t.wait_for_task("997", secs(100)).await?;
        assert_eq!(gauges(&cluster).await.tasks_waiting, 8_001);
        assert!(t.wait_for_task("9499", secs(5)).await.is_err());
        assert_eq!(gauges(&cluster).await.tasks_waiting, u64::from(COUNT) - 1);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn an_operator_reaches_the_tasks_that_were_left_out() {
    seeds(1, async |cluster| {
        let (_, world) = restart_with_tasks(&cluster, secs(HOUR)).await?;
        assert_eq!(cluster.client("s").await?.retry_tasks("tenant/t", Some("9499")).await?, 1);
        cluster.advance(secs(1)).await;
        assert_eq!(world.numbers(), [998, 9_499]);
        Ok(())
    });
    seeds(1, async |cluster| {
        let (_, world) = restart_with_tasks(&cluster, secs(HOUR)).await?;
        assert_eq!(cluster.client("s").await?.cancel_tasks("tenant/t", None).await?, COUNT as usize);
        cluster.skip(secs(4 * HOUR)).await;
        assert_eq!(world.numbers(), [998]);
        Ok(())
    });
}

/// Method: the store is slow, so tasks are replaced and end while the commits before the second listing and that listing are under way.
#[test]
#[ignore = "slow"]
fn the_second_listing_brings_back_no_task_that_has_ended() {
    seeds(3, async |cluster| {
        let (t, world) = restart_with_tasks(&cluster, secs(10 * HOUR)).await?;
        cluster.store().slow(crate::millis(100));
        let replace = async {
            for first in (9_400..9_420).step_by(2) {
                t.call(Add(first..first + 2, takes(0))).await?;
            }
            Ok::<(), BoxError>(())
        };
        let (replaced, waited) = tokio::join!(replace, t.wait_for_task("unknown", secs(30)));
        replaced?;
        waited?;
        cluster.store().up();
        cluster.skip(secs(2 * HOUR + 60)).await;
        assert_eq!(sorted_numbers(&world), Vec::from_iter(0..COUNT));
        Ok(())
    });
}
