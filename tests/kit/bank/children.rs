//! The children of the bank: accounts on demand, and an exclusive clerk that pays interest into them.

use haulout::{BoxError, Child, ChildContext, ChildSpec, ReplyTo, Request, StreamSender};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::audit::Audit;
use crate::{millis, secs};

pub(crate) const ACCOUNTS: [&str; 4] = ["a", "b", "c", "d"];

/// Books a key unless the account has it. The reply is the number of entries.
#[derive(Serialize, Deserialize)]
pub(crate) struct Deposit {
    pub(crate) key: u64,
}

impl Request for Deposit {
    const NAME: &'static str = "deposit";
    const IDEMPOTENT: bool = true;
    type Reply = usize;
}

/// Books a key each time that it arrives.
#[derive(Serialize, Deserialize)]
pub(crate) struct Fee {
    pub(crate) key: u64,
}

impl Request for Fee {
    const NAME: &'static str = "fee";
    type Reply = usize;
}

/// Streams the entries from a position on.
#[derive(Serialize, Deserialize)]
pub(crate) struct Follow {
    pub(crate) from: usize,
}

impl Request for Follow {
    const NAME: &'static str = "follow";
    const IDEMPOTENT: bool = true;
    type Reply = u64;
}

/// Its saved state is the list of its entries.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    #[serde(skip)]
    entries: Vec<u64>,
    #[serde(skip)]
    followers: Vec<StreamSender<Follow>>,
}

/// Returns the spec of an account. The last one is exclusive.
pub(crate) fn account(id: &str) -> ChildSpec {
    let spec = ChildSpec::new(id, &Account::default()).unwrap();
    if id == "d" { spec.exclusive().unwrap() } else { spec }
}

impl Account {
    async fn book<R: Request<Reply = usize>>(
        &mut self,
        ctx: &ChildContext,
        key: u64,
        reply: ReplyTo<R>,
    ) -> Result<(), BoxError> {
        if !(R::IDEMPOTENT && self.entries.contains(&key)) {
            self.entries.push(key);
            ctx.save(&self.entries).await?;
            self.followers.retain_mut(|follower| follower.try_send(key).is_ok());
        }
        reply.send(self.entries.len());
        Ok(())
    }
}

impl Child for Account {
    const KIND: &'static str = "account";

    async fn run(mut self, ctx: ChildContext) -> Result<(), BoxError> {
        self.entries = ctx.load().await?.unwrap_or_default();
        let mut inbox = ctx.inbox().idle_timeout(secs(2));
        while let Some(mut received) = inbox.next().await {
            if let Some((Deposit { key }, reply)) = received.read() {
                self.book(&ctx, key, reply).await?;
            } else if let Some((Fee { key }, reply)) = received.read() {
                self.book(&ctx, key, reply).await?;
            } else if let Some((Follow { from }, reply)) = received.read() {
                // A run that was replaced without knowing it lacks entries, but can't save any more either.
                let mut follower = reply.stream();
                if self.entries.iter().skip(from).all(|key| follower.try_send(key).is_ok()) {
                    self.followers.push(follower);
                }
            }
        }
        Ok(())
    }
}

/// Tells the audit ten times a second that it runs.
pub(crate) async fn clerk(ctx: ChildContext, audit: Audit) -> Result<(), BoxError> {
    let token = ctx.token().ok_or("it is not exclusive")?;
    let tick = async {
        while !ctx.is_stopping() {
            audit.note_clerk(token);
            sleep(millis(100)).await;
        }
    };
    tokio::select! {
        biased;
        () = tick => {}
        () = async { audit.make_payments(|spec| ctx.on_demand(spec)).await; ctx.stopping().await } => {}
    }
    Ok(())
}
