//! Requests that only read, resources, metadata, the new options, and states with a version.

use std::collections::HashMap;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::messages::EncodedState;
use haulout::testing::{Host, seeds};
use haulout::{BoxError, CallError, JoinScopeError, Request, Shutdown, Supervisor, Undelivered};
use serde::{Deserialize, Serialize};

use super::fixture::{Hang, Order, PAYMENTS, Pay, SCOPE, Summary, Tip, options, secs, service};

const _: () = assert!(Summary::IDEMPOTENT && !Pay::IDEMPOTENT);
const _: () = assert!(Order::VERSION == 0);
// A group excludes `wait_for_node`, which a test below uses.
const _: fn(ActorOptions) -> ActorOptions = |options| options.in_group("orders");

#[test]
fn a_read_sees_earlier_commits_and_a_message_carries_metadata() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        supervisor.actor::<Order>(1).call(Tip { to: "2".into() }).await?;
        assert!(cluster.store().saved::<Order>("order/1")?.is_some());
        cluster.advance(secs(1)).await;
        assert_eq!(supervisor.actor::<Order>(2).call(Summary {}).await?, "2: 1 EUR in 1, first Some(1), metadata 0");
        assert_eq!(cluster.store().rows("order/2", PAYMENTS)[0].1.metadata, ["tenant=north"]);

        assert_eq!(supervisor.actor_keys::<Order>(None).await?, ["1", "2"]);
        assert_eq!(cluster.client(SCOPE).await?.actor_keys::<Order>(Some("1")).await?, ["2"]);
        Ok(())
    });
}

#[test]
fn a_join_fails_without_a_declared_resource() {
    async fn with_and_without(host: Host) -> Result<Supervisor, BoxError> {
        let node = haulout::Node::builder(host.config()).start().await?;
        let joined = node.scope("other").store(host.store()).actor::<Order>().join().await;
        assert!(matches!(joined, Err(JoinScopeError::MissingResource { kind, .. }) if &*kind == "order"));
        Ok(node.scope(SCOPE).store(host.store()).actor_with::<Order>(options()).join().await?)
    }
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, with_and_without).await?[0].supervisor();
        assert_eq!(supervisor.actor::<Order>(1).call(Pay { cents: 5 }).await?, 5);
        Ok(())
    });
}

#[test]
fn an_actor_with_the_new_options_runs_and_its_handler_times_out() {
    async fn with_options(host: Host) -> Result<Supervisor, BoxError> {
        let options = options()
            .handler_timeout(secs(1))
            .link_spans(|_: &tracing::Span, _: &mut HashMap<String, String>| {})
            .shutdown(Shutdown::Timeout(secs(2)))
            .node_selector([("zone", "north")])
            .staying()
            .wait_for_node(secs(5))
            .leave_stage(-1);
        Ok(host.scope(SCOPE).await?.label("zone", "north").actor_with::<Order>(options).join().await?)
    }
    seeds(1, async |cluster| {
        let order = cluster.start(1, with_options).await?[0].supervisor().actor::<Order>(1);
        let timed_out = order.call(Hang {}).await.unwrap_err();
        assert!(matches!(timed_out, CallError::Undelivered(Undelivered::Refused(_))), "{timed_out}");
        assert_eq!(timed_out.handler_error(), None);
        assert_eq!(order.call(Pay { cents: 13 }).await.unwrap_err().handler_error(), Some("unlucky"));
        Ok(())
    });
}

/// Version 0 counts euros, and version 1 cents.
#[derive(Default, Serialize, Deserialize)]
struct Purse<const VERSION: u32> {
    amount: u64,
}

impl<const VERSION: u32> Actor for Purse<VERSION> {
    const KIND: &'static str = "purse";
    const VERSION: u32 = VERSION;
    type Requests = (Pay,);

    fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
        assert_eq!(old.version(), 0);
        let Purse::<0> { amount } = old.decode()?;
        Ok(Purse { amount: amount * 100 })
    }
}

impl<const VERSION: u32> Handle<Pay> for Purse<VERSION> {
    async fn handle(&mut self, Pay { cents }: Pay, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.amount += cents;
        Ok(self.amount)
    }
}

async fn purses<const VERSION: u32>(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope(SCOPE).await?.actor::<Purse<VERSION>>().join().await?)
}

#[test]
fn a_state_is_migrated_and_older_code_does_not_load_it() {
    seeds(1, async |cluster| {
        let pay = async || -> Result<u64, BoxError> {
            Ok(cluster.client(SCOPE).await?.actor::<Purse<0>>("ann").call(Pay { cents: 2 }).await?)
        };
        cluster.start(1, purses::<0>).await?;
        assert_eq!(pay().await?, 2);
        cluster.deploy(purses::<1>).await?;
        assert_eq!(pay().await?, 202);
        cluster.deploy(purses::<0>).await?;
        assert!(pay().await.is_err());

        let description = cluster.client(SCOPE).await?.describe("purse/ann").await?;
        assert_eq!(description.saved_version, Some(1_u32));
        assert!(description.load_error.is_some());
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, SCOPE);
        assert_eq!(states.get("purse/ann").await?.map(|state| state.version()), Some(1_u32));
        Ok(())
    });
}
