use std::time::{SystemTime, UNIX_EPOCH};

use haulout::actor::{Actor, ActorContext, Handle, HandleRead, ReadContext, ReadOnly};
use haulout::{BoxError, ChildContext};
use serde::{Deserialize, Serialize};

/// The saved state of one customer.
#[derive(Default, Serialize, Deserialize)]
pub struct Usage {
    units: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Add {
    pub units: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Total {}

haulout::impl_request! {
    Add as "add" => u64;
    Total as "total" => u64, idempotent;
}

impl Actor for Usage {
    const KIND: &'static str = "usage";
    type Requests = (Add, ReadOnly<Total>);
}

impl Handle<Add> for Usage {
    async fn handle(&mut self, add: Add, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.units = self.units.checked_add(add.units).ok_or("too many units")?;
        Ok(self.units)
    }
}

impl HandleRead<Total> for Usage {
    async fn handle(&self, _: Total, _: &ReadContext<Self>) -> Result<u64, BoxError> {
        Ok(self.units)
    }
}

/// The periodic job. It charges each subscriber one unit for each tick.
pub async fn charge_subscribers(tick: SystemTime, ctx: ChildContext) -> Result<(), BoxError> {
    let key = format!("fee-{}", tick.duration_since(UNIX_EPOCH)?.as_secs());
    let subscribers = ["carol", "dave"]; // Usually this is a query.
    let mut result = Ok(());
    for customer in subscribers {
        if let Err(error) = ctx.actor::<Usage>(customer).call(Add { units: 1 }).key(&key).await {
            result = Err(error.into()); // The other subscribers are still charged.
        }
    }
    result
}
