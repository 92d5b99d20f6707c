//! Requests that need 0.1.2.
//!
//! | request | effect |
//! |---|---|
//! | `subscribe ID` | reads a counter as a stream |
//! | `demand ID` | reads a counter through an on-demand handle |
//!
//! Both answer `read`, or `unsupported` if a node is too old.

use haulout::{BoxError, CallError, ChildRef, ChildSpec, Undelivered};

use crate::counter::{Counter, Read};
use crate::load::CALL_TIMEOUT;

pub(crate) async fn serve(
    on_demand: impl Fn(ChildSpec) -> ChildRef,
    words: &[&str],
) -> Option<Result<String, BoxError>> {
    let [request @ ("subscribe" | "demand"), id] = words else { return None };
    let counter = on_demand(ChildSpec::new(*id, &Counter { text: "first".into() }).ok()?);
    let result = match *request {
        "subscribe" => counter.subscribe(Read).within(CALL_TIMEOUT).await.map(drop),
        _ => counter.call(Read).within(CALL_TIMEOUT).await.map(drop),
    };
    Some(match result {
        Ok(()) => Ok("read".into()),
        Err(CallError::Undelivered(Undelivered::Unsupported(_))) => Ok("unsupported".into()),
        Err(error) => Err(error.into()),
    })
}
