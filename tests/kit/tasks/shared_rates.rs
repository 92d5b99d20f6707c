//! Tasks whose attempts take the permits of a shared rate.

use std::time::Duration;

use haulout::actor::{ActorOptions, TaskOptions};
use haulout::admin::TaskWait;
use haulout::rates::RateLimit;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Client, Supervisor};

use super::tenant::*;
use crate::{millis, secs, seeds};

fn service(world: &World, limit: RateLimit) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone + use<> {
    let tasks = TaskOptions::default().shared_rate("provider").timeout(secs(1));
    let options = ActorOptions::default().resource(world.clone()).task::<Work>(tasks);
    async move |host: Host| {
        let scope = host.scope("s").await?.actor_with::<Tenant>(options.clone());
        Ok(scope.shared_rate("provider", limit).join().await?)
    }
}

async fn start(cluster: &Cluster, nodes: usize, limit: RateLimit) -> Result<(Client, World), BoxError> {
    let world = World::default();
    cluster.start(nodes, service(&world, limit)).await?;
    Ok((cluster.client("s").await?, world))
}

fn shortest_gap(world: &World) -> Duration {
    let mut times = Vec::from_iter(world.begun().iter().map(|begun| begun.at));
    times.sort();
    times.array_windows().map(|[last, next]| next.duration_since(*last).unwrap()).min().unwrap()
}

#[test]
#[ignore = "slow"]
fn one_tenant_gets_the_whole_rate_also_from_a_slow_store() {
    for (per_second, delay) in [(20, 0), (20, 100), (2, 300), (200, 100)] {
        seeds(1, async |cluster| {
            let (client, world) = start(&cluster, 3, RateLimit::new(per_second, secs(1))).await?;
            let tenant = client.actor::<Tenant>('t');
            tenant.call(labelled("quiet")).await?;
            cluster.store().slow(millis(delay));
            tenant.call(Add(0..per_second * 10, takes(0))).await?;
            cluster.advance(secs(4)).await;
            let before = world.begun().len();
            cluster.advance(secs(5)).await;
            let begun = (world.begun().len() - before) as u32;
            assert!((per_second * 9 / 2..=per_second * 5 + 1).contains(&begun), "{begun} at {per_second}, {delay}");
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn tenants_take_turns_and_a_stall_or_a_deploy_ends_in_no_burst() {
    seeds(3, async |cluster| {
        let limit = RateLimit::new(10, secs(1));
        let (client, world) = start(&cluster, 2, limit).await?;
        client.actor::<Tenant>('t').call(Add(0..150, takes(0))).await?;
        for key in 0..4 {
            client.actor::<Tenant>(key).call(Add(0..3, takes(0))).await?;
        }
        cluster.advance(secs(4)).await;
        assert_eq!(["0", "1", "2", "3"].map(|key| world.count_of(key)), [3; 4]);
        assert_eq!(waits(&cluster).await.last(), Some(&Some(TaskWait::SharedRate)));

        cluster.store().slow(secs(1));
        cluster.advance(secs(3)).await;
        cluster.store().up();
        cluster.deploy(service(&world, limit)).await?;
        client.actor::<Tenant>('t').wait_for_task("149", secs(60)).await?;
        assert!(world.begun().iter().all(|begun| begun.attempt == 1));
        assert!(shortest_gap(&world) >= millis(80), "{:?}", shortest_gap(&world));
        Ok(())
    });
}

/// Method: each node waits longer for its turn than an attempt does at first. The store's delays lie around a permit's lifetime.
#[test]
#[ignore = "slow"]
fn backlogs_on_all_nodes_get_the_whole_rate_from_a_slow_store() {
    for (nodes, per_second, delay) in [(5, 2, 25), (5, 2, 48), (5, 2, 60), (3, 1, 150), (3, 1, 700), (8, 3, 30)] {
        seeds(1, async |cluster| {
            let (client, world) = start(&cluster, nodes, RateLimit::new(per_second, secs(1))).await?;
            for key in 0..30 {
                client.actor::<Tenant>(key).call(Add(0..20, takes(0))).await?;
            }
            cluster.store().slow(millis(delay));
            cluster.advance(secs(10)).await;
            let before = world.begun().len();
            cluster.advance(secs(40)).await;
            let begun = (world.begun().len() - before) as u32;
            assert!((per_second * 36..=per_second * 40 + 1).contains(&begun), "{begun} at {per_second}, {delay}");
            Ok(())
        });
    }
}

/// Goal: behind a slow rate or a hold, a task holds no slot, uses no attempt and delays no leave.
#[test]
#[ignore = "slow"]
fn a_long_wait_for_a_permit_costs_nothing() {
    seeds(1, async |cluster| {
        let (client, world) = start(&cluster, 1, RateLimit::new(1, secs(10))).await?;
        client.actor::<Tenant>('t').call(Add(0..6, takes(0))).await?;
        cluster.advance(secs(35)).await;
        assert_eq!((world.numbers(), waits(&cluster).await), (vec![0, 1, 2], vec![Some(TaskWait::SharedRate); 3]));

        cluster.nodes()[0].supervisor().node().shared_rate("provider")?.hold(secs(60)).await?;
        cluster.advance(secs(59)).await;
        assert_eq!(world.begun().len(), 3);
        cluster.advance(secs(2)).await;
        assert_eq!(world.begun().len(), 4);
        tokio::time::timeout(secs(2), cluster.leave_all()).await??;
        Ok(())
    });
}

/// Goal: an attempt that was committed and has not begun does not use up its actor's long rate. Method: a hold keeps it from beginning.
#[test]
fn a_turn_that_is_given_back_leaves_no_trace_in_the_record_of_a_rate() {
    seeds(1, async |cluster| {
        let (client, world) = start(&cluster, 1, RateLimit::new(10, secs(1))).await?;
        let tenant = client.actor::<Tenant>('t');
        tenant.call(Settings { rate: Some((1, 86_400_000)), ..Settings::default() }).await?;
        cluster.nodes()[0].supervisor().node().shared_rate("provider")?.hold(secs(60)).await?;
        tenant.call(Add(0..1, takes(0))).await?;
        cluster.advance(secs(5)).await;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        tenant.wait_for_task("0", secs(20)).await?;
        assert_eq!(world.numbers(), [0]);
        Ok(())
    });
}

#[test]
fn a_type_of_task_can_only_name_a_declared_rate() {
    seeds(1, async |cluster| {
        let service = World::default().service(TaskOptions::default().shared_rate("provider"), secs(2));
        let error = cluster.start(1, service).await.unwrap_err().to_string();
        assert!(error.contains("has not declared it"), "{error}");
        Ok(())
    });
}
