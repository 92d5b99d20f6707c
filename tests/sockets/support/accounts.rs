//! Children that serve calls, and their requests.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Key, Request, Security};
use serde::{Deserialize, Serialize};

use super::{Cluster, Member};

#[derive(Serialize, Deserialize)]
pub(crate) struct Deposit(pub(crate) u64);

impl Request for Deposit {
    const NAME: &'static str = "deposit";
    type Reply = Result<u64, String>;
}

/// Requests the node and the epoch of the account.
#[derive(Serialize, Deserialize)]
pub(crate) struct Place;

impl Request for Place {
    const NAME: &'static str = "place";
    type Reply = (String, String);
}

/// Requests for unusual behaviour.
#[derive(Serialize, Deserialize)]
pub(crate) enum Odd {
    Panic,
    Forget,
    /// Refuses the request.
    Refuse,
    /// Asks another child for its location, and replies with the length of the answer.
    Pass(String),
    Long(usize),
    /// Replies after this delay, and serves other requests meanwhile.
    Later(Duration),
    /// Blocks the thread for this long.
    Block(Duration),
}

impl Request for Odd {
    const NAME: &'static str = "odd";
    type Reply = bytes::Bytes;
}

/// Every second run of a child returns `Ok` without reading it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Picky;

impl Request for Picky {
    const NAME: &'static str = "picky";
    type Reply = u32;
}

/// Every run fails without reading it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Poison;

impl Request for Poison {
    const NAME: &'static str = "poison";
    type Reply = ();
}

/// A request that no child knows.
#[derive(Serialize, Deserialize)]
pub(crate) struct UnknownRequest;

impl Request for UnknownRequest {
    const NAME: &'static str = "unheard";
    type Reply = ();
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) balance: u64,
}

impl Child for Account {
    const KIND: &'static str = "account";

    async fn run(mut self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if received.name() == Picky::NAME && ctx.epoch().run % 2 == 1 {
                return Ok(());
            }
            if received.name() == Poison::NAME {
                return Err("not this one".into());
            }
            if received.read::<Picky>().map(|(_, reply)| reply.send(ctx.epoch().run)).is_some() {
                continue;
            }
            if let Some((Deposit(amount), reply)) = received.read() {
                self.balance += amount;
                reply.send(if amount > 0 { Ok(self.balance) } else { Err("nothing to deposit".into()) });
            } else if let Some((Place, reply)) = received.read() {
                reply.send((ctx.node().into(), ctx.epoch().to_string()));
            } else if let Some((odd, reply)) = received.read::<Odd>() {
                match odd {
                    Odd::Panic => panic!("as it was told"),
                    Odd::Forget => drop(reply),
                    Odd::Refuse => reply.refuse("it is odd"),
                    Odd::Pass(id) => reply.send(ctx.child(id).call(Place).await?.0.into()),
                    Odd::Long(length) => reply.send(vec![7; length].into()),
                    Odd::Later(time) => drop(tokio::spawn(async move {
                        tokio::time::sleep(time).await;
                        reply.send(bytes::Bytes::new());
                    })),
                    Odd::Block(time) => {
                        #[allow(clippy::disallowed_methods, reason = "blocking is what is tested")]
                        std::thread::sleep(time);
                        reply.send(bytes::Bytes::new());
                    }
                }
            }
        }
        ctx.hand_over(&self.balance)?;
        Ok(())
    }

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        self.balance = ctx.inherited()?.unwrap_or(self.balance);
        Ok(())
    }
}

pub(crate) async fn accounts(nodes: usize, security: Security) -> Cluster {
    let mut cluster = Cluster::of(0).await;
    cluster.config.security = security;
    for number in 0..nodes {
        let config = cluster.config_of(number);
        cluster.members.push(Member::start(config, |scope| scope.kind::<Account>()).await);
        cluster.know_each_other().await;
    }
    cluster
}

pub(crate) fn account(id: &str) -> ChildSpec {
    ChildSpec::new(id, &Account { balance: 0 }).unwrap()
}

pub(crate) fn keyring(key: u8) -> Security {
    Security::Keyring { keys: vec![Key::new([key; 32])], file: None, env: None }
}
