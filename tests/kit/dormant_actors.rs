//! Actors that nothing asks for are not started again after a crash, a deploy or a full stop.

use haulout::actor::{Actor, ActorContext, ActorOptions, HandleStream, Streamed, Subscriber};
use haulout::admin::{Condition, HistoryEvent};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildSpec, ChildState, Client};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::scripted_tasks::Step::Sleep;
use crate::scripted_tasks::{Attempts, Exclusive, Late, Order, Plain, saved, start, start_nodes};
use crate::{millis, secs, seeds};

pub(crate) const ACTORS: usize = 30;

/// Gives each actor a state, and waits until none counts as in use.
pub(crate) async fn touch_all(cluster: &Cluster, client: &Client) -> Result<(), BoxError> {
    for key in 0..ACTORS {
        client.actor::<Plain>(key).call(Order::Touch).await?;
    }
    cluster.advance(secs(6)).await;
    Ok(())
}

/// Returns the ids of the running children, and the number of dormant ones. There must be no others.
pub(crate) async fn listed(client: &Client) -> Result<(Vec<String>, usize), BoxError> {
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

#[derive(Serialize, Deserialize)]
struct Onlooker {}

impl haulout::Child for Onlooker {
    const KIND: &'static str = "onlooker";

    async fn init(&mut self, ctx: &haulout::ChildContext) -> Result<(), BoxError> {
        let _ = tokio::time::timeout(secs(3), ctx.child("plain/0").ended()).await;
        Ok(())
    }

    async fn run(self, ctx: haulout::ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

/// Goal: a watch starts nothing, although one in an `init` gives priority to a start.
#[test]
fn a_watch_in_an_init_leaves_an_actor_dormant() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 3).await?;
        cluster.start(1, async |host: Host| Ok(host.scope("s").await?.kind::<Onlooker>().join().await?)).await?;
        touch_all(&cluster, &client).await?;
        cluster.node_of("s", "plain/0").crash();
        cluster.advance(secs(20)).await;
        client.start_child(ChildSpec::new("onlooker", &Onlooker {})?).await?;
        cluster.advance(secs(4)).await;
        assert!(listed(&client).await?.0.contains(&"onlooker".to_owned()));
        assert_eq!(client.explain("plain/0").await?.child.condition, Condition::Dormant);
        Ok(())
    });
}

#[test]
fn the_start_of_an_actor_that_was_dormant_for_long_is_no_takeover() {
    seeds(2, async |cluster| {
        let (client, _) = start_nodes(&cluster, 3).await?;
        touch_all(&cluster, &client).await?;
        let crashed = cluster.node_of("s", "plain/0");
        let is_lost = |key: &usize| cluster.node_of("s", format!("plain/{key}")).name() == crashed.name();
        let called_late = (1..ACTORS).find(is_lost).expect("a second actor of that node");
        crashed.crash();
        cluster.advance(secs(1)).await;
        client.actor::<Plain>(0).call(Order::Touch).await?;
        cluster.advance(secs(10)).await;
        client.actor::<Plain>(called_late).call(Order::Touch).await?;

        let entries = client.history().read().await?;
        let takeovers = entries.iter().filter(|entry| entry.event == HistoryEvent::TakenOver);
        assert_eq!(takeovers.map(|entry| entry.count).sum::<u64>(), 1);
        Ok(())
    });
}

