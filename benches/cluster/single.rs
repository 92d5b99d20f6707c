//! One start at a time in an idle cluster.

use std::time::Duration;

use haulout::BoxError;

use crate::cluster::Cluster;
use crate::floors;
use crate::stats::{quantile, show};
use crate::table::Row;

pub(crate) async fn measure(samples: usize, rows: &mut Vec<Row>) -> Result<(), BoxError> {
    eprintln!("{samples} single starts ...");
    let mut cluster = Cluster::of(3).await?;
    let latencies = cluster.start_singly("one", samples, Duration::from_millis(10)).await?;
    cluster.stop().await?;
    let floor = format!("loopback round trip {}", show(floors::round_trip()?));
    let label = format!("one start until it runs on another node, median of {}", latencies.len());
    let median = quantile(&latencies, 500);
    let p99 = quantile(&latencies, 990);
    rows.extend([
        Row::time(label, median).floor(floor).peers("57 ms at 100 ms interval, 2.1 s at 5 s", "0.7 ms"),
        Row::time("  99th percentile", p99).peers("4.8 s (longest, 5 s)", ""),
    ]);
    Ok(())
}
