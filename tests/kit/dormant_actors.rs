//! Actors that nothing asks for are not started again after a crash, a deploy or a full stop.

use haulout::actor::ActorOptions;
use haulout::admin::Condition;
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, ChildSpec, ChildState, Client};

use crate::scripted_tasks::Step::Sleep;
use crate::scripted_tasks::{Exclusive, Order, Plain, saved, start, start_nodes};
use crate::{millis, secs};

const ACTORS: usize = 30;

/// Gives each actor a state, and waits until none counts as in use.
async fn touch_all(cluster: &Cluster, client: &Client) -> Result<(), BoxError> {
    for key in 0..ACTORS {
        client.actor::<Plain>(key).call(Order::Touch).await?;
    }
    cluster.advance(secs(6)).await;
    Ok(())
}

/// Returns the ids of the running children, and the number of dormant ones. There must be no others.
async fn listed(client: &Client) -> Result<(Vec<String>, usize), BoxError> {
    let mut running = Vec::new();
    let mut dormant = 0;
    for child in client.which_children().await? {
        match child.state {
            ChildState::Running => running.push(child.id.to_string()),
            ChildState::Dormant => dormant += 1,
            other => panic!("{} is {other}", child.id),
        }
    }
    Ok((running, dormant))
}

#[test]
fn a_crash_leaves_idle_actors_dormant_until_they_are_called() {
    seeds(3, async |cluster| {
        let (client, _) = start_nodes(&cluster, 3).await?;
        touch_all(&cluster, &client).await?;
        let crashed = cluster.node_of("s", "plain/0");
        let lost = crashed.supervisor().stats().await?.children_running as usize;
        crashed.crash();
        cluster.advance(secs(20)).await;
        assert_eq!(listed(&client).await?.1, lost);
        assert_eq!(client.explain("plain/0").await?.child.condition, Condition::Dormant);
        assert_eq!(client.status().await?.children[&Condition::Dormant], lost);

        let owner = cluster.node_of("s", "plain/0");
        let began = cluster.elapsed();
        client.actor::<Plain>(0).call(Order::Touch).await?;
        assert!(cluster.elapsed() - began < millis(100));
        assert_eq!(cluster.node_of("s", "plain/0").name(), owner.name());
        assert_eq!(saved(&cluster, "plain/0").touches, 2);
        assert_eq!(listed(&client).await?.1, lost - 1);
        Ok(())
    });
}

#[test]
fn a_deploy_moves_only_the_actors_that_are_in_use() {
    seeds(3, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 3).await?;
        touch_all(&cluster, &client).await?;
        client.actor::<Plain>("worker").call(start("long", [Sleep(300)])).await?;
        let keep_calling = async {
            loop {
                client.actor::<Plain>(0).call(Order::Touch).await.unwrap();
                cluster.advance(millis(200)).await;
            }
        };
        tokio::select! {
            biased;
            deployed = cluster.deploy(attempts.service()) => deployed?,
            _ = keep_calling => {}
        }
        cluster.advance(secs(1)).await;
        assert_eq!(listed(&client).await?.0, ["plain/0", "plain/worker"]);
        Ok(())
    });
}

#[test]
fn a_leave_does_not_wait_for_dormant_actors_and_they_are_no_problem() {
    seeds(2, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        let leaving = cluster.node_of("s", "plain/0");
        let left_behind = leaving.supervisor().stats().await?.children_running;
        let began = cluster.elapsed();
        leaving.leave().await?;
        assert!(cluster.elapsed() - began < secs(1));
        let stats = cluster.node_of("s", "plain/0").supervisor().stats().await?;
        assert_eq!((stats.children_dormant, stats.children_desired), (left_behind, ACTORS as u64));
        cluster.advance(secs(60)).await;
        assert!(client.status().await?.problems().is_empty());
        Ok(())
    });
}

