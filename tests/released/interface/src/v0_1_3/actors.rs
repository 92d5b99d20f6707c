//! Actors: calls, messages, alarms, streams and their context.

use haulout::actor::{Actor, ActorContext, ActorRef, Lists, Recipient, Requests};
use haulout::testing::{Cluster, seeds};
use haulout::{CallChild, CallError, ChildContext, Request, Undelivered};

use super::fixture::{Account, Credit, Order, SCOPE, Vault, Watch, secs, service};

pub(super) fn saved(cluster: &Cluster, id: &str) -> Option<u64> {
    cluster.store().saved::<Account>(id).unwrap().map(|account| account.cents.get())
}

/// A service's own helper, which repeats the bounds of `call`.
fn call<A: Actor, R: Request, I>(actor: &ActorRef<A>, request: R) -> CallChild<R>
where
    A::Requests: Requests<A> + Lists<A, R, I>,
{
    actor.call(request)
}

const _: fn(&ChildContext) -> ActorRef<Account> = |ctx| ctx.actor("bob");
const _: fn(&ActorContext<Account>) -> Recipient<'_, Account, Vault> = |ctx| ctx.actor(7);

#[test]
fn a_request_is_atomic_and_its_messages_and_alarms_arrive() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        let alice: ActorRef<Account> = cluster.client(SCOPE).await?.actor("alice");
        let mut balances = alice.subscribe(Watch {}).await?;
        assert_eq!((call(&alice, Credit(100)).await?, saved(&cluster, "account/alice")), (100, Some(100)));
        assert_eq!(alice.call(Credit(13)).await, Err(CallError::Undelivered(Undelivered::Refused("unlucky".into()))));
        alice.call(Order::Pay).await?;
        cluster.advance(secs(3)).await;
        for expected in [0, 100, 104] {
            assert_eq!(balances.next().await, Some(Ok(expected)));
        }
        assert_eq!(alice.clone().call(Order::Tell).await?, "alice account/alice 3 0 false 3");
        assert_eq!(alice.child().call(Credit(0)).await?, 104);
        assert!(supervisor.actor::<Vault>(1).call(Credit(0)).await? > 0);

        alice.call(Order::Close).await?;
        supervisor.delete_child("account/bob").await?;
        cluster.client(SCOPE).await?.delete_child("vault/1").await?;
        assert_eq!(["account/alice", "account/bob"].map(|id| saved(&cluster, id)), [None; 2]);
        Ok(())
    });
}
