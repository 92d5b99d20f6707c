//! The stock of one item.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle};
use serde::{Deserialize, Serialize};

use crate::order::{Order, Reserved};

/// The name of each item, its price in cents, and how many the shop has bought.
pub const ITEMS: [(&str, u64, u32); 3] = [("tea", 499, 100_000), ("kettle", 3_495, 1_000), ("teapot", 1_999, 20)];

#[derive(Default, Serialize, Deserialize)]
pub struct Stock {
    pub taken: u32,
}

#[derive(Serialize, Deserialize)]
pub struct Reserve {
    pub order: String,
    pub count: u32,
}

#[derive(Serialize, Deserialize)]
pub struct Release {
    pub count: u32,
}

haulout::impl_request!(Reserve as "reserve" => ());
haulout::impl_request!(Release as "release" => ());

impl Actor for Stock {
    const KIND: &'static str = "stock";
    type Requests = (Reserve, Release);
}

impl Handle<Reserve> for Stock {
    async fn handle(
        &mut self,
        Reserve { order, count }: Reserve,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        let item = ITEMS.iter().find(|(name, _, bought)| *name == ctx.key() && count <= bought - self.taken);
        self.taken += if item.is_some() { count } else { 0 };
        ctx.actor::<Order>(order).send(Reserved(item.map(|(_, cents, _)| cents * u64::from(count))));
        Ok(())
    }
}

impl Handle<Release> for Stock {
    async fn handle(&mut self, Release { count }: Release, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.taken -= count;
        Ok(())
    }
}
