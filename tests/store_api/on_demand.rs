//! On-demand children that keep their state in the store.

use std::time::Duration;

use haulout::{BoxError, CallError, ChildContext, ChildSpec, Client, Config, Request};
use serde::{Deserialize, Serialize};

use crate::support::{DEADLINE, Database, Member, SCOPE, config, until};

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

#[tokio::test]
async fn a_call_for_another_kind_reaches_neither_the_child_nor_its_state() {
    let database = Database::new().await;
    let member = member(&database).await;
    let other = member.supervisor.on_demand(ChildSpec::raw("a", "puppet", "").unwrap());
    let is_refused = async || {
        let error = other.call(Add {}).within(DEADLINE).await.unwrap_err();
        assert!(error.to_string().contains("counter") && !error.is_temporary(), "{error}");
    };
    assert_eq!(add(&member, "a").await, Ok(1));
    is_refused().await;
    until("it has ended", async || member.ids().await.is_empty()).await;
    is_refused().await;
    assert_eq!((member.ids().await, add(&member, "a").await), (Vec::new(), Ok(2)));
}

/// Goal: no last save brings a deleted state back. Method: children are deleted while they run, stop as idle, or have ended.
#[tokio::test]
async fn a_delete_removes_the_state_wherever_the_child_is() {
    let database = Database::new().await;
    let members = [member(&database).await, member(&database).await];
    let seeds = vec![members[1].supervisor.node().addr().to_string()];
    let client = Client::connect(Config { seeds, ..config() }, SCOPE).await.unwrap();
    let delete = async |number: u64| {
        let id = format!("child-{number}");
        assert_eq!(add(&members[0], &id).await, Ok(1));
        tokio::time::sleep(Duration::from_millis(2 * number)).await;
        match number % 2 {
            0 => members[0].supervisor.delete_child(id.as_str()).await.unwrap(),
            _ => client.delete_child(id.as_str()).await.unwrap(),
        }
        assert_eq!(add(&members[1], &id).await, Ok(1), "{id}");
    };
    let delete_from = async |first| {
        for number in first..first + 15 {
            delete(number).await;
        }
    };
    tokio::join!(delete_from(0), delete_from(15), delete_from(30));
    members[0].supervisor.delete_child("never started").await.unwrap();
}
