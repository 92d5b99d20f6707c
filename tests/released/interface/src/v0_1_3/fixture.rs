//! The actor and the service that the tests of this module share. It declares nothing that 0.1.3 did not require.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, HandleStream, Streamed, Subscriber};
use haulout::testing::Host;
use haulout::{BoxError, Request, Supervisor};
use serde::{Deserialize, Serialize};

pub(super) const SCOPE: &str = "bank";

pub(super) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// It implements neither `Clone`, `Debug`, `PartialEq` nor `Sync`, so none of them may become a bound.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) cents: std::cell::Cell<u64>,
}

#[derive(Clone)]
struct Fee(u64);

macro_rules! requests {
    ($($type:ident $name:literal $reply:ty),*) => {$(
        impl Request for $type {
            const NAME: &'static str = $name;
            type Reply = $reply;
        }
    )*};
}

/// Returns the balance. It fails for 13, after it has changed the state.
#[derive(Serialize, Deserialize)]
pub(super) struct Credit(pub(super) u64);

/// Streams the balance.
#[derive(Serialize, Deserialize)]
pub(super) struct Watch {}

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Sends 1 cent to Bob now, and 2 in a second. It sets an alarm for 4, and one for 8 that it cancels.
    Pay,
    /// Sends 1 cent to the plain child `till`, and 2 to `tray` on demand.
    PayChildren,
    /// Returns what the context says, and Bob's balance.
    Tell,
    Close,
}

requests!(Credit "credit" u64, Watch "watch" u64, Order "order" String);

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Credit, Order, Streamed<Watch>);
}

impl Handle<Credit> for Account {
    async fn handle(&mut self, Credit(cents): Credit, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        *self.cents.get_mut() += cents;
        ctx.publish::<Watch>(self.cents.get());
        if cents == 13 { Err("unlucky".into()) } else { Ok(self.cents.get()) }
    }
}

impl Handle<Order> for Account {
    async fn handle(&mut self, order: Order, ctx: &mut ActorContext<Self>) -> Result<String, BoxError> {
        match order {
            Order::Pay => {
                ctx.actor::<Account>("bob").send(Credit(1));
                ctx.actor::<Account>("bob").send_at(ctx.now() + secs(1), Credit(2));
                ctx.alarm("interest", ctx.now() + secs(1), Credit(4));
                ctx.alarm("bonus", ctx.now() + secs(1), Credit(8));
                ctx.cancel_alarm("bonus");
            }
            Order::PayChildren => {
                ctx.send_to_child("till", Credit(1));
                ctx.send_on_demand(super::messages::till("tray"), Credit(2));
            }
            Order::Tell => {
                ctx.earlier_commits().await;
                let bob: u64 = ctx.actor::<Account>("bob").within(secs(5)).call(Credit(0)).await?;
                let (Fee(fee), metadata) = (ctx.resource()?, ctx.metadata().count());
                let (id, is_message) = (ctx.child_context().id(), ctx.delivery().is_some());
                return Ok(format!("{} {id} {fee} {metadata} {is_message} {bob}", ctx.key()));
            }
            Order::Close => ctx.delete(),
        }
        Ok(String::new())
    }
}

impl HandleStream<Watch> for Account {
    async fn handle(
        &mut self,
        _: Watch,
        to: &mut Subscriber<Watch>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        to.send(self.cents.get()).await?;
        to.keep_open();
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Vault {}

impl Actor for Vault {
    const KIND: &'static str = "vault";
    const EXCLUSIVE: bool = true;
    type Requests = (Credit,);
}

impl Handle<Credit> for Vault {
    /// Returns its fencing token.
    async fn handle(&mut self, _: Credit, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        Ok(ctx.child_context().token().ok_or("no token")?)
    }
}

pub(super) async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let options = ActorOptions::default().idle_timeout(secs(60)).resource(Fee(3));
    let scope = host.scope(SCOPE).await?.actor_with::<Account>(options).actor::<Vault>();
    Ok(scope.durable_messages().kind::<super::messages::Till>().join().await?)
}
