//! An ordinary child with saved state: an account that saves each deposit before it replies.

use haulout::{BoxError, Child, ChildContext, Request};
use serde::{Deserialize, Serialize};

pub(crate) fn id(number: usize) -> String {
    format!("account-{number}")
}

/// It is not idempotent, so a deposit that is delivered twice shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deposit {
    pub(crate) number: u64,
    pub(crate) cents: u64,
}

impl Request for Deposit {
    const NAME: &'static str = "deposit";
    /// The new balance.
    type Reply = u64;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Statement {}

impl Request for Statement {
    const NAME: &'static str = "statement";
    type Reply = Books;
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Books {
    pub(crate) balance: u64,
    pub(crate) deposits: Vec<Deposit>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Account {}

impl Child for Account {
    const KIND: &'static str = "account";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut books: Books = ctx.load().await?.unwrap_or_default();
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((deposit, reply)) = received.read::<Deposit>() {
                books.balance += deposit.cents;
                books.deposits.push(deposit);
                ctx.save(&books).await?;
                reply.send(books.balance);
            } else if let Some((Statement {}, reply)) = received.read() {
                reply.send(books.clone());
            }
        }
        Ok(())
    }
}
