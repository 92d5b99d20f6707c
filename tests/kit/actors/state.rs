//! The saved state is what callers were told: defaults, states that can't be loaded, unknown fields and versions.

#![allow(clippy::disallowed_types, reason = "states of users have maps and sets, whose order differs each time")]

use std::assert_matches;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::messages::EncodedState;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Client, LoadError, Request, Supervisor};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::monitoring::warnings;
use super::puppet::service;
use super::{begin, stats};
use crate::{millis, secs, seeds};

/// What every version of the actor in this file can do.
#[derive(Clone, Serialize, Deserialize)]
enum Op {
    Read,
    Set(String, String),
    /// Sets an alarm that does the same.
    Tick,
    ForceSave,
    Delete,
}

impl Request for Op {
    const NAME: &'static str = "op";
    /// The state as JSON.
    type Reply = Value;
}

fn set(field: &str, value: impl Into<String>) -> Op {
    Op::Set(field.into(), value.into())
}

macro_rules! user {
    ($name:ident, |$this:ident, $field:ident, $value:ident| $set:expr $(, $($rest:tt)*)?) => {
        impl Actor for $name {
            const KIND: &'static str = "user";
            type Requests = (Op,);
            $($($rest)*)?
        }

        impl Handle<Op> for $name {
            async fn handle(&mut $this, op: Op, ctx: &mut ActorContext<Self>) -> Result<Value, BoxError> {
                match op {
                    Op::Read => {}
                    Op::Set($field, $value) => _ = (&$field, $set),
                    Op::Tick => ctx.alarm("tick", ctx.now() + millis(1_500), Op::Tick),
                    Op::ForceSave => ctx.force_save(),
                    Op::Delete => ctx.delete(),
                }
                Ok(serde_json::to_value(&*$this)?)
            }
        }
    };
}

fn draw() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    LAST.fetch_add(1, Ordering::Relaxed)
}

/// Starts a node, and returns a client.
async fn start<A: Actor>(cluster: &Cluster) -> Result<Client, BoxError> {
    cluster.start(1, service::<A>).await?;
    Ok(cluster.client("s").await?)
}

async fn call(client: &Client, key: &str, op: Op) -> Result<Value, haulout::CallError> {
    client.actor::<Plain>(key).call(op).await
}

fn saved(cluster: &Cluster, key: &str) -> Option<Value> {
    cluster.store().saved(format!("user/{key}")).unwrap()
}

async fn saves(cluster: &Cluster) -> u64 {
    stats(cluster).await.states_saved
}

#[derive(Default, Serialize, Deserialize)]
struct Plain {
    name: String,
}
user!(Plain, |self, field, value| self.name = value);

/// Has a field that `Plain` lacks, and collections whose order differs each time that they are read.
#[derive(Default, Serialize, Deserialize)]
struct WithPhone {
    name: String,
    #[serde(default)]
    phone: String,
    #[serde(default)]
    tags: (HashSet<String>, HashMap<String, String>),
}
user!(WithPhone, |self, field, value| match &*field {
    "phone" => self.phone = value,
    _ =>
        self.tags =
            (value.chars().map(String::from).collect(), value.chars().map(|it| (it.into(), it.into())).collect()),
});

#[derive(Serialize, Deserialize)]
struct WithCode {
    name: String,
    #[serde(default = "draw")]
    code: u64,
}
user!(WithCode, |self, field, value| self.name = value);

impl Default for WithCode {
    fn default() -> Self {
        WithCode { name: String::new(), code: draw() }
    }
}

#[test]
fn a_default_that_is_drawn_is_saved_before_it_is_shown() {
    seeds(1, async |cluster| {
        let client = start::<WithCode>(&cluster).await?;
        for _ in 0..2 {
            let shown = call(&client, "a", Op::Read).await?;
            assert_eq!(saved(&cluster, "a"), Some(shown.clone()));
            cluster.advance(secs(3)).await;
            let before = saves(&cluster).await;
            assert_eq!((call(&client, "a", Op::Read).await?, saves(&cluster).await), (shown, before));
            call(&client, "a", Op::Delete).await?;
            assert_eq!(saved(&cluster, "a"), None);
        }
        Ok(())
    });
}

