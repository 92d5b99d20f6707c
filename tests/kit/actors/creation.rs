//! A command creates its actor even if it leaves the default unchanged. A lookup, a refusal and a delete create nothing.

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, HandleRead, ReadContext, ReadOnly};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Client, Supervisor};
use serde::{Deserialize, Serialize};

use super::stats;
use crate::{secs, seeds};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
    Fail,
    Close,
}

#[derive(Serialize, Deserialize)]
struct Withdraw(u64);

#[derive(Serialize, Deserialize)]
struct Find;

#[derive(Serialize, Deserialize)]
struct Peek;

haulout::impl_request! {
    Command as "command" => ();
    Withdraw as "withdraw" => Result<(), String>;
    Find as "find" => Result<Option<u64>, String>;
    Peek as "peek" => ();
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (Command, Withdraw, Find, ReadOnly<Peek>);
}

impl Handle<Command> for Account {
    async fn handle(&mut self, command: Command, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match command {
            Command::Add(cents) => self.cents += cents,
            Command::Fail => return Err("no".into()),
            Command::Close => ctx.delete(),
        }
        Ok(())
    }
}

impl Handle<Withdraw> for Account {
    async fn handle(&mut self, withdraw: Withdraw, _: &mut ActorContext<Self>) -> Result<Result<(), String>, BoxError> {
        let Some(left) = self.cents.checked_sub(withdraw.0) else { return Ok(Err("not enough money".into())) };
        self.cents = left;
        Ok(Ok(()))
    }
}

impl Handle<Find> for Account {
    async fn handle(&mut self, _: Find, _: &mut ActorContext<Self>) -> Result<Result<Option<u64>, String>, BoxError> {
        Ok(Ok((self.cents > 0).then_some(self.cents)))
    }
}

impl HandleRead<Peek> for Account {
    async fn handle(&self, _: Peek, _: &ReadContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

async fn service<A: Actor>(host: Host) -> Result<Supervisor, BoxError> {
    let options = ActorOptions::default().idle_timeout(secs(1));
    Ok(host.scope("s").await?.outside_messages().actor_with::<A>(options).join().await?)
}

async fn start(cluster: &Cluster) -> Result<Client, BoxError> {
    cluster.start(1, service::<Account>).await?;
    Ok(cluster.client("s").await?)
}

fn cents(cluster: &Cluster, key: &str) -> Option<u64> {
    cluster.store().saved::<Account>(format!("account/{key}")).unwrap().map(|account| account.cents)
}

#[test]
fn a_command_that_changes_nothing_creates_its_actor_once() {
    seeds(1, async |cluster| {
        let client = start(&cluster).await?;
        for _ in 0..2 {
            client.actor::<Account>("unit").call(Command::Add(0)).await?;
            client.actor::<Account>("ok").call(Withdraw(0)).await??;
            client.actor::<Account>("message").send(Find).await?;
        }
        cluster.advance(secs(1)).await;
        assert_eq!(stats(&cluster).await.states_saved, 3);

        for key in ["unit", "ok", "message"] {
            client.actor::<Account>(key).if_exists().send(Command::Add(5)).await?;
            cluster.advance(secs(3)).await;
            assert_eq!(cents(&cluster, key), Some(5), "{key}");
        }
        Ok(())
    });
}

#[test]
fn lookups_refusals_and_deletes_create_nothing() {
    seeds(1, async |cluster| {
        let client = start(&cluster).await?;
        client.actor::<Account>("erased").call(Command::Add(5)).await?;
        client.delete_child_with_keys("account/erased").await?;

        for key in ["unknown", "erased"] {
            let account = client.actor::<Account>(key);
            assert_eq!(account.call(Find).await?, Ok(None));
            assert_eq!(account.call(Find).key("find").await?, Ok(None));
            account.call(Peek).await?;
            account.send(Peek).await?;
            assert!(account.call(Withdraw(1)).await?.is_err());
            assert!(account.call(Command::Fail).await.is_err());
            account.if_exists().send(Command::Add(0)).await?;
            cluster.advance(secs(3)).await;
            assert_eq!(cents(&cluster, key), None, "{key}");

            account.call(Command::Close).await?;
            account.send(Command::Close).await?;
            cluster.advance(secs(3)).await;
            assert_eq!(cents(&cluster, key), None, "{key}");
        }
        Ok(())
    });
}
