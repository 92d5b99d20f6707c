//! Every public item that 0.1.8 added to 0.1.7.

mod actors;
mod data;
mod rates;
mod rows;
mod shedding;
mod singletons;

use std::time::Duration;

use haulout::{BoxError, Supervisor};

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Returns the value of a metric with a label on one node.
async fn metric(supervisor: &Supervisor, name: &str, label: &str) -> Result<f64, BoxError> {
    let text = supervisor.node().prometheus_text().await?;
    let start = format!("{name}{{");
    let line = text.lines().find(|line| line.starts_with(&start) && line.contains(label));
    let line = line.ok_or_else(|| format!("there is no {name} with {label}"))?;
    let (_, value) = line.rsplit_once(' ').ok_or("a metric has no value")?;
    Ok(value.parse()?)
}
