//! The actor whose states, messages and alarms are in the dumps.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::messages::PendingMessage;
use haulout::{BoxError, Config, Node, Request, Store, Supervisor};
use serde::{Deserialize, Serialize};

use crate::waiting::{LONG, until};

pub const CLUSTER: &str = "haulout";
pub const SCOPE: &str = "bank";
/// Times in 2024 and in 2096, in seconds since 1970.
pub const PAST: u64 = 1_730_000_000;
pub const FUTURE: u64 = 4_000_000_000;

pub fn time(secs: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(secs)
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Account {
    pub cents: u64,
    /// How many credits of each amount it has got.
    pub credits: BTreeMap<u64, u32>,
}

/// Whether credits succeed. One of 0 cents always does.
#[derive(Clone)]
struct IsOpen(bool);

#[derive(Serialize, Deserialize)]
pub struct Credit(pub(super) u64);

/// Pays in 100 cents, and leaves three messages and two alarms.
#[derive(Serialize, Deserialize)]
pub struct Open {}

impl Request for Credit {
    const NAME: &'static str = "credit";
    type Reply = u64;
}

impl Request for Open {
    const NAME: &'static str = "open";
    type Reply = ();
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Credit, Open);
}

impl Handle<Credit> for Account {
    async fn handle(&mut self, Credit(cents): Credit, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        if cents > 0 && !ctx.resource::<IsOpen>()?.0 {
            return Err("the bank is closed".into());
        }
        self.cents += cents;
        *self.credits.entry(cents).or_default() += 1;
        Ok(self.cents)
    }
}

impl Handle<Open> for Account {
    async fn handle(&mut self, _: Open, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents += 100;
        *self.credits.entry(100).or_default() += 1;
        ctx.alarm("interest", time(PAST), Credit(1));
        ctx.actor::<Account>("bob").send_at(time(PAST + 1), Credit(30));
        ctx.send_to_child("auditor", Credit(2));
        ctx.actor::<Account>("carol").send_at(time(FUTURE), Credit(4));
        ctx.alarm("bonus", time(FUTURE + 1), Credit(8));
        Ok(())
    }
}

pub async fn start(store: &Store, is_open: bool) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let scope = Node::builder(config).start().await.unwrap().scope(SCOPE).store(store.clone());
    let supervisor =
        scope.actor_with::<Account>(ActorOptions::default().resource(IsOpen(is_open))).join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}

/// Starts a closed bank, opens Alice's account, and waits until its first alarm and the message to Bob have failed.
pub async fn with_pending_messages(url: &str) -> (Supervisor, Store) {
    let store = Store::connect(url).await.unwrap();
    let supervisor = start(&store, false).await;
    supervisor.actor::<Account>("alice").call(Open {}).within(LONG).await.unwrap();
    until("two have failed", async || pending(&store).await.iter().filter(|it| it.error().is_some()).count() == 2)
        .await;
    (supervisor, store)
}

pub async fn await_overdue(supervisor: &Supervisor) {
    until("they are counted", async || supervisor.status().await.unwrap().overdue_messages().is_some()).await;
}

pub async fn pending(store: &Store) -> Vec<PendingMessage> {
    store.messages(CLUSTER, SCOPE).page(None, None).await.unwrap()
}

pub async fn saved(store: &Store, key: &str) -> Option<Account> {
    let state = store.saved_states(CLUSTER, SCOPE).get(format!("account/{key}")).await.unwrap();
    state.map(|state| state.decode().unwrap())
}
