//! A command creates its actor even if it leaves the default unchanged. A lookup, a refusal and a delete create nothing.

use std::collections::BTreeMap;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, HandleRead, ReadContext, ReadOnly};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Client, Request, Supervisor};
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

/// Changes nothing, and replies with the value that it carries.
#[derive(Serialize, Deserialize)]
struct Echo<T>(T);

#[derive(Serialize, Deserialize)]
struct Receipt {
    number: u64,
}

#[derive(Serialize, Deserialize)]
struct Balance;

#[derive(Serialize, Deserialize)]
struct Settle;

type Nested = Result<Result<Option<Option<u64>>, String>, String>;

haulout::impl_request! {
    Echo<Receipt> as "receipt" => Receipt;
    Echo<Option<()>> as "option" => Option<()>;
    Echo<Nested> as "nested" => Nested;
    Echo<Box<Option<u64>>> as "boxed" => Box<Option<u64>>;
    Echo<BTreeMap<String, u64>> as "map" => BTreeMap<String, u64>;
    Balance as "balance" => u64;
    Settle as "settle" => u64;
    Command as "command" => ();
    Withdraw as "withdraw" => Result<(), String>;
    Find as "find" => Result<Option<u64>, String>;
    Peek as "peek" => ();
}

impl Actor for Account {
    const KIND: &'static str = "account";
    type Requests = (
        Command,
        Withdraw,
        Find,
        Settle,
        Echo<Receipt>,
        Echo<Option<()>>,
        Echo<Nested>,
        Echo<Box<Option<u64>>>,
        Echo<BTreeMap<String, u64>>,
        ReadOnly<Peek>,
        ReadOnly<Balance>,
    );
}

impl<T: Send> Handle<Echo<T>> for Account
where
    Echo<T>: Request<Reply = T>,
{
    async fn handle(&mut self, Echo(reply): Echo<T>, _: &mut ActorContext<Self>) -> Result<T, BoxError> {
        Ok(reply)
    }
}

impl Handle<Settle> for Account {
    async fn handle(&mut self, _: Settle, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        ctx.delete();
        Ok(self.cents)
    }
}

impl HandleRead<Balance> for Account {
    async fn handle(&self, _: Balance, _: &ReadContext<Self>) -> Result<u64, BoxError> {
        Ok(self.cents)
    }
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
fn an_opening_with_a_key_and_a_receipt_creates_its_actor_once() {
    seeds(1, async |cluster| {
        let account = start(&cluster).await?.actor::<Account>("ann");
        account.call(Echo(Receipt { number: 1 })).await?;
        assert_eq!(cents(&cluster, "ann"), None, "without a key, the call is a lookup");

        for key in ["open", "open", "open again"] {
            account.call(Echo(Receipt { number: 1 })).key(key).await?;
            assert_eq!(cents(&cluster, "ann"), Some(0));
        }
        assert_eq!(stats(&cluster).await.states_saved, 1);

        cluster.advance(secs(3)).await;
        account.if_exists().send(Command::Add(5)).await?;
        cluster.advance(secs(3)).await;
        assert_eq!(cents(&cluster, "ann"), Some(5));
        Ok(())
    });
}

/// Method: each call goes to an actor of its own, whose name says what the reply is.
#[test]
fn a_call_with_a_key_creates_its_actor_unless_it_replies_with_err_or_none() {
    seeds(1, async |cluster| {
        let client = start(&cluster).await?;
        let account = |key: &str| client.actor::<Account>(key);
        let nested: [(&str, Nested); 5] = [
            ("err", Err("no".into())),
            ("ok-err", Ok(Err("no".into()))),
            ("ok-none", Ok(Ok(None))),
            ("ok-some", Ok(Ok(Some(Some(1))))),
            ("ok-some-none", Ok(Ok(Some(None)))),
        ];
        for (key, reply) in nested {
            _ = account(key).call(Echo(reply)).key("k").await?;
        }
        account("none").call(Echo(None::<()>)).key("k").await?;
        account("some-unit").call(Echo(Some(()))).key("k").await?;
        account("boxed-none").call(Echo(Box::new(None::<u64>))).key("k").await?;
        account("boxed-some").call(Echo(Box::new(Some(0_u64)))).key("k").await?;
        account("map-like-err").call(Echo(BTreeMap::from([("Err".to_owned(), 1_u64)]))).key("k").await?;

        let created = ["boxed-some", "map-like-err", "ok-some", "ok-some-none", "some-unit"];
        assert_eq!(client.actor_keys::<Account>(None).await?, created);
        Ok(())
    });
}

#[test]
fn a_key_creates_nothing_for_a_read_a_failure_a_delete_or_a_repeat() {
    seeds(1, async |cluster| {
        let client = start(&cluster).await?;
        let account = |key: &str| client.actor::<Account>(key);
        account("read").call(Balance).key("k").await?;
        account("deleted").call(Settle).key("k").await?;
        assert!(account("failed").call(Command::Fail).key("k").await.is_err());
        assert!(account("refused").call(Withdraw(1)).key("k").await?.is_err());
        assert!(account("unknown").if_exists().call(Echo(Receipt { number: 1 })).key("k").await.is_err());

        account("repeated").call(Echo(Receipt { number: 1 })).key("k").await?;
        account("repeated").call(Command::Close).await?;
        account("repeated").call(Echo(Receipt { number: 1 })).key("k").await?;

        cluster.advance(secs(3)).await;
        assert_eq!(client.actor_keys::<Account>(None).await?, [""; 0]);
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
