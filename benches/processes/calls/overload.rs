//! Calls a slow child at a fixed rate, whether or not the earlier calls have ended.

use std::time::Duration;

use haulout::{BoxError, CallError, Child, ChildContext, ChildSpec, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// How long the child takes for a request.
const COST: Duration = Duration::from_millis(200);
/// How long the load lasts.
const LASTS: Duration = Duration::from_secs(30);
/// From when on refusals are timed. Quick refusals begin only after calls have kept expiring for a whole timeout.
const TIMED_FROM: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
pub(crate) struct Slow {}

#[derive(Serialize, Deserialize)]
struct Work {}

haulout::impl_request!(Work as "work" => ());

impl Child for Slow {
    const KIND: &'static str = "slow";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut inbox = ctx.inbox();
        while let Some(mut received) = inbox.next().await {
            if let Some((Work {}, reply)) = received.read() {
                tokio::time::sleep(COST).await;
                reply.send(());
            }
        }
        Ok(())
    }
}

/// What has become of the calls.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct OverloadStats {
    /// The answers that arrived while the load lasted, as a percentage of what the child can handle in that time.
    pub(crate) answered_percent: u64,
    pub(crate) in_doubt: u64,
    /// Among the calls from [`TIMED_FROM`] on.
    pub(crate) slowest_refusal: Duration,
}

/// Calls a new child at so many times its capacity.
pub(crate) async fn overload(children: &Supervisor, times: u32) -> Result<OverloadStats, BoxError> {
    let child = children.on_demand(ChildSpec::new(format!("slow/{times}"), &Slow {})?);
    let began = Instant::now();
    let mut calls = JoinSet::new();
    let mut offset = Duration::ZERO;
    while offset < LASTS {
        sleep_until(began + offset).await;
        let call = child.call(Work {}).into_future();
        calls.spawn(async move {
            let result = call.await;
            (offset, began.elapsed() - offset, result)
        });
        offset += COST / times;
    }

    let mut stats = OverloadStats::default();
    let mut busy = Duration::ZERO;
    for (made, took, result) in calls.join_all().await {
        match result {
            Ok(()) if made + took <= LASTS => busy += COST,
            Err(CallError::InDoubt(_)) => stats.in_doubt += 1,
            Err(CallError::Undelivered(_)) if made >= TIMED_FROM => {
                stats.slowest_refusal = stats.slowest_refusal.max(took)
            }
            _ => {}
        }
    }
    stats.answered_percent = (busy.div_duration_f64(LASTS) * 100.0).round() as u64;
    Ok(stats)
}
