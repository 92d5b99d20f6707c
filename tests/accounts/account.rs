//! The service: accounts that callers pay into. Read this together with [`books`](crate::books).

use std::path::PathBuf;
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, Request};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::books::Books;

/// How long a run waits for the stop signal after another run has opened its books.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes a deposit. Its number is unique.
#[derive(Serialize, Deserialize)]
pub(crate) struct Deposit {
    pub(crate) number: u64,
    pub(crate) amount: u64,
}

impl Request for Deposit {
    const NAME: &'static str = "deposit";
    /// The balance.
    type Reply = u64;
}

/// Asks whether a deposit was made. If not, it never will be, because the account processes requests in order.
#[derive(Serialize, Deserialize)]
pub(crate) struct Find(pub(crate) u64);

impl Request for Find {
    const NAME: &'static str = "find";
    type Reply = bool;
}

/// The numbers of all deposits.
#[derive(Serialize, Deserialize)]
pub(crate) struct Statement;

impl Request for Statement {
    const NAME: &'static str = "statement";
    type Reply = Vec<u64>;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) folder: PathBuf,
    #[serde(skip)]
    pub(crate) books: Books,
}

impl Child for Account {
    const KIND: &'static str = "account";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        self.books = Books::open(&self.folder.join(ctx.id().to_string()), &run_of(ctx))?;
        Ok(())
    }

    async fn run(mut self, ctx: ChildContext) -> Result<(), BoxError> {
        let run = run_of(&ctx);
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Deposit { number, amount }, reply)) = received.read() {
                if !self.books.enter(&run, number, amount)? {
                    return step_back(&ctx).await;
                }
                reply.send(self.books.balance);
                continue;
            }
            // Reads are refused too, because another run may have changed the books.
            if !self.books.are_of(&run)? {
                received.refuse("another run has the books");
                return step_back(&ctx).await;
            }
            if let Some((Find(number), reply)) = received.read() {
                reply.send(self.books.deposits.contains(&number));
            } else if let Some((Statement, reply)) = received.read() {
                reply.send(self.books.deposits.clone());
            }
        }
        Ok(())
    }
}

/// The epoch alone is not unique: two partitioned nodes may both continue from the same one.
fn run_of(ctx: &ChildContext) -> String {
    format!("{} on {}", ctx.epoch(), ctx.node())
}

/// Handles another run having opened the books. One of the two gets the stop signal. If this one does not, it must reopen the books.
async fn step_back(ctx: &ChildContext) -> Result<(), BoxError> {
    tracing::warn!(id = %ctx.id(), epoch = %ctx.epoch(), "another run has opened the books");
    timeout(STOP_TIMEOUT, ctx.stopping())
        .await
        .map_err(|_| "this run got no stop signal, so it reopens the books".into())
}
