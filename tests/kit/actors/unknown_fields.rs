//! After a rollback or the removal of a field, an actor keeps the fields that its release does not know, in its state and in its rows.

mod releases;
mod ten_releases;

use std::collections::BTreeMap;

use haulout::actor::{Actor, ActorContext, ActorOptions, ActorRef, Handle, Table};
use haulout::messages::EncodedState;
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildId, Client, Supervisor};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::monitoring::warnings;
use crate::{secs, seeds};

const ID: &str = "cart/a";
const ROWS: Table<u8, Value> = Table::new("rows");

/// What one version of the service makes of a state or a row.
trait Release: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    const VERSION: u32 = 0;
}

/// The newer version, which has every field.
impl Release for Value {}

#[derive(Default, Serialize, Deserialize)]
struct Order<L> {
    visits: u64,
    lines: Vec<L>,
}

#[derive(Default, Serialize, Deserialize)]
struct Line {
    quantity: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct LineThatDropsTax {
    quantity: u64,
    #[serde(default, skip_serializing, rename = "tax")]
    _tax: IgnoredAny,
}

#[derive(Default, Serialize, Deserialize)]
struct Migrated(Order<Line>);

type Old = Order<Line>;

impl Release for Old {}
impl Release for Order<LineThatDropsTax> {}
impl Release for Migrated {
    const VERSION: u32 = 1;
}

#[derive(Default, Serialize, Deserialize)]
struct Cart<R>(R);

/// Each text is a JSON pointer to a number that is raised by one.
#[derive(Clone, Serialize, Deserialize)]
enum Op {
    Set(Value),
    Raise(String),
    RaiseAndFail(String),
    Delete,
    PutRow(Value),
    /// Reads the row with `get`, `get_many` or `range`, and puts it after each change.
    RaiseInRow(String, Vec<String>),
    /// Reads the row, deletes it, and puts it again.
    RenewRow,
    DropUnknown,
    /// Does these in one handler.
    All(Vec<Op>),
}

haulout::impl_request!(Op as "op" => ());

impl<R: Release> Actor for Cart<R> {
    const KIND: &'static str = "cart";
    const VERSION: u32 = R::VERSION;
    type Requests = (Op,);

    fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
        Ok(old.decode()?)
    }
}

fn raised<R: Release>(value: &R, pointer: &str) -> Result<R, BoxError> {
    let mut json = serde_json::to_value(value)?;
    let number = json.pointer_mut(pointer).ok_or("no such field")?;
    *number = json!(number.as_u64().ok_or("not a number")? + 1);
    Ok(serde_json::from_value(json)?)
}

impl<R: Release> Handle<Op> for Cart<R> {
    async fn handle(&mut self, op: Op, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let ops = if let Op::All(ops) = op { ops } else { vec![op] };
        for op in ops {
            self.apply(op, ctx).await?;
        }
        Ok(())
    }
}

impl<R: Release> Cart<R> {
    async fn apply(&mut self, op: Op, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let rows = ctx.table(Table::<u8, R>::new(ROWS.name()));
        match op {
            Op::Set(value) => self.0 = serde_json::from_value(value)?,
            Op::Raise(pointer) => self.0 = raised(&self.0, &pointer)?,
            Op::RaiseAndFail(pointer) => {
                self.0 = raised(&self.0, &pointer)?;
                return Err("no".into());
            }
            Op::Delete => ctx.delete(),
            Op::DropUnknown => ctx.drop_unknown_fields(),
            Op::All(_) => return Err("lists of operations can't be nested".into()),
            Op::PutRow(value) => rows.put(&0, &serde_json::from_value(value)?),
            Op::RaiseInRow(read, pointers) => {
                let row = match &*read {
                    "get" => rows.get(&0).await?,
                    "get_many" => rows.get_many([&0]).await?.remove(0),
                    _ => rows.range(..).await?.pop().map(|(_, row)| row),
                };
                let mut row = row.ok_or("no row")?;
                for pointer in pointers {
                    row = raised(&row, &pointer)?;
                    rows.put(&0, &row);
                }
            }
            Op::RenewRow => {
                let row = rows.get(&0).await?.ok_or("no row")?;
                rows.delete(&0);
                rows.put(&0, &row);
            }
        }
        Ok(())
    }
}

async fn service<A: Actor>(host: Host) -> Result<Supervisor, BoxError> {
    versioned::<A>(host, "").await
}

async fn versioned<A: Actor>(host: Host, version: &str) -> Result<Supervisor, BoxError> {
    let options = ActorOptions::default().idle_timeout(secs(1));
    Ok(host.scope("s").await?.version(version).outside_messages().actor_with::<A>(options).join().await?)
}

const VISITS: &str = "/visits";
const QUANTITY: &str = "/lines/0/quantity";

fn order(visits: u64, quantity: u64) -> Value {
    json!({"visits": visits, "credit": 500, "lines": [{"quantity": quantity, "tax": 19}]})
}

fn raise(pointer: &str) -> Op {
    Op::Raise(pointer.into())
}

/// Lets the newer version save a state and a row, and then rolls back to `R`.
async fn roll_back_to<R: Release>(cluster: &Cluster) -> Result<(Client, ActorRef<Cart<R>>), BoxError> {
    cluster.start(1, service::<Cart<Value>>).await?;
    let client = cluster.client("s").await?;
    let cart = client.actor::<Cart<R>>("a");
    cart.call(Op::Set(order(0, 1))).await?;
    cart.call(Op::PutRow(order(0, 1))).await?;
    cluster.deploy(service::<Cart<R>>).await?;
    Ok((client, cart))
}

