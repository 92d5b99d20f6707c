//! The nodes, the child and the requests that the tests of this module share.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node, Received, Request, Supervisor};
use serde::{Deserialize, Serialize};

use crate::service::LONG;

pub(super) const SCOPE: &str = "bank";

/// Adds to the balance, and returns the new one.
#[derive(Serialize, Deserialize)]
pub(super) struct Deposit(pub(super) u64);

impl Request for Deposit {
    const NAME: &'static str = "deposit";
    type Reply = u64;
}

/// Has an account call another one with this deposit.
#[derive(Serialize, Deserialize)]
pub(super) struct Forward {
    pub(super) to: String,
    pub(super) amount: u64,
}

impl Request for Forward {
    const NAME: &'static str = "forward";
    type Reply = u64;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) balance: u64,
}

impl Child for Account {
    const KIND: &'static str = "account";

    async fn run(mut self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Deposit(amount), reply)) = received.read() {
                self.balance += amount;
                reply.send(self.balance);
            } else if let Some((Forward { to, amount }, reply)) = received.read() {
                match ctx.child(to).call(Deposit(amount)).within(LONG).await {
                    Ok(balance) => reply.send(balance),
                    Err(error) => reply.refuse(error),
                }
            } else {
                answer_raw(received);
            }
        }
        Ok(())
    }
}

fn answer_raw(received: Received) {
    match received.name() {
        "audit" => received.refuse("no audits"),
        "forget" => drop(received.into_raw()),
        "echo" => {
            let (body, reply) = received.into_raw().expect("it has not been read");
            reply.send_raw(body);
        }
        _ => {}
    }
}

pub(super) fn account(id: &str, balance: u64) -> ChildSpec {
    ChildSpec::new(id, &Account { balance }).unwrap()
}

/// The configuration of a node that joins through `seed`, or forms a cluster of its own.
pub(crate) fn config(name: &str, seed: Option<&Node>) -> Config {
    let seeds = seed.iter().map(|seed| seed.addr().to_string()).collect();
    Config {
        name: Some(name.into()),
        seeds,
        settle_timeout: seed.is_none().then_some(Duration::ZERO),
        ..Config::default()
    }
}

pub(crate) async fn node(name: &str, seed: Option<&Node>) -> Node {
    Node::builder(config(name, seed)).start().await.unwrap()
}

/// A single node that runs accounts, and jobs that succeed at once.
pub(super) async fn bank(name: &str) -> Supervisor {
    let scope = node(name, None).await.scope(SCOPE).kind::<Account>().kind_fn("job", |_, _| async { Ok(()) });
    let supervisor = scope.join().await.unwrap();
    soon(supervisor.ready()).await.unwrap();
    supervisor
}

/// Awaits a future, and panics if that takes longer than [`LONG`].
pub(crate) async fn soon<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(LONG, future).await.expect("it resolves in time")
}