#[test]
fn after_a_full_stop_only_tasks_and_alarms_start_their_actors() {
    seeds(3, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 3).await?;
        touch_all(&cluster, &client).await?;
        client.actor::<Plain>("worker").call(start("plain", [Sleep(60)])).await?;
        client.actor::<Exclusive>("worker").call(start("exclusive", [Sleep(60)])).await?;
        client.actor::<Plain>(0).call(Order::TouchIn(10)).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(20)).await;
        let (running, dormant) = listed(&client).await?;
        assert_eq!(running, ["exclusive/worker", "plain/0", "plain/worker"]);
        assert_eq!(dormant, ACTORS - 1);
        assert_eq!((attempts.of("plain"), attempts.of("exclusive")), (2, 2));
        assert_eq!(saved(&cluster, "plain/0").touches, 2);
        Ok(())
    });
}

#[test]
fn a_task_resumes_as_soon_as_the_crash_of_its_node_is_noticed() {
    for nodes in [3, 6] {
        seeds(3, async move |cluster| {
            let (client, attempts) = start_nodes(&cluster, nodes).await?;
            client.actor::<Plain>("worker").call(start("long", [Sleep(60)])).await?;
            cluster.advance(secs(6)).await;
            cluster.node_of("s", "plain/worker").crash();
            cluster.advance(millis(500)).await;
            assert_eq!(attempts.of("long"), 2);
            Ok(())
        });
    }
}

#[test]
fn dormant_actors_are_removed_after_their_idle_timeout_and_keep_their_state() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(110)).await;
        assert_eq!(listed(&client).await?.1, ACTORS);

        cluster.store().down();
        cluster.advance(secs(30)).await;
        assert_eq!(client.which_children().await?.len(), ACTORS, "none is removed while the store is away");
        cluster.store().up();
        cluster.advance(secs(10)).await;
        assert_eq!(listed(&client).await?, (vec![], 0));
        assert!((0..ACTORS).all(|key| saved(&cluster, &format!("plain/{key}")).touches == 1));
        Ok(())
    });
}

#[test]
fn waiting_for_a_dormant_actor_starts_it() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        cluster.node_of("s", "plain/0").crash();
        cluster.advance(secs(5)).await;
        cluster.node_of("s", "plain/0").supervisor().wait_until_running("plain/0", secs(1)).await?;
        Ok(())
    });
}

#[test]
fn staying_actors_and_plain_on_demand_children_are_taken_over() {
    seeds(2, async |cluster| {
        let service = async |host: Host| {
            let scope = host.scope("s").await?.actor_with::<Plain>(ActorOptions::default().staying());
            let scope = scope.kind_fn("room", async |ctx, _| {
                let mut inbox = ctx.inbox();
                while let Some(mut received) = inbox.next().await {
                    if let Some((_, reply)) = received.read::<Order>() {
                        reply.send(0);
                    }
                }
                Ok(())
            });
            Ok(scope.join().await?)
        };
        cluster.start(2, service).await?;
        let client = cluster.client("s").await?;
        touch_all(&cluster, &client).await?;
        client.on_demand(ChildSpec::raw("room", "room", Vec::new())?).call(Order::Touch).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(5)).await;
        let (running, dormant) = listed(&client).await?;
        assert_eq!((running.len(), dormant), (ACTORS + 1, 0));
        Ok(())
    });
}

/// Method: the kind is a plain one on the node that joins, as if it ran a version of haulout without dormant actors.
#[test]
fn dormant_actors_start_beside_a_member_that_does_not_have_them_as_actors() {
    seeds(2, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        let older = async |host: Host| {
            let scope = host.scope("s").await?.store(host.store()).kind_fn("plain", async |ctx, _| {
                ctx.stopping().await;
                Ok(())
            });
            Ok(scope.join().await?)
        };
        cluster.start(1, older).await?;
        cluster.advance(secs(5)).await;
        let (running, dormant) = listed(&client).await?;
        assert_eq!((running.len(), dormant), (ACTORS, 0));
        Ok(())
    });
}
