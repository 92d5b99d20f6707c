//! Accounts that book each side of a transfer as a row. Every second transfer is cleared by a task.

use std::time::Duration;

use haulout::actor::{
    Actor, ActorContext, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly, Table, Task, TaskContext,
    TaskError,
};
use haulout::{BoxError, Request};
use serde::{Deserialize, Serialize};

/// The number of the transfer and the amount, by the position in the account. So a transfer that is booked twice has two rows.
const ENTRIES: Table<u64, (u64, i64)> = Table::new("entries");

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Ledger {
    pub(super) balance: i64,
    pub(super) entries: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Transfer {
    pub(super) number: u64,
    pub(super) to: u64,
    pub(super) cents: i64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Credit {
    number: u64,
    cents: i64,
}

/// Returns the state, and sends nothing to the store.
#[derive(Serialize, Deserialize)]
pub(super) struct Statement {}

#[derive(Serialize, Deserialize)]
pub(super) struct Clearing(Transfer);

impl Request for Transfer {
    const NAME: &'static str = "transfer";
    type Reply = ();
}

impl Request for Credit {
    const NAME: &'static str = "credit";
    type Reply = ();
}

impl Request for Statement {
    const NAME: &'static str = "statement";
    type Reply = Ledger;
}

impl Actor for Ledger {
    const KIND: &'static str = "ledger";
    type Requests = (Transfer, Credit, ReadOnly<Statement>, Background<Clearing>);
}

impl Ledger {
    fn book(&mut self, ctx: &ActorContext<Self>, number: u64, cents: i64) {
        self.balance += cents;
        self.entries += 1;
        ctx.table(ENTRIES).put(&self.entries, &(number, cents));
    }
}

fn credit(ctx: &mut ActorContext<Ledger>, Transfer { number, to, cents }: Transfer) {
    ctx.actor::<Ledger>(to).send(Credit { number, cents });
}

impl Handle<Transfer> for Ledger {
    async fn handle(&mut self, transfer: Transfer, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.book(ctx, transfer.number, -transfer.cents);
        if transfer.number.is_multiple_of(2) {
            ctx.start_task(&transfer.number.to_string(), Clearing(transfer));
        } else {
            credit(ctx, transfer);
        }
        Ok(())
    }
}

impl Handle<Credit> for Ledger {
    async fn handle(&mut self, credit: Credit, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.book(ctx, credit.number, credit.cents);
        Ok(())
    }
}

impl HandleRead<Statement> for Ledger {
    async fn handle(&self, _: Statement, _: &ReadContext<Self>) -> Result<Ledger, BoxError> {
        Ok(*self)
    }
}

impl Task<Ledger> for Clearing {
    const NAME: &'static str = "clearing";
    type Output = Transfer;

    async fn run(self, _: &TaskContext<Ledger>) -> Result<Transfer, BoxError> {
        tokio::time::sleep(Duration::from_millis(200)).await;
        Ok(self.0)
    }
}

impl Finish<Clearing> for Ledger {
    async fn finish(
        &mut self,
        result: Result<Transfer, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        credit(ctx, result?);
        Ok(())
    }
}
