//! Suspended, moved and balanced children, through the public interface.

use std::collections::BTreeSet;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::admin::{Condition, HistoryEvent, Plan};
use haulout::testing::{Cluster, Host};
use haulout::{
    AdminError, BoxError, CallError, Child, ChildContext, ChildSpec, ChildState, ChildStatus, NotRunning, Restart,
    Supervisor, Undelivered,
};
use serde::{Deserialize, Serialize};

use crate::{secs, seeds};

/// Counts its requests, and hands the count over.
#[derive(Serialize, Deserialize)]
struct Feed {
    load: u32,
}

#[derive(Serialize, Deserialize)]
struct Count {}

haulout::impl_request!(Count as "count" => (u64, String));

impl Child for Feed {
    const KIND: &'static str = "feed";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.set_load(self.load.into());
        let mut count = ctx.inherited::<u64>()?.unwrap_or(0);
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Count {}, reply)) = received.read() {
                count += 1;
                reply.send((count, ctx.start_reason().to_string()));
            }
        }
        Ok(ctx.hand_over(&count)?)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Room {
    count: u64,
}

impl Actor for Room {
    const KIND: &'static str = "room";
    type Requests = (Count,);
}

impl Handle<Count> for Room {
    async fn handle(&mut self, _: Count, ctx: &mut ActorContext<Self>) -> Result<(u64, String), BoxError> {
        ctx.add_load(10.0);
        self.count += 1;
        Ok((self.count, ctx.child_context().node().to_owned()))
    }
}

fn feed(id: &str, load: u32) -> ChildSpec {
    ChildSpec::new(id, &Feed { load }).unwrap()
}

async fn with_store(host: Host) -> Result<Supervisor, BoxError> {
    let scope = host.scope("s").await?.kind::<Feed>().actor::<Room>();
    Ok(scope.children([feed("listed", 0)]).balance(0.0).join().await?)
}

async fn without_store(host: Host, version: &'static str, load: u32) -> Result<Supervisor, BoxError> {
    let node = haulout::Node::builder(host.config()).start().await?;
    Ok(node.scope("s").kind::<Feed>().version(version).children([feed("listed", load)]).join().await?)
}

fn any(cluster: &Cluster) -> Supervisor {
    cluster.nodes().iter().find(|node| node.is_running()).unwrap().supervisor()
}

async fn state_of(cluster: &Cluster, id: &str) -> Result<ChildState, BoxError> {
    Ok(any(cluster).explain(id).await?.child.info.state)
}

#[test]
fn a_suspension_lasts_through_updates_and_a_full_stop_and_ends_with_its_child() {
    seeds(3, async |cluster| {
        let supervisor = cluster.start(2, with_store).await?[0].supervisor();
        supervisor.apply("feed", 1, [feed("feed/1", 1)]).await?;
        let client = cluster.client("s").await?;
        assert_eq!((client.suspend_child("feed/1").await, client.suspend_child("feed/1").await), (Ok(true), Ok(false)));
        supervisor.suspend_child("listed").await?;

        let began = cluster.elapsed();
        let error = client.child("feed/1").call(Count {}).await.unwrap_err();
        let why = NotRunning::Suspended { by: "a client".into() };
        assert_eq!(error, CallError::Undelivered(Undelivered::NotRunning(why.clone())));
        assert!(!error.is_temporary() && cluster.elapsed() - began < secs(1));
        assert_eq!(client.child("feed/1").watch().next().await?, ChildStatus::NotRunning(why));
        assert_eq!(supervisor.apply("feed", 1, [feed("feed/1", 1)]).await?.unchanged, 1);
        assert_eq!(supervisor.apply("feed", 2, [feed("feed/1", 2)]).await?.updated, 1);
        supervisor.start_child(feed("feed/1", 3)).or_update().await?;

        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(15)).await;
        let supervisor = any(&cluster);
        let status = supervisor.status().await?;
        assert_eq!((status.children.get(&Condition::Suspended), status.problems()), (Some(&2), Vec::new()));
        assert_eq!(status.examples[1].reason().as_deref(), Some("it was suspended by the service"));
        assert_eq!(supervisor.describe("feed/1").await?.spec, Some(feed("feed/1", 3)));
        supervisor.ready_for_rollout().await?;

        supervisor.terminate_child("feed/1").await?;
        supervisor.start_child(feed("feed/1", 3)).running(secs(5)).await?;
        assert_eq!(supervisor.resume_child("listed").await, Ok(true));
        supervisor.child("listed").call(Count {}).await?;
        Ok(())
    });
}