#[test]
fn all_actors_are_dormant_after_the_nodes_have_left_at_once() {
    seeds(5, async |cluster| {
        let (client, _) = start_nodes(&cluster, 3).await?;
        touch_all(&cluster, &client).await?;
        let nodes = cluster.nodes();
        tokio::try_join!(nodes[0].leave(), nodes[1].leave(), nodes[2].leave())?;
        cluster.restart_stopped().await?;
        cluster.advance(secs(5)).await;
        assert_eq!(listed(&client).await?, (vec![], ACTORS));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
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
#[ignore = "slow"]
fn dormant_actors_are_removed_in_time_and_keep_their_state() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(20)).await;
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

/// Makes a call for each key at once.
async fn call_many(client: &Client, count: usize, order: Order) {
    let mut calls = JoinSet::new();
    for key in 0..count {
        let call = client.actor::<Plain>(key).call(order.clone()).within(secs(60));
        calls.spawn(call.into_future());
    }
    for result in calls.join_all().await {
        result.unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn a_caller_does_not_wait_for_the_actors_that_start_for_their_tasks() {
    const WORKERS: usize = 1_000;
    seeds(1, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        client.actor::<Plain>("idle").call(Order::Touch).await?;
        call_many(&client, WORKERS, start("long", [Sleep(3_000)])).await;
        let round_trip = millis(100);
        cluster.store().slow(round_trip);
        cluster.crash_all();
        cluster.restart_stopped().await?;
        while attempts.of("long") <= WORKERS {
            cluster.advance(millis(10)).await;
        }

        let supervisor = cluster.nodes()[0].supervisor();
        for key in ["idle", "999"] {
            let began = cluster.elapsed();
            supervisor.actor::<Plain>(key).call(Order::Touch).await?;
            let took = cluster.elapsed() - began;
            // A load, a listing of tasks and a commit, each of which may wait for a request that is under way.
            assert!(took < round_trip * 7, "{key}: {took:?}");
        }
        assert!(attempts.of("long") < 2 * WORKERS - 100, "many actors have still to start");
        cluster.advance(secs(30)).await;
        assert_eq!(attempts.of("long"), 2 * WORKERS);
        Ok(())
    });
}

#[test]
fn dormant_actors_are_removed_at_a_bounded_rate() {
    const MANY: usize = 1_000;
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 1).await?;
        call_many(&client, MANY, Order::Touch).await;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(20)).await;
        let supervisor = cluster.nodes()[0].supervisor();
        let mut left = MANY as u64;
        let deadline = cluster.elapsed() + secs(20);
        while left > 0 {
            assert!(cluster.elapsed() < deadline, "{left} are left");
            cluster.advance(millis(40)).await;
            let now_left = supervisor.stats().await?.children_desired;
            assert!(left - now_left <= 100, "from {left} to {now_left}");
            left = now_left;
        }
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Room {}

#[derive(Serialize, Deserialize)]
struct Watch {}

haulout::impl_request!(Watch as "watch" => u8);

impl Actor for Room {
    const KIND: &'static str = "room";
    type Requests = (Streamed<Watch>,);
}

impl HandleStream<Watch> for Room {
    async fn handle(
        &mut self,
        _: Watch,
        to: &mut Subscriber<Watch>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        to.keep_open();
        Ok(to.send(0).await?)
    }
}

#[test]
fn an_actor_with_a_subscriber_moves_although_it_has_had_no_request() {
    seeds(2, async |cluster| {
        cluster.start(2, async |host: Host| Ok(host.scope("s").await?.actor::<Room>().join().await?)).await?;
        let client = cluster.client("s").await?;
        let _subscription = client.actor::<Room>(0).subscribe(Watch {}).await?;
        cluster.advance(secs(30)).await;
        cluster.node_of("s", "room/0").leave().await?;
        cluster.advance(millis(100)).await;
        assert_eq!(listed(&client).await?, (vec!["room/0".into()], 0));
        Ok(())
    });
}

#[test]
fn an_idle_actor_of_a_later_stage_runs_until_that_stage() {
    seeds(2, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        client.actor::<Plain>("worker").call(start("long", [Sleep(20)])).await?;
        for key in 0..ACTORS {
            client.actor::<Late>(key).call(Order::Touch).await?;
        }
        cluster.advance(secs(6)).await;
        let leaving = cluster.node_of("s", "plain/worker");
        let running = leaving.supervisor().stats().await?.children_running as usize;
        let meanwhile = async {
            cluster.advance(secs(10)).await;
            listed(&client).await
        };
        let (left, meanwhile) = tokio::join!(leaving.leave(), meanwhile);
        left?;
        assert_eq!(meanwhile?.1, 0, "the task holds the first stage");
        assert_eq!(listed(&client).await?.1, running - 1);
        Ok(())
    });
}

#[test]
fn a_leave_keeps_idle_actors_running_while_the_store_is_down() {
    seeds(2, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        let leaving = cluster.node_of("s", "plain/0");
        let running = leaving.supervisor().stats().await?.children_running as usize;
        cluster.store().down();
        let meanwhile = async {
            cluster.advance(secs(5)).await;
            let meanwhile = listed(&client).await;
            cluster.store().up();
            meanwhile
        };
        let (left, meanwhile) = tokio::join!(leaving.leave(), meanwhile);
        left?;
        assert_eq!(meanwhile?.1, 0);
        assert_eq!(listed(&client).await?.1, running);
        Ok(())
    });
}

#[test]
fn actors_that_wait_for_their_node_are_taken_over() {
    seeds(2, async |cluster| {
        let options = ActorOptions::default().resource(Attempts::default()).wait_for_node(secs(5));
        let service =
            async move |host: Host| Ok(host.scope("s").await?.actor_with::<Plain>(options.clone()).join().await?);
        cluster.start(2, service).await?;
        let client = cluster.client("s").await?;
        touch_all(&cluster, &client).await?;
        cluster.node_of("s", "plain/0").crash();
        cluster.advance(secs(15)).await;
        let (running, dormant) = listed(&client).await?;
        assert_eq!((running.len(), dormant), (ACTORS, 0));
        Ok(())
    });
}

#[test]
fn actors_in_a_group_are_dormant_and_start_for_a_call() {
    seeds(2, async |cluster| {
        let options = ActorOptions::default().resource(Attempts::default()).in_group("all");
        let service =
            async move |host: Host| Ok(host.scope("s").await?.actor_with::<Plain>(options.clone()).join().await?);
        cluster.start(3, service).await?;
        let client = cluster.client("s").await?;
        touch_all(&cluster, &client).await?;
        cluster.node_of("s", "plain/0").crash();
        cluster.advance(secs(15)).await;
        assert!(listed(&client).await?.1 > 0);
        touch_all(&cluster, &client).await?;
        assert!((0..ACTORS).all(|key| saved(&cluster, &format!("plain/{key}")).touches == 2));
        assert_eq!(listed(&client).await?.1, 0);
        Ok(())
    });
}
