//! Today's nodes and clients meet those of a release that is too old to work with them. Here, the released revision is that release.

use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 4] = ["node-a", "node-b", "node-c", "node-d"];
/// The old node that joins today's nodes.
const LATECOMER: &str = NAMES[3];
/// How errors and problems describe an old node.
const TOO_OLD: &str = "0.1.8 or earlier";
/// What the error of a refused node must advise.
const REMEDIES: [&str; 2] = ["0.1.9", "stop all nodes"];
/// Far below the 30 s after which `ready` fails for a node that merely finds no cluster.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How many children each running node starts at a time.
const EACH: usize = 20;

/// Stops at the first step that fails.
pub(crate) fn play(cluster: &mut Cluster) -> Result<(), String> {
    // The service needs the file, although no call here is recorded in it.
    let _: Ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    cluster.want("startup", "everywhere");

    form(cluster, &NAMES[..2], Released)?;
    new_node_is_refused(cluster)?;
    new_client_is_refused(cluster)?;
    cluster.leave_all()?;
    for id in cluster.wanted().iter().filter(|id| *id != "startup") {
        cluster.want_no_more(id);
    }

    form(cluster, &NAMES[..3], Todays)?;
    old_client_is_refused(cluster)?;
    old_node_joins(cluster)?;
    calls_do_not_cross(cluster)?;
    change_children(cluster, "beside")?;
    cluster.kill(NAMES[1])?;
    cluster.converge("a new node has crashed beside the old node")?;
    change_children(cluster, "later")?;
    cluster.leave(LATECOMER)?;
    old_node_is_gone(cluster, "has left")?;
    old_node_joins(cluster)?;
    cluster.kill(LATECOMER)?;
    old_node_is_gone(cluster, "has crashed")
}

fn form(cluster: &mut Cluster, names: &[&str], revision: Revision) -> Result<(), String> {
    for name in names {
        cluster.start(name, revision)?;
    }
    cluster.converge(&format!("{revision} nodes form a cluster"))?;
    change_children(cluster, "first")
}

/// Each node starts children, and terminates one that the next node has started.
fn change_children(cluster: &mut Cluster, batch: &str) -> Result<(), String> {
    let names = cluster.names();
    for name in &names {
        for number in 0..EACH {
            let id = format!("{batch}-{name}-{number}");
            cluster.want(&id, "first");
            cluster.ask_for(name, &format!("start {id} first"), "new")?;
        }
    }
    cluster.converge("each node has started children")?;
    for (name, next) in names.iter().zip(names.iter().cycle().skip(1)) {
        let id = format!("{batch}-{next}-0");
        cluster.want_no_more(&id);
        cluster.ask(name, &format!("terminate {id}"))?;
    }
    cluster.converge("each node has terminated a child")
}

fn new_node_is_refused(cluster: &mut Cluster) -> Result<(), String> {
    let old_names = cluster.names();
    let runs = |cluster: &Cluster| Vec::from_iter(cluster.wanted().iter().map(|id| cluster.journal.runs(id)));
    let runs_before = runs(cluster);

    cluster.start(NAMES[2], Todays)?;
    let mut newcomer = cluster.take(NAMES[2]);
    let began = Instant::now();
    let error = newcomer.call("why-not-ready")?;
    if began.elapsed() > REFUSAL_TIMEOUT {
        return Err(format!("ready took {:?} to fail", began.elapsed()));
    }
    let names_member = old_names.iter().any(|name| error.contains(name));
    if !names_member || !error.contains(TOO_OLD) || !REMEDIES.iter().all(|remedy| error.contains(remedy)) {
        return Err(format!("the error of ready lacks the member, its release or a remedy: {error:?}"));
    }

    // The process is still running, so only its own leave can have removed it from the scope.
    for name in &old_names {
        let what = format!("{name} sees that the new node has left the scope");
        cluster.wait_for(&what, |cluster| Ok(!cluster.ask(name, "all-members")?.contains(NAMES[2])))?;
    }
    newcomer.leave()?;
    cluster.converge(&format!("a new node is refused ({error})"))?;
    if runs(cluster) != runs_before {
        return Err("a child was restarted because of the refused node".into());
    }
    Ok(())
}

fn new_client_is_refused(cluster: &mut Cluster) -> Result<(), String> {
    match cluster.start_client(Todays) {
        Ok(client) => Err(format!("old nodes have accepted {client}")),
        Err(error) if error.contains(TOO_OLD) => cluster.converge(&format!("a new client is refused ({error})")),
        Err(error) => Err(format!("the client's error does not name the release: {error}")),
    }
}

fn old_client_is_refused(cluster: &mut Cluster) -> Result<(), String> {
    // This shows that a client of these nodes needs nothing but the right release.
    let mut client = cluster.start_client(Todays)?;
    if client.call("reach startup")? != "reached" {
        return Err(format!("{client} does not reach a child"));
    }
    match cluster.start_client(Released) {
        Ok(client) => Err(format!("new nodes have accepted {client}")),
        Err(error) if error.contains("not connected") => cluster.converge("an old client is refused"),
        Err(error) => Err(error),
    }
}

fn old_node_joins(cluster: &mut Cluster) -> Result<(), String> {
    cluster.start(LATECOMER, Released)?;
    cluster.converge("an old node has joined")?;
    await_reports(cluster, "the status reports the old node", true)
}

fn old_node_is_gone(cluster: &mut Cluster, how: &str) -> Result<(), String> {
    cluster.converge(&format!("the old node {how}"))?;
    await_reports(cluster, "the status does not report the old node", false)
}

/// Waits until each new node and the program `haulout` report the old node as a problem, or until none of them does.
fn await_reports(cluster: &mut Cluster, what: &str, is_expected: bool) -> Result<(), String> {
    cluster.wait_for(what, |cluster| {
        let mut reports = Vec::new();
        for name in cluster.names().iter().filter(|name| *name != LATECOMER) {
            reports.push(cluster.ask(name, "problems")?);
        }
        // The program wraps its lines.
        let status = cluster.operate(Todays, "status")?;
        reports.push(Vec::from_iter(status.split_whitespace()).join(" "));
        if is_expected {
            return Ok(reports.iter().all(|report| report.contains(TOO_OLD) && report.contains(LATECOMER)));
        }
        Ok(!reports.iter().any(|report| report.contains(TOO_OLD)))
    })?;
    cluster.converge(what)
}

/// Calls between two new nodes show that it is the release which keeps the other calls from their children.
fn calls_do_not_cross(cluster: &mut Cluster) -> Result<(), String> {
    for (caller, host, expected) in
        [(NAMES[0], NAMES[1], "reached"), (NAMES[0], LATECOMER, "undelivered"), (LATECOMER, NAMES[0], "undelivered")]
    {
        let child = cluster.journal.children().find(|(_, run)| run.node == host);
        let (id, _) = child.ok_or_else(|| format!("{host} runs nothing"))?;
        let request = format!("reach {id}");
        cluster.ask_for(caller, &request, expected)?;
    }
    cluster.converge("no call passes between the old node and a new one")
}
