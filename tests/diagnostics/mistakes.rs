//! Mistakes of a new user. `.ci/run diagnostics` checks that the compiler prints each text after `// error:`.

use haulout::BoxError;
use haulout::actor::{
    Actor, ActorContext, ActorRef, Handle, HandleRead, HandleStream, ReadContext, ReadOnly, Streamed, Subscriber,
    Task, TaskContext,
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Place {}

#[derive(Serialize, Deserialize)]
struct Pay {}

#[derive(Serialize, Deserialize)]
struct Refund {}

#[derive(Serialize, Deserialize)]
struct Cancel {}

haulout::impl_request! {
    Place as "place" => ();
    Pay as "pay" => ();
    Refund as "refund" => ();
    Cancel as "cancel" => (), idempotnet; // error: `idempotnet` is not an option of a request
}

#[derive(Default, Serialize, Deserialize)]
struct Order {}

impl Actor for Order {
    const KIND: &'static str = "order";
    type Requests = (Place,);
}

impl Handle<Place> for Order {
    async fn handle(&mut self, _: Place, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Report {}

impl Actor for Report {
    const KIND: &'static str = "report";
    type Requests = (ReadOnly<Place>,);
}

impl HandleRead<Place> for Report {
    async fn handle(&self, _: Place, _: &ReadContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Feed {}

impl Actor for Feed {
    const KIND: &'static str = "feed";
    type Requests = (Streamed<Place>,);
}

impl HandleStream<Place> for Feed {
    async fn handle(&mut self, _: Place, _: &mut Subscriber<Place>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Shop {}

#[derive(Serialize, Deserialize)]
struct Charge {}

impl Actor for Shop {
    const KIND: &'static str = "shop";
    type Requests = (Charge,); // error: `Background<Charge>`
}

impl Task<Shop> for Charge {
    const NAME: &'static str = "charge";
    type Output = ();

    async fn run(self, _: &TaskContext<Shop>) -> Result<(), BoxError> {
        Ok(())
    }
}

fn mistakes(order: ActorRef<Order>, report: ActorRef<Report>, feed: ActorRef<Feed>, ctx: ActorContext<Order>) {
    order.call(Pay {}); // error: the actor `Order` does not handle `Pay`
    ctx.actor::<Order>(1).send(Refund {}); // error: the actor `Order` does not handle `Refund`
    ctx.alarm("later", ctx.now(), Cancel {}); // error: the actor `Order` does not handle `Cancel`
    report.call(Pay {}); // error: the actor `Report` does not handle `Pay`
    feed.call(Place {}); // error: the actor `Feed` does not handle `Place`
    feed.subscribe(Pay {}); // error: the actor `Feed` does not handle `Streamed<Pay>`
}