#[test]
fn a_suspended_startup_child_follows_its_list_and_keeps_its_state_and_a_moved_one_its_place() {
    seeds(3, async |cluster| {
        let nodes = cluster.start(3, |host| without_store(host, "1", 1)).await?;
        let supervisor = nodes[0].supervisor();
        for number in 0..6 {
            supervisor.start_child(feed(&format!("feed/{number}"), 0).in_group("feeds")?).await?;
        }
        cluster.advance(secs(2)).await;
        let places =
            || Vec::from_iter((0..6).map(|number| cluster.node_of("s", format!("feed/{number}")).name().to_owned()));
        let mut expected = places();
        expected[0] = nodes.iter().find(|node| node.name() != expected[0]).unwrap().name().to_owned();
        supervisor.child("feed/0").call(Count {}).await?;
        supervisor.child("listed").call(Count {}).await?;
        supervisor.suspend_child("listed").await?;
        assert_eq!(supervisor.move_child("feed/0", &expected[0]).await, Ok(true));
        cluster.advance(secs(2)).await;
        assert_eq!(places(), expected);
        let moves = supervisor.plan(Plan::default().without(&*expected[0])).await?;
        assert!(moves.iter().any(|planned| planned.id.to_string() == "feed/0"), "{moves:?}");
        assert_eq!(supervisor.plan(Plan::default()).await?.len(), 0, "a plan leaves a moved child where it is");
        let events = Vec::from_iter(supervisor.history().read().await?.into_iter().map(|entry| entry.event));
        assert!(events.contains(&HistoryEvent::Suspended) && events.contains(&HistoryEvent::MoveRequested));

        cluster.deploy(|host| without_store(host, "2", 2)).await?;
        cluster.advance(secs(10)).await;
        let supervisor = any(&cluster);
        let explanation = supervisor.explain("feed/0").await?;
        assert!(explanation.summary.ends_with("because the service has moved it there"), "{}", explanation.summary);
        let preference = explanation.preference.unwrap();
        assert_eq!(*preference.place, *expected[0]);
        assert_eq!(preference.node.as_deref(), Some(cluster.node_of("s", "feed/0").name()));
        assert_eq!(supervisor.child("feed/0").call(Count {}).await?.0, 2);
        assert_eq!(supervisor.move_child_back("feed/0").await, Ok(true));
        assert_eq!(supervisor.explain("feed/0").await?.preference, None);

        assert_eq!(state_of(&cluster, "listed").await?, ChildState::Suspended("the service".into()));
        assert_eq!(supervisor.describe("listed").await?.spec, Some(feed("listed", 2)));
        supervisor.resume_child("listed").await?;
        assert_eq!(supervisor.child("listed").call(Count {}).await?, (2, "resumed after a suspension".into()));
        Ok(())
    });
}

#[test]
fn what_can_not_be_suspended_or_moved_is_refused_with_the_reason() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, with_store).await?;
        let supervisor = nodes[0].supervisor();
        supervisor.start_child(feed("once", 0).restart(Restart::Temporary)).await?;
        supervisor.actor::<Room>("1").call(Count {}).await?;
        supervisor.drain(nodes[1].name()).await?;
        cluster.advance(secs(1)).await;
        for (result, reason) in [
            (supervisor.suspend_child("once").await, "temporary"),
            (supervisor.suspend_child("room/1").await, "actor"),
            (supervisor.move_child("once", nodes[0].name()).await, "temporary"),
            (supervisor.move_child("listed", nodes[1].name()).await, "is drained"),
            (supervisor.move_child("listed", "nobody").await, "no member is named nobody"),
        ] {
            assert!(result.as_ref().is_err_and(|error| error.to_string().contains(reason)), "{result:?}");
        }
        assert_eq!(supervisor.resume_child("nothing").await, Err(AdminError::NotFound));

        cluster.store().down();
        let refusal = supervisor.suspend_child("listed").await.unwrap_err().to_string();
        assert!(refusal.starts_with("nothing was changed, because the store failed"), "{refusal}");
        assert_eq!(supervisor.move_child("listed", nodes[0].name()).await, Ok(true));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn busy_actors_on_one_node_are_shared_out_and_their_loads_are_shown() {
    seeds(2, async |cluster| {
        let nodes = cluster.start(2, with_store).await?;
        let supervisor = nodes[0].supervisor();
        let mut rooms = Vec::new();
        for number in 0..20 {
            let room = supervisor.actor::<Room>(number);
            let (_, node) = room.call(Count {}).await?;
            if node == nodes[0].name() && rooms.len() < 4 {
                rooms.push(room);
            }
        }
        for round in 2..85 {
            for room in &rooms {
                assert_eq!(room.call(Count {}).await?.0, round);
            }
            cluster.advance(secs(4)).await;
        }

        let busiest = supervisor.busiest_children(4).await?;
        assert!(busiest.members.iter().all(|member| (3.5..7.0).contains(&member.load)), "{busiest:?}");
        assert_eq!(busiest.by_load.iter().filter(|child| &*child.node == nodes[0].name()).count(), 2, "{busiest:?}");
        let metrics = supervisor.metrics_of(nodes[1].name()).await?;
        assert!(metrics.contains("haulout_scope_load{") && metrics.contains("haulout_child_load{"));
        Ok(())
    });
}

/// Goal: children that come and go do not add a time series each. Method: each of 20 is heavier than all before it.
#[test]
#[ignore = "slow"]
fn the_load_metric_names_only_a_few_new_children() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, with_store).await?[0].supervisor();
        let mut named = BTreeSet::new();
        for number in 1..=20 {
            supervisor.start_child(feed(&format!("session-{number}"), number)).await?;
            cluster.advance(secs(11)).await;
            let metrics = supervisor.node().prometheus_text().await?;
            let lines = metrics.lines().filter(|line| line.starts_with("haulout_child_load{"));
            named.extend(lines.map(|line| line.rsplit_once(' ').unwrap().0.to_owned()));
        }
        assert_eq!(named.len(), 12, "{named:?}");

        cluster.advance(secs(11 * 60)).await;
        assert!(supervisor.node().prometheus_text().await?.contains("session-20"), "the heaviest is next");
        Ok(())
    });
}
