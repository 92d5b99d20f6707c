use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle, HandleRead, ReadContext, ReadOnly};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Deposit {
    pub cents: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Transfer {
    pub to: String,
    pub cents: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Balance {}

haulout::impl_request! {
    Deposit as "deposit" => u64;
    Transfer as "transfer" => u64;
    Balance as "balance" => u64, idempotent;
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Deposit, Transfer, ReadOnly<Balance>);
}

impl Handle<Deposit> for Account {
    async fn handle(&mut self, deposit: Deposit, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.cents = self.cents.checked_add(deposit.cents).ok_or("too much money")?;
        Ok(self.cents)
    }
}

impl Handle<Transfer> for Account {
    async fn handle(&mut self, transfer: Transfer, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.cents = self.cents.checked_sub(transfer.cents).ok_or("not enough money")?;
        ctx.actor::<Account>(transfer.to).send(Deposit { cents: transfer.cents });
        Ok(self.cents)
    }
}

impl HandleRead<Balance> for Account {
    async fn handle(&self, _: Balance, _: &ReadContext<Self>) -> Result<u64, BoxError> {
        Ok(self.cents)
    }
}
