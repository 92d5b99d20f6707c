//! What a user is told who has forgotten to register an actor, or to give it a resource.

use std::assert_matches;
use std::sync::Arc;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, ResourceType};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, JoinScopeError, Node};
use serde::{Deserialize, Serialize};

#[derive(Clone)]
struct Price(u64);

#[derive(Default, Serialize, Deserialize)]
struct Till {}

#[derive(Serialize, Deserialize)]
struct Quote {}

haulout::impl_request!(Quote as "quote" => u64);

impl Actor for Till {
    const KIND: &'static str = "till";
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<u8>(), ResourceType::of::<Price>()];
    type Requests = (Quote,);
}

impl Handle<Quote> for Till {
    async fn handle(&mut self, _: Quote, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        Ok(ctx.resource::<Price>()?.0)
    }
}

#[test]
fn a_join_fails_until_the_actor_has_all_declared_resources() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let node = Node::builder(host.config()).start().await?;
            let join = |options| node.scope("s").store(host.store()).actor_with::<Till>(options).join();
            let options = ActorOptions::default().resource(1_u8).resource(Arc::new(Price(3)));
            let error = join(options.clone()).await.expect_err("an Arc is another type");
            assert_matches!(error, JoinScopeError::MissingResource { .. });
            assert!(error.to_string().contains("\"till\" needs a resource of type kit::actors::registration::Price"));
            Ok(join(options.resource(Price(5))).await?)
        };
        cluster.start(1, service).await?;
        assert_eq!(cluster.client("s").await?.actor::<Till>(1).call(Quote {}).await?, 5);
        Ok(())
    });
}

#[test]
fn a_call_to_an_actor_that_is_not_registered_names_the_method() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let scope = host.scope("s").await?.join().await?;
            scope.ready().await?;
            let error = scope.actor::<Till>(1).call(Quote {}).await.expect_err("no node has the kind");
            assert!(error.to_string().contains(".actor::<T>()"), "{error}");
            Ok(scope)
        };
        cluster.start(1, service).await?;
        let error = cluster.client("s").await?.actor::<Till>(1).call(Quote {}).await.expect_err("no node has the kind");
        assert!(error.to_string().contains(".actor::<T>()"), "{error}");
        Ok(())
    });
}
