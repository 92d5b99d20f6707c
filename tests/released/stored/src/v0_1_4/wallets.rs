//! The actor whose states, rows, tasks and keys are in the dumps, and its node.

use std::collections::HashMap;
use std::future::pending;
use std::time::Duration;

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleRead, ReadContext, ReadOnly, ResourceType,
    Table, Task, TaskContext, TaskError, TaskOptions,
};
use haulout::messages::EncodedState;
use haulout::{BoxError, Config, Node, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use crate::waiting::LONG;

pub const CLUSTER: &str = "haulout";
pub const SCOPE: &str = "wallets";
/// About a century, so that the keys in the dumps do not expire.
const KEY_RETENTION: Duration = Duration::from_secs(36_500 * 24 * 3_600);

/// Every change of the balance, in order.
const ENTRIES: Table<u64, Entry> = Table::new("entries");
/// The receipt of each finished payout, by its name and its amount.
const RECEIPTS: Table<(String, i64), String> = Table::new("receipts");

#[derive(Default, Serialize, Deserialize)]
pub struct Wallet {
    cents: i64,
    entries: u64,
}

/// The state before it had a version.
#[derive(Serialize, Deserialize)]
pub struct WalletV0 {
    pub euros: i64,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    cents: i64,
}

/// Whether payouts can end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Provider {
    Up,
    Down,
}

/// Returns the balance. It fails for 13 cents.
#[derive(Serialize, Deserialize)]
pub struct Deposit {
    pub cents: i64,
}

/// Deposits the sum of its shares, and returns the balance. It has every shape that goes into the digest of a key.
#[derive(Serialize, Deserialize)]
pub struct Collect {
    pub shares: HashMap<String, i64>,
    pub route: (String, String),
    pub references: Vec<u32>,
    pub rate: Option<f64>,
}

/// Starts a task with this name.
#[derive(Serialize, Deserialize)]
pub struct Withdraw {
    pub name: String,
    pub payout: Payout,
}

#[derive(Serialize, Deserialize)]
pub struct Payout {
    pub cents: i64,
    pub trouble: Trouble,
    pub note: String,
}

/// What happens to a payout while the provider is down. None leaves a backoff in the store, whose end would depend on the clock.
#[derive(Serialize, Deserialize)]
pub enum Trouble {
    /// The first attempt saves a checkpoint and fails, and the second hangs.
    FailsOnce,
    Hangs,
    /// The attempt succeeds, and `finish` fails.
    CannotFinish,
}

#[derive(Serialize, Deserialize)]
pub struct Audit {}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Books {
    pub cents: i64,
    pub entries: Vec<i64>,
    pub receipts: Vec<String>,
}

impl_request! {
    Deposit as "deposit" => i64;
    Collect as "collect" => i64;
    Withdraw as "withdraw" => ();
    Audit as "audit" => Books;
}

impl Actor for Wallet {
    const KIND: &'static str = "wallet";
    const VERSION: u32 = 1;
    const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<Provider>()];
    type Requests = (Deposit, Collect, Withdraw, ReadOnly<Audit>, Background<Payout>);

    fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
        let WalletV0 { euros } = old.decode()?;
        Ok(Wallet { cents: euros * 100, entries: 0 })
    }
}

impl Wallet {
    fn book(&mut self, cents: i64, ctx: &ActorContext<Self>) {
        self.cents += cents;
        self.entries += 1;
        ctx.table(ENTRIES).put(&self.entries, &Entry { cents });
    }
}

impl Handle<Deposit> for Wallet {
    async fn handle(&mut self, Deposit { cents }: Deposit, ctx: &mut ActorContext<Self>) -> Result<i64, BoxError> {
        if cents == 13 {
            return Err("unlucky".into());
        }
        self.book(cents, ctx);
        Ok(self.cents)
    }
}

impl Handle<Collect> for Wallet {
    async fn handle(&mut self, collect: Collect, ctx: &mut ActorContext<Self>) -> Result<i64, BoxError> {
        self.book(collect.shares.values().sum(), ctx);
        Ok(self.cents)
    }
}

impl Handle<Withdraw> for Wallet {
    async fn handle(&mut self, withdraw: Withdraw, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.book(-withdraw.payout.cents, ctx);
        ctx.start_task(&withdraw.name, withdraw.payout);
        Ok(())
    }
}

impl HandleRead<Audit> for Wallet {
    async fn handle(&self, _: Audit, ctx: &ReadContext<Self>) -> Result<Books, BoxError> {
        let entries = ctx.table(ENTRIES).range(..).await?;
        let receipts = ctx.table(RECEIPTS).range(..).await?;
        Ok(Books {
            cents: self.cents,
            entries: entries.into_iter().map(|(_, entry)| entry.cents).collect(),
            receipts: receipts.into_iter().map(|((name, cents), text)| format!("{name} {cents}: {text}")).collect(),
        })
    }
}

impl Task<Wallet> for Payout {
    const NAME: &'static str = "payout";
    /// The amount, and a receipt that says what the last attempt has found.
    type Output = (i64, String);

    async fn run(self, task: &TaskContext<Wallet>) -> Result<(i64, String), BoxError> {
        let provider: Provider = task.resource()?;
        let checkpoint: Option<u32> = task.load_checkpoint()?;
        match (provider, self.trouble) {
            (Provider::Down, Trouble::FailsOnce) if checkpoint.is_none() => {
                task.save_checkpoint(&7_u32).await?;
                Err("the provider is down".into())
            }
            (Provider::Down, Trouble::FailsOnce | Trouble::Hangs) => pending().await,
            _ => Ok((self.cents, format!("{provider:?}, checkpoint {checkpoint:?}, {} bytes", self.note.len()))),
        }
    }
}

impl Finish<Payout> for Wallet {
    async fn finish(
        &mut self,
        result: Result<(i64, String), TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        if ctx.resource::<Provider>()? == Provider::Down {
            return Err("the provider is down".into());
        }
        let (cents, receipt) = result?;
        let name = ctx.task_name().ok_or("the task has no name")?;
        let key = (name.to_owned(), cents);
        // A second result would show as a second receipt in the row.
        let earlier = ctx.table(RECEIPTS).get(&key).await?.unwrap_or_default();
        ctx.table(RECEIPTS).put(&key, &(earlier + &receipt));
        Ok(())
    }
}

pub async fn start(store: &Store, provider: Provider) -> Supervisor {
    let backoff = Duration::from_millis(10);
    let payouts = TaskOptions::default().backoff(backoff, backoff).grace_period(Duration::ZERO);
    let options = ActorOptions::default().resource(provider).task::<Payout>(payouts);
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let scope = node.scope(SCOPE).store(store.clone()).actor_with::<Wallet>(options);
    let supervisor = scope.outside_messages().key_retention(KEY_RETENTION).join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}

pub async fn books(supervisor: &Supervisor, actor: &str) -> Books {
    supervisor.actor::<Wallet>(actor).call(Audit {}).within(LONG).await.unwrap()
}
