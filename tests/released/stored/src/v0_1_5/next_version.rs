//! The next version of the service, in which a request has gained a field.

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::{BoxError, ScopeBuilder, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::outboxes;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Outbox {
    lines: u64,
}

/// Returns the number of lines.
#[derive(Serialize, Deserialize)]
pub(super) struct Subscribe {
    topics: Vec<String>,
    language: Option<String>,
}

impl_request!(Subscribe as "subscribe" => u64);

impl Actor for Outbox {
    const KIND: &'static str = "outbox";
    type Requests = (Subscribe,);
}

impl Handle<Subscribe> for Outbox {
    async fn handle(&mut self, _: Subscribe, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.lines += 1;
        Ok(self.lines)
    }
}

pub(super) async fn start(store: &Store) -> Supervisor {
    outboxes::join(store, ScopeBuilder::actor::<Outbox>).await
}

pub(super) fn subscribe(topics: &[&str]) -> Subscribe {
    Subscribe { topics: outboxes::subscribe(topics).topics, language: Some("en".into()) }
}
