//! On-demand children that keep their state in the store.

use std::time::Duration;

use haulout::{BoxError, CallError, ChildContext, ChildSpec, Request};
use serde::{Deserialize, Serialize};

use crate::support::{DEADLINE, Database, Member, config, until};

#[derive(Serialize, Deserialize)]
struct Add {}

impl Request for Add {
    const NAME: &'static str = "add";
    type Reply = u64;
}

/// Saves only when it stops.
async fn counter(ctx: ChildContext, _: bytes::Bytes) -> Result<(), BoxError> {
    let mut count: u64 = ctx.load().await?.unwrap_or_default();
    let mut inbox = ctx.inbox().idle_timeout(Duration::from_millis(50));
    while let Some(mut received) = inbox.next().await {
        if let Some((Add {}, reply)) = received.read() {
            count += 1;
            reply.send(count);
        }
    }
    Ok(ctx.save(&count).await?)
}

async fn member(database: &Database) -> Member {
    Member::start(config(), |scope| scope.store(database.store.clone()).kind_fn("counter", counter)).await.ready().await
}

async fn add(member: &Member, id: &str) -> Result<u64, CallError> {
    member.supervisor.on_demand(ChildSpec::raw(id, "counter", "").unwrap()).call(Add {}).within(DEADLINE).await
}

#[tokio::test]
async fn the_state_of_an_idle_child_outlives_it_and_all_nodes() {
    let database = Database::new().await;
    for count in [1, 3] {
        let member = member(&database).await;
        for count in count..count + 2 {
            assert_eq!(add(&member, "a").await, Ok(count));
            until("it has ended", async || member.ids().await.is_empty()).await;
        }
        member.leave().await;
    }
}

#[tokio::test]
async fn an_outage_postpones_idle_stops_and_fails_first_calls() {
    let database = Database::new().await;
    let member = member(&database).await;
    // This thread also runs the child, so the child can't report that it is idle before the outage has begun.
    let count = add(&member, "a").await.unwrap();
    let outage = database.block_writes();

    // Reads still work, so the child starts and then waits for its load.
    let first = member.supervisor.on_demand(ChildSpec::raw("b", "counter", "").unwrap());
    let error = first.call(Add {}).within(Duration::from_secs(1)).await.unwrap_err();
    assert!(error.is_safe_to_retry() && error.is_temporary(), "{error}");
    assert_eq!(add(&member, "a").await, Ok(count + 1));

    drop(outage);
    until("it has ended", async || member.ids().await.is_empty()).await;
    assert_eq!((add(&member, "a").await, add(&member, "b").await), (Ok(count + 2), Ok(1)));
}
