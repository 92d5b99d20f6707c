//! Dormant actors keep to the limits of their scope and their kind, follow changes of that kind, and are told apart for operators.

use std::assert_matches;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::admin::{Plan, ProblemKind};
use haulout::testing::Host;
use haulout::{BoxError, Config, Limits, Node, Which};
use serde::{Deserialize, Serialize};

use crate::dormant_actors::{ACTORS, listed, touch_all};
use crate::scripted_tasks::{Attempts, Late, Order, Plain, saved, start_nodes};
use crate::{secs, seeds};

#[test]
fn the_status_warns_before_the_scope_is_full_and_dormant_actors_then_make_room() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let limits = Limits { children_max: ACTORS + 8, ..Limits::default() };
            let node = Node::builder(Config { limits, ..host.config() }).start().await?;
            Ok(node.scope("s").store(host.store()).actor::<Plain>().join().await?)
        };
        cluster.start(1, service).await?;
        let client = cluster.client("s").await?;
        touch_all(&cluster, &client).await?;
        let problems = client.status().await?.problems();
        assert_matches!(&problems[..], [problem] if problem.kind == ProblemKind::Capacity);

        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(15)).await;
        assert_eq!(listed(&client).await?, (vec![], 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn the_actors_of_a_removed_kind_are_forgotten_and_keep_their_state() {
    seeds(1, async |cluster| {
        let (client, attempts) = start_nodes(&cluster, 1).await?;
        touch_all(&cluster, &client).await?;
        cluster.deploy(async |host: Host| Ok(host.scope("s").await?.actor::<Late>().join().await?)).await?;
        cluster.advance(secs(9 * 60)).await;
        assert_eq!(client.which_children().await?.len(), ACTORS);
        cluster.advance(secs(80)).await;
        assert_eq!(client.which_children().await?.len(), 0);
        assert_eq!(client.status().await?.problems(), []);

        cluster.deploy(attempts.service()).await?;
        client.actor::<Plain>(0).call(Order::Touch).await?;
        assert_eq!(saved(&cluster, "plain/0").touches, 2);
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Ledger<const IS_EXCLUSIVE: bool>(u64);

#[derive(Serialize, Deserialize)]
struct Book {}

haulout::impl_request!(Book as "book" => u64);

impl<const IS_EXCLUSIVE: bool> Actor for Ledger<IS_EXCLUSIVE> {
    const KIND: &'static str = "ledger";
    const EXCLUSIVE: bool = IS_EXCLUSIVE;
    type Requests = (Book,);
}

impl<const IS_EXCLUSIVE: bool> Handle<Book> for Ledger<IS_EXCLUSIVE> {
    async fn handle(&mut self, _: Book, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.0 += 1;
        Ok(self.0)
    }
}

#[test]
fn the_first_call_to_a_dormant_actor_is_answered_after_its_kind_has_become_exclusive() {
    seeds(2, async |cluster| {
        cluster.start(2, async |host: Host| Ok(host.scope("s").await?.actor::<Ledger<false>>().join().await?)).await?;
        let client = cluster.client("s").await?;
        for key in 0..5 {
            client.actor::<Ledger<false>>(key).call(Book {}).await?;
        }
        cluster.advance(secs(6)).await;
        cluster.deploy(async |host: Host| Ok(host.scope("s").await?.actor::<Ledger<true>>().join().await?)).await?;
        assert_eq!(listed(&client).await?, (vec![], 5));
        for key in 0..5 {
            assert_eq!(client.actor::<Ledger<true>>(key).call(Book {}).await, Ok(2));
        }
        let specs = cluster.nodes()[0].supervisor().specs(Which::Global).await?;
        assert!(specs.len() == 5 && specs.iter().all(|child| child.spec().is_exclusive()));
        Ok(())
    });
}

#[test]
fn a_restart_starts_a_dormant_actor() {
    seeds(1, async |cluster| {
        let (client, _) = start_nodes(&cluster, 2).await?;
        touch_all(&cluster, &client).await?;
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.advance(secs(3)).await;
        client.restart_child("plain/7").await?;
        cluster.advance(secs(1)).await;
        assert_eq!(listed(&client).await?, (vec!["plain/7".into()], ACTORS - 1));
        Ok(())
    });
}

#[test]
fn plans_and_drains_tell_idle_actors_from_those_that_move() {
    seeds(1, async |cluster| {
        let options = ActorOptions::default().resource(Attempts::default());
        let service =
            async move |host: Host| Ok(host.scope("s").await?.actor_with::<Plain>(options.clone()).join().await?);
        cluster.start(2, service).await?;
        let client = cluster.client("s").await?;
        touch_all(&cluster, &client).await?;
        client.actor::<Plain>(0).call(Order::Touch).await?;
        let node = cluster.node_of("s", "plain/0");
        let running = node.supervisor().stats().await?.children_running as usize;

        let plan = Plan::default().without(node.name());
        let moves = client.plan(plan.clone()).await?;
        assert_eq!(Vec::from_iter(moves.iter().map(|planned| planned.id.to_string())), ["plain/0"]);
        let all = client.plan(plan.list_idle_actors()).await?;
        assert_eq!(all.iter().filter(|planned| planned.is_idle).count(), running - 1);

        // Nothing stops while the store is down, so the drain shows all its work.
        cluster.store().down();
        cluster.advance(secs(2)).await;
        let progress = client.drain(node.name()).await?;
        assert_eq!((progress.moving, progress.idle), (running, running - 1));
        cluster.store().up();
        Ok(())
    });
}
