//! Measures first calls to children that do not exist, and streams.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec, Supervisor};
use serde::{Deserialize, Serialize};

use super::{PAYLOAD_BYTES, Payload, call_echo};
use crate::clock;

const TIMEOUT: Duration = Duration::from_mins(1);

/// An echo that ends when it is idle, and also answers with streams.
#[derive(Serialize, Deserialize)]
pub(crate) struct Visitor {
    idle: Duration,
}

/// Asks for this many items.
#[derive(Serialize, Deserialize)]
struct Items(usize);

impl haulout::Request for Items {
    const NAME: &'static str = "items";
    type Reply = String;
}

impl Child for Visitor {
    const KIND: &'static str = "visitor";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox().idle_timeout(self.idle);
        while let Some(mut received) = inbox.next().await {
            if let Some((Payload(text), reply)) = received.read() {
                reply.send(text);
            } else if let Some((Items(count), reply)) = received.read() {
                let mut stream = reply.stream();
                let item = "7".repeat(PAYLOAD_BYTES);
                for _ in 0..count {
                    stream.send(&item).await?;
                }
                stream.finish();
            }
        }
        Ok(())
    }
}

/// How a new child is reached.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Begin {
    /// `start_child`, until it runs.
    Start,
    StartThenCall,
    FirstCall,
}

fn new_visitor(idle: Duration) -> Result<ChildSpec, BoxError> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    Ok(ChildSpec::new(format!("visitor/{}", COUNT.fetch_add(1, Ordering::Relaxed)), &Visitor { idle })?)
}

/// Reaches `count` new children one after another, and returns the time for each.
pub(crate) async fn begin(
    children: Supervisor,
    how: Begin,
    idle: Duration,
    count: usize,
) -> Result<Vec<u64>, BoxError> {
    let mut took = Vec::with_capacity(count);
    for _ in 0..count {
        let spec = new_visitor(idle)?;
        let began = clock::now();
        match how {
            Begin::Start => drop(children.start_child(spec).running(TIMEOUT).await?),
            Begin::StartThenCall => {
                let child = children.child(spec.id());
                children.start_child(spec).await?;
                call_echo(&child).await?;
            }
            Begin::FirstCall => call_echo(&children.on_demand(spec)).await?,
        }
        took.push(clock::now() - began);
    }
    Ok(took)
}

/// Takes `count` items of one stream. Single items are not timed, so the result has only zeros.
pub(crate) async fn stream(children: Supervisor, count: usize) -> Result<Vec<u64>, BoxError> {
    let mut items = children.on_demand(new_visitor(Duration::ZERO)?).subscribe(Items(count)).await?;
    let mut taken = 0;
    while let Some(item) = items.next().await {
        taken += usize::from(item?.len() == PAYLOAD_BYTES);
    }
    if taken == count { Ok(vec![0; count]) } else { Err("items are missing".into()) }
}
