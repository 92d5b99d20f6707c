//! An order. It reserves its items, charges for them, and waits for the payment. If the charge fails, it releases them.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Table, Task, TaskContext, TaskError};
use serde::{Deserialize, Serialize};

use crate::books::{Book, Books};
use crate::provider::Provider;
use crate::stock::{Release, Reserve, Stock};

/// It has one row, a copy of the state, for the page of orders.
const SUMMARY: Table<u8, Order> = Table::new("summary");

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    #[default]
    New,
    Reserving,
    SoldOut,
    Charging,
    Declined,
    Paid,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Order {
    status: Status,
    item: String,
    count: u32,
    cents: u64,
    paid_cents: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Place {
    pub item: String,
    pub count: u32,
}

/// The price of the reserved items, or `None` if there are too few.
#[derive(Serialize, Deserialize)]
pub struct Reserved(pub Option<u64>);

#[derive(Serialize, Deserialize)]
pub struct Paid {
    pub cents: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Charge {
    cents: u64,
}

haulout::impl_request!(Place as "place" => ());
haulout::impl_request!(Reserved as "reserved" => ());
haulout::impl_request!(Paid as "paid" => ());

impl Actor for Order {
    const KIND: &'static str = "order";
    type Requests = (Place, Reserved, Paid, Background<Charge>);
}

impl Order {
    fn set(&mut self, status: Status, ctx: &ActorContext<Self>) {
        self.status = status;
        ctx.table(SUMMARY).put(&0, self);
    }
}

impl Handle<Place> for Order {
    async fn handle(&mut self, Place { item, count }: Place, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        if self.status != Status::New || count == 0 {
            return Err("an order is placed once, for at least one item".into());
        }
        ctx.actor::<Stock>(&item).send(Reserve { order: ctx.key().into(), count });
        self.item = item;
        self.count = count;
        self.set(Status::Reserving, ctx);
        Ok(())
    }
}

impl Handle<Reserved> for Order {
    async fn handle(&mut self, Reserved(price): Reserved, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        if let Some(cents) = price {
            self.cents = cents;
            ctx.start_task("charge", Charge { cents });
        }
        self.set(if price.is_some() { Status::Charging } else { Status::SoldOut }, ctx);
        Ok(())
    }
}

impl Task<Order> for Charge {
    const NAME: &'static str = "charge";
    /// Whether the provider has accepted it.
    type Output = bool;

    async fn run(self, task: &TaskContext<Order>) -> Result<bool, BoxError> {
        task.resource::<Provider>()?.charge(task.id(), task.key(), self.cents).await
    }
}

impl Finish<Charge> for Order {
    async fn finish(&mut self, result: Result<bool, TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match result {
            Ok(true) => {}
            Ok(false) => {
                ctx.actor::<Stock>(&self.item).send(Release { count: self.count });
                self.set(Status::Declined, ctx);
            }
            // The charge may have been made, so the items stay reserved for its webhook.
            Err(error) => eprintln!("order {} needs attention: {error}", ctx.key()),
        }
        Ok(())
    }
}

/// The webhook may come before the task has finished. Its key makes it come once, so this simply adds.
impl Handle<Paid> for Order {
    async fn handle(&mut self, Paid { cents }: Paid, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.paid_cents += cents;
        ctx.actor::<Books>("main").send(Book { cents });
        let is_paid = self.status == Status::Charging && self.paid_cents >= self.cents;
        self.set(if is_paid { Status::Paid } else { self.status }, ctx);
        Ok(())
    }
}
