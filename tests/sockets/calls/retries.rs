//! Requests that declare themselves idempotent.

use haulout::{InDoubt, Request};
use serde::{Deserialize, Serialize};

use crate::support::DEADLINE;
use crate::support::rooms::{Hold, LASTING, Rooms, spec};

/// To the room it is a `Hold`.
#[derive(Serialize, Deserialize)]
struct Query {}

impl Request for Query {
    const NAME: &'static str = Hold::NAME;
    const IDEMPOTENT: bool = true;
    type Reply = String;
}

/// Goal: only an idempotent request is sent again, and not for ever if the child keeps dropping it.
#[tokio::test]
async fn a_dropped_request_is_retried_twice_if_it_is_idempotent() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let room = rooms.room("room", LASTING);
    let plain = tokio::spawn(room.call(Hold {}).into_future());
    drop(rooms.next_held().await);
    assert_eq!(plain.await.unwrap(), Err(InDoubt::Dropped.into()));

    for (last, expected) in [(Some("at last"), Ok("at last".into())), (None, Err(InDoubt::Dropped.into()))] {
        let query = tokio::spawn(room.call(Query {}).within(DEADLINE).into_future());
        for _ in 0..2 {
            drop(rooms.next_held().await);
        }
        let (_, reply) = rooms.next_held().await;
        for (text, reply) in last.into_iter().zip([reply]) {
            reply.send(text.into());
        }
        assert_eq!(query.await.unwrap(), expected);
    }
}

/// Goal: a call that may have been processed is never reported as undelivered. Method: the retry is refused.
#[tokio::test]
async fn a_call_stays_in_doubt_if_its_retry_is_undelivered() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let query = tokio::spawn(rooms.client().await.on_demand(spec("room", LASTING)).call(Query {}).into_future());
    drop(rooms.next_held().await);
    rooms.next_held().await.1.refuse("not now");
    let error = query.await.unwrap().unwrap_err();
    assert!(error == InDoubt::Dropped.into() && !error.is_safe_to_retry() && error.is_temporary(), "{error}");
}
