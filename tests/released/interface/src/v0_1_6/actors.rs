//! Idle actors in plans and drains, and a scope that nears its limit of children.

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::admin::{DrainProgress, Plan, ProblemKind};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, Node, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::secs;

const SCOPE: &str = "turnstiles";

const _: fn(DrainProgress) -> usize = |progress| progress.idle;

#[derive(Default, Serialize, Deserialize)]
struct Turnstile {
    turns: u64,
}

#[derive(Serialize, Deserialize)]
struct Turn {}

impl_request!(Turn as "turn" => ());

impl Actor for Turnstile {
    const KIND: &'static str = "turnstile";
    type Requests = (Turn,);
}

impl Handle<Turn> for Turnstile {
    async fn handle(&mut self, _: Turn, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.turns += 1;
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let mut config = host.config();
    config.limits.children_max = 4;
    let node = Node::builder(config).start().await?;
    Ok(node.scope(SCOPE).store(host.store()).actor::<Turnstile>().join().await?)
}

#[test]
fn a_plan_lists_an_idle_actor_only_on_request() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(2, service).await?[0].supervisor();
        supervisor.actor::<Turnstile>(1).call(Turn {}).await?;
        cluster.advance(secs(30)).await;

        let plan = Plan::default().without(cluster.node_of(SCOPE, "turnstile/1").name());
        assert!(supervisor.plan(plan.clone()).await?.is_empty());
        let moves = supervisor.plan(plan.list_idle_actors()).await?;
        assert!(matches!(&moves[..], [only] if only.is_idle), "{moves:?}");
        Ok(())
    });
}

#[test]
fn the_status_warns_of_a_scope_that_is_nearly_full() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        for key in 0..3 {
            assert!(supervisor.status().await?.problems().is_empty());
            supervisor.actor::<Turnstile>(key).call(Turn {}).await?;
        }
        let problems = supervisor.status().await?.problems();
        assert!(matches!(&problems[..], [only] if only.kind == ProblemKind::Capacity), "{problems:?}");
        Ok(())
    });
}
