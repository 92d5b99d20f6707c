//! The rows for on-demand children and streams.

use std::time::Duration;

use haulout::BoxError;
use tokio::time::{sleep, timeout};

use crate::calls::{Begin, Load, To};
use crate::cluster::{Cluster, LONG_TIMEOUT};
use crate::stats::show;
use crate::table::Row;
use crate::{Bench, CALLER, CALLERS, PASSES, Route, measure_calls};

/// Long enough that no child ends during a pass, or before a round has started all of its own.
const IDLE: Duration = Duration::from_secs(5);
const ROUNDS: usize = 20;

/// Measures what limits the rate of first calls: the CPU time of the busiest node. The children end soon, so their stops are included.
pub(crate) async fn cost_of_first_calls(count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
    const IN_FLIGHT: usize = 2_048;
    const SHORT_IDLE: Duration = Duration::from_millis(200);
    for nodes in [3, 10] {
        eprintln!("{count} first calls on {nodes} nodes, {PASSES} times ...");
        let mut cluster = Cluster::of(nodes).await?;
        let mut passes = Vec::new();
        for _ in 0..PASSES {
            let load = Load { to: To::New(Begin::FirstCall, SHORT_IDLE), count, callers: IN_FLIGHT };
            passes.push(measure_calls(&mut cluster, CALLER, load).await?);
        }
        cluster.stop().await?;

        passes.sort_by_key(|pass| pass.busiest_cpu_nanos);
        let median = passes[PASSES / 2];
        let cost = show(Duration::from_nanos(median.busiest_cpu_nanos));
        let per_core = 1_000_000_000 / median.busiest_cpu_nanos.max(1);
        let label = format!("CPU time of a first call on the busiest of {nodes} nodes, {IN_FLIGHT} in flight");
        let row = Row::new(label, format!("{cost}, or {per_core} calls for each second of CPU time"));
        rows.push(row.floor(format!("all nodes on this machine, per second: {}", median.rate())));
    }
    Ok(())
}

impl Bench {
    pub(crate) async fn first_calls(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} new children one after another, {PASSES} times ...");
        let routes = [Begin::Start, Begin::StartThenCall, Begin::FirstCall].map(|how| Route::New(how, IDLE));
        let [start, both, first] = self.compare(routes, count, 1).await?;
        let ratio = first.median_nanos as f64 / start.median_nanos.max(1) as f64;
        let row = Row::new(
            "a first call, which starts its child, back to back: median",
            format!("{}, {ratio:.2} times a start", first.median()),
        );
        rows.push(row.floor(format!("likewise a start: {}; a start and a call: {}", start.median(), both.median())));
        self.wait_until_idle().await
    }

    pub(crate) async fn handles(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} calls through either handle, {PASSES} times ...");
        let [plain, on_demand] = self.compare([Route::Plain, Route::OnDemand], count, 1).await?;
        let ratio = on_demand.median_nanos as f64 / plain.median_nanos.max(1) as f64;
        let row = Row::new("a later call through an on-demand handle, median", format!("{ratio:.2} times a plain one"));
        rows.push(row);
        Ok(())
    }

    pub(crate) async fn stream(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} items of a stream, {PASSES} times ...");
        let [calls, items] = self.compare([Route::Plain, Route::Stream], count, CALLERS).await?;
        let ratio = items.per_second as f64 / calls.per_second.max(1) as f64;
        let row = Row::new("items of one stream, per second", items.rate());
        rows.push(row.floor(format!("{ratio:.1} times the rate of calls")));
        Ok(())
    }

    pub(crate) async fn churn(&mut self, count: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
        eprintln!("{count} children come and go, {ROUNDS} times ...");
        let mut memory = Vec::new();
        let mut rates = Vec::new();
        for _ in 0..ROUNDS {
            rates.push(self.measure(Route::New(Begin::FirstCall, IDLE), count, 4 * CALLERS).await?);
            self.wait_until_idle().await?;
            memory.push(self.plain.usages().await?.iter().map(|usage| usage.resident_bytes).sum::<u64>() >> 20);
        }
        rates.sort_by_key(|round| round.per_second);
        rows.push(Row::new(format!("first calls per second, {} in flight", 4 * CALLERS), rates[ROUNDS / 2].rate()));
        let label = format!("memory of 3 nodes after {} children, {count} at a time", count * ROUNDS);
        let floor = format!("after 1, 2 and 10 rounds: {}, {} and {} MiB", memory[0], memory[1], memory[9]);
        rows.push(Row::new(label, format!("{} MiB", memory[ROUNDS - 1])).floor(floor));
        Ok(())
    }

    /// Waits until only the echo children are left.
    async fn wait_until_idle(&mut self) -> Result<(), BoxError> {
        let wait = async {
            while self.plain.usages().await?.iter().any(|usage| usage.children > self.children) {
                sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        };
        timeout(LONG_TIMEOUT, wait).await?
    }
}
