//! The main scenario of a mixed cluster.

use crate::cluster::Cluster;
use crate::process::Revision::{self, Released, Todays};

/// The names of all nodes. The first three are the seeds.
pub(crate) const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// How many ordinary children each of the first nodes is asked for.
const EACH: usize = 60;

/// Stops at the first step that fails.
pub(crate) fn play(cluster: &mut Cluster) -> Result<(), String> {
    form(cluster)?;
    start(cluster)?;
    update(cluster)?;
    terminate(cluster)?;
    crash(cluster)?;
    // One node of each revision.
    pause(cluster, "c")?;
    pause(cluster, "d")?;
    // Only d is of today's revision here. First all are, then none, then one again.
    for name in ["a", "b", "c"] {
        replace(cluster, name, Todays)?;
    }
    for name in ["b", "d", "a", "c"] {
        replace(cluster, name, Released)?;
    }
    replace(cluster, "b", Todays)?;
    end(cluster)
}

fn form(cluster: &mut Cluster) -> Result<(), String> {
    cluster.want("startup", "everywhere");
    cluster.start("a", Released)?;
    cluster.start("b", Todays)?;
    cluster.start("c", Released)?;
    cluster.converge("three nodes form one cluster and run their start-up child once")
}

/// Every node starts children of each kind; then another one asks for the same.
fn start(cluster: &mut Cluster) -> Result<(), String> {
    let names = cluster.names();
    for name in &names {
        let plain = (0..EACH).map(|number| format!("plain-{name}-{number}"));
        for id in plain.chain([format!("large-{name}"), format!("west-{name}")]) {
            cluster.want(&id, "first");
            cluster.ask_for(name, &format!("start {id} first"), "new")?;
        }
    }
    cluster.converge("each node starts children")?;
    for (name, id) in names.iter().cycle().skip(1).zip(cluster.wanted()).filter(|(_, id)| id != "startup") {
        cluster.ask_for(name, &format!("start {id} first"), "existing")?;
    }
    for name in &names {
        let id = format!("brief-{name}");
        cluster.journal.allow(&id, "once");
        cluster.ask(name, &format!("start-briefly {id} once"))?;
    }
    cluster.converge("children that are there are not started again; those that are done are gone")?;
    match names.iter().map(|name| (name, cluster.journal.runs(&format!("brief-{name}")))).find(|(_, runs)| *runs != 1) {
        Some((name, runs)) => Err(format!("brief-{name}, which ends by itself, ran {runs} times, not once")),
        None => Ok(()),
    }
}

/// Each node replaces and terminates what the next one started.
fn update(cluster: &mut Cluster) -> Result<(), String> {
    for (name, next) in neighbours(cluster) {
        for id in [format!("plain-{next}-0"), format!("large-{next}"), format!("west-{next}")] {
            cluster.want(&id, "second");
            cluster.ask(&name, &format!("update {id} second"))?;
        }
    }
    cluster.converge("children run with new arguments")
}

fn terminate(cluster: &mut Cluster) -> Result<(), String> {
    let ids = [1, 2].map(|number| move |name: &str| format!("plain-{name}-{number}"));
    for (name, next) in neighbours(cluster) {
        for id in ids.map(|id| id(&next)) {
            cluster.want_no_more(&id);
            cluster.ask(&name, &format!("terminate {id}"))?;
        }
    }
    // Every node that starts later lists it again.
    cluster.want_no_more("startup");
    cluster.ask("a", "terminate startup")?;
    cluster.converge("children that were terminated are gone")?;
    for (name, next) in neighbours(cluster) {
        let id = format!("plain-{next}-1");
        cluster.want(&id, "again");
        cluster.ask_for(&name, &format!("start {id} again"), "new")?;
    }
    cluster.converge("their ids are reused")?;
    for (name, next) in neighbours(cluster) {
        let id = format!("plain-{next}-1");
        let place = cluster.journal.running(&id)[0].node.clone();
        cluster.ask_for(&name, &format!("where {id}"), &place)?;
    }
    Ok(())
}

/// Each node with the one after it.
fn neighbours(cluster: &Cluster) -> Vec<(String, String)> {
    let names = cluster.names();
    names.iter().cloned().zip(names.iter().cycle().skip(1).cloned()).collect()
}

/// A node joins; one of each revision is killed, and comes back in the released one.
fn crash(cluster: &mut Cluster) -> Result<(), String> {
    cluster.start("d", Todays)?;
    cluster.converge("children move to a node that joins")?;
    for name in ["a", "b"] {
        cluster.kill(name)?;
        cluster.converge(&format!("{name} was killed, and the others run its children"))?;
        cluster.start(name, Released)?;
        cluster.converge(&format!("{name} comes back as a released one, and has its share"))?;
    }
    Ok(())
}

/// Pauses a node until it is declared down. It must not bring back a child that was terminated meanwhile.
fn pause(cluster: &mut Cluster, name: &str) -> Result<(), String> {
    let ended = cluster.journal.children().find(|(_, run)| run.node == name).map(|(id, _)| id.clone());
    let ended = ended.ok_or_else(|| format!("{name} runs nothing"))?;
    cluster.pause(name)?;
    cluster.converge(&format!("{name} is paused, and the others run its children"))?;
    cluster.want_no_more(&ended);
    cluster.ask("a", &format!("terminate {ended}"))?;
    cluster.converge(&format!("{ended} is terminated meanwhile"))?;
    cluster.resume()?;
    cluster.converge(&format!("{name} resumes, rejoins and has its share"))
}

/// A node leaves, and comes back in another revision.
fn replace(cluster: &mut Cluster, name: &str, revision: Revision) -> Result<(), String> {
    cluster.leave(name)?;
    cluster.converge(&format!("{name} has drained its children and left"))?;
    cluster.start(name, revision)?;
    cluster.converge(&format!("{name} is {revision} now, and has its share"))
}

fn end(cluster: &mut Cluster) -> Result<(), String> {
    let names = cluster.names();
    for (name, id) in names.iter().cycle().zip(cluster.wanted()) {
        cluster.want_no_more(&id);
        cluster.ask(name, &format!("terminate {id}"))?;
    }
    cluster.converge("every child was terminated")?;
    names.iter().try_for_each(|name| cluster.leave(name))?;
    cluster.converge("every node has left")
}
