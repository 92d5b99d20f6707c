//! What plain children have gained: versions of states, commits without a state, monitored handlers, and starts for messages.

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::messages::{Delivery, EncodedState};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, Child, ChildContext, ChildSpec, HandlerMonitor, LoadError, Request, Supervisor};
use serde::{Deserialize, Serialize};

use super::fixture::{Pay, SCOPE, secs};

const VERSION: u32 = 3;

/// Adds up what it is paid. It rejects a payment of nothing, and commits that without its state.
#[derive(Serialize, Deserialize)]
struct Till {}

fn read_total(state: &EncodedState) -> Result<u64, LoadError> {
    match state.version() {
        VERSION => state.decode(),
        found => Err(LoadError::NewerVersion { found, supported: VERSION }),
    }
}

impl Child for Till {
    const KIND: &'static str = "till";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut total = ctx.load_with(read_total).await?.unwrap_or_default();
        let mut monitor = HandlerMonitor::new(&ctx, Self::KIND).timeout(Some(secs(1)));
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            let Some((Pay { cents }, delivery)): Option<(_, Delivery)> = received.read_durable() else { continue };
            total = monitor.run(Pay::NAME, Some(delivery.attempt()), async { Ok(total + cents) }).await?;
            if cents == 0 {
                let refusal: String = monitor.reject(Pay::NAME, "nothing was paid");
                assert!(refusal.contains("nothing was paid"));
                ctx.commit_unchanged().done(delivery).await?;
                continue;
            }
            let state = ctx.encode(&total)?.with_version(VERSION)?;
            assert!(state.size() > 0);
            ctx.commit_encoded(Some(state)).done(delivery).await?;
        }
        Ok(())
    }
}

/// Passes each payment on to a till, without naming a spec.
#[derive(Default, Serialize, Deserialize)]
struct Clerk {}

impl Actor for Clerk {
    const KIND: &'static str = "clerk";
    type Requests = (Pay,);
}

impl Handle<Pay> for Clerk {
    async fn handle(&mut self, pay: Pay, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        ctx.send_to_child("till/1", pay);
        Ok(0)
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let scope = host.scope(SCOPE).await?.actor::<Clerk>().kind::<Till>();
    Ok(scope.start_for_messages(ChildSpec::new("till/", &Till {})?).join().await?)
}

#[test]
fn a_message_starts_a_plain_child_that_has_a_version_and_a_monitor() {
    seeds(1, async |cluster| {
        let node = cluster.start(1, service).await?.remove(0);
        node.supervisor().actor::<Clerk>(1).call(Pay { cents: 5 }).await?;
        cluster.advance(secs(2)).await;
        node.leave().await?;
        node.restart().await?;
        for cents in [0, 7] {
            node.supervisor().actor::<Clerk>(1).call(Pay { cents }).await?;
        }
        cluster.advance(secs(2)).await;

        let states = cluster.store().handle().saved_states(&cluster.config().cluster, SCOPE);
        let saved = states.get("till/1").await?.unwrap();
        assert_eq!((saved.version(), saved.decode::<u64>()?), (VERSION, 12));
        let handlers = node.supervisor().handlers().await?;
        let till = handlers.stats.iter().find(|stats| &*stats.kind == "till").unwrap();
        assert_eq!((till.calls, till.errors), (2, 1));
        Ok(())
    });
}
