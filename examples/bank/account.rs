//! An account: it is opened once, transfers money to others, and earns 1 % of interest each month.

use std::time::Duration;

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle};
use serde::{Deserialize, Serialize};

/// The length of a month, which the node provides as a resource.
#[derive(Clone)]
pub(crate) struct Month(pub(crate) Duration);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    is_open: bool,
    pub(crate) cents: u64,
    pub(crate) months: u32,
    pub(crate) interest_cents: u64,
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Open, Transfer, Credit, Interest);
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Open {
    pub(crate) cents: u64,
}

haulout::impl_request!(Open as "open" => Account, idempotent);

impl Handle<Open> for Account {
    async fn handle(&mut self, open: Open, ctx: &mut ActorContext<Self>) -> Result<Account, BoxError> {
        if !self.is_open {
            self.is_open = true;
            self.cents += open.cents;
            ctx.alarm("interest", ctx.now() + ctx.resource::<Month>()?.0, Interest {});
        }
        Ok(self.clone())
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) to: String,
    pub(crate) cents: u64,
}

haulout::impl_request!(Transfer as "transfer" => Account);

impl Handle<Transfer> for Account {
    async fn handle(&mut self, transfer: Transfer, ctx: &mut ActorContext<Self>) -> Result<Account, BoxError> {
        self.cents = self.cents.checked_sub(transfer.cents).ok_or("not enough money")?;
        // This is committed with the debit, and arrives exactly once.
        ctx.actor::<Account>(transfer.to).send(Credit { cents: transfer.cents });
        Ok(self.clone())
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Credit {
    cents: u64,
}

haulout::impl_request!(Credit as "credit" => ());

impl Handle<Credit> for Account {
    async fn handle(&mut self, credit: Credit, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents += credit.cents;
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Interest {}

haulout::impl_request!(Interest as "interest" => ());

impl Handle<Interest> for Account {
    async fn handle(&mut self, _: Interest, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let interest = self.cents.min(1_000_000) / 100; // only the first million cents earn it
        self.cents += interest;
        self.interest_cents += interest;
        self.months += 1;
        // Counted from the due time, so that the months of an outage are caught up on.
        let due = ctx.delivery().ok_or("only the alarm pays interest")?.due();
        ctx.alarm("interest", due + ctx.resource::<Month>()?.0, Interest {});
        Ok(())
    }
}
