//! The options of a plain child, given to an actor.

use std::assert_matches;

use haulout::actor::{ActorOptions, TaskOptions};
use haulout::testing::Host;
use haulout::{BoxError, JoinScopeError, Node, Shutdown, Supervisor};

use super::foreman::Order::*;
use super::foreman::{Foreman, orders, saved};
use crate::{millis, secs, seeds};

fn service(label: &'static str, options: ActorOptions) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone {
    async move |host: Host| {
        Ok(host.scope("s").await?.label("gpu", label).actor_with::<Foreman>(options.clone()).join().await?)
    }
}

#[test]
fn an_actor_is_placed_by_its_options_also_if_its_caller_lacks_the_kind() {
    seeds(2, async |cluster| {
        let options = ActorOptions::default().node_selector([("gpu", "yes")]).staying().leave_stage(2);
        cluster.start(2, service("no", options.clone())).await?;
        cluster.start(1, service("yes", options)).await?;
        cluster.start(1, async |host: Host| Ok(host.scope("s").await?.join().await?)).await?;
        let nodes = cluster.nodes();
        for key in 0..12 {
            nodes[key % 4].supervisor().actor::<Foreman>(key).call(orders([Note("once".into())])).await?;
            assert_eq!(cluster.node_of("s", format!("foreman/{key}")).name(), nodes[2].name());
            assert_eq!(saved(&cluster, key), ["once"]);
        }
        let spec = nodes[0].supervisor().describe("foreman/3").await?.spec.ok_or("no spec")?;
        assert!(spec.spec().stays() && spec.spec().leave_stage() == 2 && spec.spec().is_on_demand());
        Ok(())
    });
}

#[test]
fn a_handler_gets_the_shutdown_timeout_of_its_actor() {
    seeds(1, async |cluster| {
        let service = service("no", ActorOptions::default().shutdown(Shutdown::Timeout(secs(8))));
        cluster.start(1, service.clone()).await?;
        let f = cluster.client("s").await?.actor::<Foreman>('f');
        let call = tokio::spawn(f.call(orders([Wait(7_500), Note("late".into())])).within(secs(20)).into_future());
        cluster.advance(millis(100)).await;
        cluster.deploy(service).await?;
        assert_eq!((call.await??, cluster.unhandled()), (vec!["late".into()], vec![]));
        Ok(())
    });
}

#[test]
fn invalid_options_fail_the_join() {
    seeds(1, async |cluster| {
        let checks = async |host: Host| {
            let node = Node::builder(host.config()).start().await?;
            let scope = node.scope("s").store(host.store());
            let error =
                scope.actor_with::<Foreman>(ActorOptions::default().task::<u8>(TaskOptions::default())).join().await;
            assert_matches!(error, Err(JoinScopeError::UnknownTask { task_type, .. }) if &*task_type == "u8");
            let scope = node.scope("s").store(host.store()).actor_with::<Foreman>(ActorOptions::default().in_group(""));
            assert_matches!(scope.join().await, Err(JoinScopeError::Spec(_)));
            Ok(node.scope("s").join().await?)
        };
        cluster.start(1, checks).await.map(drop)
    });
}
