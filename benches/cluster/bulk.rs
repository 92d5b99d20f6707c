//! The time to start many children from one node, and to terminate them.

use std::time::Duration;

use haulout::BoxError;

use crate::cluster::Cluster;
use crate::floors::Floors;
use crate::stats::show;
use crate::table::Row;

struct Bulk {
    count: usize,
    /// How many runs began. More than `count` means restarts or duplicates.
    first_lines: usize,
    /// Time until the last child ran.
    running: Duration,
    /// Time until every node listed all children as running.
    listed: Duration,
    /// Time until no node ran or listed any child.
    terminated: Duration,
    /// Time until every node listed all children of one `apply`, and until every node listed none after a second `apply`.
    applied: (Duration, Duration),
}

/// Measures each of `sizes`, which must be in ascending order.
pub(crate) async fn measure(sizes: &[usize], rows: &mut Vec<Row>) -> Result<(), BoxError> {
    let mut bulks = Vec::new();
    for &count in sizes {
        eprintln!("{count} children at once ...");
        let bulk = bulk(count).await?;
        rows.extend(rows_of(&bulk, &Floors::of(count).await?));
        bulks.push(bulk);
    }
    rows.extend(bulks.windows(2).map(|pair| growth(&pair[0], &pair[1])));
    Ok(())
}

async fn bulk(count: usize) -> Result<Bulk, BoxError> {
    let mut cluster = Cluster::of(3).await?;
    let called = cluster.start_many("bulk", count).await?;
    let listed = cluster.all_listed(count, called).await?;
    let (first_lines, last) = cluster.first_lines().await?;
    let running = Duration::from_nanos(last.saturating_sub(called));
    let terminated = cluster.terminate_many("bulk", count).await?;
    cluster.stop().await?;
    // Use new processes, as for the individual starts.
    let mut cluster = Cluster::of(3).await?;
    let applied = (cluster.apply(1, count).await?, cluster.apply(2, 0).await?);
    cluster.stop().await?;
    Ok(Bulk { count, first_lines, running, listed, terminated, applied })
}

fn rows_of(bulk: &Bulk, floors: &Floors) -> Vec<Row> {
    let Bulk { count, first_lines, running, listed, terminated, applied } = bulk;
    let stream = format!("sent and stored once: {}", show(floors.stream()));
    let tasks = format!("bare tasks spawned: {}", show(floors.spawn()));
    let mut rows = vec![
        Row::time(format!("{count} started on one node until all run"), *running).floor(tasks),
        Row::time("  and all 3 nodes list all as running", *listed)
            .floor(stream)
            .peers("9.0 s (10,000; quadratic)", "10 s (10,000)"),
        Row::time("  terminated, until no node runs or lists any", *terminated)
            .floor(format!("bare tasks ended: {}", show(floors.end())))
            .peers("9.2 s (2,000; quadratic)", ""),
    ];
    rows.push(Row::time("  started by one `apply`, until all 3 nodes list all as running", applied.0));
    rows.push(Row::time("  ended by one `apply`, until no node runs or lists any", applied.1));
    if first_lines != count {
        rows.push(Row::new("  ERROR: not every child started exactly once", format!("{first_lines} starts")));
    }
    rows
}

fn growth(small: &Bulk, large: &Bulk) -> Row {
    let per_child = |bulk: &Bulk| bulk.listed.as_secs_f64() / bulk.count as f64;
    let growth = per_child(large) / per_child(small);
    let label = format!("time per child, {} relative to {}", large.count, small.count);
    Row::new(label, format!("x {growth:.2}")).floor("linear: x 1.00").peers("quadratic", "")
}
