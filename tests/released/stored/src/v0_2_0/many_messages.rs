//! Messages that were sent with one statement: by `send_many` in PostgreSQL, and as the rows of one insert in SQLite.
//!
//! A node has moved the first batch, so the dumps have its keys, and its message for 2096 is a durable message. No node has seen the
//! second batch.

use std::time::{Duration, SystemTime};

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::{BoxError, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::node::{self, CLUSTER, future};
use crate::v0_1_4::connection::Connection;
use crate::waiting::until;

const SCOPE: &str = "tills";
/// About a century, so that the keys in the dumps do not expire.
const KEY_RETENTION: Duration = Duration::from_secs(36_500 * 24 * 3_600);

#[derive(Default, Serialize, Deserialize)]
struct Till {
    payments: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
struct Paid {
    cents: u64,
}

impl_request!(Paid as "paid" => ());

impl Actor for Till {
    const KIND: &'static str = "till";
    type Requests = (Paid,);
}

impl Handle<Paid> for Till {
    async fn handle(&mut self, paid: Paid, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.payments.push(paid.cents);
        Ok(())
    }
}

struct Payment {
    till: &'static str,
    cents: u64,
    key: Option<&'static str>,
    is_for_2096: bool,
}

const MOVED: [Payment; 3] = [
    Payment { till: "ann", cents: 1, key: Some("first"), is_for_2096: false },
    Payment { till: "ben", cents: 2, key: Some("second"), is_for_2096: false },
    Payment { till: "ann", cents: 3, key: Some("third"), is_for_2096: true },
];

/// The second payment repeats one that was moved.
const WAITING: [Payment; 4] = [
    Payment { till: "ann", cents: 4, key: None, is_for_2096: false },
    Payment { till: "ben", cents: 2, key: Some("second"), is_for_2096: false },
    Payment { till: "ann", cents: 5, key: Some("fifth"), is_for_2096: false },
    Payment { till: "cleo", cents: 6, key: None, is_for_2096: true },
];

async fn send(url: &str, payments: &[Payment]) {
    let tills = Vec::from_iter(payments.iter().map(|payment| payment.till));
    let bodies = Vec::from_iter(payments.iter().map(|payment| format!(r#"{{"cents": {}}}"#, payment.cents)));
    let keys = Vec::from_iter(payments.iter().map(|payment| payment.key));
    let dues = Vec::from_iter(payments.iter().map(|payment| payment.is_for_2096.then(future)));

    match Connection::open(url).await {
        Connection::Postgres { client, schema } => {
            let sql = format!("SELECT {schema}.send_many($1, 'till', $2, 'paid', $3::text[]::jsonb[], $4, $5)");
            client.execute(&sql, &[&SCOPE, &tills, &bodies, &keys, &dues]).await.unwrap();
        }
        Connection::Sqlite(connection) => {
            let seconds = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
            let row = |index: usize| (tills[index], &bodies[index], keys[index], dues[index].map(seconds));
            let rows = serde_json::to_string(&Vec::from_iter((0..payments.len()).map(row))).unwrap();
            let sql = "INSERT INTO haulout_send (scope, kind, actor, request, body, key, due) \
                       SELECT ?1, 'till', value ->> 0, 'paid', value ->> 1, value ->> 2, value ->> 3 FROM json_each(?2)";
            connection.execute(sql, [SCOPE, &rows]).unwrap();
        }
    }
}

pub async fn start(store: &Store) -> Supervisor {
    node::start(store, SCOPE, |scope| scope.actor::<Till>().outside_messages().key_retention(KEY_RETENTION)).await
}

/// Returns the amounts that a till has handled, in order.
pub async fn payments(store: &Store, till: &str) -> Vec<u64> {
    let state = store.saved_states(CLUSTER, SCOPE).get(format!("till/{till}").as_str()).await.unwrap();
    state.map_or_default(|state| state.decode::<Till>().unwrap().payments)
}

/// Returns the amounts of the durable messages, in ascending order. All of them must be due in 2096.
pub async fn future_payments(store: &Store) -> Vec<u64> {
    let mut amounts = Vec::new();
    for message in store.messages(CLUSTER, SCOPE).page(None, None).await.unwrap() {
        assert_eq!(message.due(), future());
        amounts.push(message.decode::<Paid>().unwrap().cents);
    }
    amounts.sort();
    amounts
}

/// Waits until all messages are moved, and those that are due are handled.
pub async fn await_delivery(store: &Store) {
    let messages = store.messages(CLUSTER, SCOPE);
    until("the messages are moved", async || messages.outside(None).await.unwrap().is_empty()).await;
    until("the messages are handled", async || {
        let pending = messages.page(None, None).await.unwrap();
        pending.iter().all(|message| message.due() == future())
    })
    .await;
}

pub(super) async fn fill(url: &str, store: &Store) {
    let supervisor = start(store).await;
    send(url, &MOVED).await;
    await_delivery(store).await;
    node::leave(supervisor).await;

    send(url, &WAITING).await;
}

pub(super) async fn check_stored(store: &Store) {
    assert_eq!(payments(store, "ann").await, [1]);
    assert_eq!(payments(store, "ben").await, [2]);
    assert_eq!(future_payments(store).await, [3]);

    let messages = store.messages(CLUSTER, SCOPE);
    assert_eq!(messages.keys(None).await.unwrap().len(), MOVED.len());
    let outside = messages.outside(None).await.unwrap();
    let amounts = Vec::from_iter(outside.iter().map(|message| message.decode::<Paid>().unwrap().cents));
    assert_eq!(amounts, WAITING.map(|payment| payment.cents));
}

/// Checks that the waiting messages arrive in their order, and that the stored keys drop each repeat.
pub(super) async fn check_with_a_node(url: &str, store: &Store) {
    let supervisor = start(store).await;
    send(url, &MOVED).await;
    await_delivery(store).await;

    assert_eq!(payments(store, "ann").await, [1, 4, 5]);
    assert_eq!(payments(store, "ben").await, [2]);
    assert_eq!(future_payments(store).await, [3, 6]);
    node::leave(supervisor).await;
}
