//! The stock of one item.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle};
use serde::{Deserialize, Serialize};

use crate::order::{Order, Reserved};

pub struct Item {
    pub name: &'static str,
    pub cents: u64,
    /// How many the shop has bought.
    pub bought: u32,
}

pub const ITEMS: [Item; 3] = [
    Item { name: "tea", cents: 499, bought: 100_000 },
    Item { name: "kettle", cents: 3_495, bought: 1_000 },
    Item { name: "teapot", cents: 1_999, bought: 20 },
];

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
        let Some(item) = ITEMS.iter().find(|item| item.name == ctx.key()) else {
            // A message creates its actor, so each name that a customer makes up would otherwise stay in the store.
            ctx.delete();
            ctx.actor::<Order>(order).send(Reserved(None));
            return Ok(());
        };
        let mut price = None;
        if count <= item.bought - self.taken {
            self.taken += count;
            price = Some(item.cents * u64::from(count));
        }
        ctx.actor::<Order>(order).send(Reserved(price));
        Ok(())
    }
}

impl Handle<Release> for Stock {
    async fn handle(&mut self, Release { count }: Release, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.taken -= count;
        Ok(())
    }
}
