//! A rolling deployment of the next version of the service, which replaces the released revision with the current one while users keep
//! sending commands.

use crate::cluster::Cluster;
use crate::process::Revision::{Next, Released};

/// The names of all nodes.
pub(crate) const NAMES: [&str; 10] = ["n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8", "n9"];
/// How many children run all the time.
const CHILDREN: usize = 200;
/// How many children users start, look for and terminate while a node is replaced.
const ERRANDS: usize = 6;

/// Stops at the first step or command that fails.
pub(crate) fn play(cluster: &mut Cluster) -> Result<(), String> {
    cluster.startup = "kept=same,changed=before,removed=old".into();
    [("kept", "same"), ("changed", "before"), ("removed", "old")].iter().for_each(|(id, text)| cluster.want(id, text));
    NAMES.iter().try_for_each(|name| cluster.start(name, Released))?;
    for number in 0..CHILDREN {
        let id = format!("plain-{number}");
        cluster.want(&id, "first");
        cluster.ask_for(NAMES[number % NAMES.len()], &format!("start {id} first"), "new")?;
    }
    cluster.converge("ten nodes run the first version")?;

    cluster.startup = "kept=same,changed=after,added=new".into();
    [("changed", "after"), ("added", "new")].iter().for_each(|(id, text)| cluster.journal.allow(id, text));
    for (turn, name) in NAMES.iter().enumerate() {
        let mut leaver = cluster.take(name);
        leaver.dismiss();
        run_errands(cluster, turn, "leaves")?;
        leaver.leave()?;
        cluster.start(name, Next)?;
        run_errands(cluster, turn, "is-back")?;
    }
    cluster.want_no_more("removed");
    cluster.want("changed", "after");
    cluster.want("added", "new");
    cluster.converge("ten nodes run the next version, and what it lists")?;

    let names = cluster.names();
    for (name, number) in names.iter().cycle().zip(0..CHILDREN) {
        cluster.ask(name, &format!("start plain-{number} first"))?;
    }
    cluster.converge("children have the arguments of the next version")
}

/// Users start children on one node, find them from another one, and terminate them on a third.
fn run_errands(cluster: &mut Cluster, turn: usize, when: &str) -> Result<(), String> {
    let names = cluster.names();
    let at = |number: usize| names[number % names.len()].as_str();
    for number in 0..ERRANDS {
        let id = format!("errand-{turn}-{when}-{number}");
        cluster.journal.allow(&id, "brief");
        cluster.ask_for(at(number), &format!("start {id} brief"), "new")?;
        cluster.ask(at(number + 3), &format!("where {id}"))?;
        cluster.ask(at(number + 7), &format!("terminate {id}"))?;
    }
    cluster.read_journal(&format!("{} {when}", NAMES[turn]))?;
    Ok(())
}
