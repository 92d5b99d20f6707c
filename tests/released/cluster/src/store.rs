//! A rolling deployment that adds a store to a cluster of released nodes, followed by a crash of all nodes and a rollback.

use crate::cluster::Cluster;
use crate::process::Revision::{Next, Released};

/// The names of all nodes.
pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
const CHILDREN: usize = 60;
const EXCLUSIVE: usize = 12;

/// Stops at the first step or command that fails.
pub(crate) fn play(cluster: &mut Cluster) -> Result<(), String> {
    cluster.want("startup", "everywhere");
    NAMES.iter().try_for_each(|name| cluster.start(name, Released))?;
    start_children(cluster, "b", "plain", CHILDREN)?;
    cluster.converge("three nodes run without a store")?;

    replace(cluster, "a")?;
    start_children(cluster, "a", "exclusive", EXCLUSIVE)?;
    start_children(cluster, "c", "late", 5)?;
    cluster.want_no_more("plain-0");
    cluster.ask("b", "terminate plain-0")?;
    cluster.converge("one node has the store")?;
    check_exclusive_runs(cluster, 1, &["a"])?;
    drain_the_new_node(cluster)?;

    // Only released nodes are left. They take over every other child, and must leave these alone.
    cluster.kill("a")?;
    for id in cluster.wanted().iter().filter(|id| !id.starts_with("exclusive")) {
        cluster.wait_for(&format!("{id} runs"), |cluster| Ok(!cluster.journal.running(id).is_empty()))?;
    }
    cluster.start("a", Next)?;
    cluster.converge("that node has crashed and is back")?;
    check_exclusive_runs(cluster, 2, &["a"])?;

    NAMES[1..].iter().try_for_each(|name| replace(cluster, name))?;
    for name in NAMES {
        cluster.wait_for("the store is durable", |cluster| Ok(cluster.ask(name, "store")?.contains("Durable")))?;
    }
    cluster.converge("all nodes have the store")?;
    NAMES.iter().try_for_each(|name| cluster.kill(name))?;
    NAMES.iter().try_for_each(|name| cluster.start(name, Next))?;
    cluster.converge("all nodes have crashed and are back")?;

    cluster.leave("c")?;
    cluster.start("c", Released)?;
    cluster.converge("one node is rolled back")?;
    check_exclusive_runs(cluster, usize::MAX, &["a", "b"])
}

fn start_children(cluster: &mut Cluster, node: &str, prefix: &str, count: usize) -> Result<(), String> {
    (0..count).map(|number| format!("{prefix}-{number}")).try_for_each(|id| {
        cluster.want(&id, "first");
        cluster.ask_for(node, &format!("start {id} first"), "new")
    })
}

/// Released nodes can't be drained, but take over the children of a drained node, except the exclusive ones.
fn drain_the_new_node(cluster: &mut Cluster) -> Result<(), String> {
    cluster.ask_for("a", "too-old", "b c")?;
    cluster.ask_for("a", "drain b", "too old")?;
    let drained = format!("0 moving, {EXCLUSIVE} stuck");
    cluster.wait_for("a is drained", |cluster| Ok(cluster.ask("a", "drain a")? == drained))?;
    cluster.ask_for("a", "undrain a", "undrained")?;
    cluster.converge("that node was drained and undrained")?;
    check_exclusive_runs(cluster, 1, &["a"])
}

fn replace(cluster: &mut Cluster, name: &str) -> Result<(), String> {
    cluster.leave(name)?;
    cluster.start(name, Next)?;
    cluster.converge(&format!("{name} is replaced"))
}

/// Checks that each exclusive child has had at most `runs_max` runs, and now runs on one of `nodes`.
fn check_exclusive_runs(cluster: &Cluster, runs_max: usize, nodes: &[&str]) -> Result<(), String> {
    for id in (0..EXCLUSIVE).map(|number| format!("exclusive-{number}")) {
        let (runs, running) = (cluster.journal.runs(&id), cluster.journal.running(&id));
        if runs > runs_max || running.iter().any(|run| !nodes.contains(&run.node.as_str())) {
            return Err(format!("a released node has run {id}: {runs} runs, and now {running:?}"));
        }
    }
    Ok(())
}
