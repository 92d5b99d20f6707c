//! Carts whose states and rows have fields that an older version of the service does not know: `credit` at the top level, and `tax` in
//! each line.
//!
//! | cart | who has saved its state and its row last |
//! |---|---|
//! | `ann` | the older version, after a rollback. It has kept both fields. |
//! | `ben` | the newer version |

use haulout::actor::{Actor, ActorContext, Handle, Table};
use haulout::{BoxError, Store, Supervisor, impl_request};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::node::{self, CLUSTER};
use crate::waiting::LONG;

const SCOPE: &str = "shop";
const TABLE: &str = "orders";
const ROW: u8 = 1;

/// What one version of the service keeps in a state and in a row.
trait Order: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    fn visits(&mut self) -> &mut u64;
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct NewerOrder {
    visits: u64,
    credit: u64,
    lines: Vec<NewerLine>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct NewerLine {
    quantity: u64,
    tax: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct OlderOrder {
    visits: u64,
    lines: Vec<OlderLine>,
}

#[derive(Serialize, Deserialize)]
struct OlderLine {
    quantity: u64,
}

impl Order for NewerOrder {
    fn visits(&mut self) -> &mut u64 {
        &mut self.visits
    }
}

impl Order for OlderOrder {
    fn visits(&mut self) -> &mut u64 {
        &mut self.visits
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Cart<O>(O);

/// Sets the state and the row. Only the newer version gets this request.
#[derive(Serialize, Deserialize)]
struct Open {
    order: serde_json::Value,
}

/// Counts a visit in the state and in the row, and leaves their lines unchanged.
#[derive(Serialize, Deserialize)]
struct Visit {}

impl_request!(Open as "open" => ());
impl_request!(Visit as "visit" => ());

impl<O: Order> Actor for Cart<O> {
    const KIND: &'static str = "cart";
    type Requests = (Open, Visit);
}

impl<O: Order> Handle<Open> for Cart<O> {
    async fn handle(&mut self, open: Open, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.0 = serde_json::from_value(open.order)?;
        ctx.table(Table::<u8, O>::new(TABLE)).put(&ROW, &self.0);
        Ok(())
    }
}

impl<O: Order> Handle<Visit> for Cart<O> {
    async fn handle(&mut self, _: Visit, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        *self.0.visits() += 1;

        let orders = ctx.table(Table::<u8, O>::new(TABLE));
        let mut order = orders.get(&ROW).await?.ok_or("the row is missing")?;
        *order.visits() += 1;
        orders.put(&ROW, &order);
        Ok(())
    }
}

fn order(visits: u64) -> NewerOrder {
    NewerOrder { visits, credit: 500, lines: vec![NewerLine { quantity: 2, tax: 19 }] }
}

async fn start<O: Order>(store: &Store) -> Supervisor {
    node::start(store, SCOPE, |scope| scope.actor::<Cart<O>>()).await
}

/// Lets a node of one version count a visit in each of these carts.
async fn visit<O: Order>(store: &Store, carts: &[&str]) {
    let supervisor = start::<O>(store).await;
    for cart in carts {
        supervisor.actor::<Cart<O>>(*cart).call(Visit {}).within(LONG).await.unwrap();
    }
    node::leave(supervisor).await;
}

/// Checks that the state and the row of a cart have all fields of the newer version.
async fn assert_saved(store: &Store, cart: &str, visits: u64) {
    let id = format!("cart/{cart}");
    let state = store.saved_states(CLUSTER, SCOPE).get(id.as_str()).await.unwrap().expect(&id);
    assert_eq!(state.decode::<NewerOrder>().unwrap(), order(visits), "{id}");

    let rows = store.rows(CLUSTER, SCOPE).page(None, None).await.unwrap();
    let row = rows.iter().find(|row| row.actor().to_string() == id).expect(&id);
    assert_eq!(row.decode::<NewerOrder>(), Some(order(visits)), "{id}: {}", row.value());
}

pub(super) async fn fill(store: &Store) {
    let supervisor = start::<NewerOrder>(store).await;
    for cart in ["ann", "ben"] {
        let open = Open { order: serde_json::to_value(order(0)).unwrap() };
        supervisor.actor::<Cart<NewerOrder>>(cart).call(open).within(LONG).await.unwrap();
    }
    node::leave(supervisor).await;

    visit::<OlderOrder>(store, &["ann"]).await;
}

pub(super) async fn check_stored(store: &Store) {
    assert_saved(store, "ann", 1).await;
    assert_saved(store, "ben", 0).await;
}

/// Checks that the older version goes on keeping the fields, and that the newer version then finds them.
pub(super) async fn check_with_a_node(store: &Store) {
    visit::<OlderOrder>(store, &["ann", "ben"]).await;
    assert_saved(store, "ann", 2).await;
    assert_saved(store, "ben", 1).await;

    visit::<NewerOrder>(store, &["ann", "ben"]).await;
    assert_saved(store, "ann", 3).await;
    assert_saved(store, "ben", 2).await;
}
