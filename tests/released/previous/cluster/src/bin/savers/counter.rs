//! A child that saves each call before it replies, and each durable message with its acknowledgement.

use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, Request};
use serde::{Deserialize, Serialize};

use crate::{ledger, serving};

/// Shorter than most pauses between the calls to one child, so that on-demand children keep stopping and starting.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_millis(50);

/// Appends the token to the saved state, and returns how many that has.
#[derive(Serialize, Deserialize)]
pub(crate) struct Increment {
    pub(crate) token: String,
}

impl Request for Increment {
    const NAME: &'static str = "increment";
    type Reply = u64;
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    value: u64,
    /// The tokens of all calls in order, each followed by a space.
    pub(crate) tokens: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Counter {
    pub(crate) text: String,
}

impl Child for Counter {
    const KIND: &'static str = "counter";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        if is_on_demand(&ctx.id().to_string()) {
            return count(&ctx).await;
        }
        // `work` records the run in the journal.
        tokio::try_join!(serving::work(ctx.clone(), self.text), count(&ctx))?;
        Ok(())
    }
}

pub(crate) fn is_on_demand(id: &str) -> bool {
    id.starts_with("demand")
}

async fn count(ctx: &ChildContext) -> Result<(), BoxError> {
    let (mut state, id) = (ctx.load::<State>().await?.unwrap_or_default(), ctx.id().to_string());
    ledger::append(format!("loaded {id} {}", ctx.token().ok_or("a run that has loaded has no token")?));
    let mut inbox = if is_on_demand(&id) { ctx.inbox().idle_timeout(IDLE_TIMEOUT) } else { ctx.inbox() };
    while let Some(mut received) = inbox.next().await {
        if let Some((Increment { token }, delivery)) = received.read_durable() {
            state.value += 1;
            state.tokens += &(token + " ");
            ctx.commit(&state).done(delivery).await?;
            continue;
        }
        if let Some((Increment { token }, reply)) = received.read() {
            state.value += 1;
            state.tokens += &(token + " ");
            ctx.save(&state).await?;
            reply.send(state.value);
        }
    }
    Ok(())
}
