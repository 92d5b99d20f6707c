//! Goal: a default build, which leaves the code of the store out, works beside a member that has a store.
//!
//! Method: `.ci/run mixed-features` builds this program with and without the feature `sqlite`. The default build starts the other one,
//! and uses its actor from a node and from clients of both nodes. An ordinary test has only one set of features.

use std::process::Stdio;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorRef, Handle};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Client, Config, Node, Store};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

const SCOPE: &str = "bank";
const TIME_MAX: Duration = Duration::from_mins(1);

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct Deposit(u64);

haulout::impl_request!(Deposit as "deposit" => u64);

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Deposit,);
}

impl Handle<Deposit> for Account {
    async fn handle(&mut self, Deposit(cents): Deposit, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.cents += cents;
        Ok(self.cents)
    }
}

/// Runs on the node without a store.
#[derive(Serialize, Deserialize)]
struct Plain {}

/// Returns whether both a load and a save fail.
#[derive(Serialize, Deserialize)]
struct TryStore;

haulout::impl_request!(TryStore as "try-store" => bool);

impl Child for Plain {
    const KIND: &'static str = "plain";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((TryStore, reply)) = received.read::<TryStore>() {
                let loaded = ctx.load::<u64>().await;
                let saved = ctx.save(&1_u64).await;
                reply.send(loaded.is_err() && saved.is_err());
            }
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [url] => timeout(TIME_MAX, serve(url)).await?,
        [url, other_build] => timeout(TIME_MAX, check(url, other_build)).await?,
        _ => Err("run this with: .ci/run mixed-features".into()),
    }
}

fn config(seed: Option<&str>) -> Config {
    Config { bind: ([127, 0, 0, 1], 0).into(), seeds: Vec::from_iter(seed.map(String::from)), ..Config::default() }
}

/// Runs the member with the store and prints its address. Leaves when standard input is closed.
async fn serve(url: &str) -> Result<(), BoxError> {
    let store = Store::connect(url).await?;
    let node = Node::builder(config(None)).start().await?;
    let bank = node.scope(SCOPE).store(store).actor::<Account>().outside_messages().join().await?;
    bank.ready().await?;
    println!("{}", node.addr());
    tokio::io::stdin().read_to_end(&mut Vec::new()).await?;
    node.leave().await?;
    Ok(())
}

async fn check(url: &str, other_build: &str) -> Result<(), BoxError> {
    assert!(Store::connect(url).await.is_err(), "this must be the default build");
    let mut other =
        Command::new(other_build).arg(url).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let output = BufReader::new(other.stdout.take().expect("it is piped"));
    let other_addr = output.lines().next_line().await?.ok_or("the other build has not started")?;

    let node = Node::builder(config(Some(&other_addr))).start().await?;
    let error = node.scope(SCOPE).actor::<Account>().join().await.expect_err("there is no store");
    assert!(error.to_string().contains("need a store"), "{error}");
    let bank = node.scope(SCOPE).kind::<Plain>().join().await?;
    bank.ready().await?;
    let direct = Client::connect(config(Some(&other_addr)), SCOPE).await?;
    let relayed = Client::connect(config(Some(&node.addr().to_string())), SCOPE).await?;

    direct.start_child(ChildSpec::new("plain", &Plain {})?).await?;
    assert!(direct.child("plain").call(TryStore).await?);

    let alice = bank.actor::<Account>("alice");
    assert_eq!(alice.call(Deposit(1)).await?, 1);
    for client in [&direct, &relayed] {
        assert_eq!(client.actor::<Account>("alice").call(Deposit(1)).key("once").await?, 2);
        assert_eq!(client.status().await?.members.len(), 2);
        assert_eq!(client.cancel_tasks("account/alice", None).await?, 0);
        client.describe("account/alice").await?;
        client.describe("plain").await?;
    }

    // These need the store of the node that is asked.
    assert!(alice.send(Deposit(100)).await.is_err());
    assert!(relayed.actor_keys::<Account>(None).await.is_err());
    assert_eq!(direct.actor_keys::<Account>(None).await?, ["alice"]);
    direct.actor::<Account>("alice").send(Deposit(1)).await?;
    wait_for_balance(&alice, 3).await?;

    direct.terminate_child("plain").await?;
    // Waiting closes its standard input.
    assert!(other.wait().await?.success());
    node.leave().await?;
    Ok(())
}

async fn wait_for_balance(account: &ActorRef<Account>, cents: u64) -> Result<(), BoxError> {
    while account.call(Deposit(0)).await? != cents {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