#[test]
fn a_field_that_is_drawn_is_saved_beside_the_unknown_ones() {
    seeds(1, async |cluster| {
        let (_, client) = (warnings(""), start::<WithPhone>(&cluster).await?);
        call(&client, "a", set("phone", "555")).await?;
        cluster.deploy(service::<WithCode>).await?;
        let code = call(&client, "a", Op::Read).await?["code"].clone();
        let expected = json!({"name": "", "phone": "555", "tags": [[], {}], "code": code});
        assert_eq!((saved(&cluster, "a"), warnings("without a field")), (Some(expected), vec![]));
        cluster.advance(secs(3)).await;
        assert_eq!((&call(&client, "a", Op::Read).await?["code"], saves(&cluster).await), (&code, 1));
        Ok(())
    });
}

#[test]
fn reads_and_alarms_write_nothing_unless_they_are_forced_to() {
    seeds(1, async |cluster| {
        let client = start::<WithPhone>(&cluster).await?;
        call(&client, "a", set("tags", "abcdefghijklmnop")).await?;
        call(&client, "a", Op::Tick).await?;
        call(&client, "b", Op::Read).await?;
        cluster.advance(secs(10)).await;
        let after = stats(&cluster).await;
        assert!(after.durable_messages_done >= 6 && after.states_loaded >= 6, "each alarm has started it anew");
        assert_eq!((after.states_saved, saved(&cluster, "b")), (1, None));
        let shown = call(&client, "b", Op::ForceSave).await?;
        assert_eq!((saves(&cluster).await, saved(&cluster, "b")), (2, Some(shown)));
        Ok(())
    });
}

/// An attribute with the name of a field serializes, and does not deserialize.
#[derive(Default, Serialize, Deserialize)]
struct Profile {
    name: String,
    #[serde(flatten)]
    attributes: BTreeMap<String, String>,
}
user!(Profile, |self, field, value| self.attributes.insert(field.clone(), value));

/// Returns which of these requests, made at once, succeed.
async fn set_all(client: &Client, key: &str, fields: &[&str]) -> Result<Vec<Result<(), String>>, BoxError> {
    let actor = client.actor::<Profile>(key);
    let mut results = Vec::new();
    for call in Vec::from_iter(fields.iter().map(|field| begin(actor.call(set(field, "x"))))) {
        results.push(call.await?.map(drop).map_err(|error| error.to_string()));
    }
    Ok(results)
}

#[test]
fn only_the_request_that_leaves_an_unreadable_state_is_refused() {
    seeds(1, async |cluster| {
        let client = start::<Profile>(&cluster).await?;
        let results = set_all(&client, "a", &["one", "two", "name", "three"]).await?;
        let [Ok(()), Ok(()), Err(error), Ok(())] = &results[..] else { panic!("{results:?}") };
        assert!(error.contains("could not be loaded again") && error.contains("duplicate field `name`"), "{error}");
        cluster.advance(secs(3)).await;
        assert_eq!(call(&client, "a", Op::Read).await?, json!({"name": "", "one": "x", "two": "x", "three": "x"}));
        Ok(())
    });
}

/// A large state is checked once for each commit, until that has failed.
#[test]
fn a_large_state_that_is_unreadable_undoes_the_later_requests_of_its_commit_once() {
    seeds(1, async |cluster| {
        let client = start::<Profile>(&cluster).await?;
        call(&client, "a", set("large", "x".repeat(10_000))).await?;
        let results = set_all(&client, "a", &["one", "two", "name", "three"]).await?;
        let [Ok(()), Ok(()), Err(guilty), Err(later)] = &results[..] else { panic!("{results:?}") };
        assert!(guilty.contains("duplicate field `name`") && later.contains("with an earlier one"), "{results:?}");
        let results = set_all(&client, "a", &["four", "name", "five"]).await?;
        assert_matches!(results[..], [Ok(()), Err(_), Ok(())]);
        cluster.advance(secs(3)).await;
        let state = call(&client, "a", Op::Read).await?;
        assert_eq!(Vec::from_iter(state.as_object().unwrap().keys()).len(), 6);
        assert!(["one", "two", "four", "five"].iter().all(|field| state[field] == "x"), "{state}");
        Ok(())
    });
}

/// All its fields have defaults, so only the version keeps it from reading and overwriting a `Split`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Lenient {
    name: String,
}
user!(Lenient, |self, field, value| self.name = value);

#[derive(Default, Serialize, Deserialize)]
struct Split {
    first: String,
    last: String,
}
user! {
    Split,
    |self, field, value| self.last = value,
    const VERSION: u32 = 1;
    fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
        let Lenient { name } = old.decode()?;
        assert!(!name.is_empty(), "no name");
        let (first, last) = name.split_once(' ').ok_or("the name has one word")?;
        Ok(Split { first: first.into(), last: last.into() })
    }
}

