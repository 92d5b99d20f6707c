//! A flood of calls between honest nodes. Checks that no node is declared down, and measures the effect on failover.

use std::fmt;
use std::time::Duration;

use haulout::{BoxError, Key};
use tokio::time::sleep;

use crate::cluster::{Cluster, unexpected};
use crate::measure::{count, counters};
use crate::node::{Answer, Request};
use crate::stats::{quantile, show};
use crate::{Plan, clock};

/// Callers per node, each with one call in flight.
const CALLERS: usize = 64;
/// The number of called children in the whole cluster.
const ECHOES: usize = 100;
/// How long the calls run before a node is killed.
const BEFORE: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Honest {
    per_second: u64,
    /// Members that were declared down before any was killed.
    downs: u64,
    /// Failover times without and with calls.
    baseline: Vec<Duration>,
    flooded: Vec<Duration>,
}

pub(crate) async fn flood(plan: &Plan) -> Result<Honest, BoxError> {
    eprintln!("{CALLERS} callers on each node; nodes to kill: {} ...", plan.kills);
    let mut honest = Honest::default();
    for _ in 0..plan.kills {
        honest.baseline.push(fail_over(plan, None).await?);
        let flooded = fail_over(plan, Some(&mut honest)).await?;
        honest.flooded.push(flooded);
    }
    Ok(honest)
}

/// Kills the last node and returns the time until its children run elsewhere. If `calls` is given, calls are in flight meanwhile and
/// are counted there.
async fn fail_over(plan: &Plan, calls: Option<&mut Honest>) -> Result<Duration, BoxError> {
    let key = plan.is_keyed.then(Key::generate);
    let mut cluster = Cluster::start(plan.nodes, 0, key.as_ref()).await?;
    cluster.populate(plan.children).await?;
    if let Some(honest) = calls {
        cluster.ask_first(&Request::StartEchoes { count: ECHOES }).await?;
        cluster.ask_all(&Request::CallForever { echoes: ECHOES, callers: CALLERS }).await?;
        sleep(BEFORE).await;
        let mut answered = 0;
        for answer in cluster.ask_all(&Request::CallsAnswered).await? {
            let Answer::CallsAnswered(count) = answer else { return Err(unexpected(&answer)) };
            answered += count;
        }
        honest.per_second = honest.per_second.max(answered / BEFORE.as_secs());
        honest.downs += counters(&mut cluster).await?.iter().map(|node| count(node, "members_down")).sum::<u64>();
    }
    let children = cluster.usages().await?.last().map_or(0, |usage| usage.children);
    let victim = cluster.processes.pop().ok_or("no process")?;
    let killed_at = clock::now();
    victim.kill().await?;
    let (_, last) = cluster.until_moved(children, killed_at).await?;
    cluster.stop().await?;
    Ok(Duration::from_nanos(last.saturating_sub(killed_at)))
}

impl Honest {
    fn median(failovers: &[Duration]) -> Duration {
        quantile(failovers, 500)
    }

    /// Checks that the calls did not make any node look dead. Timings are not checked.
    ///
    /// # Errors
    /// If a member was declared down before any was killed.
    pub(crate) fn check(&self) -> Result<(), BoxError> {
        match self.downs {
            0 => Ok(()),
            downs => Err(format!("FAILED: {downs} members were declared down during the calls").into()),
        }
    }
}

impl fmt::Display for Honest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [baseline, flooded] = [&self.baseline, &self.flooded].map(|failovers| show(Honest::median(failovers)));
        writeln!(
            f,
            "a flood of calls       {} answered per second; falsely declared down {}",
            self.per_second, self.downs
        )?;
        writeln!(f, "  failover             {flooded}, and {baseline} without calls")
    }
}
