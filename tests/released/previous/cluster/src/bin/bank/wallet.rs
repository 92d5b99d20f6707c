//! A wallet that writes a row for every payment, deposit and settlement.

use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly, Table, Task, TaskContext,
    TaskError,
};
use haulout::{BoxError, impl_request};
use serde::{Deserialize, Serialize};

/// Long enough that tasks are running whenever a node is replaced.
const SETTLEMENT_TIME: Duration = Duration::from_millis(1_500);
/// How far a node's estimate of the store's clock may move during a wait.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(100);
/// The keys count from 1, so a request that is handled twice has two rows.
const ENTRIES: Table<u64, Entry> = Table::new("entries");

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Wallet {
    cents: i64,
    entries: u64,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    what: String,
    token: String,
    cents: i64,
}

/// Takes twice the amount, starts a task that returns the amount, and replies with the key of its row.
#[derive(Serialize, Deserialize)]
pub(crate) struct Pay {
    pub(crate) token: String,
    pub(crate) cents: i64,
    /// Only for the digest of the key, in which a list is a case of its own.
    pub(crate) route: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Deposit {
    pub(crate) token: String,
    pub(crate) cents: i64,
}

/// Returns the balance, after it has compared the state with the rows.
#[derive(Serialize, Deserialize)]
pub(crate) struct Balance {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Settle {
    cents: i64,
    start_time: Option<SystemTime>,
}

impl_request! {
    Pay as "pay" => u64;
    Deposit as "deposit" => ();
    Balance as "balance" => i64;
}

impl Actor for Wallet {
    const KIND: &'static str = "wallet";
    const VERSION: u32 = 1;
    type Requests = (Pay, Deposit, ReadOnly<Balance>, Background<Settle>);
}

impl Wallet {
    fn book(&mut self, what: &str, token: &str, cents: i64, ctx: &ActorContext<Self>) {
        self.cents += cents;
        self.entries += 1;
        ctx.table(ENTRIES).put(&self.entries, &Entry { what: what.into(), token: token.into(), cents });
    }
}

impl Handle<Pay> for Wallet {
    async fn handle(&mut self, pay: Pay, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.book("paid", &pay.token, -2 * pay.cents, ctx);
        if self.entries.is_multiple_of(3) {
            let time = ctx.now() + 2 * SETTLEMENT_TIME;
            ctx.start_task_at(&pay.token, time, Settle { cents: pay.cents, start_time: Some(time) });
            return Ok(self.entries);
        }
        ctx.start_task(&pay.token, Settle { cents: pay.cents, start_time: None });
        Ok(self.entries)
    }
}

impl Handle<Deposit> for Wallet {
    async fn handle(&mut self, deposit: Deposit, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.book("deposited", &deposit.token, deposit.cents, ctx);
        Ok(())
    }
}

impl HandleRead<Balance> for Wallet {
    async fn handle(&self, _: Balance, ctx: &ReadContext<Self>) -> Result<i64, BoxError> {
        let rows = ctx.table(ENTRIES).range(..).await?;
        let cents: i64 = rows.iter().map(|(_, entry)| entry.cents).sum();
        if rows.len() as u64 != self.entries || cents != self.cents {
            let state = format!("{} entries and {} cents", self.entries, self.cents);
            return Err(format!("wallet {} has {state}, but {} rows with {cents} cents", ctx.key(), rows.len()).into());
        }
        Ok(cents)
    }
}

impl Task<Wallet> for Settle {
    const NAME: &'static str = "settle";
    type Output = i64;

    /// An attempt that continues another takes the amount from its checkpoint. One that is early returns nothing, so the balance is wrong.
    async fn run(self, task: &TaskContext<Wallet>) -> Result<i64, BoxError> {
        if self.start_time.is_some_and(|time| task.child_context().now() + CLOCK_TOLERANCE < time) {
            return Ok(0);
        }
        if let Some(cents) = task.load_checkpoint()? {
            return Ok(cents);
        }
        task.save_checkpoint(&self.cents).await?;
        tokio::time::sleep(SETTLEMENT_TIME).await;
        Ok(self.cents)
    }
}

impl Finish<Settle> for Wallet {
    async fn finish(&mut self, result: Result<i64, TaskError>, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let token = ctx.task_name().ok_or("the task has no name")?;
        self.book("settled", token, result?, ctx);
        Ok(())
    }
}