#[test]
fn a_migration_writes_nothing_and_an_older_version_never_overwrites_its_result() {
    seeds(2, async |cluster| {
        let client = start::<Lenient>(&cluster).await?;
        for (key, name) in [("read", "Ann Lee"), ("changed", "Bo Li"), ("odd", "Cher")] {
            call(&client, key, set("name", name)).await?;
        }
        call(&client, "empty", Op::ForceSave).await?;
        call(&client, "read", Op::Tick).await?;
        cluster.deploy(service::<Split>).await?;
        assert_eq!(call(&client, "read", Op::Read).await?, json!({"first": "Ann", "last": "Lee"}));
        let changed = call(&client, "changed", set("last", "Wu")).await?;
        let began = cluster.elapsed();
        let error = call(&client, "odd", Op::Read).await.unwrap_err().to_string();
        assert!(cluster.elapsed() - began < millis(500));
        assert!(error.contains("the migration from version 0 has failed: the name has one word"), "{error}");
        let error = call(&client, "empty", Op::Read).await.unwrap_err().to_string();
        assert!(error.contains("the migration from version 0 has failed: the actor has panicked: no name"), "{error}");
        assert_eq!(saved(&cluster, "read"), Some(json!({"name": "Ann Lee"})));

        cluster.deploy(service::<Lenient>).await?;
        let began = cluster.elapsed();
        let error = call(&client, "changed", set("name", "lost")).await.unwrap_err().to_string();
        assert!(error.contains("has version 1, and this node reads only up to version 0"), "{error}");
        assert!(cluster.elapsed() - began < millis(500));
        assert_eq!(call(&client, "read", Op::Read).await?, json!({"name": "Ann Lee"}));
        cluster.advance(secs(25)).await;
        assert!(client.which_children().await?.iter().all(|child| child.id.as_bytes() != b"user/changed"));
        cluster.deploy(service::<Split>).await?;
        assert_eq!(call(&client, "changed", Op::Read).await?, changed);
        Ok(())
    });
}

#[test]
fn an_actor_with_a_newer_state_moves_to_a_node_that_can_read_it() {
    seeds(2, async |cluster| {
        let client = start::<Split>(&cluster).await?;
        let keys = Vec::from_iter((0..12).map(|key| key.to_string()));
        for key in &keys {
            call(&client, key, set("last", key)).await?;
        }
        cluster.start(3, service::<Lenient>).await?;
        for wait in [0, 4] {
            cluster.advance(secs(wait)).await;
            for key in &keys {
                assert_eq!(call(&client, key, Op::Read).await?, json!({"first": "", "last": key}));
            }
        }
        assert!(declines(&cluster).await? > 0, "older nodes own some of them");
        Ok(())
    });
}

#[test]
fn an_actor_whose_migration_fails_stays_up_on_a_node_of_the_old_version() {
    seeds(2, async |cluster| {
        let client = start::<Lenient>(&cluster).await?;
        let keys = Vec::from_iter((0..12).map(|key| key.to_string()));
        for key in &keys {
            call(&client, key, set("name", key)).await?;
        }
        cluster.start(3, service::<Split>).await?;
        for wait in [0, 4, 20] {
            cluster.advance(secs(wait)).await;
            for key in &keys {
                assert_eq!(call(&client, key, Op::Read).await?, json!({"name": key}));
            }
        }
        assert!(declines(&cluster).await? > 0, "newer nodes own some of them");
        Ok(())
    });
}

async fn declines(cluster: &Cluster) -> Result<u64, BoxError> {
    let mut declines = 0;
    for node in cluster.nodes() {
        declines += node.supervisor().node().stats().await?.declines;
    }
    Ok(declines)
}

#[test]
fn a_plain_child_does_not_load_a_state_with_a_version() {
    let (sender, results) = std::sync::mpsc::channel();
    seeds(1, async move |cluster| {
        let client = start::<Split>(&cluster).await?;
        let sender = sender.clone();
        call(&client, "a", Op::ForceSave).await?;
        cluster.advance(secs(3)).await;
        let plain = async move |host: Host| -> Result<Supervisor, BoxError> {
            let sender = sender.clone();
            let scope = host.scope("s").await?.kind_fn("user", move |ctx, _| {
                let sender = sender.clone();
                async move { Ok(sender.send((ctx.load::<Lenient>().await.err(), ctx.save("x").await.is_err()))?) }
            });
            Ok(scope.join().await?)
        };
        cluster.deploy(plain).await?;
        assert!(call(&client, "a", Op::Read).await.is_err());
        Ok(())
    });
    assert_eq!(results.try_recv(), Ok((Some(LoadError::NewerVersion { found: 1, supported: 0 }), true)));
}
