//! A child whose value exists only in memory, and moves with it.

use haulout::{BoxError, Child, ChildContext, Request};
use serde::{Deserialize, Serialize};

use crate::{ledger, serving};

/// Adds one and returns the new value. It is not idempotent: the token only identifies the call in the ledger.
#[derive(Serialize, Deserialize)]
pub(crate) struct Increment {
    pub(crate) token: String,
}

impl Request for Increment {
    const NAME: &'static str = "increment";
    type Reply = u64;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Read;

impl Request for Read {
    const NAME: &'static str = "read";
    type Reply = u64;
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    value: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Counter {
    pub(crate) text: String,
}

impl Child for Counter {
    const KIND: &'static str = "counter";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        // `work` records the run in the journal.
        tokio::try_join!(serving::work(ctx.clone(), self.text), count(&ctx))?;
        Ok(())
    }
}

async fn count(ctx: &ChildContext) -> Result<(), BoxError> {
    let mut state: State = ctx.inherited()?.unwrap_or_default();
    let mut inbox = ctx.inbox();
    while let Some(mut received) = inbox.next().await {
        if let Some((Increment { token }, reply)) = received.read() {
            state.value += 1;
            ledger::append(format!("applied {} {token} {} {}", ctx.id(), state.value, ctx.node()));
            reply.send(state.value);
        } else if let Some((Read, reply)) = received.read() {
            reply.send(state.value);
        }
    }
    Ok(ctx.hand_over(&state)?)
}
