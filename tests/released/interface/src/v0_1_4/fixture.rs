//! The actor and the service that the tests of this module share. It declares nothing that 0.1.4 did not require.

use std::cell::Cell;
use std::time::Duration;

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Handle, HandleRead, ReadContext, ReadOnly, ResourceType, Table,
};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

pub(super) const SCOPE: &str = "shop";
pub(super) const PAYMENTS: Table<u64, Payment> = Table::new("payments");

pub(super) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// It implements neither `Clone`, `Debug` nor `PartialEq`, so none of them may become a bound.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Order {
    cents: u64,
    payments: u64,
}

/// It implements neither `Clone`, `Debug`, `PartialEq` nor `Sync`, so none of them may become a bound of a row.
#[derive(Serialize, Deserialize)]
pub(super) struct Payment {
    pub(super) cents: Cell<u64>,
    /// The metadata of its request, as `NAME=VALUE`.
    pub(super) metadata: Vec<String>,
}

#[derive(Clone)]
pub(super) struct Currency(pub(super) &'static str);

/// Adds a row, and returns the total. It fails for 13, after it has written the row.
#[derive(Serialize, Deserialize)]
pub(super) struct Pay {
    pub(super) cents: u64,
}

/// Returns what a context that only reads says.
#[derive(Serialize, Deserialize)]
pub(super) struct Summary {}

/// Sends another order a cent with metadata, and saves although nothing has changed.
#[derive(Serialize, Deserialize)]
pub(super) struct Tip {
    pub(super) to: String,
}

/// Never ends.
#[derive(Serialize, Deserialize)]
pub(super) struct Hang {}

impl_request!(Pay as "pay" => u64);
impl_request! {
    Summary as "summary" => String, idempotent;
    Tip as "tip" => ();
    Hang as "hang" => ();
}

impl Actor for Order {
    const KIND: &'static str = "order";
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<Currency>()];
    type Requests = (Pay, ReadOnly<Summary>, Tip, Hang);
}

impl Handle<Pay> for Order {
    async fn handle(&mut self, Pay { cents }: Pay, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.cents += cents;
        self.payments += 1;
        let metadata = ctx.metadata().map(|(name, value)| format!("{name}={value}")).collect();
        ctx.table(PAYMENTS).put(&self.payments, &Payment { cents: cents.into(), metadata });
        if cents == 13 {
            return Err("unlucky".into());
        }
        Ok(self.cents)
    }
}

impl HandleRead<Summary> for Order {
    async fn handle(&self, _: Summary, ctx: &ReadContext<Self>) -> Result<String, BoxError> {
        assert!(ctx.now() > std::time::SystemTime::UNIX_EPOCH);
        let Currency(currency) = ctx.resource()?;
        let first = ctx.table(PAYMENTS).get(&1).await?.map(|payment| payment.cents.get());
        let count = ctx.table(PAYMENTS).range(..).await?.len();
        let metadata = ctx.metadata().count();
        Ok(format!("{}: {} {currency} in {count}, first {first:?}, metadata {metadata}", ctx.key(), self.cents))
    }
}

impl Handle<Tip> for Order {
    async fn handle(&mut self, Tip { to }: Tip, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.set_metadata("tenant", "north");
        ctx.actor::<Order>(to).send(Pay { cents: 1 });
        ctx.force_save();
        Ok(())
    }
}

impl Handle<Hang> for Order {
    async fn handle(&mut self, _: Hang, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        std::future::pending().await
    }
}

pub(super) fn options() -> ActorOptions {
    ActorOptions::default().resource(Currency("EUR"))
}

pub(super) async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let scope = host.scope(SCOPE).await?.actor_with::<Order>(options());
    Ok(scope.outside_messages().key_retention(secs(3_600)).join().await?)
}

/// Returns the amounts that an order has committed.
pub(super) fn paid(cluster: &Cluster, order: &str) -> Vec<u64> {
    let rows = cluster.store().rows(format!("order/{order}"), PAYMENTS);
    rows.iter().map(|(_, payment)| payment.cents.get()).collect()
}
