//! Requests that `jsonb` would change, sent through PostgreSQL's function.

use std::collections::BTreeMap;

use haulout::actor::{Actor, ActorContext, Handle, SqlMessage};
use haulout::{BoxError, Node, Store};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::{config, soon, until};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", content = "data")]
enum Event {
    Restocked { by_item: BTreeMap<u32, u32> },
    Minted { wei: u128 },
    Noted { text: String },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Take {
    Event(Event),
    Floats(Vec<f64>),
    Json(Value),
    Ids(Vec<u32>),
    /// Only returns what has arrived.
    Nothing,
}
haulout::impl_request!(Take as "take" => Option<String>);

/// The `Debug` text of the request that has arrived.
#[derive(Default, Serialize, Deserialize)]
struct Inbox(Option<String>);

impl Actor for Inbox {
    const KIND: &'static str = "inbox";
    type Requests = (Take,);
}

impl Handle<Take> for Inbox {
    async fn handle(&mut self, take: Take, _: &mut ActorContext<Self>) -> Result<Option<String>, BoxError> {
        if !matches!(take, Take::Nothing) {
            self.0 = Some(format!("{take:?}"));
        }
        Ok(self.0.clone())
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn each_request_arrives_equal_and_only_harmed_ones_get_another_form() {
    let url = std::env::var_os("HAULOUT_TEST_POSTGRES").expect("it is run by .ci/postgres").into_string().unwrap();
    let schema = format!("bodies_{}", std::process::id());
    let store = Store::connect(format!("{url}?schema={schema}")).await.unwrap();
    let node = Node::builder(config()).start().await.unwrap();
    let scope = node.scope("s").store(store).outside_messages().actor::<Inbox>().join().await.unwrap();
    soon(scope.ready()).await.unwrap();
    let client = crate::sql::connect(&url).await;
    let deepest = (0..126).fold(json!(1e16), |inner, _| json!([inner]));
    let requests = [
        (Take::Event(Event::Noted { text: "🙂 \u{1}\\u0000 \"'`".into() }), true),
        (Take::Floats(vec![0.1 + 0.2, 1.0, 5e-324, f64::MAX]), true),
        (Take::Event(Event::Restocked { by_item: [(7, 20)].into() }), false),
        (Take::Event(Event::Minted { wei: 5 }), false),
        (Take::Floats(vec![-0.0]), false),
        (Take::Json(json!({"x": 1e16, "text": "'`\"\\"})), false),
        (Take::Json(deepest), false),
        (Take::Ids((10_000..20_000).collect()), false),
    ];
    for (key, (request, is_plain)) in requests.into_iter().enumerate() {
        let message = SqlMessage::<Inbox>::new("s", key, request.clone()).schema(&schema);
        let (sql, parameter) = message.to_postgres().unwrap();
        assert_eq!(parameter == message.to_sqlite().unwrap().1, is_plain, "{key}");
        client.execute(&sql, &[&parameter]).await.unwrap();
        let arrived = async || soon(scope.actor::<Inbox>(key).call(Take::Nothing)).await.unwrap();
        until("it has arrived", async || arrived().await.is_some()).await;
        assert_eq!(arrived().await, Some(format!("{request:?}")));
    }
    node.leave().await.unwrap();
}