fn saved(cluster: &Cluster) -> Value {
    cluster.store().saved(ID).unwrap().unwrap_or_default()
}

async fn problems(client: &Client) -> Result<Vec<String>, BoxError> {
    Ok(client.status().await?.problems().into_iter().map(|problem| problem.text).collect())
}

#[test]
fn changes_beside_unknown_fields_keep_them() {
    seeds(1, async |cluster| {
        let (client, cart) = roll_back_to::<Old>(&cluster).await?;
        cart.call(raise(VISITS)).await?;
        assert!(cart.call(Op::RaiseAndFail(QUANTITY.into())).await.is_err());
        cart.call(raise(VISITS)).await?;
        // The actor stops, and loads what it has saved.
        cluster.advance(secs(5)).await;
        cart.call(raise(VISITS)).await?;
        assert_eq!(saved(&cluster), order(3, 1));
        assert!(problems(&client).await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_change_that_would_lose_a_field_is_undone_and_reported_and_its_message_waits() {
    seeds(1, async |cluster| {
        let (client, cart) = roll_back_to::<Old>(&cluster).await?;
        let error = cart.call(raise(QUANTITY)).await.unwrap_err();
        assert!(error.is_safe_to_retry() && error.handler_error().is_none());
        for part in ["\"tax\"", "ScopeBuilder::version", "skip_serializing", "VERSION"] {
            assert!(error.to_string().contains(part), "{error}");
        }
        let [problem] = &problems(&client).await?[..] else { panic!("there is not one problem") };
        assert!(problem.contains("the saved state has the unknown field \"tax\"") && problem.contains(ID), "{problem}");

        cart.send(raise(QUANTITY)).await?;
        cart.call(raise(VISITS)).await?;
        cluster.advance(secs(120)).await;
        assert_eq!(saved(&cluster), order(1, 1));

        cluster.deploy(service::<Cart<Value>>).await?;
        cluster.advance(secs(120)).await;
        assert_eq!(saved(&cluster), order(1, 2));
        Ok(())
    });
}

#[test]
fn a_field_is_dropped_on_purpose_with_skip_serializing_a_version_or_a_delete() {
    seeds(1, async |cluster| {
        let (_, cart) = roll_back_to::<Order<LineThatDropsTax>>(&cluster).await?;
        cart.call(raise(QUANTITY)).await?;
        assert_eq!(saved(&cluster), json!({"visits": 0, "credit": 500, "lines": [{"quantity": 2}]}));
        Ok(())
    });
    seeds(1, async |cluster| {
        let (_, cart) = roll_back_to::<Migrated>(&cluster).await?;
        cart.call(raise(QUANTITY)).await?;
        assert_eq!(saved(&cluster), json!({"visits": 0, "lines": [{"quantity": 2}]}));
        Ok(())
    });
    seeds(1, async |cluster| {
        let (_, cart) = roll_back_to::<Old>(&cluster).await?;
        cart.call(Op::Delete).await?;
        cart.call(raise(VISITS)).await?;
        assert_eq!(saved(&cluster), json!({"visits": 1, "lines": []}));
        Ok(())
    });
}

/// Goal: the upgrade does not surprise a service that removed a nested field long ago. Method: a state as 0.1.9 has encoded it.
#[test]
fn a_leftover_in_a_state_of_0_1_9_blocks_nothing() {
    seeds(1, async |cluster| {
        warnings("");
        let states = cluster.store().handle().saved_states(&cluster.config().cluster, "s");
        states.put(&ChildId::new(ID)?, rmp_serde::to_vec_named(&order(0, 1))?).await?;
        let cart = cluster.start(1, service::<Cart<Old>>).await?[0].supervisor().actor::<Cart<Old>>("a");
        cart.call(raise(VISITS)).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(saved(&cluster), order(1, 1));

        cart.call(raise(QUANTITY)).await?;
        assert_eq!(saved(&cluster), json!({"visits": 1, "credit": 500, "lines": [{"quantity": 2}]}));
        let [warning] = &warnings("without a field")[..] else { panic!("there is not one warning") };
        assert!(warning.contains("cart") && warning.contains("tax"), "{warning}");
        Ok(())
    });
}

#[test]
fn a_row_that_is_read_and_put_keeps_its_unknown_fields() {
    seeds(1, async |cluster| {
        let (client, cart) = roll_back_to::<Old>(&cluster).await?;
        for read in ["get", "get_many", "range"] {
            cart.call(Op::RaiseInRow(read.into(), vec![VISITS.into(); 2])).await?;
        }
        let error = cart.call(Op::RaiseInRow("get".into(), vec![VISITS.into(), QUANTITY.into()])).await.unwrap_err();
        assert!(error.to_string().contains("\"tax\""), "{error}");
        // A second read sees the refused value, which lacks the unknown fields.
        let change = Op::RaiseInRow("get".into(), vec![QUANTITY.into()]);
        let error = cart.call(Op::All(vec![change.clone(), change])).await.unwrap_err();
        assert!(error.to_string().contains("\"tax\""), "{error}");
        assert_eq!(cluster.store().rows(ID, ROWS), [(0, order(6, 1))]);
        assert!(problems(&client).await?[0].contains("a row of the table rows has the unknown field \"tax\""));

        cart.call(Op::RenewRow).await?;
        assert_eq!(cluster.store().rows(ID, ROWS), [(0, json!({"visits": 6, "lines": [{"quantity": 1}]}))]);
        cluster.advance(secs(601)).await;
        assert!(problems(&client).await?.is_empty());
        Ok(())
    });
}
