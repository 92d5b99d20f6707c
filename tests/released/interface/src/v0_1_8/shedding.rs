//! A scope that refuses no call in an overload.

use std::time::Duration;

use haulout::testing::{Host, seeds};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Undelivered, impl_request};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::secs;

#[derive(Serialize, Deserialize)]
struct Printer {}

#[derive(Serialize, Deserialize)]
struct Print {}

impl_request!(Print as "print" => ());

impl Child for Printer {
    const KIND: &'static str = "printer";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Print {}, reply)) = received.read() {
                tokio::time::sleep(Duration::from_millis(200)).await;
                reply.send(());
            }
        }
        Ok(())
    }
}

/// Method: for 30 s, a child gets four times as many calls as it can answer.
#[test]
fn an_overload_is_refused_only_with_shedding() {
    for is_on in [true, false] {
        seeds(1, async |cluster| {
            let service = async move |host: Host| {
                Ok(host.scope("office").await?.kind::<Printer>().shedding(is_on).join().await?)
            };
            let supervisor = cluster.start(1, service).await?[0].supervisor();
            supervisor.start_child(ChildSpec::new("printer", &Printer {})?).running(secs(30)).await?;

            let mut calls = JoinSet::new();
            for _ in 0..600 {
                calls.spawn(supervisor.child("printer").call(Print {}).within(secs(2)).into_future());
                cluster.advance(Duration::from_millis(50)).await;
            }
            let results = calls.join_all().await;
            assert!(results.iter().any(Result::is_err));
            assert_eq!(results.contains(&Err(Undelivered::Overloaded.into())), is_on);
            Ok(())
        });
    }
}
