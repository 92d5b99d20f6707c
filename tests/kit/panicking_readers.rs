//! A `Deserialize` that panics fails only its own request, as if it had returned an error.

use std::assert_matches;

use haulout::actor::{Actor, ActorContext, Handle, HandleStream, Streamed, Subscriber};
use haulout::testing::{Cluster, Host};
use haulout::{
    BoxError, CallError, Child, ChildContext, ChildRef, ChildSpec, InDoubt, StreamError, Supervisor, Undelivered,
};
use serde::{Deserialize, Deserializer, Serialize};

use crate::{secs, seeds};

/// Can be read only if it is true.
#[derive(Debug, Serialize)]
struct Valid(bool);

impl<'de> Deserialize<'de> for Valid {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let is_valid = bool::deserialize(from)?;
        assert!(is_valid, "bad amount");
        Ok(Valid(is_valid))
    }
}

/// Its second field becomes the reply.
#[derive(Serialize, Deserialize)]
struct Pay(Valid, bool);

/// Its second field becomes the only item.
#[derive(Serialize, Deserialize)]
struct Follow(Valid, bool);

haulout::impl_request!(Pay as "pay" => Valid);
haulout::impl_request!(Follow as "follow" => Valid);

#[derive(Serialize, Deserialize)]
struct Till {}

impl Child for Till {
    const KIND: &'static str = "till";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Pay(_, answer), reply)) = received.read() {
                reply.send(Valid(answer));
            } else if let Some((Follow(_, item), reply)) = received.read() {
                let mut stream = reply.stream();
                stream.send(Valid(item)).await?;
                stream.finish();
            }
        }
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Account {}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Pay, Streamed<Follow>);
}

impl Handle<Pay> for Account {
    async fn handle(&mut self, Pay(_, answer): Pay, _: &mut ActorContext<Self>) -> Result<Valid, BoxError> {
        Ok(Valid(answer))
    }
}

impl HandleStream<Follow> for Account {
    async fn handle(
        &mut self,
        Follow(_, item): Follow,
        to: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        Ok(to.send(Valid(item)).await?)
    }
}

/// Returns a child and an actor, each as its node and as a client reach it.
async fn start(cluster: &Cluster) -> Result<(Supervisor, Vec<ChildRef>), BoxError> {
    let service = async |host: Host| {
        let scope = host.scope("s").await?.outside_messages();
        Ok(scope.kind::<Till>().kind::<Buyer>().actor::<Account>().join().await?)
    };
    let supervisor = cluster.start(1, service).await?[0].supervisor();
    supervisor.start_child(ChildSpec::new("till", &Till {})?).await?;
    let client = cluster.client("s").await?;
    let receivers = vec![
        supervisor.child("till"),
        client.child("till"),
        supervisor.actor::<Account>("a").child().clone(),
        client.actor::<Account>("a").child().clone(),
    ];
    // A sender reads the first value of each type back, and would find the panic itself.
    for receiver in &receivers {
        receiver.call(Pay(Valid(true), true)).await?;
        receiver.subscribe(Follow(Valid(true), true)).await?.next().await.unwrap()?;
    }
    Ok((supervisor, receivers))
}

#[track_caller]
fn assert_unreadable<T>(result: Result<T, CallError>) {
    match result.err() {
        Some(CallError::Undelivered(Undelivered::Unreadable(why))) => assert!(why.contains("bad amount"), "{why}"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn calls_sends_and_subscriptions_fail_at_once_and_the_run_goes_on() {
    seeds(1, async |cluster| {
        let (supervisor, receivers) = start(&cluster).await?;
        for receiver in receivers {
            let id = receiver.id().unwrap();
            let run = supervisor.whereis(id.clone()).await?.unwrap();
            let began = cluster.elapsed();
            assert_unreadable(receiver.call(Pay(Valid(false), true)).await);
            assert_unreadable(receiver.send(Pay(Valid(false), true)).await);
            assert_unreadable(receiver.subscribe(Follow(Valid(false), true)).await);
            receiver.call(Pay(Valid(true), true)).await?;
            assert!(cluster.elapsed() - began < secs(1));
            assert_eq!(supervisor.whereis(id.clone()).await?.unwrap().epoch, run.epoch);
        }
        Ok(())
    });
}

#[test]
fn a_keyed_call_is_undelivered_and_leaves_its_key_unused() {
    seeds(1, async |cluster| {
        let (supervisor, _) = start(&cluster).await?;
        let account = supervisor.actor::<Account>("a");
        let result = account.call(Pay(Valid(false), true)).key("k").await;
        assert_matches!(&result, Err(CallError::Undelivered(why)) if why.to_string().contains("bad amount"));
        account.call(Pay(Valid(true), true)).key("k").await?;
        Ok(())
    });
}

/// Asks for a reply and an item that it can't read. The kit would fail a test whose own body has a panic, even one that is caught.
#[derive(Serialize, Deserialize)]
struct Buyer {}

impl Child for Buyer {
    const KIND: &'static str = "buyer";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        for id in ["till", "account/a"] {
            let receiver = ctx.supervisor().child(id);
            let reply = receiver.call(Pay(Valid(true), false)).await;
            assert_matches!(reply, Err(CallError::InDoubt(InDoubt::Unreadable(_))));
            let item = receiver.subscribe(Follow(Valid(true), false)).await?.next().await;
            assert_matches!(item, Some(Err(StreamError::Unreadable(_))));
        }
        Ok(())
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

#[test]
fn a_reply_or_an_item_is_an_error_for_its_caller() {
    seeds(1, async |cluster| {
        let (supervisor, _) = start(&cluster).await?;
        supervisor.start_child(ChildSpec::new("buyer", &Buyer {})?).running(secs(1)).await?;
        Ok(())
    });
}

#[test]
fn a_durable_message_stays_pending_with_the_text_of_the_panic() {
    seeds(1, async |cluster| {
        let (supervisor, _) = start(&cluster).await?;
        supervisor.actor::<Account>("a").send(Pay(Valid(false), true)).await?;
        cluster.advance(secs(3)).await;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
        let pending = messages.page(None, None).await?;
        assert_eq!(pending[0].error(), Some("cannot deserialize the message: reading it panicked: bad amount"));
        messages.delete([pending[0].id()]).await?;
        Ok(())
    });
}
