//! The scope `bank` of the service: an actor whose messages fail until a test creates the file `repaired`.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::{BoxError, Request};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::cluster::{Cluster, DEADLINE, has, until};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Credit {
    cents: u64,
    note: String,
}

/// Pays in 100 cents. It leaves an overdue alarm, an overdue message to Bob, and this many alarms for tomorrow.
#[derive(Serialize, Deserialize)]
pub(crate) struct Open(usize);

/// Sends this many fees to Bob, which fail for ever: one in five with the same error, and the others with one of their own.
#[derive(Serialize, Deserialize)]
pub(crate) struct Charge(u32);

#[derive(Serialize, Deserialize)]
pub(crate) struct Fee(u32);

impl Request for Charge {
    const NAME: &'static str = "charge";
    type Reply = ();
}

impl Request for Fee {
    const NAME: &'static str = "fee";
    type Reply = ();
}

impl Request for Credit {
    const NAME: &'static str = "credit";
    type Reply = ();
}

impl Request for Open {
    const NAME: &'static str = "open";
    type Reply = ();
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Credit, Open, Charge, Fee);
}

impl Handle<Credit> for Account {
    async fn handle(&mut self, Credit { cents, note }: Credit, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents += cents;
        if std::fs::exists("repaired")? { Ok(()) } else { Err(format!("cannot book {note}").into()) }
    }
}

impl Handle<Open> for Account {
    async fn handle(&mut self, Open(alarms): Open, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        assert_ne!(alarms, usize::MAX, "a bug that a test has asked for");
        let now = ctx.now();
        let credit = |cents| Credit { cents, note: "\x1b[31m".into() };
        self.cents += 100;
        ctx.alarm("interest\n", now - 3 * HOUR, credit(1));
        ctx.actor::<Account>("bob").send_at(now - 2 * HOUR, credit(30));
        for number in 0..alarms {
            ctx.alarm(&format!("bonus-{number}"), now + 24 * HOUR, credit(5));
        }
        Ok(())
    }
}

impl Handle<Charge> for Account {
    async fn handle(&mut self, Charge(count): Charge, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for number in 0..count {
            ctx.actor::<Account>("bob").send(Fee(number));
        }
        Ok(())
    }
}

impl Handle<Fee> for Account {
    async fn handle(&mut self, Fee(number): Fee, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Err(if number % 5 == 0 { "the ledger is closed".into() } else { format!("fee {number} is unknown").into() })
    }
}

/// Starts nodes, opens Alice's account, and waits until both overdue messages have failed.
pub(crate) async fn start(nodes: &[&str], alarms: usize) -> Cluster {
    let mut cluster = Cluster::without_nodes();
    for name in nodes {
        cluster.add(name, "bank").await;
    }
    cluster.client("bank").await.actor::<Account>("alice").call(Open(alarms)).within(DEADLINE).await.unwrap();
    until("both have failed", async || {
        let overdue = list(&cluster, "--overdue").await;
        let failed = overdue.iter().filter(|it| it["last_error"].is_string()).count();
        (failed == 2).then_some(()).ok_or(format!("{overdue:?}"))
    })
    .await;
    cluster
}

pub(crate) async fn list(cluster: &Cluster, flags: &str) -> Vec<Value> {
    cluster.json(&format!("haulout messages list {flags}")).await["messages"].as_array().unwrap().clone()
}

/// Lets the messages succeed, and returns the balances of Alice and Bob once none is overdue.
pub(crate) async fn repair(cluster: &Cluster) -> [Value; 2] {
    std::fs::write(cluster.folder.join("repaired"), "").unwrap();
    until("all are delivered", async || has(&cluster.run("haulout messages list --overdue").await.text, "No message"))
        .await;
    let cents = async |key| cluster.json(&format!("haulout state get account/{key}")).await["cents"].take();
    [cents("alice").await, cents("bob").await]
}
