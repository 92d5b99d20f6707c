//! Shared rates: their table in `status`, and `end-hold`.

use std::time::Duration;

use haulout::admin::RateStatus;
use serde_json::json;

use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{Output, row, span};

pub(super) fn print(out: &Output, rates: &[RateStatus]) -> std::io::Result<()> {
    if rates.is_empty() {
        return Ok(());
    }
    let mut rows = vec![row!["RATE", "LIMIT", "BURST", "WAITING", "HOLD"]];
    for rate in rates {
        let hold = rate.hold.map_or("-".into(), |left| format!("{} more", span(left)));
        rows.push(row![rate.name, limit(rate.interval), rate.burst, rate.waiting, hold]);
    }
    out.table(2, &rows)?;
    out.text("")
}

/// Formats a limit in the shortest unit of time that has a permit.
fn limit(interval: Duration) -> String {
    let units = [(1.0, "s"), (60.0, "m"), (3_600.0, "h")];
    let seconds = interval.as_secs_f64();
    let (length, unit) = units.into_iter().find(|(length, _)| seconds <= *length).unwrap_or((86_400.0, "d"));
    let permits = (length / seconds * 1_000.0).round() / 1_000.0;
    format!("{permits}/{unit}")
}

pub(super) async fn end_hold(context: &Context, rate: &str) -> Result {
    // A rate belongs to no single scope, so any that declares it will do. If none reports it, the last one says why.
    let mut clients = context.clients("command line").await?;
    while clients.len() > 1 && !clients[0].status().await?.rates().iter().any(|known| *known.name == *rate) {
        clients.remove(0);
    }
    let client = match clients.into_iter().next() {
        Some(client) => client,
        None => context.client().await?,
    };
    let was_held = client.end_hold(rate).await?;
    let (result, text) = if was_held { ("ended", "is no longer held") } else { ("unchanged", "is not held") };
    context.out.either(&json!({"rate": rate, "result": result}), format_args!("{rate} {text}."))?;
    Ok(Exit::Fine)
}
