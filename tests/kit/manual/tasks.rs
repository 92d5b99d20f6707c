//! The examples of `docs/tasks.md` that are not documentation tests.

use std::time::Duration;

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::testing::Host;
use serde::{Deserialize, Serialize};

use crate::{secs, seeds};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Order {
    paid_cents: u64,
    reminded: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Place {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct Status {}

#[derive(Serialize, Deserialize)]
struct Pay {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct SendReminder {
    to: String,
}

haulout::impl_request! {
    Place as "place" => ();
    Status as "status" => Order;
}

impl Actor for Order {
    const KIND: &'static str = "order";
    type Requests = (Place, Status, Background<Pay>, Background<SendReminder>);
}

impl Handle<Place> for Order {
    async fn handle(&mut self, Place { cents }: Place, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let to = "alice".to_owned();
        ctx.start_task("payment", Pay { cents });
        ctx.start_task_at("reminder", ctx.now() + Duration::from_hours(24), SendReminder { to });
        Ok(())
    }
}

impl Handle<Status> for Order {
    async fn handle(&mut self, _: Status, _: &mut ActorContext<Self>) -> Result<Order, BoxError> {
        Ok(self.clone())
    }
}

impl Task<Order> for Pay {
    const NAME: &'static str = "pay";
    type Output = u64;

    async fn run(self, _: &TaskContext<Order>) -> Result<u64, BoxError> {
        tokio::time::sleep(secs(3)).await;
        Ok(self.cents)
    }
}

impl Finish<Pay> for Order {
    async fn finish(&mut self, result: Result<u64, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.paid_cents = result?;
        Ok(())
    }
}

impl Task<Order> for SendReminder {
    const NAME: &'static str = "send-reminder";
    type Output = String;

    async fn run(self, _: &TaskContext<Order>) -> Result<String, BoxError> {
        Ok(self.to)
    }
}

impl Finish<SendReminder> for Order {
    async fn finish(&mut self, result: Result<String, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.reminded = Some(result?);
        Ok(())
    }
}

#[test]
fn a_route_waits_for_the_payment_and_the_reminder_follows_a_day_later() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host: Host| Ok(host.scope("shop").await?.actor::<Order>().join().await?)).await?;
        let order = cluster.client("shop").await?.actor::<Order>(42);
        let cents = 500;
        order.call(Place { cents }).await?; // starts the task "payment"
        order.wait_for_task("payment", Duration::from_secs(20)).await?;
        let status = order.call(Status {}).await?; // has what `finish` has saved
        assert_eq!(status.paid_cents, 500);

        cluster.skip_in_steps(secs(23 * 3_600)).await;
        assert_eq!(order.call(Status {}).await?.reminded, None);
        cluster.skip_in_steps(secs(2 * 3_600)).await;
        assert_eq!(order.call(Status {}).await?.reminded.as_deref(), Some("alice"));
        Ok(())
    });
}
