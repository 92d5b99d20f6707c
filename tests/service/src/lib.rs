//! An actor and a child that hold JSON.

use haulout::actor::{Actor, ActorContext, Handle, Table};
use haulout::{BoxError, Child, ChildContext, Config, Node, Store, Supervisor};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

const PRICES: Table<u8, Price> = Table::new("prices");

#[derive(Default, Serialize, Deserialize)]
pub struct Log {
    events: Vec<Value>,
    raw: Vec<Box<RawValue>>,
}

#[derive(Serialize, Deserialize)]
pub struct Add {
    pub event: Value,
}

#[derive(Serialize, Deserialize)]
pub struct AddRaw {
    pub event: Box<RawValue>,
}

/// With `arbitrary_precision`, the parser of serde_json can't read this type.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub enum Price {
    Net { euros: f64 },
}

haulout::impl_request!(Add as "add" => Vec<Value>);
haulout::impl_request!(AddRaw as "add-raw" => Vec<Box<RawValue>>);
haulout::impl_request!(Price as "price" => Option<Price>);

impl Actor for Log {
    const KIND: &'static str = "log";
    type Requests = (Add, AddRaw, Price);
}

impl Handle<Add> for Log {
    async fn handle(&mut self, add: Add, _: &mut ActorContext<Self>) -> Result<Vec<Value>, BoxError> {
        self.events.push(add.event);
        Ok(self.events.clone())
    }
}

impl Handle<AddRaw> for Log {
    async fn handle(&mut self, add: AddRaw, _: &mut ActorContext<Self>) -> Result<Vec<Box<RawValue>>, BoxError> {
        self.raw.push(add.event);
        Ok(self.raw.clone())
    }
}

impl Handle<Price> for Log {
    async fn handle(&mut self, price: Price, ctx: &mut ActorContext<Self>) -> Result<Option<Price>, BoxError> {
        let former = ctx.table(PRICES).get(&0).await?;
        ctx.table(PRICES).put(&0, &price);
        Ok(former)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Watcher {
    pub settings: Value,
}

impl Child for Watcher {
    const KIND: &'static str = "watcher";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

pub async fn start(store: Store) -> Result<(Node, Supervisor), BoxError> {
    let node = Node::builder(Config { bind: "127.0.0.1:0".parse()?, ..Config::default() }).start().await?;
    let scope = node.scope("logs").store(store).actor::<Log>().kind::<Watcher>().outside_messages();
    let supervisor = scope.join().await?;
    supervisor.ready().await?;
    Ok((node, supervisor))
}
